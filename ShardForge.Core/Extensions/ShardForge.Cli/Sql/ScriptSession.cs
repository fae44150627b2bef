using System.Diagnostics;
using System.Text;
using System.Text.RegularExpressions;
using ShardForge.Admin;

namespace ShardForge.Cli.Sql;

/// <summary>Runs the statements and backslash commands of a script or of the shell, in one SQL session.</summary>
internal sealed partial class ScriptSession(Session session, IClusterAdmin admin, ResultWriter writer, Encoding encoding) : IAsyncDisposable
{
    public const string Help = """
        A statement ends with a semicolon, and may have several lines.
          \dt        tables            \d NAME   columns and indexes of a table
          \x         a row as a block  \timing   how long statements take
          \echo TEXT prints the text   \q        leave
        \c NAME    another database
        """;

    private readonly DumpStatements _dump = new(admin, encoding);
    private readonly HashSet<string> _told = new(StringComparer.Ordinal);
    private IAdminSqlSession? _sql;
    private bool _showsTime, _isSingle;

    /// <summary>Returns the reason why an item is unsupported regardless of the database's content, or null.</summary>
    public static string? FindFault(ScriptItem item)
    {
        if (item.ReadsStdin && OtherCopyEncoding().IsMatch(item.Text))
            return $"Line {item.Line}: the data of COPY in a script has the script's encoding. Remove the option ENCODING.";
        bool isKnown = !item.IsCommand || item.Words is ["\\q" or "\\quit" or "\\?" or "\\dt"] or ["\\d"] or ["\\d", _]
            or ["\\x" or "\\timing"] or ["\\x" or "\\timing", "on" or "off"] or ["\\restrict" or "\\unrestrict", _]
            or ["\\echo" or "\\c" or "\\connect", ..] or ["\\set", "ON_ERROR_STOP", "on" or "ON" or "1" or "true"];
        return isKnown ? null : $"Line {item.Line}: the command {SqlCell.Show(item.Text)} is not supported; psql may have it.";
    }

    /// <summary>The database of the session, or null for the default one.</summary>
    public string? Database { get; set; }

    /// <summary>Whether the script has run <c>\set ON_ERROR_STOP on</c>.</summary>
    public bool StopsAtError { get; private set; }

    /// <summary>Runs a statement and prints its result.</summary>
    /// <returns>False if the statement was skipped, which has been reported to the user.</returns>
    public async Task<bool> RunStatementAsync(ScriptItem statement, ScriptReader reader, CancellationToken cancellationToken)
    {
        _sql ??= await admin.OpenSqlAsync(Database, cancellationToken);
        if (await _dump.FindReasonAsync(statement, reader.IsDump, Database is null, _sql, cancellationToken) is { } reason)
        {
            await TellOnceAsync(statement, reason);
            return false;
        }

        long begun = Stopwatch.GetTimestamp();
        await (statement.ReadsStdin
            ? writer.WriteAsync(
                _sql.CopyFromAsync(statement.Text, reader.ReadDataAsync(cancellationToken), cancellationToken), cancellationToken)
            : writer.RunAsync(_sql, statement.Text, statement.IsCopy, cancellationToken));
        if (_showsTime)
            await session.TellAsync($"{Stopwatch.GetElapsedTime(begun).TotalMilliseconds:0.0} ms");
        return true;
    }

    /// <summary>Begins the transaction of <c>--single-transaction</c>. From then on, <c>\connect</c> keeps the session.</summary>
    public Task BeginAsync(CancellationToken cancellationToken)
    {
        _isSingle = true;
        return RunQuietlyAsync("begin", cancellationToken);
    }

    /// <summary>Runs an internal statement, and prints only its notices.</summary>
    public async Task RunQuietlyAsync(string statement, CancellationToken cancellationToken)
    {
        _sql ??= await admin.OpenSqlAsync(Database, cancellationToken);
        await writer.WriteAsync(
            _sql.RunAsync(statement, cancellationToken).Select(static part => new SqlPart { Notices = part.Notices }), cancellationToken);
    }

    /// <summary>Runs a backslash command that has passed <see cref="FindFault"/>.</summary>
    /// <returns>False if the script ends here.</returns>
    public async Task<bool> RunCommandAsync(ScriptItem command, CancellationToken cancellationToken)
    {
        string[] words = command.Words;
        switch (words[0])
        {
            case "\\q" or "\\quit":
                return false;
            case "\\x":
                writer.IsExpanded = words is [_, { } expands] ? expands == "on" : !writer.IsExpanded;
                await session.TellAsync($"A row is {(writer.IsExpanded ? "a block" : "a line")}.");
                break;
            case "\\timing":
                _showsTime = words is [_, { } times] ? times == "on" : !_showsTime;
                await session.TellAsync($"Times are {(_showsTime ? "shown" : "not shown")}.");
                break;
            case "\\dt" or "\\d":
                await TableListing.WriteAsync(
                    session, await admin.GetTablesAsync(Database, cancellationToken), words.ElementAtOrDefault(1));
                break;
            case "\\echo":
                string text = command.Text[words[0].Length..].Trim();
                text = SqlCell.Show(text is ['\'', .. string quoted, '\''] ? quoted : text);
                await (session.Output.IsJson ? session.TellAsync($"{text}") : session.Output.WriteLineAsync(text));
                break;
            case "\\set":
                StopsAtError = true;
                break;
            case "\\restrict" or "\\unrestrict":
                await TellOnceAsync(command, "\\restrict is not needed: no command of a script can start a program or open a file here.");
                break;
            case "\\c" or "\\connect":
                await ConnectAsync(command, cancellationToken);
                break;
            default:
                await session.TellAsync($"{Help}");
                break;
        }

        return true;
    }

    private async Task ConnectAsync(ScriptItem command, CancellationToken cancellationToken)
    {
        string? database = await _dump.FindDatabaseAsync(command, Database, cancellationToken);
        if (_isSingle && database == Database)
            return;
        if (_isSingle || writer.IsInTransaction)
            throw new InvalidDataException($"Line {command.Line}: \\connect cannot be done inside a transaction.");
        IAdminSqlSession next = await admin.OpenSqlAsync(database, cancellationToken);
        await DisposeAsync();
        (_sql, Database) = (next, database);
    }

    /// <summary>Prints a message only once, for the first line that causes it.</summary>
    public Task TellOnceAsync(ScriptItem item, string message) =>
        _told.Add(message) ? session.TellAsync($"Line {item.Line}: {message}") : Task.CompletedTask;

    /// <summary>Ends the SQL session and rolls back its transaction. The next statement opens another one.</summary>
    public async ValueTask DisposeAsync()
    {
        if (_sql is not null)
            await _sql.DisposeAsync();
        _sql = null;
    }

    [GeneratedRegex(@"\bstdin\b.*\bencoding\s+'(?!utf-?8')", RegexOptions.IgnoreCase | RegexOptions.Singleline, 10_000)]
    private static partial Regex OtherCopyEncoding();
}
