using System.CommandLine;
using System.Runtime.CompilerServices;
using System.Text;
using System.Text.RegularExpressions;
using ShardForge.Admin;
using ShardForge.Cli.Input;
using ShardForge.Cli.Sql;
using ShardForge.Sql;

namespace ShardForge.Cli.Commands;

/// <summary>The command <c>sql</c>, which runs a statement, a script file, or an interactive shell.</summary>
internal static partial class SqlCommand
{
    private static readonly string[] s_words =
    [
        "alter table", "and", "begin", "between", "by", "case", "commit", "count", "create index", "create table", "default", "delete from",
        "desc", "distinct", "drop table", "exists", "explain", "from", "group by", "having", "insert into", "is null", "join", "left join",
        "limit", "not null", "order by", "primary key", "references", "returning", "rollback", "select", "unique", "update", "using",
        "values",
        "where", "with",
    ];

    public static Command Create(ToolHost host)
    {
        Argument<string?> statement = new("statement")
        {
            Description = "Statements separated by semicolons, run as one transaction. If omitted, a shell starts.",
            Arity = ArgumentArity.ZeroOrOne,
        };
        Option<string?> file = new("--file", "-f")
        {
            Description = "Run a script file, or '-' for standard input, and stop at the first error.",
            HelpName = "file",
        };
        Option<bool> single = new("--single-transaction", "-1") { Description = "Run the whole --file as one transaction." };
        Option<string?> encoding = TextEncoding.CreateOption(), database = DatabaseChoice.CreateOption();
        ToolCommand command = new("sql", "Runs SQL.",
            "shardforge sql \"select * from users where id = 42\" --data /var/lib/orders",
            "shardforge sql --file schema.sql --single-transaction --data /var/lib/orders",
            "shardforge sql --data /var/lib/orders")
        {
            statement, file, single, encoding, database,
        };
        return host.Run(command, async (session, token) =>
        {
            string? text = session.Find(statement), path = session.Get(file);
            if (text is not null && path is not null)
                throw new UsageException("A statement or --file: give one of them.");
            if (session.Get(single) && path is null)
                throw new UsageException("--single-transaction is for --file. The statements of one text are one transaction anyway.");
            if (path is not null)
                return await RunFileAsync(session, path, session.Get(database), session.Get(encoding), session.Get(single), token);
            if (session.Get(encoding) is not null && text is null)
                throw new UsageException("--encoding is for --file; '--file -' reads standard input.");
            await using SqlTarget target = await SqlTarget.OpenAsync(session, token);
            return text is null ? await RunShellAsync(session, target, session.Get(database), token)
                : await RunTextAsync(session, target.Admin, session.Get(database), text, session.Get(encoding), token);
        });
    }

    private static async Task<int> RunFileAsync(
        Session session, string path, string? database, string? encoding, bool isSingle, CancellationToken token)
    {
        try
        {
            using InputText text = await InputText.OpenAsync(path, session.Console.Input, encoding, isScript: true, token);
            ScriptFile script = new(session, text, isSingle);
            await script.CheckAsync(token);
            await using SqlTarget target = await SqlTarget.OpenAsync(session, token);
            return await script.RunAsync(target.Admin, database, token);
        }
        catch (InvalidDataException error)
        {
            throw new InvalidDataException($"{(path == "-" ? "" : $"{path}: ")}{error.Message} Nothing was run.", error);
        }
    }

    private static async Task<int> RunTextAsync(
        Session session, IClusterAdmin admin, string? database, string text, string? encoding, CancellationToken cancellationToken)
    {
        List<ScriptItem> statements = StatementSplitter.ItemsOf(text);
        bool readsStdin = statements is [{ ReadsStdin: true }];
        using InputText? data = readsStdin && !BinaryCopy().IsMatch(text)
            ? await InputText.OpenAsync("-", session.Console.Input, encoding, isScript: false, cancellationToken) : null;
        if (data is not null && ScriptSession.FindFault(statements[0]) is { } fault)
            throw new InvalidDataException(fault);
        await using IAdminSqlSession sql = await admin.OpenSqlAsync(database, cancellationToken);

        // The JSON output is one document: the single statement's result, or a list of results.
        ResultWriter writer = new(session) { IsInList = session.Output.IsJson && statements.Count > 1 };
        try
        {
            await (readsStdin
                ? writer.WriteAsync(sql.CopyFromAsync(text, ReadChunksAsync(data?.ReadUtf8() ?? session.Console.Input, cancellationToken),
                    cancellationToken), cancellationToken)
                : writer.RunAsync(sql, text, statements.Exists(static each => each.IsCopy), cancellationToken));
        }
        catch (DecoderFallbackException error) when (data is not null)
        {
            throw new InvalidDataException($"{data.Explain(error).Message} Nothing was changed.", error);
        }
        catch (ShardForgeSqlException error)
        {
            await writer.EndListAsync();
            await session.TellAsync($"shardforge: {SqlErrorText.Describe(error, text)}");
            if (statements.Count > 1 && error.SqlState != "40003")
                await session.TellAsync($"{(writer.HasCommitted ? "All after the last COMMIT was rolled back" : "Nothing was changed")}.");
            return ExitCode.Failed;
        }

        await writer.EndListAsync();
        if (!writer.IsInTransaction)
            return ExitCode.Done;
        await session.TellAsync($"shardforge: the transaction that was begun has no COMMIT, and was rolled back.");
        return ExitCode.Failed;
    }

    private static async IAsyncEnumerable<ReadOnlyMemory<byte>> ReadChunksAsync(
        Stream data, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        byte[] chunk = new byte[128 * 1024];
        for (int bytes; (bytes = await data.ReadAtLeastAsync(chunk, chunk.Length, false, cancellationToken)) > 0;)
            yield return chunk.AsMemory(0, bytes);
    }

    private static async Task<int> RunShellAsync(Session session, SqlTarget target, string? database, CancellationToken cancellationToken)
    {
        SqlShell? shell = null;
        bool isEdited = session.Console is { IsTerminal: true, CanAsk: true } && EditedLines.IsSupported;
        using StreamReader input = new(session.Console.Input, TextEncoding.Marking(TextEncoding.Utf8), leaveOpen: true);
        ILineSource lines = isEdited ? new EditedLines(() => (shell?.Names ?? []).Concat(s_words), StatementHistory.OfUser())
            : new PlainLines(input);
        string cluster = (await target.Admin.GetStatusAsync(cancellationToken)).Cluster;
        await using (shell = new SqlShell(session, target.Admin, lines, cluster, database))
        {
            if (isEdited)
            {
                await shell.ReadNamesAsync(cancellationToken);
                await session.TellAsync($"Cluster {cluster}. Type \\? for help, \\q to quit.");
            }

            return await shell.RunAsync(cancellationToken);
        }
    }

    [GeneratedRegex(@"\bstdin\s*((with\s+)?binary|(with\s*)?\([^)]*\bformat\s+'?binary)\b", RegexOptions.IgnoreCase
        | RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 10_000)]
    private static partial Regex BinaryCopy();
}
