using ShardForge.Sql;
using ShardForge.Testing;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Tests conflicting sessions on several nodes.</summary>
[Spread]
public sealed class ConcurrencyTests
{
    private const int AccountCount = 8;

    [Category("Slow")]
    [Test]
    public async Task Transfers_lose_no_money_at_any_isolation_level(
        [Values("read committed", "repeatable read", "serializable")] string level)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using ShardForgeConnection setup = await cluster[0].Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(setup, "create table accounts (id int primary key, balance int not null check (balance >= 0))");
        await SqlAnswers.AnswerAsync(setup, $"insert into accounts select i, 100 from generate_series(1, {AccountCount}) i");

        int[] done = await Task.WhenAll(Enumerable.Range(0, 6).Select(worker => TransferAsync(cluster[worker % 3], level, seed: worker)));
        Assert.That(done.Sum(), Is.GreaterThan(0));
        Assert.That(await SqlAnswers.AnswerAsync(setup, "select sum(balance), count(*) from accounts"),
            Is.EqualTo($"sum bigint|count bigint\n{100 * AccountCount}|{AccountCount}"));
    }

    private static async Task<int> TransferAsync(ShardForgeCluster node, string level, int seed)
    {
        Random random = new(seed);
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        int done = 0;
        for (int i = 0; i < 20; i++)
        {
            int from = random.Next(1, AccountCount + 1);
            int to = (from % AccountCount) + 1;
            int amount = random.Next(1, 20);
            string[] statements =
            [
                $"begin isolation level {level}", $"update accounts set balance = balance - {amount} where id = {from}",
                $"update accounts set balance = balance + {amount} where id = {to}", "commit",
            ];
            List<string> answers = [];
            foreach (string statement in statements)
                answers.Add(await SqlAnswers.AnswerAsync(connection, statement));
            if (answers.TrueForAll(static answer => !answer.StartsWith("ERROR", StringComparison.Ordinal)))
            {
                done++;
                continue;
            }

            await SqlAnswers.AnswerAsync(connection, "rollback");
            Assert.That(answers.Find(static answer => answer.StartsWith("ERROR", StringComparison.Ordinal)),
                level == "read committed" ? Is.AnyOf("ERROR 23514", "ERROR 40P01") : Is.AnyOf("ERROR 23514", "ERROR 40P01", "ERROR 40001"));
        }

        return done;
    }

    [Test]
    public async Task An_index_built_during_concurrent_writes_contains_every_row()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using ShardForgeConnection connection = await cluster[0].Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(connection, "create table t (id int primary key, a int)");
        using CancellationTokenSource stop = new();
        Task<int>[] writers = [.. Enumerable.Range(0, 3).Select(worker => WriteAsync(cluster[worker], worker, stop.Token))];
        for (int i = 0; i < 4; i++)
            Assert.That(await SqlAnswers.AnswerAsync(connection, $"create index i{i} on t (a)"), Is.EqualTo("done"));
        await stop.CancelAsync();
        int count = (await Task.WhenAll(writers)).Sum();

        Assert.That(await SqlAnswers.AnswerAsync(connection, "select count(*) from t"), Is.EqualTo($"count bigint\n{count}"));
        for (int i = 0; i < 4; i++)
        {
            Assert.That(await SqlAnswers.AnswerAsync(connection, "explain select count(*) from t where a = 7"),
                Does.Contain($"using i{i}"));
            Assert.That(await SqlAnswers.AnswerAsync(connection, "select count(*) from t where a = 7"),
                Is.EqualTo($"count bigint\n{count}"), $"i{i}");
            await SqlAnswers.AnswerAsync(connection, $"drop index i{i}");
        }
    }

    private static async Task<int> WriteAsync(ShardForgeCluster node, int worker, CancellationToken stop)
    {
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync(CancellationToken.None);
        int count = 0;
        for (; !stop.IsCancellationRequested; count++)
        {
            Assert.That(await SqlAnswers.AnswerAsync(connection, "insert into t values ($1, 7)", (worker * 1_000_000) + count),
                Is.EqualTo("1 rows"));
            await Task.Delay(TimeSpan.FromMilliseconds(20), CancellationToken.None);
        }

        return count;
    }

    [Test]
    public async Task Read_committed_sees_concurrent_commits_and_repeatable_read_does_not()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection reader = await node.Sql.OpenConnectionAsync();
        await using ShardForgeConnection writer = await node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(writer, "create table t (id int primary key, a int); insert into t values (1, 0)");
        foreach ((string level, string expected) in new[] { ("read committed", "1"), ("repeatable read", "0") })
        {
            await SqlAnswers.AnswerAsync(writer, "update t set a = 0");
            await SqlAnswers.AnswerAsync(reader, $"begin isolation level {level}");
            Assert.That(await SqlAnswers.AnswerAsync(reader, "select a from t"), Is.EqualTo("a integer\n0"));
            Assert.That(await SqlAnswers.AnswerAsync(writer, "update t set a = 1"), Is.EqualTo("1 rows"));
            Assert.That(await SqlAnswers.AnswerAsync(reader, "select a from t"), Is.EqualTo($"a integer\n{expected}"));
            Assert.That(await SqlAnswers.AnswerAsync(reader, "update t set a = a + 1"),
                Is.EqualTo(level == "read committed" ? "1 rows" : "ERROR 40001"));
            await SqlAnswers.AnswerAsync(reader, "commit");
        }

        Assert.That(await SqlAnswers.AnswerAsync(writer, "select a from t"), Is.EqualTo("a integer\n1"));
    }

    [Test]
    public async Task On_conflict_at_repeatable_read_fails_with_40001_on_a_row_version_newer_than_its_snapshot(
        [Values("update t set a = 5", "delete from t; insert into t values (1, 'one', 5)")] string change,
        [Values("on conflict (id) do update set a = 1", "on conflict (name) do update set a = 1", "on conflict do nothing")] string clause)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection reader = await node.Sql.OpenConnectionAsync();
        await using ShardForgeConnection writer = await node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(writer,
            "create table t (id int primary key, name text unique, a int); insert into t values (1, 'one', 0)");
        await SqlAnswers.AnswerAsync(reader, "begin isolation level repeatable read; select a from t");
        await SqlAnswers.AnswerAsync(writer, change);

        Assert.That(await SqlAnswers.AnswerAsync(reader, $"insert into t values (1, 'one', 1) {clause}"), Is.EqualTo("ERROR 40001"));
        await SqlAnswers.AnswerAsync(reader, "rollback; begin isolation level repeatable read");
        Assert.That(await SqlAnswers.AnswerAsync(reader, "select a from t"), Is.EqualTo("a integer\n5"));
        Assert.That(await SqlAnswers.AnswerAsync(reader, $"insert into t values (1, 'one', 1) {clause}"), Does.EndWith(" rows"));
    }
}
