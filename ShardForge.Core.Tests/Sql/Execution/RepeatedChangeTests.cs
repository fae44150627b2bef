using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Sql.Execution.SqlAnswers;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>A repeated single-row DML statement must behave like one that is planned for the first time.</summary>
[Spread]
public sealed class RepeatedChangeTests
{
    private const string Tables = """
        create table t (id int primary key, code int unique, n int not null check (n < 40), m int);
        create index on t (n) include (m) where n > 2;
        create table p (id int primary key, code int unique, n int);
        create table c (id int primary key, p int references p (code), n int)
        """;

    private static readonly string[] s_texts =
    [
        "insert into t values ($1, $2, $2, 0)", "insert into t values ($1, null, $2, 1)", "update t set n = n + 5 * $2 where id = $1",
        "update t set code = $2 where id = $1", "update t set id = $2 where id = $1", "update t set m = 12 / $2 where id = $1",
        "update t set n = nullif($2, 0) where id = $1 and n > 3", "delete from t where id = $1", "delete from t where id = $1 and n > $2",
        "insert into p values ($1, $2, 0)", "update p set n = n + $2 where id = $1", "update p set code = $2 where id = $1",
        "delete from p where id = $1", "insert into c values ($1, $2, 0)", "update c set n = n + $2 where id = $1",
        "update c set p = $2 where id = $1", "delete from c where id = $1",
        "select * from t where id = $1", "select * from t where code = $1", "select n, m from t where n > 2 order by n, m",
        "select * from p order by id", "select * from c order by id",
        "begin", "begin isolation level repeatable read", "commit", "commit", "commit", "rollback", "savepoint s", "rollback to s",
    ];

    [Category("Slow")]
    [Test]
    public async Task A_repeated_statement_gives_the_same_result_as_a_newly_planned_one([Values(1, 2)] int seed)
    {
        await using ShardForgeCluster one = await OpenAsync(), other = await OpenAsync();
        await using ShardForgeConnection repeats = await one.Sql.OpenConnectionAsync(), varies = await other.Sql.OpenConnectionAsync();
        Assert.That(await AnswerAsync(repeats, Tables), Is.EqualTo(await AnswerAsync(varies, Tables)).And.Not.Contains("ERROR"));
        Random random = new(seed);
        for (int i = 0; i < 2_000; i++)
        {
            string text = s_texts[random.Next(s_texts.Length)];
            int count = text.Contains("$2", StringComparison.Ordinal) ? 2 : text.Contains("$1", StringComparison.Ordinal) ? 1 : 0;
            object?[] values = [.. Enumerable.Range(0, count).Select(_ => (object)random.Next(6))];
            string expected = await AnswerAsync(varies, $"{text} -- {i}", values);
            Assert.That(await AnswerAsync(repeats, text, values), Is.EqualTo(expected), $"{i}: {text} with {string.Join(", ", values)}");
        }

        await AnswerAsync(repeats, "commit");
        await one.AssertIndexesAgreeAsync();
    }

    [TestCase("update t set n = n + 1 where id = 1")]
    [TestCase("delete from t where id = 1")]
    public async Task A_repeated_update_or_delete_locks_its_row_until_the_transaction_ends(string change)
    {
        await using ShardForgeCluster node = await OpenAsync();
        await using ShardForgeConnection own = await node.Sql.OpenConnectionAsync(), other = await node.Sql.OpenConnectionAsync();
        await AnswerAsync(own, "create table t (id int primary key, n int); insert into t values (1, 0)");
        for (int turn = 0; turn < 4; turn++)
        {
            await AnswerAsync(own, "begin");
            await AnswerAsync(own, change);
            Assert.That(await AnswerAsync(other, "select n from t for update nowait"), Is.EqualTo("ERROR 55P03"));
            await AnswerAsync(own, "rollback");
            Assert.That(await AnswerAsync(other, "select n from t for update"), Is.EqualTo("n integer\n0"));
        }
    }

    [Category("Slow")]
    [Test]
    public async Task No_increment_is_lost_between_autocommit_statements_and_explicit_transactions()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await using ShardForgeConnection own = await node.Sql.OpenConnectionAsync();
        await AnswerAsync(own, "create table t (id int primary key, n int); create index on t (n); insert into t values (0, 0), (1, 0)");

        await Task.WhenAll(Enumerable.Range(0, 6).Select(caller => Task.Run(async () =>
        {
            await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
            for (int i = 0; i < 300; i++)
            {
                if (caller % 2 == 0)
                    await AnswerAsync(connection, "begin");
                Assert.That(await AnswerAsync(connection, "update t set n = n + 1 where id = $1", i % 2), Is.EqualTo("1 rows"));
                if (caller % 2 == 0)
                    Assert.That(await AnswerAsync(connection, "commit"), Is.EqualTo("done"));
            }
        })));

        Assert.That(await AnswerAsync(own, "select n from t"), Is.EqualTo("n integer\n900\n900"));
        await node.AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task A_statement_after_an_initial_savepoint_sees_later_commits(
        [Values("read committed", "repeatable read", "serializable")] string level)
    {
        await using ShardForgeCluster node = await OpenAsync();
        await using ShardForgeConnection own = await node.Sql.OpenConnectionAsync(), other = await node.Sql.OpenConnectionAsync();
        await AnswerAsync(other, "create table t (id int primary key)");
        await AnswerAsync(own, $"begin isolation level {level}");
        await AnswerAsync(own, "savepoint s");
        await AnswerAsync(other, "insert into t values (1)");

        Assert.That(await AnswerAsync(own, "select id from t"), Is.EqualTo("id integer\n1"));
        await AnswerAsync(own, "rollback to s");
        await AnswerAsync(own, "savepoint later");
        await AnswerAsync(other, "delete from t");
        Assert.That(await AnswerAsync(own, "select count(*) from t"), Does.EndWith(level == "read committed" ? "0" : "1"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_repeated_update_waits_for_locks_like_a_newly_planned_one(
        [Values("select n from t for update", "select n from t for share", "update t set n = 0", "lock table t")] string holding,
        [Values] bool isInTransaction)
    {
        const string Update = "update t set n = n + 1 where id = 1";
        await using ShardForgeCluster node = await OpenAsync();
        await using ShardForgeConnection own = await node.OpenAsync("set lock_timeout = 30"), other = await node.Sql.OpenConnectionAsync();
        await AnswerAsync(other, "create table t (id int primary key, n int); insert into t values (1, 0)");
        for (int i = 0; i < 3; i++)
            await AnswerAsync(own, Update);

        Assert.That(await RaceAsync(Update), Is.EqualTo(await RaceAsync($"{Update} -- new")));

        async Task<string[]> RaceAsync(string text)
        {
            await AnswerAsync(other, $"begin; {holding}");
            if (isInTransaction)
                await AnswerAsync(own, "begin");
            return [await AnswerAsync(own, text), await AnswerAsync(own, "commit"), await AnswerAsync(other, "commit")];
        }
    }

    [TestCase("select log(1 + $1::numeric, 2) > 0 from t where id = 1")]
    [TestCase("update t set n = sign(log(1 + $1::numeric, 2)) where id = 1")]
    public async Task A_slow_function_in_a_repeated_statement_is_stopped_by_the_timeout(string text)
    {
        await using ShardForgeCluster node = await OpenAsync();
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await AnswerAsync(connection, "create table t (id int primary key, n int); insert into t values (1, 0)");
        for (int i = 0; i < 3; i++)
            Assert.That(await AnswerAsync(connection, text, "1"), Does.Not.Contain("ERROR"));
        await AnswerAsync(connection, "set statement_timeout = 50");

        Assert.That(await AnswerAsync(connection, text, "1e-16000"), Is.EqualTo("ERROR 57014"));
    }

    [Test]
    public async Task New_commands_with_the_same_text_bind_their_parameters_by_name()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await using ShardForgeConnection connection = await node.OpenAsync("create table t (id int primary key, n int)");
        for (int id = 1; id <= 12; id++)
        {
            await using ShardForgeCommand insert = connection.CreateCommand();
            insert.CommandText = "insert into t values (@id, @n)";
            (string, int)[] parameters = id % 4 == 0 ? [("n", -id), ("id", id)] : [("id", id), ("n", -id)];
            foreach ((string name, int value) in parameters)
                insert.Parameters.AddWithValue(name, value);
            Assert.That(await insert.ExecuteNonQueryAsync(), Is.EqualTo(1));
        }

        Assert.That(await AnswerAsync(connection, "select sum(id) from t where n = -id"), Is.EqualTo("sum bigint\n78"));
    }

    private static async Task<ShardForgeCluster> OpenAsync() => await ShardForgeCluster.OpenAsync(
        new ShardForgeConfig { Durable = false, ShardCount = 2 });
}
