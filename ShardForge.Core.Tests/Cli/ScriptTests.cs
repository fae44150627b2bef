using System.Text;
using ShardForge.Admin;
using ShardForge.Cli;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Cli;

/// <summary>Tests SQL scripts as editors and pg_dump save them, and the command's report of what was committed.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class ScriptTests
{
    private const string Table = "create table t (n text);\n";

    [Category("Slow")]
    [TestCase("utf-8", "\n", "")]
    [TestCase("utf-8", "\r\n", "")]
    [TestCase("utf-8", "\r", "")]
    [TestCase("utf-16", "\r\n", "")]
    [TestCase("utf-16BE", "\n", "")]
    [TestCase("windows-1252", "\r\n", "", "--encoding", "windows-1252")]
    [TestCase("iso-8859-2", "\n", "SET client_encoding = 'LATIN2';\n")]
    public async Task A_script_is_read_in_the_encoding_that_is_named(string encoding, string lineEnd, string head, params string[] options)
    {
        Encoding.RegisterProvider(CodePagesEncodingProvider.Instance);
        Encoding saved = Encoding.GetEncoding(encoding);
        string script = $"{head}-- it's a comment\n{Table}insert into t values ('Jürgen');\ncopy t from stdin;\nŠárka\n\\.\nselect nam;\n";
        await using Node node = await Node.OpenAsync();
        ToolRun run = await node.RunAsync([.. saved.GetPreamble(), .. saved.GetBytes(script.ReplaceLineEndings(lineEnd))], options);
        Assert.That(run.Error, Does.Contain($"line {(head.Length > 0 ? 8 : 7)}: select nam;\n"));
        Assert.That(await node.ReadAsync("select n from t order by n"), Is.EqualTo("Jürgen\nŠárka\n"), run.Error);
    }

    [TestCase("select 1;\nselect 'Jürgen';\n", "Line 2 is not valid UTF-8. A file must be UTF-8, begin with a byte order mark")]
    [TestCase("SET client_encoding = 'LATIN1';\nSET client_encoding = 'UTF8';\nselect 'Ã¼';\n", "Line 2 changes the encoding")]
    public async Task The_encoding_of_a_script_is_not_guessed(string script, string message)
    {
        using TempFolder folder = new();
        string file = Path.Combine(folder, "script.sql");
        await File.WriteAllBytesAsync(file, Encoding.Latin1.GetBytes(script));
        ToolRun run = await ToolRun.CallAsync("sql", "--file", file, "--data", "never opened");
        Assert.That(run.Code, Is.EqualTo(ExitCode.Failed));
        Assert.That(run.Error, Does.Contain(message).And.Contain("--encoding").And.Contain("Nothing was run."));
    }

    // dump.sql is the output of pg_dump --create.
    [TestCase("--file", "-")]
    [TestCase("--file", "-", "--single-transaction")]
    [TestCase]
    public async Task A_plain_dump_loads(params string[] options)
    {
        await using Node node = await Node.OpenAsync();
        string dump = await File.ReadAllTextAsync(Path.Combine(AppContext.BaseDirectory, "Cli", "dump.sql"));
        ToolRun run = await ToolRun.CallAsync(dump, ["sql", "--data", node.Data, .. options]);
        Assert.That(run.Code, Is.Zero, run.Error);
        Assert.That(run.Error, Does.Contain("database shop are left out").And.Contain("OWNER TO postgres is left out"));
        Assert.That(await node.ReadAsync("select name, total, g(1) from v order by total"), Is.EqualTo("Jürgen\t5.50\t1\nZoë\t7.00\t1\n"));
        Assert.That(await node.ReadAsync("select string_agg(a, '|' order by a), count(*) from one"),
            Is.EqualTo("|-- x|/* y|\\\\.|a;b|it's\t7\n"));
        ToolRun again = await ToolRun.CallAsync(dump, ["sql", "--data", node.Data, .. options]);
        bool isSingle = options.Contains("--single-transaction", StringComparer.Ordinal);
        Assert.That(again.Code, Is.EqualTo(isSingle ? ExitCode.Failed : ExitCode.Done), again.Error);
        ToolRun shop = await ToolRun.CallAsync("sql", "select count(*) from one", "--database", "shop", "--data", node.Data);
        Assert.That(shop.Output + shop.Error, Does.Contain(isSingle ? "does not exist" : "7"));
        Assert.That(await node.ReadAsync("select count(*) from one"), Is.EqualTo("7\n"), "it does not go into a database that is in use");
    }

    [TestCase("/* from backup/*.sql */\nselect 2;\n", "comment that begins in line 2")]
    [TestCase("select 'a;\nselect 2;\n", "string that begins in line 2")]
    [TestCase("select \"a;\n", "name that begins in line 2")]
    [TestCase("do $x$ begin end $$;\n", "string that begins in line 2")]
    [TestCase("copy t from stdin;\nRex\nTo", "COPY in line 2")]
    [TestCase("copy t from stdin (encoding 'latin1');\n\\.\n", "ENCODING")]
    [TestCase("\\i other.sql\n", "Line 2: the command \\i other.sql")]
    [TestCase("select 'a\0';\n", "Line 2 has a zero byte")]
    public async Task A_script_that_cannot_be_read_to_its_end_is_not_started(string rest, string message)
    {
        ToolRun run = await ToolRun.CallAsync(Table + rest, ["sql", "--file", "-", "--data", "never opened"]);
        Assert.That(run.Code, Is.EqualTo(ExitCode.Failed));
        Assert.That(run.Error, Does.Contain(message).And.Contain("Nothing was run."));
    }

    [Category("Slow")]
    [TestCase("insert into t values ('a');\nselect 1/0;", false, "a\n", "What the script committed up to there stays")]
    [TestCase("begin;\ninsert into t values ('a');\nselect 1/0;\ncommit;", false, "", "begins in line 1 was rolled back. Nothing was")]
    [TestCase("insert into t values ('a');\nbegin;\ninsert into t values ('b');", false, "a\n", "begins in line 2 was rolled back. What")]
    [TestCase("begin;\ninsert into t values ('a');\ncommit;\nselect 1/0;", true, "", "Nothing was changed.")]
    [TestCase("insert into t values ('a');\nrollback;\ninsert into t values ('b');", true, "", "Nothing was run.")]
    [TestCase("copy t from stdin;\na\nb\tc\n\\.\n", false, "", "COPY t, line 2")]
    [TestCase("\\connect test\ninsert into t values ('a');", false, "", "database \"test\" does not exist")]
    [TestCase("do $$ begin raise notice 'about to'; perform 1/0; end $$;", false, "", "NOTICE: about to\nshardforge: 22012")]
    [TestCase("do $$ begin insert into t values ('a'); commit; perform 1/0; end $$;", false, "a\n", "what it committed stays")]
    [TestCase("create table c (n text references t deferrable initially deferred);\ninsert into c values ('x');", true, "", "23503")]
    public async Task The_report_after_a_failure_is_accurate(string script, bool isSingle, string rows, string message)
    {
        await using Node node = await Node.OpenAsync();
        await node.ReadAsync("create table t (n text primary key)");
        ToolRun run = await node.RunAsync(Encoding.UTF8.GetBytes(script), isSingle ? ["--single-transaction"] : []);
        Assert.That(run.Code, Is.EqualTo(ExitCode.Failed));
        Assert.That(run.Error, Does.Contain(message).And.Not.Contain("   at "));
        Assert.That(await node.ReadAsync("select n from t"), Is.EqualTo(rows));
    }

    [Test]
    public async Task The_shell_and_a_statement_report_what_was_not_committed()
    {
        await using Node node = await Node.OpenAsync();
        await node.ReadAsync(Table);
        string[] unfinished = ["begin; insert into t values ('a');", "select 1; /* never closed", "copy t from stdin;\na\n", "\\gexec"];
        foreach (string input in unfinished)
            Assert.That((await ToolRun.CallAsync(input, ["sql", "--data", node.Data])).Code, Is.EqualTo(ExitCode.Failed), input);
        ToolRun run = await ToolRun.CallAsync("sql", unfinished[0], "--data", node.Data);
        Assert.That((run.Code, run.Error.Contains("rolled back", StringComparison.Ordinal)), Is.EqualTo((ExitCode.Failed, true)));
        await ToolRun.CallAsync("copy nowhere from stdin;\ninsert into t values ('data');\n\\.\n", ["sql", "--data", node.Data]);
        Assert.That(await node.ReadAsync("select n from t"), Is.Empty);
        Assert.That((await ToolRun.CallAsync("a\nb\n", ["sql", "copy t from stdin", "--data", node.Data])).Error, Is.EqualTo("COPY 2\n"));
    }

    [TestCase("utf-8", new byte[] { 0xFC })]
    [TestCase("utf-16", new byte[] { 0x00, 0xD8 })]
    public async Task Piped_input_runs_up_to_the_line_with_invalid_bytes_and_names_it(string name, byte[] invalid)
    {
        await using Node node = await Node.OpenAsync();
        await node.ReadAsync(Table);
        Encoding encoding = Encoding.GetEncoding(name);
        string valid = string.Concat(Enumerable.Range(0, 50).Select(static i => $"insert into t values ('ü{i}');\n"));
        byte[] input = [.. encoding.Preamble, .. encoding.GetBytes($"{valid}insert into t values ('M"), .. invalid,
            .. encoding.GetBytes("ller');\ninsert into t values ('after');\n")];

        ToolRun run = await ToolRun.CallAsync(input, ["sql", "--data", node.Data]);

        Assert.That(run.Code, Is.EqualTo(ExitCode.Failed));
        Assert.That(run.Error, Does.Contain($"Line 51 is not valid {name.ToUpperInvariant()}"));
        Assert.That(await node.ReadAsync("select count(*) from t"), Is.EqualTo("50\n"));
    }

    [Test]
    public async Task Copy_takes_many_chunks_and_loads_nothing_if_its_data_fails()
    {
        await using Node node = await Node.OpenAsync();
        await node.ReadAsync(Table);
        byte[] rows = Encoding.UTF8.GetBytes(string.Concat(Enumerable.Repeat(new string('x', 999) + "\n", 1_200)));
        await using AdminConnection admin = (await AdminConnection.TryOpenAsync(node.Data))!;
        await using (IAdminSqlSession failing = await admin.OpenSqlAsync())
            await Assert.ThrowsAsync<IOException>(async () =>
                await failing.CopyFromAsync("copy t from stdin", Data(fails: true)).ToListAsync());
        await using IAdminSqlSession sql = await admin.OpenSqlAsync();
        Assert.That((await sql.CopyFromAsync("copy t from stdin", Data(fails: false)).LastAsync()).Done, Is.EqualTo("COPY 2400"));
        Assert.That(await node.ReadAsync("select count(*) from t"), Is.EqualTo("2400\n"));

        IAsyncEnumerable<ReadOnlyMemory<byte>> Data(bool fails) =>
            AsyncEnumerable.Range(0, 2).Select(i => fails && i == 1 ? throw new IOException() : (ReadOnlyMemory<byte>)rows);
    }

    private sealed class Node(TempFolder data, ShardForgeCluster db) : IAsyncDisposable
    {
        public string Data => data;

        public static async Task<Node> OpenAsync()
        {
            TempFolder data = new();
            return new Node(data, await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data, ShardCount = 1 }));
        }

        public Task<string> ReadAsync(string statement) => ToolRun.ReadAsync("sql", statement, "--data", Data);

        public async Task<ToolRun> RunAsync(byte[] script, params string[] options)
        {
            string file = Path.Combine(Data, "script.sql");
            await File.WriteAllBytesAsync(file, script);
            return await ToolRun.CallAsync(["sql", "--file", file, "--data", Data, .. options]);
        }

        public async ValueTask DisposeAsync()
        {
            await db.DisposeAsync();
            data.Dispose();
        }
    }
}
