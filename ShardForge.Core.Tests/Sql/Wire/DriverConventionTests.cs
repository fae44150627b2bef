using System.Globalization;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Sql.Wire.RawClient;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>The uses of the protocol that some drivers rely on, and that Npgsql does not make.</summary>
public sealed class DriverConventionTests
{
    private const int Int4 = 23, Void = 2_278;

    [TestCase("select * from twice($1, $2) as result")]
    [TestCase("select twice($1, $2)")]
    [TestCase("select * from abs($1, $2 * 2)")]
    public async Task A_void_parameter_is_left_out_of_a_call_as_JDBC_expects(string text)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create function twice(a int, out b int) language plpgsql as 'begin b := a * 2; end'");
        using RawClient client = await LogInAsync(node.Cluster);
        await client.SendAsync(Message("P", $"\0{text}\0\0\u0002{Number(Void)}{Number(Int4)}")
            + Message("B", $"\0\0\0\0\0\u0002{Number(4)}null{Number(2)}21\0\0") + Message("E", "\0" + Number(0)) + Message("S", ""));

        Assert.That(await client.ReadAsync(), Is.EqualTo($"12D\0\u0001{Number(2)}42CSELECT 1\0ZI"));
    }

    [Test]
    public async Task A_void_parameter_stands_for_the_OUT_argument_of_a_procedure()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create procedure twice(out b int, a int) language plpgsql as 'begin b := a * 2; end'");
        using RawClient client = await LogInAsync(node.Cluster);
        await client.SendAsync(Message("P", $"\0call twice($1, $2)\0\0\u0002{Number(Void)}{Number(Int4)}")
            + Message("B", $"\0\0\0\0\0\u0002{Number(-1)}{Number(2)}21\0\0") + Message("E", "\0" + Number(0)) + Message("S", ""));

        Assert.That(await client.ReadAsync(), Is.EqualTo($"12D\0\u0001{Number(2)}42CCALL\0ZI"));
    }

    [Test]
    public async Task A_named_statement_gives_a_void_parameter_the_type_of_the_OUT_argument()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create procedure twice(out b int, a int) language plpgsql as 'begin b := a * 2; end'");
        using RawClient client = await LogInAsync(node.Cluster);
        await AskAsync(client, Message("P", $"s\0call twice($1, $2)\0\0\u0002{Number(Void)}{Number(Int4)}") + Message("S", ""));
        string call = Message("B", $"\0s\0\0\0\0\u0002{Number(-1)}{Number(2)}21\0\0") + Message("E", "\0" + Number(0)) + Message("S", "");

        Assert.That(await AskAsync(client, call), Is.EqualTo($"2D\0\u0001{Number(2)}42CCALL\0ZI"));
    }

    [Test]
    public async Task Move_skips_the_rows_of_a_named_portal()
    {
        await using WireNode node = await WireNode.OpenAsync();
        using RawClient client = await LogInAsync(node.Cluster);
        string next = Message("E", "p\0" + Number(1)) + Message("S", "");
        await AskAsync(client, Query("begin"));
        await AskAsync(client, Message("P", "\0select generate_series(1, 9)\0\0\0") + Message("B", "p\0\0\0\0\0\0\0\0") + Message("S", ""));

        Assert.That(await AskAsync(client, Query("MOVE FORWARD 2 p")), Is.EqualTo("CMOVE 2\0ZT"));
        Assert.That(await AskAsync(client, next), Is.EqualTo($"D\0\u0001{Number(1)}3sZT"));
        Assert.That(await AskAsync(client, Query("move forward 20 p")), Is.EqualTo("CMOVE 6\0ZT"));
        Assert.That(await AskAsync(client, Query("move all p")), Is.EqualTo("CMOVE 0\0ZT"));
        Assert.That(await AskAsync(client, next), Is.EqualTo("CSELECT 0\0ZT"));
        Assert.That(await AskAsync(client, Query("commit")), Is.EqualTo("CCOMMIT\0ZI"));
        Assert.That(await AskAsync(client, Query("move 1 p")), Does.Contain("34000"));
    }

    // Each step is a simple query, or one of the words in brackets, which bind and execute the portal p.
    [TestCase("begin|[bind]|move 0 p|move 2 p|move relative 0 p|move all p|move 0 p", "BEGIN|12|MOVE 0|MOVE 2|MOVE 1|MOVE 1|MOVE 0")]
    [TestCase("begin|[bind]|move 1 p; move 1 p|[next]", "BEGIN|12|MOVE 1 MOVE 1|3")]
    [TestCase("begin|[bind]|fetch p", "BEGIN|12|0A000")]
    [TestCase("begin|[bind]|move backward 1 p", "BEGIN|12|0A000")]
    [TestCase("begin|[bind]|close p|[next]", "BEGIN|12|CLOSE CURSOR|34000")]
    [TestCase("begin|[bind]|close all|[bind]", "BEGIN|12|CLOSE CURSOR ALL|12")]
    [TestCase("begin|[bind]|declare p cursor for select 1", "BEGIN|12|42P03")]
    [TestCase("begin|declare p cursor for select 1|[bind]", "BEGIN|DECLARE CURSOR|42P03")]
    [TestCase("begin|[bind]|commit and chain|[next]", "BEGIN|12|COMMIT|34000")]
    [TestCase("begin|savepoint s|[bind]|[next]|rollback to s|move p", "BEGIN|SAVEPOINT|12|1|ROLLBACK|34000")]
    [TestCase("begin|savepoint s|[bind]|[next]|rollback to s|[bind]|[next]", "BEGIN|SAVEPOINT|12|1|ROLLBACK|12|1")]
    [TestCase("begin|savepoint s|[bind]|wrong|[next]|rollback to s|[next]", "BEGIN|SAVEPOINT|12|42601|25P02|ROLLBACK|34000")]
    [TestCase("begin|[bind]|savepoint s|[next]|rollback to s|[next]", "BEGIN|12|SAVEPOINT|1|ROLLBACK|2")]
    [TestCase("begin|[bind error]|savepoint s|move all p|rollback to s|[next]", "BEGIN|12|SAVEPOINT|22012|ROLLBACK|55000")]
    [TestCase("begin|[bind many]|[next]|savepoint s|set statement_timeout = 50; do 'begin loop end loop; end'|rollback to s|move all p",
        "BEGIN|12|1|SAVEPOINT|57014|ROLLBACK|MOVE 9999")]
    public async Task A_named_portal_behaves_like_a_cursor(string steps, string answers)
    {
        await using WireNode node = await WireNode.OpenAsync();
        using RawClient client = await LogInAsync(node.Cluster);
        List<string> found = [];
        foreach (string step in steps.Split('|'))
        {
            string answer = await AskAsync(client, step switch
            {
                "[bind]" => BindPortal("select generate_series(1, 3)") + Message("S", ""),
                "[bind many]" => BindPortal("select generate_series(1, 10000)") + Message("S", ""),
                "[bind error]" => BindPortal("select 1 / (2 - i) from generate_series(1, 3) i") + Message("S", ""),
                "[next]" => Message("E", "p\0" + Number(1)) + Message("S", ""),
                _ => Query(step),
            });
            found.Add(answer.EndsWith("ZE", StringComparison.Ordinal) ? answer.Split('\0').Last(static field => field is ['C', ..])[1..]
                : answer is ['D', .., char digit, 's', 'Z', 'T'] ? $"{digit}"
                : ("\0" + answer[..^2]).Replace("\0C", " ").Trim('\0', ' '));
        }

        Assert.That(string.Join('|', found), Is.EqualTo(answers));
    }

    [Test]
    public async Task Move_without_a_Sync_before_it_commits_the_implicit_transaction()
    {
        await using WireNode node = await WireNode.OpenAsync();
        using RawClient client = await LogInAsync(node.Cluster);

        Assert.That(await AskAsync(client, BindPortal("select generate_series(1, 3)") + Query("move 2 p")), Is.EqualTo("12CMOVE 2\0ZI"));
        Assert.That(await AskAsync(client, Query("move 1 p")), Does.Contain("34000"));
    }

    [TestCase("insert into t values ($1)", "code", "", "23514")]
    [TestCase("insert into t values ($1)", "code", "long", "22001")]
    [TestCase("insert into t select c from (select $1) as s (c)", "code", "", "23514")]
    [TestCase("insert into t select ($1).c", "t", "(\"\")", "23514")]
    [TestCase("select $1", "code", "", "23514")]
    public async Task A_parameter_with_a_declared_type_is_checked_against_its_domains(string text, string type, string value, string state)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create domain code as varchar(3) check (value <> ''); create table t (c code)");
        int oid = int.Parse(await node.Cluster.RunAsync($"select '{type}'::regtype::oid::int"), CultureInfo.InvariantCulture);
        using RawClient client = await LogInAsync(node.Cluster);

        string answer = await AskAsync(client, Message("P", $"\0{text}\0\0\u0001{Number(oid)}")
            + Message("B", $"\0\0\0\0\0\u0001{Number(value.Length)}{value}\0\0") + Message("E", "\0" + Number(0)) + Message("S", ""));

        Assert.That(answer, Does.Contain($"\0C{state}\0"));
    }

    [Test]
    public async Task Describe_gives_the_parameters_of_create_table_as()
    {
        await using WireNode node = await WireNode.OpenAsync();
        using RawClient client = await LogInAsync(node.Cluster);
        string describe = Message("P", "\0create table t as select $1 + 1 as n\0\0\0") + Message("D", "S\0") + Message("S", "");

        Assert.That(await AskAsync(client, describe), Is.EqualTo($"1t\0\u0001{Number(Int4)}nZI"));
    }

    [Test]
    public async Task Copy_checks_the_domains_in_a_composite_column()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create domain pos as int check (value > 0); create type pair as (n pos); create table t (p pair)");
        using RawClient client = await LogInAsync(node.Cluster);

        Assert.That(await AskAsync(client, Query("copy t from stdin") + Message("d", "(0)\n") + Message("c", "")), Does.Contain("23514"));
    }

    private static string BindPortal(string text) => Message("P", $"\0{text}\0\0\0") + Message("B", "p\0\0\0\0\0\0\0\0");

    [Test]
    public async Task A_binary_cursor_gives_binary_rows_unless_Bind_chooses_the_format()
    {
        await using WireNode node = await WireNode.OpenAsync();
        using RawClient client = await LogInAsync(node.Cluster);
        await AskAsync(client, Query("begin; declare c binary cursor for select generate_series(7, 9)"));

        Assert.That(await AskAsync(client, Query("fetch c")), Does.EndWith($"\0\u0001D\0\u0001{Number(4)}{Number(7)}CFETCH 1\0ZT"));
        Assert.That(await AskAsync(client, Message("P", "\0fetch c\0\0\0") + Message("B", "\0\0\0\0\0\0\0\0")
            + Message("E", "\0" + Number(0)) + Message("S", "")), Is.EqualTo($"12D\0\u0001{Number(1)}8CFETCH 1\0ZT"));
    }

    [Test]
    public async Task An_array_of_vectors_is_refused()
    {
        await using WireNode node = await WireNode.OpenAsync();
        using RawClient client = await LogInAsync(node.Cluster);

        Assert.That(await AskAsync(client, Query("create table t (a oidvector[])")), Does.Contain("0A000"));
    }

    private static async Task<string> AskAsync(RawClient client, string messages)
    {
        await client.SendAsync(messages);
        return await client.ReadAsync();
    }
}
