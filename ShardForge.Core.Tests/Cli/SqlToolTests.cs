using System.Text.Json;
using ShardForge.Admin;
using ShardForge.Cli;
using ShardForge.Cli.Sql;
using ShardForge.Sql;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Cli;

/// <summary>Tests the <c>sql</c> command against an in-process node.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class SqlToolTests
{
    [Test]
    public async Task A_statement_prints_lines_or_a_JSON_document()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenAsync(data);
        ToolRun created = await ToolRun.CallAsync(
            "sql", "create table users (id int primary key, name text, is_new boolean)", "--data", data);
        Assert.That((created.Code, created.Output, created.Error), Is.EqualTo((ExitCode.Done, "", "CREATE TABLE\n")));
        await ToolRun.ReadAsync("sql", "insert into users values (1, E'Ada\\tL.\\x1b[31m', true), (2, null, false)", "--data", data);
        Assert.That(await ToolRun.ReadAsync("sql", "select * from users order by id", "--data", data),
            Is.EqualTo("1\tAda\\tL.\u001b[31m\tt\n2\t\\N\tf\n"));
        Assert.That(await ToolRun.ReadAsync("sql", "select * from users", "--table", "--data", data),
            Does.Contain("Ada\\tL.\\u001b[31m"), "a terminal obeys nothing of it");

        JsonElement result = await ReadJsonAsync("select id, name, is_new, 1.50 as price from users order by id", data);
        Assert.That(result.GetProperty("columns").EnumerateArray().Select(static name => name.GetString()),
            Is.EqualTo(new[] { "id", "name", "is_new", "price" }));
        Assert.That(result.GetProperty("rows")[0].GetRawText(), Is.EqualTo("[1,\"Ada\\tL.\\u001B[31m\",true,1.50]"));
        Assert.That(result.GetProperty("rows")[1][1].ValueKind, Is.EqualTo(JsonValueKind.Null));
        JsonElement changed = await ReadJsonAsync("delete from users where id = 2", data);
        Assert.That((changed.GetProperty("rows").GetArrayLength(), changed.GetProperty("command").GetString()),
            Is.EqualTo((0, "DELETE 1")));
        JsonElement both = await ReadJsonAsync("select 1; select 'NaN'::numeric", data);
        Assert.That(both[1].GetProperty("rows")[0][0].GetString(), Is.EqualTo("NaN"));
    }

    [Test]
    public async Task A_pipe_gets_the_text_format_of_COPY()
    {
        const string Query = """
            select * from (values (U&'\FEFFa', null), ('C:\new', E'C:\new'), ('\N', ''), (U&'\0645\06CC\200C\0631', '👩‍🔧'),
                (E'\b\t\013\f\r', '\x00'::bytea::text)) v
            """;
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenAsync(data);
        string piped = await ToolRun.ReadAsync("sql", Query, "--data", data);
        Assert.That(piped, Does.Contain("a\t\\N\nC:\\\\new\tC:\\new\n\\\\N\t\n\u0645\u06CC\u200C\u0631\t👩‍🔧\n"));
        Assert.That(await ToolRun.ReadAsync("sql", $"copy ({Query}) to stdout", "--data", data), Is.EqualTo(piped));
    }

    [Test]
    public async Task The_output_of_COPY_keeps_its_place_among_the_results([Values] bool isScript)
    {
        const string Text = "select 'a'; copy (select 1 as n, 'x,y' as t) to stdout (format csv, header); select 'b'; "
            + "copy (select 1 / 0) to stdout; select 'c';";
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenAsync(data);
        ToolRun run = await ToolRun.CallAsync(Text, ["sql", "--data", data, .. isScript ? new[] { "--file", "-" } : [Text]]);
        Assert.That((run.Code, run.Output), Is.EqualTo((ExitCode.Failed, "a\nn,t\n1,\"x,y\"\nb\n")), run.Error);
        Assert.That(run.Error, Does.Contain("COPY 1").And.Contain("22012"));
    }

    [Test]
    public async Task A_table_is_piped_from_one_COPY_into_another([Values("text", "csv", "binary")] string format)
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenAsync(data);
        await ToolRun.ReadAsync("sql", "create table a as select n, repeat(E'ü\\n\"', 300) t from generate_series(1, 600) n; "
            + "create table b (like a)", "--data", data);
        byte[] rows = await RunAsync($"copy a to stdout (format {format})", []);
        await RunAsync($"copy b from stdin (format {format})", rows);
        Assert.That(await ToolRun.ReadAsync("sql", "select count(*) from a natural join b", "--data", data), Is.EqualTo("600\n"));

        async Task<byte[]> RunAsync(string statement, byte[] input)
        {
            using MemoryStream output = new();
            await using ToolConsole console =
                new() { Input = new MemoryStream(input), Output = new StreamWriter(output), Error = new StringWriter() };
            Assert.That(await Tool.RunAsync(["sql", statement, "--data", data], console), Is.Zero, console.Error.ToString());
            return output.ToArray();
        }
    }

    [Test]
    public async Task A_session_survives_a_COPY_whose_output_is_abandoned()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenAsync(data);
        await using IAdminSqlSession sql = await db.Admin.OpenSqlAsync();
        Assert.That((await sql.CopyToAsync("copy (select generate_series(1, 10000000)) to stdout").FirstAsync()).Data.IsEmpty, Is.False);
        Assert.That((await sql.RunAsync("select 1").LastAsync()).Done, Is.EqualTo("SELECT 1"));
    }

    [Test]
    public async Task An_error_shows_its_position_and_stops_a_script_file()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenAsync(data);
        ToolRun failed = await ToolRun.CallAsync("sql", "select 1,\n  nothing", "--data", data);
        Assert.That((failed.Code, failed.Error), Is.EqualTo((ExitCode.Failed,
            "shardforge: 42703: column \"nothing\" does not exist\nline 2:   nothing\n          ^\n")));

        string file = Path.Combine(data, "schema.sql");
        await File.WriteAllTextAsync(file, "create table a (id int); -- first; of two\n\ncreate table b (id int;\n");
        failed = await ToolRun.CallAsync("sql", "--file", file, "--single-transaction", "--data", data);
        Assert.That(failed.Code, Is.EqualTo(ExitCode.Failed));
        Assert.That(failed.Error, Does.Contain("line 3: create table b").And.Contain("Nothing was changed."));
        Assert.That(await db.Admin.GetTablesAsync(), Is.Empty);
        await ToolRun.CallAsync("sql", "--file", file, "--data", data);
        Assert.That((await db.Admin.GetTablesAsync()).Select(static table => table.Name), Is.EqualTo(new[] { "a" }));
    }

    [Test]
    public async Task The_shell_takes_statements_of_several_lines_and_commands()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenAsync(data);
        const string Typed = """
            create table users (
              id int primary key, name varchar(20) default 'x;y' not null);
            begin;
            insert into users values (1); select count(*)
              from users;
            rollback;
            select nonsense;
            select name from users;
            \d users
            \x
            select 1 as one, 'a' as letter;
            \q
            select 'not reached';
            """;
        ToolRun run = await ToolRun.CallAsync(Typed, ["sql", "--data", data]);
        Assert.That(run.Code, Is.EqualTo(ExitCode.Failed), "a script learns that one of them failed");
        Assert.That(run.Output, Is.EqualTo("""
            1
            id	integer	no	
            name	character varying(20)	no	'x;y'
            primary key users_pkey (id)
            -[ 1 ]-
            one      1
            letter   a

            """.ReplaceLineEndings("\n")));
        Assert.That(run.Error, Does.StartWith("CREATE TABLE\nBEGIN\nINSERT 0 1\nROLLBACK\n42703: "));
    }

    [Test]
    public async Task A_stopped_single_node_is_opened_to_run_a_statement()
    {
        using TempFolder data = new();
        await using (ShardForgeCluster db = await OpenAsync(data))
            await ToolRun.ReadAsync("sql", "create table users (id int)", "--data", data);
        await ToolRun.ReadAsync("sql", "insert into users values (7)", "--data", data);
        Assert.That(await ToolRun.ReadAsync("sql", "select id from users", "--data", data), Is.EqualTo("7\n"));
        await using ShardForgeCluster again = await OpenAsync(data);
        Assert.That(await ToolRun.ReadAsync("sql", "select id from users", "--data", data), Is.EqualTo("7\n"));
    }

    [Test]
    public async Task Sessions_of_one_admin_connection_are_independent()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenAsync(data);
        await using AdminConnection admin = (await AdminConnection.TryOpenAsync(data))!;
        await using (IAdminSqlSession first = await admin.OpenSqlAsync())
        {
            List<SqlPart> left = await first.RunAsync("create table a (id int); begin; insert into a values (1)").ToListAsync();
            Assert.That(left[^1].IsInTransaction);
        }

        await using IAdminSqlSession second = await admin.OpenSqlAsync();
        await Assert.ThrowsAsync<ShardForgeSqlException>(async () => await second.RunAsync("select * from nowhere").ToListAsync());
        List<SqlPart> parts = await second.RunAsync("select generate_series(1, 2500)").ToListAsync();
        Assert.That(parts.Sum(static part => part.Rows.Count), Is.EqualTo(2500));
        Assert.That(parts, Has.Count.GreaterThan(4), "it comes in parts");
        Assert.That(parts[^1].IsInTransaction, Is.False);
        await foreach (SqlPart _ in second.RunAsync("select generate_series(1, 100000)"))
            break;
        await Assert.ThrowsAsync<InvalidOperationException>(async () =>
            await second.RunAsync("select 1").ToListAsync(), "its rest was not read");
    }

    [TestCase("select 1; select 2", "select 1;|select 2")]
    [TestCase("select ';' ; -- ;\n;;", "select ';' ;")]
    [TestCase("select 'it''s;', \"a;b\", E'\\';'; x", "select 'it''s;', \"a;b\", E'\\';';|x")]
    [TestCase("do $a$ ; $$ ; $a$; y", "do $a$ ; $$ ; $a$;|y")]
    [TestCase("/* ; /* ; */ ; */ z;", "z;")]
    [TestCase("select $1; select a$b$c;", "select $1;|select a$b$c;")]
    [TestCase("create rule r as on delete to t do (a; b); x (; y", "create rule r as on delete to t do (a; b);|x (;|y")]
    [TestCase("begin; f begin atomic select case when a then 1 end; end; end;",
        "begin;|f begin atomic select case when a then 1 end; end;|end;")]
    public void Statements_end_at_semicolons_outside_of_strings_and_comments(string text, string statements) =>
        Assert.That(string.Join('|', StatementSplitter.Split(text).Select(static part => part.Statement)), Is.EqualTo(statements));

    private static Task<ShardForgeCluster> OpenAsync(string data) =>
        ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data, ShardCount = 2 });

    private static async Task<JsonElement> ReadJsonAsync(string statement, string data) =>
        JsonElement.Parse(await ToolRun.ReadAsync("sql", statement, "--json", "--data", data));
}
