using System.Text.Json.Nodes;
using ShardForge.Sql;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.Matrix;

/// <summary>Every fast path has a name, a switch and a counter, and most have a line in EXPLAIN.</summary>
public sealed class FastPathTests
{
    private const string Setup = """
        create table t (id int primary key, a int, b text);
        create table log (n int, s text);
        insert into t select i, i % 7, 'x' from generate_series(1, 1100) i;
        create function total() returns bigint language sql stable as 'select count(*) from t'
        """;

    private const string Rows = "(1, 'a'), (2, 'b'), (3, null), (4, 'd')";

    [TestCase("point_read", "select b from t where id = 7")]
    [TestCase("short_scan", "select b from t where id > 7 order by id limit 3")]
    [TestCase("single_row_write", "update t set a = 1 where id = 7")]
    [TestCase("single_row_write", "insert into log values (1, 'a')")]
    [TestCase("optimistic_autocommit", "update t set a = 1 where id < 4")]
    [TestCase("literal_rows", $"insert into log values {Rows}, {Rows}, {Rows}, {Rows}")]
    [TestCase("catalog_result", "select typname from pg_type t join pg_class c on c.oid = typrelid where relkind = 'r' order by 1")]
    [TestCase("pushdown", "select sum(a) from t")]
    [TestCase("pushdown", "insert into t values (1, 1) on conflict (id) do update set a = (select max(a) from t) returning a")]
    public async Task A_fast_path_is_explained_counted_and_can_be_switched_off(string name, string statement)
    {
        await using MatrixDatabase database = await MatrixDatabase.OpenAsync(nodes: 1);
        await using ShardForgeConnection connection = await database.Node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(connection, Setup);
        string answer = await SqlAnswers.AnswerAsync(connection, statement);
        Assert.That(answer, Does.Not.StartWith("ERROR"));
        foreach (bool isOn in (bool[])[true, false, true])
        {
            await SqlAnswers.AnswerAsync(connection, $"set enable_{name} = {isOn}");
            string[] lines = (await SqlAnswers.AnswerAsync(connection, $"explain {statement}")).Split('\n');
            Assert.That(lines.Contains($"Fast Path: {name}"), Is.EqualTo(isOn), string.Join('\n', lines));

            // The first execution plans the statement for the new setting.
            await SqlAnswers.AnswerAsync(connection, statement);
            long before = database.Uses.GetValueOrDefault(name);

            // A fast path yields to the general path if it would have to wait, for example while the timestamp oracle extends its bound.
            // A short scan then skips the next 32 executions.
            int executions = 0;
            do
                Assert.That(await SqlAnswers.AnswerAsync(connection, statement), Is.EqualTo(answer));
            while (database.Uses.GetValueOrDefault(name) == before && ++executions < (isOn ? 10_000 : 40));
            Assert.That(database.Uses.GetValueOrDefault(name) - before, Is.EqualTo(isOn ? 1 : 0));
        }
    }

    [Test]
    [Platform("Linux")]
    public async Task The_event_loop_is_counted_and_can_be_switched_off()
    {
        await using MatrixDatabase database = await MatrixDatabase.OpenAsync(nodes: 1, listens: true);
        await using Npgsql.NpgsqlConnection connection = await database.Clients.OpenConnectionAsync();
        await using Npgsql.NpgsqlCommand query = new("select 1", connection), off = new("set enable_event_loop = off", connection);
        await SchemaChanges.SqlCalls.UntilAsync(
            async () => await query.ExecuteScalarAsync() is 1 && database.Uses.ContainsKey("event_loop"), "a statement on the loop");

        await off.ExecuteNonQueryAsync();
        long uses = database.Uses["event_loop"];
        for (int i = 0; i < 20; i++)
            Assert.That(await query.ExecuteScalarAsync(), Is.EqualTo(1));
        Assert.That(database.Uses["event_loop"], Is.EqualTo(uses));
    }

    [Spread]
    [TestCase("table_lease", "select count(*) from t where id between $1 and $1 + 3", 4)]
    [TestCase("guessed_row", "update t set a = 9 where id = $1 returning a", 9)]
    [TestCase("locks_ahead", "insert into child (parent) values ($1) returning 1", 1)]
    [TestCase("early_release", "insert into child (parent) select $1 from t where id <= 8 returning 1", 1)]
    [TestCase("local_lookups", "select count(b) from generate_series(1, 10) i left join t on id = i + $1", 10)]
    public async Task A_path_that_depends_on_the_traffic_is_counted_and_can_be_switched_off(string name, string statement, int answer)
    {
        await using MatrixDatabase database = await MatrixDatabase.OpenAsync(nodes: 3);
        await using ShardForgeConnection connection = await database.Node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(connection, $"{Setup}; create table child (id serial primary key, parent int references t)");
        for (int i = 0; i < 10_000 && !database.Uses.ContainsKey(name); i++)
            await RunAsync(i);
        Assert.That(database.Uses.Keys, Has.Member(name));

        await SqlAnswers.AnswerAsync(connection, $"set enable_{name} = off");
        long uses = database.Uses[name];
        for (int i = 0; i < 20; i++)
            await RunAsync(i);
        Assert.That(database.Uses[name], Is.EqualTo(uses));

        async Task RunAsync(int turn)
        {
            await using ShardForgeCommand command = new(statement, connection);
            command.Parameters.Add(new ShardForgeParameter { Value = 1 + (turn % 1_000) });
            Assert.That(await command.ExecuteScalarAsync(), Is.EqualTo(answer));
        }
    }

    [Test]
    public async Task Databases_that_get_the_same_text_keep_their_own_plans()
    {
        await using MatrixDatabase database = await MatrixDatabase.OpenAsync(nodes: 1);
        await using ShardForgeConnection first = await database.Node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(first, "create database other");
        await using ShardForgeConnection second = await database.Node.Sql.ForDatabase("other").OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(first, "create table t (id int primary key, b text); insert into t values (7, 'first')");
        await SqlAnswers.AnswerAsync(second, "create table t (b int, id int primary key); insert into t values (222, 7)");
        for (int i = 0; i < 3; i++)
        {
            Assert.That(await SqlAnswers.AnswerAsync(first, "select b from t where id = 7"), Does.Contain("first"));
            Assert.That(await SqlAnswers.AnswerAsync(second, "select b from t where id = 7"), Does.Contain("222"));
        }
    }

    [TestCase("point_read", "select b from t where id = 7")]
    [TestCase("pushdown", "select total()")]
    public async Task A_switch_holds_for_its_session_although_plans_are_shared(string name, string statement)
    {
        await using MatrixDatabase database = await MatrixDatabase.OpenAsync(nodes: 1);
        await using ShardForgeConnection on = await database.Node.Sql.OpenConnectionAsync();
        await using ShardForgeConnection off = await database.Node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(on, Setup);
        await SqlAnswers.AnswerAsync(off, $"set enable_{name} = off");
        await SqlAnswers.AnswerAsync(on, statement);
        string answer = await SqlAnswers.AnswerAsync(on, statement);
        long uses = database.Uses[name];

        Assert.That(await SqlAnswers.AnswerAsync(off, statement), Is.EqualTo(answer));
        Assert.That(database.Uses[name], Is.EqualTo(uses));
    }

    [Test]
    public async Task Explain_in_JSON_names_the_relation_and_index_of_a_scan()
    {
        await using MatrixDatabase database = await MatrixDatabase.OpenAsync(nodes: 1);
        await using ShardForgeConnection connection = await database.Node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(connection, "create table t (id int primary key, a int unique, b int)");
        await using ShardForgeCommand explain = new("explain (format json, costs off) select * from t x where a = 1", connection);
        JsonNode plan = JsonNode.Parse((string)(await explain.ExecuteScalarAsync())!)![0]!["Plan"]!;

        Assert.That(plan.ToJsonString(), Is.EqualTo(
            """{"Node Type":"Index Scan","Scan Direction":"Forward","Index Name":"t_a_key","Relation Name":"t","Alias":"x"}"""));
    }

    [Test]
    public async Task Explain_in_JSON_names_the_relation_of_a_change_and_of_a_search()
    {
        await using MatrixDatabase database = await MatrixDatabase.OpenAsync(nodes: 1);
        await using ShardForgeConnection connection = await database.Node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(connection, "create table t (tags int[]); create index by_tags on t using gin (tags)");
        await using ShardForgeCommand explain = new("explain (format json, costs off) delete from t x where tags @> '{1}'", connection);
        JsonNode plan = JsonNode.Parse((string)(await explain.ExecuteScalarAsync())!)![0]!["Plan"]!;

        Assert.That(plan.ToJsonString(), Does.Contain("""{"Node Type":"ModifyTable","Operation":"Delete","Relation Name":"t",""")
            .And.Contain("""{"Node Type":"Inverted Index Scan","Index Name":"by_tags","Relation Name":"t","Alias":"x"}"""));
    }

    [Test]
    public async Task Explain_in_JSON_lists_the_fast_paths_beside_the_plan()
    {
        await using MatrixDatabase database = await MatrixDatabase.OpenAsync(nodes: 1);
        await using ShardForgeConnection connection = await database.Node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(connection, "create table t (id int primary key)");
        await using ShardForgeCommand explain = new("explain (format json) delete from t where id = 1", connection);
        JsonNode root = JsonNode.Parse((string)(await explain.ExecuteScalarAsync())!)![0]!;

        Assert.That(root["Fast Paths"]!.ToJsonString(), Is.EqualTo("""["single_row_write","optimistic_autocommit"]"""));
        Assert.That(await SqlAnswers.AnswerAsync(connection, "set enable_pushdown = perhaps"), Is.EqualTo("ERROR 22023"));
    }
}
