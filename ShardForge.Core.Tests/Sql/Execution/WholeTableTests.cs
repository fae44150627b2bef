using ShardForge.Sql;
using ShardForge.Testing;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Tests aggregates over a whole table, which read local and remote shards in parallel.</summary>
[Spread]
public sealed class WholeTableTests
{
    private const int AccountCount = 5_000;

    [Test]
    public async Task A_sum_is_exact_while_rows_change_and_shards_split()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using ShardForgeConnection setup = await cluster[0].Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(setup, "create table accounts (id int primary key, grp int not null, balance bigint not null)");
        Assert.That(await SqlAnswers.AnswerAsync(setup,
            $"insert into accounts select i, i % 3, 100 from generate_series(1, {AccountCount}) i"), Is.EqualTo($"{AccountCount} rows"));
        using CancellationTokenSource stop = new();
        Task[] movers = [.. Enumerable.Range(0, 3).Select(worker => MoveAsync(cluster[worker], worker, stop.Token))];

        Task<int> splitting = cluster[0].SplitShardAsync(1);
        int rounds = 0;
        for (; rounds < 5 || !splitting.IsCompleted; rounds++)
        {
            await using ShardForgeConnection connection = await cluster[rounds % 3].Sql.OpenConnectionAsync();
            Assert.That(await SqlAnswers.AnswerAsync(connection, "select count(*), sum(balance) from accounts"),
                Is.EqualTo($"count bigint|sum numeric\n{AccountCount}|{100 * AccountCount}"));
            Assert.That(await SqlAnswers.AnswerAsync(connection, "select count(*) from accounts where id > 10 and grp = 0"),
                Is.EqualTo("count bigint\n1663"));
        }

        await splitting;
        await stop.CancelAsync();
        await Task.WhenAll(movers);

        // The aggregate also sees the transaction's own writes.
        await SqlAnswers.AnswerAsync(setup, "begin");
        await SqlAnswers.AnswerAsync(setup, "update accounts set balance = balance + 1 where id = 4000");
        Assert.That(await SqlAnswers.AnswerAsync(setup, "select sum(balance) from accounts"),
            Is.EqualTo($"sum numeric\n{(100 * AccountCount) + 1}"));
        await SqlAnswers.AnswerAsync(setup, "rollback");
    }

    private static async Task MoveAsync(ShardForgeCluster node, int seed, CancellationToken stop)
    {
        Random random = new(seed);
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync(CancellationToken.None);
        while (!stop.IsCancellationRequested)
        {
            int from = random.Next(1, AccountCount), amount = random.Next(1, 5);
            await SqlAnswers.AnswerAsync(connection,
                $"update accounts set balance = balance + case id when {from} then -{amount} else {amount} end where id in ({from}, {from + 1})");
        }
    }
}
