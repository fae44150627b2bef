using System.Diagnostics;
using System.Globalization;
using ShardForge.Admin;
using ShardForge.Sql;

namespace ShardForge.Cli.Sql;

/// <summary>Reads statements and commands one after the other, and shows what they give.</summary>
internal sealed class SqlShell(Session session, IClusterAdmin admin, ILineSource lines, string database) : IAsyncDisposable
{
    private const string Help = """
        A statement ends with a semicolon, and may have several lines.
          \dt        tables            \d NAME   columns and indexes of a table
          \x         a row as a block  \timing   how long statements take
          \q         leave
        """;

    private readonly ResultWriter _writer = new(session);
    private IAdminSqlSession? _sql;
    private bool _showsTime, _hasFailed;

    /// <summary>Words that can be completed: of SQL, and names of tables and columns as they were when last looked at.</summary>
    public IReadOnlyList<string> Names { get; private set; } = [];

    public async Task<int> RunAsync(CancellationToken cancellationToken)
    {
        string open = "";
        while (true)
        {
            string sign = open.Length > 0 ? "->" : _writer.IsInTransaction ? "*>" : "=>";
            if (await lines.ReadAsync($"{database}{sign}", cancellationToken) is not { } line)
            {
                // The last statement of a script needs no semicolon.
                if (open.Length > 0 && !lines.IsInteractive)
                    await RunStatementAsync(open, cancellationToken);
                break;
            }

            // Also in the middle of a statement, but not of a string.
            if (line.TrimStart().StartsWith('\\') && StatementText.FindEnd($"{open}\n;") >= 0)
            {
                if (!await RunCommandAsync(line.Trim(), cancellationToken))
                    break;
                continue;
            }

            open = open.Length == 0 ? line : $"{open}\n{line}";
            for (int end = StatementText.FindEnd(open); end >= 0; end = StatementText.FindEnd(open))
            {
                await RunStatementAsync(open[..end], cancellationToken);
                open = open[end..].TrimStart();
            }

            if (StatementText.IsEmpty(open))
                open = "";
        }

        return _hasFailed && !lines.IsInteractive ? ExitCode.Failed : ExitCode.Done;
    }

    public async Task ReadNamesAsync(CancellationToken cancellationToken)
    {
        IReadOnlyList<TableOverview> tables = await admin.GetTablesAsync(cancellationToken);
        Names = [.. tables.Select(static table => table.Name)
            .Concat(tables.SelectMany(static table => table.Columns.Select(static column => column.Name)))
            .Distinct(StringComparer.Ordinal)];
    }

    public async ValueTask DisposeAsync()
    {
        if (_sql is not null)
            await _sql.DisposeAsync();
    }

    private async Task RunStatementAsync(string statement, CancellationToken cancellationToken)
    {
        long begun = Stopwatch.GetTimestamp();
        try
        {
            _sql ??= await admin.OpenSqlAsync(cancellationToken);
            await lines.RunAsync(token => _writer.WriteAsync(_sql.RunAsync(statement, token), token), cancellationToken);
        }
        catch (ShardForgeSqlException error)
        {
            _hasFailed = true;
            await session.TellAsync($"{SqlErrorText.Describe(error, statement)}");
        }
        catch (Exception error) when (
            error is ShardForgeException or OperationCanceledException && !cancellationToken.IsCancellationRequested)
        {
            _hasFailed = true;

            // With it goes what the session had: its transaction, its settings.
            await DisposeAsync();
            _sql = null;
            string why = error is OperationCanceledException ? "It was cancelled." : error.Message;
            await session.TellAsync(
                $"{why} The session begins anew{(_writer.IsInTransaction ? ", and its transaction was rolled back" : "")}.");
            _writer.Reset();
        }

        if (_showsTime)
            await session.TellAsync($"{Stopwatch.GetElapsedTime(begun).TotalMilliseconds:0.0} ms");
        if (lines.IsInteractive && statement.Contains("table", StringComparison.OrdinalIgnoreCase))
            await TryAsync(() => ReadNamesAsync(cancellationToken));
        await session.Console.Output.FlushAsync(cancellationToken);
    }

    /// <returns>False: the shell ends.</returns>
    private async Task<bool> RunCommandAsync(string line, CancellationToken cancellationToken)
    {
        string[] words = line.TrimEnd(';').Split(' ', StringSplitOptions.RemoveEmptyEntries);
        switch (words[0])
        {
            case "\\q":
                return false;
            case "\\x":
                _writer.IsExpanded = !_writer.IsExpanded;
                await session.TellAsync($"A row is {(_writer.IsExpanded ? "a block" : "a line")}.");
                break;
            case "\\timing":
                _showsTime = !_showsTime;
                await session.TellAsync($"Times are {(_showsTime ? "shown" : "not shown")}.");
                break;
            case "\\dt" or "\\d" when words.Length == 1:
                await TryAsync(() => ListTablesAsync(cancellationToken));
                break;
            case "\\d":
                await TryAsync(() => DescribeAsync(words[1], cancellationToken));
                break;
            default:
                await session.TellAsync($"{Help}");
                break;
        }

        await session.Console.Output.FlushAsync(cancellationToken);
        return true;
    }

    // A node that does not answer now may do so for the next line.
    private async Task TryAsync(Func<Task> step)
    {
        try
        {
            await step();
        }
        catch (ShardForgeException error)
        {
            _hasFailed = true;
            await session.TellAsync($"{error.Message}");
        }
    }

    private async Task ListTablesAsync(CancellationToken cancellationToken) =>
        await session.Output.WriteRowsAsync(["schema", "table", "columns"], (await admin.GetTablesAsync(cancellationToken)).Select(
            static table => (string?[])[SqlCell.Show(table.Schema), SqlCell.Show(table.Name), Cell.Of(table.Columns.Count)]));

    private async Task DescribeAsync(string name, CancellationToken cancellationToken)
    {
        TableOverview? table = (await admin.GetTablesAsync(cancellationToken)).FirstOrDefault(
            table => string.Equals(table.Name, name, StringComparison.OrdinalIgnoreCase) || $"{table.Schema}.{table.Name}" == name);
        if (table is null)
        {
            await session.TellAsync($"There is no table {SqlCell.Show(name)}.");
            return;
        }

        await session.Output.WriteRowsAsync(["column", "type", "nullable", "default"], table.Columns.Select(static column => (string?[])
            [SqlCell.Show(column.Name), SqlCell.Show(column.Type), Cell.Of(column.IsNullable), SqlCell.Show(column.Default)]));
        foreach (IndexOverview index in table.Indexes)
        {
            string kind = index.IsPrimary ? "primary key" : index.IsUnique ? "unique index" : "index";
            await session.Output.WriteLineAsync(SqlCell.Show($"{kind} {index.Name} ({string.Join(", ", index.Columns)})"));
        }

        foreach ((string check, string condition) in table.Checks)
            await session.Output.WriteLineAsync(SqlCell.Show($"check {check} ({condition})"));
    }
}

/// <summary>An error of a statement, as psql tells it.</summary>
internal static class SqlErrorText
{
    /// <param name="error">What the node said.</param>
    /// <param name="statement">Its text, in which the place is shown.</param>
    /// <param name="firstLine">In which line of a file it begins; 0: in none.</param>
    public static string Describe(ShardForgeSqlException error, string statement, int firstLine = 0)
    {
        string text = SqlCell.Show(error.Message);
        if (error.Position > 0 && error.Position <= statement.Length + 1)
        {
            string before = statement[..Math.Min(error.Position - 1, statement.Length)];
            int begin = before.LastIndexOf('\n') + 1, end = statement.IndexOf('\n', begin), line = before.AsSpan().Count('\n') + 1;
            string shown = statement[begin..(end < 0 ? statement.Length : end)];
            string head = string.Create(CultureInfo.InvariantCulture, $"line {line + Math.Max(0, firstLine - 1)}: ");
            text += $"\n{head}{SqlCell.Show(shown)}\n{new string(' ', head.Length + SqlCell.Show(before[begin..]).Length)}^";
        }
        else if (firstLine > 0)
        {
            text += string.Create(CultureInfo.InvariantCulture, $" (line {firstLine})");
        }

        if (error.Detail is { } detail)
            text += $"\n{SqlCell.Show(detail)}";
        return error.Hint is { } hint ? $"{text}\n{SqlCell.Show(hint)}" : text;
    }
}
