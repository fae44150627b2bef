using System.Diagnostics.CodeAnalysis;
using System.Runtime.ExceptionServices;
using ShardForge.Common;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Ambient;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql;

/// <summary>
/// One execution of a command or batch. It runs the SQL texts in order, and cancels them on a timeout or at the caller's request.
/// </summary>
internal sealed class CommandExecution : IDisposable
{
    [SuppressMessage("Usage", "CA2213", Justification = "It has no timer, and other threads may cancel it at any time.")]
    private readonly CancellationTokenSource _cancel = new();
    private readonly CancellationTimer _clock;
    private readonly TimeSpan _waitMax;
    private readonly long _endsAt;
    private readonly CancellationTokenRegistration _caller;
    private readonly ScriptRun[] _scripts;
    private readonly SqlSession _session;
    private readonly ShardForgeBatchCommand[]? _batch;
    private SharedTransaction? _shared;
    private int _current, _describedCount;
    private bool _isCancelledByCaller;

    /// <summary>
    /// Starts an execution. <paramref name="timeoutSeconds"/> limits each wait of the caller (0 means no limit), while the session's
    /// <c>statement_timeout</c> limits the whole execution.
    /// </summary>
    public CommandExecution(
        ShardForgeConnection connection, ReadOnlySpan<(string Text, ShardForgeParameterCollection Parameters)> commands, int timeoutSeconds,
        ShardForgeBatchCommand[]? batch, CancellationToken cancellationToken)
    {
        EventLoop.CheckCallerIsOffLoop();
        _batch = batch;
        _shared = connection.BeginCommand();
        SqlSession session = _session = connection.Session;
        session.Activity.Command = _cancel;
        session.Outcome.BeginBatch();
        _scripts = new ScriptRun[commands.Length];
        _clock = connection.Clock;
        _waitMax = TimeSpan.FromSeconds(timeoutSeconds);
        _endsAt = CancellationTimer.After(session.Settings.View.StatementTimeout);
        if (cancellationToken.CanBeCanceled)
            _caller = cancellationToken.UnsafeRegister(static texts => ((CommandExecution)texts!).Cancel(), this);
        try
        {
            for (; _current < _scripts.Length; _current++)
            {
                (string text, ShardForgeParameterCollection parameters) = commands[_current];
                _scripts[_current] = Start(connection.Source.Texts, text, parameters, _current == 0, _current == _scripts.Length - 1);
            }

            _current = 0;
        }
        catch (Exception error)
        {
            _caller.Dispose();
            _clock.Stop();
            _shared?.Leave();
            if (error is OperationCanceledException or OutOfMemoryException or SqlException)
                throw End(error)!;
            throw;
        }
    }

    /// <summary>
    /// Whether the statements are only described (<c>CommandBehavior.SchemaOnly</c>), so that results have columns but no rows.
    /// </summary>
    public bool OnlyDescribes { get; init; }

    private ScriptRun Start(RecentTexts recent, string text, ShardForgeParameterCollection given, bool isFirst, bool isLast)
    {
        if (recent.Find(text, given) is { } prepared)
            return _session.Start(prepared, given.ToStatement(), isFirst, isLast, _cancel.Token);

        // Parsing a long text counts toward the time limit.
        StartClock();
        bool hasNames = given.All.Any(static parameter => parameter.PlainName is [not (>= '0' and <= '9'), ..]);
        string[]? names = hasNames ? [.. given.All.Select(static parameter => parameter.PlainName)] : null;
        ScriptRun script = _session.Start(ClrValues.RequireValidUnicode(text), given.ToStatement(), names, isFirst, isLast, _cancel.Token);
        if (script.Templated is null)
            recent.Keep(text, given, script.Text);
        return script;
    }

    /// <summary>Starts the timeout, because the caller begins to wait for a result or for rows.</summary>
    public void StartClock() => _clock.Start(_cancel, Math.Min(_endsAt, CancellationTimer.After(_waitMax)));

    /// <summary>Stops the timeout, so that the time the caller spends processing rows does not count.</summary>
    public void StopClock() => _clock.Stop();

    /// <summary>Cancels the execution, for a cancellation token or for the command's <c>Cancel</c> method.</summary>
    public void Cancel()
    {
        _isCancelledByCaller = true;
        _cancel.Cancel();
    }

    /// <returns>The result of the next statement, or null when all statements have run.</returns>
    public async ValueTask<StatementResult?> NextAsync()
    {
        try
        {
            if (_session.LacksStoredSettings)
                await DatabaseLogin.CatchUpAsync(_session, _cancel.Token).ConfigureAwait(false);
            for (; _current < _scripts.Length; _current++)
            {
                ScriptRun script = _scripts[_current];
                if (_current + 1 < _scripts.Length)
                    script.Following ??= _scripts.Skip(_current + 1).Select(static later => (later.Text, later.Parameters));
                StatementResult? result = OnlyDescribes
                    ? await DescribeNextAsync(script).ConfigureAwait(false) : await script.NextAsync().ConfigureAwait(false);
                if (result is null)
                    continue;
                if (result.ChangedCount >= 0 && _batch?[_current] is { } command)
                    command.ChangedCount = Math.Max(command.ChangedCount, 0) + result.ChangedCount;
                return result;
            }

            return null;
        }
        catch (Exception error)
        {
            if (_session.LacksStoredSettings)
                _session.Transaction.Fail();
            if (await EndAsync(error).ConfigureAwait(false) is { } translated)
                ExceptionDispatchInfo.Throw(translated);
            throw;
        }
    }

    /// <summary>Reads a result to its end for a caller who wants no rows. The time limit begins again for the next statement.</summary>
    public async ValueTask DiscardRowsAsync(StatementResult result)
    {
        try
        {
            await foreach (List<SqlValue[]> _ in result.Rows.ConfigureAwait(false))
            {
                // The statement runs while its rows are read.
            }
        }
        catch (Exception error)
        {
            if (await FailAsync(error).ConfigureAwait(false) is { } translated)
                throw translated;
            throw;
        }

        StartClock();
    }

    private async ValueTask<StatementResult?> DescribeNextAsync(ScriptRun script)
    {
        if (_describedCount == script.Text.Statements.Count)
        {
            _describedCount = 0;
            return null;
        }

        PreparedText one = new([script.Text.Statements[_describedCount++]], script.Text.ParameterNames);
        StatementDescription description = await StatementDescriber.DescribeAsync(
            _session, one, [.. script.Parameters.Select(static parameter => parameter.Type)], _cancel.Token).ConfigureAwait(false);
        return new StatementResult { Tag = "", Columns = description.Columns ?? [], HasRows = description.Columns is not null };
    }

    /// <summary>Ends the execution after an error that occurred while rows were being read.</summary>
    /// <returns>The exception to throw, or null to rethrow the original.</returns>
    public ValueTask<ShardForgeSqlException?> FailAsync(Exception error)
    {
        if (_current < _scripts.Length)
            _scripts[_current].Fail();
        return EndAsync(error);
    }

    private async ValueTask<ShardForgeSqlException?> EndAsync(Exception error) =>
        End(await DroppedDatabase.ExplainAsync(_session, error, _cancel.Token).ConfigureAwait(false));

    /// <summary>Skips the remaining texts after an error, and translates the error if it has a SQLSTATE.</summary>
    private ShardForgeSqlException? End(Exception error)
    {
        ShardForgeBatchCommand? failed = _batch?.ElementAtOrDefault(_current);
        _current = _scripts.Length;
        if (_session.Outcome.Explain(error) is not { } translated)
            return null;

        // Drivers retry after 57P01, so that code must not replace an error that says the commit may have happened.
        if (_session.Activity.IsTerminated && translated.SqlState != SqlState.OutcomeUnknown)
            translated = _session.Outcome.Explain(DroppedDatabase.Terminate(_session))!;
        _session.CountError(translated.SqlState, translated.Message);
        if (translated.SqlState == SqlState.Cancelled && !_isCancelledByCaller && _cancel.IsCancellationRequested
            && !_session.Activity.HasCancelled(_cancel))
            translated = new SqlException(translated.SqlState, "canceling statement due to statement timeout", innerException: error);
        return new ShardForgeSqlException(translated, failed) { FollowsCommit = _session.Outcome.HasCommitted };
    }

    public void Dispose()
    {
        foreach (ScriptRun script in _scripts)
            script.Dispose();
        _caller.Dispose();
        _clock.Stop();
        Interlocked.Exchange(ref _shared, null)?.Leave();
    }
}
