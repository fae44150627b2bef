using System.Diagnostics;
using System.Globalization;
using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Monitoring;

/// <summary>Measures one execution of a statement, for the statistics, the slow log, the duration metric and the trace.</summary>
/// <remarks>
/// A query runs while its rows are read. The measure therefore takes the place of the result's rows, and ends with the last of them.
/// </remarks>
internal sealed class StatementMeasure : IAsyncEnumerable<List<SqlValue[]>>, IAsyncEnumerator<List<SqlValue[]>>
{
    private readonly SqlSession _session;
    private readonly StatementShape _shape;
    private readonly StatementParameter[] _parameters;
    private readonly Role _user;
    private readonly long _begun, _logMinDuration;
    private readonly Activity? _span;
    private RoundTripCounter? _roundTrips;
    private IAsyncEnumerable<List<SqlValue[]>>? _source;
    private IAsyncEnumerator<List<SqlValue[]>>? _batches;
    private long _rows;
    private bool _hasEnded;

    private StatementMeasure(SqlSession session, StatementShape shape, StatementParameter[] parameters, long begun)
    {
        (_session, _shape, _parameters, _begun) = (session, shape, parameters, begun);
        (_user, _logMinDuration) = (session.Settings.Identity.CurrentUser, LogMinDurationOf(session));
        if (!Meter.IsTraced || session.IsUntraced)
            return;
        _span = Meter.StartStatement(shape.Summary, shape.Operation, shape.NormalizedText, isOfRemoteClient: session.Client is not null,
            age: Time.GetElapsedTime(begun));
    }

    public List<SqlValue[]> Current => _batches!.Current;

    private CallMeter Meter => _session.Engine.Client.Context.Instruments.Calls;

    private TimeProvider Time => _session.Engine.Client.Context.TimeProvider;

    /// <summary>Begins a statement. The caller must be an async method, to which the span and the round-trip counter then belong.</summary>
    public static StatementMeasure Begin(SqlSession session, StatementShape shape, StatementParameter[] parameters)
    {
        StatementMeasure measure = new(session, shape, parameters, session.Engine.Client.Context.TimeProvider.GetTimestamp())
        {
            _roundTrips = session.Engine.Monitor.HasPeers ? new RoundTripCounter() : null,
        };
        if (session.Client is null)
            session.Activity.Begin(session.Engine.Clients, shape.Text, measure._begun, session.Settings);
        measure.Enter();
        return measure;
    }

    /// <summary>Whether the slow log, the audit log, a metric or a trace needs to see every statement.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static bool TimesAll(SqlSession session) =>
        session.Settings.View.LogMinDuration >= 0 || session.Engine.Monitor.LogMinDuration >= 0
        || session.Settings.View.LogStatement == StatementLogLevel.All || session.Engine.Monitor.LogStatement == StatementLogLevel.All
        || session.Engine.Client.Context.Instruments.Calls.WantsStatements;

    /// <summary>Records a synchronous fast-path call that has just succeeded. Its caller has not seen the rows yet.</summary>
    public static void Record(
        SqlSession session, StatementShape shape, StatementParameter[] parameters, long begun, UsageKey scanned, int rows)
    {
        long ended = session.Engine.Client.Context.TimeProvider.GetTimestamp();
        session.Audit.Begin(shape, parameters);
        new StatementMeasure(session, shape, parameters, begun) { _rows = rows }.End(error: null, ended, scanned);
    }

    /// <summary>Returns the result to give to the client, and ends the measure unless the result's rows are still to be computed.</summary>
    public StatementResult Observe(StatementResult result)
    {
        if (result is { HasRows: true, ChangedCount: < 0 })
        {
            _source = result.Rows;
            return new StatementResult
            {
                Tag = result.Tag,
                Columns = result.Columns,
                HasRows = true,
                IsBinary = result.IsBinary,
                Rows = this,
            };
        }

        _rows = Math.Max(result.ChangedCount, 0);
        End(error: null);
        return result;
    }

    /// <summary>Ends the measure. Only the first call has an effect.</summary>
    public void End(Exception? error)
    {
        if (_hasEnded)
            return;
        _hasEnded = true;
        _session.Waits.Ticket.Dispose();
        if (_session.Client is null)
            _session.Activity.End();
        End(error, Time.GetTimestamp(), scanned: null);
    }

    public IAsyncEnumerator<List<SqlValue[]>> GetAsyncEnumerator(CancellationToken cancellationToken = default)
    {
        _batches = _source!.GetAsyncEnumerator(cancellationToken);
        return this;
    }

    public async ValueTask<bool> MoveNextAsync()
    {
        Enter();
        try
        {
            if (await _batches!.MoveNextAsync().ConfigureAwait(false))
            {
                // From here on, the statement goes at the pace of its client.
                _session.Waits.Ticket.Dispose();
                _rows += _batches.Current.Count;
                return true;
            }
        }
        catch (Exception error)
        {
            End(error);
            throw;
        }

        End(error: null);
        return false;
    }

    public ValueTask DisposeAsync() => _batches!.DisposeAsync();

    private static long LogMinDurationOf(SqlSession session) =>
        session.Settings.View.LogMinDuration is >= 0 and long own ? own : session.Engine.Monitor.LogMinDuration;

    private void Enter()
    {
        _roundTrips?.Enter();
        if (_span is not null && !_hasEnded)
            Activity.Current = _span;
    }

    private void End(Exception? error, long ended, UsageKey? scanned)
    {
        TimeSpan duration = Time.GetElapsedTime(_begun, ended);
        double milliseconds = duration.TotalMilliseconds;
        SqlMonitor monitor = _session.Engine.Monitor;
        (long rowsRead, int retries) = _session.Tally.Flush();
        if (_session.Transaction.Store is null)
            _session.Tally.EndTransaction();
        string? state = error is null ? null : ErrorTranslation.Translate(error)?.SqlState ?? SqlState.InternalError;
        if (state is not null)
            _session.Audit.Fail(state, error!, _shape, _user);
        else
            _shape.GetEntry(monitor.Statements, _user, _session.Engine.Database, _session.DatabaseName)
                .Add(milliseconds, _rows, rowsRead, _roundTrips?.Count ?? 0, retries, scanned);
        if (_span is not null || Meter.WantsStatements)
            Meter.EndStatement(_shape.Operation, duration, _span, state);
        bool isLogged = _logMinDuration >= 0 && milliseconds >= _logMinDuration;
        if (!isLogged && milliseconds < SqlMonitor.SlowMilliseconds)
            return;
        monitor.AddSlow(new SlowExecution(Time.GetUtcNow(), monitor.NodeId, _session.ProcessId, _user.Oid, _user.Name, _shape.QueryId,
            StatementText.WithoutPasswords(_shape.Text, StatementTable.TextLengthMax), ShowParameters(_session, _shape, _parameters),
            milliseconds, _rows, rowsRead, state, _session.DatabaseName), isLogged);
    }

    /// <summary>Returns a statement's parameters for a log, or null if they are not to be shown.</summary>
    public static string? ShowParameters(SqlSession session, StatementShape shape, StatementParameter[] parameters)
    {
        int lengthMax = session.Settings.View.LogParameterLengthMax;
        if (lengthMax == 0 || parameters.Length == 0 || StatementText.MayHaveSecrets(shape.Text))
            return null;
        lengthMax = lengthMax < 0 ? StatementTable.TextLengthMax : Math.Min(lengthMax, StatementTable.TextLengthMax);
        return ShortText.Cut(string.Join(", ", parameters.Take(StatementTable.TextLengthMax / 8)
            .Select((each, i) => string.Create(CultureInfo.InvariantCulture, $"${i + 1} = {Show(each)}"))), StatementTable.TextLengthMax);

        string Show(StatementParameter parameter) => parameter.Show(session.Context) is not { } text ? "NULL"
            : $"'{ShortText.Cut(text, lengthMax).Replace("'", "''", StringComparison.Ordinal)}{(text.Length > lengthMax ? "..." : "")}'";
    }
}
