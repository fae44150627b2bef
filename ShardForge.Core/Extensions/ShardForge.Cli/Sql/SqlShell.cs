using System.Text;
using ShardForge.Admin;
using ShardForge.Sql;

namespace ShardForge.Cli.Sql;

/// <summary>The SQL shell: runs statements and commands from a terminal or pipe, and continues after a SQL error.</summary>
internal sealed class SqlShell : IAsyncDisposable
{
    private readonly Session _session;
    private readonly IClusterAdmin _admin;
    private readonly ILineSource _lines;
    private readonly string _cluster;
    private readonly ResultWriter _writer;
    private readonly ScriptReader _reader;
    private readonly ScriptSession _script;
    private bool _hasFailed;

    public SqlShell(Session session, IClusterAdmin admin, ILineSource lines, string cluster, string? database = null)
    {
        (_session, _admin, _lines, _cluster) = (session, admin, lines, cluster);
        _writer = new ResultWriter(session);
        _reader = new ScriptReader(lines);
        _script = new ScriptSession(session, admin, _writer, Encoding.UTF8) { Database = database };
    }

    /// <summary>The table and column names for tab completion, as last read from the cluster.</summary>
    public IReadOnlyList<string> Names { get; private set; } = [];

    public async Task<int> RunAsync(CancellationToken cancellationToken)
    {
        try
        {
            while (await _reader.ReadAsync(Prompt, cancellationToken) is { } item && await RunAsync(item, cancellationToken))
                await _session.Console.Output.FlushAsync(cancellationToken);
            if (_reader.IsInDump)
                await _session.TellAsync($"{ScriptReader.CutOffWarning}");
        }
        catch (InvalidDataException error)
        {
            await FailAsync($"shardforge: {error.Message} The rest of the input was not run.");
        }

        if (_writer.IsInTransaction)
            await FailAsync("The transaction that was open has no COMMIT, and was rolled back.");
        return _hasFailed && !_lines.IsInteractive ? ExitCode.Failed : ExitCode.Done;
    }

    public async Task ReadNamesAsync(CancellationToken cancellationToken)
    {
        IReadOnlyList<TableOverview> tables = await _admin.GetTablesAsync(_script.Database, cancellationToken);
        Names = [.. tables.Select(static table => table.Name)
            .Concat(tables.SelectMany(static table => table.Columns.Select(static column => column.Name)))
            .Distinct(StringComparer.Ordinal)];
    }

    public ValueTask DisposeAsync() => _script.DisposeAsync();

    private string Prompt(bool isOpen) =>
        SqlCell.Show(_script.Database ?? _cluster) + (isOpen ? "->" : _writer.IsInTransaction ? "*>" : "=>");

    /// <returns>False if the shell ends.</returns>
    private async Task<bool> RunAsync(ScriptItem item, CancellationToken cancellationToken)
    {
        try
        {
            if (ScriptSession.FindFault(item) is { } fault)
                await FailAsync(item.IsCommand ? $"{fault}\n{ScriptSession.Help}" : fault);
            else if (item.IsCommand)
                return await _script.RunCommandAsync(item, cancellationToken);
            else
                return await RunStatementAsync(item, cancellationToken) || _lines.IsInteractive;
            return _lines.IsInteractive || !_script.StopsAtError;
        }
        catch (Exception error) when (
            error is ShardForgeException or ShardForgeSqlException || (error is InvalidDataException && _lines.IsInteractive))
        {
            // An interactive user can try again later, but a script stops, because its next line may depend on this one.
            await FailAsync(error.Message);
            return _lines.IsInteractive;
        }
    }

    /// <returns>False if a script must stop.</returns>
    private async Task<bool> RunStatementAsync(ScriptItem statement, CancellationToken cancellationToken)
    {
        try
        {
            await _lines.RunAsync(token => _script.RunStatementAsync(statement, _reader, token), cancellationToken);
        }
        catch (ShardForgeSqlException error)
        {
            // A COMMIT that fails has ended its transaction.
            if (statement.IsCommit)
                _writer.Reset();
            await FailAsync(SqlErrorText.Describe(error, statement.Text, _lines.IsInteractive ? 0 : statement.Line));
            return !_script.StopsAtError;
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or InvalidDataException
            && !cancellationToken.IsCancellationRequested)
        {
            // Ending the session loses its transaction and settings, so the rest of a script must not run.
            await _script.DisposeAsync();
            string why = error is OperationCanceledException ? "It was cancelled." : error.Message;
            string lost = _writer.IsInTransaction && !statement.IsCommit ? " The transaction was rolled back." : "";
            await FailAsync($"{why}{lost} {(_lines.IsInteractive ? "The session begins anew." : "The rest of the input was not run.")}");
            _writer.Reset();
            return false;
        }

        if (_lines.IsInteractive && statement.Text.Contains("table", StringComparison.OrdinalIgnoreCase))
            await ReadNamesAsync(cancellationToken);
        return true;
    }

    private Task FailAsync(string message)
    {
        _hasFailed = true;
        return _session.TellAsync($"{message}");
    }
}
