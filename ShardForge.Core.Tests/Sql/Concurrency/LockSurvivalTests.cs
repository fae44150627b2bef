using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests row and table locks when leadership moves, a shard is split or a node dies.</summary>
[Parallelizable(ParallelScope.All)]
[Spread]
public sealed class LockSurvivalTests
{
    [Category("Slow")]
    [Test]
    public async Task Row_locks_and_their_queue_survive_a_leadership_transfer_and_a_split()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await cluster[0].RunAsync("create table t (id int primary key, v text); insert into t select generate_series(1, 40), ''");
        await using ShardForgeConnection holder = await cluster[0].OpenAsync("begin; update t set v = 'h'");
        await using ShardForgeConnection first = await cluster[1].OpenAsync("begin"), second = await cluster[2].OpenAsync("begin");
        int[] pids = [await holder.PidAsync(), await first.PidAsync(), await second.PidAsync()];
        Task firstWaits = first.RunAsync("update t set v = v || '1' where id = 7; commit");
        await cluster[0].UntilBlockedAsync(pids[1], pids[0]);
        Task secondWaits = second.RunAsync("update t set v = v || '2' where id = 7; commit");
        await AssertLocksAsync();

        int shard = cluster[0].GetStatus().Shards[0].ShardId;
        await cluster[0].Admin.MoveLeaderAsync(shard, cluster[(cluster.LeaderOf("any") + 1) % 3].GetStatus().NodeId);
        await AssertLocksAsync();
        await cluster[0].SplitShardAsync(shard);
        await AssertLocksAsync();

        await holder.RunAsync("commit");
        await Task.WhenAll(firstWaits, secondWaits);
        Assert.That(await cluster[1].RunAsync("select v, count(*) from t group by v order by v"), Is.EqualTo("h|39 h12|1"));

        async Task AssertLocksAsync()
        {
            Assert.That(await cluster[1].RunAsync("select id from t for update skip locked"), Is.Empty);
            await cluster[0].UntilBlockedAsync(pids[1], pids[0]);
            await cluster[0].UntilBlockedAsync(pids[2], pids[1]);
        }
    }

    [Category("Slow")]
    [Test]
    public async Task The_row_and_table_locks_of_a_killed_node_are_released_automatically([Values] bool leadsTheShard)
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await cluster[0].RunAsync("""
            create table rows_locked (id int primary key, n int); insert into rows_locked values (1, 0);
            create table closed (id int primary key); create table written (id int primary key)
            """);
        int dead = (cluster.LeaderOf("any") + (leadsTheShard ? 0 : 1)) % 3;
        ShardForgeCluster one = cluster[(dead + 1) % 3], other = cluster[(dead + 2) % 3];
        await using ShardForgeConnection holder = await cluster[dead].OpenAsync(
            "begin; update rows_locked set n = 100; lock table closed; insert into written values (1)");
        await using ShardForgeConnection row = await one.OpenAsync("select 1"), weak = await other.OpenAsync("select 1");
        await using ShardForgeConnection strong = await one.OpenAsync("select 1");
        int[] pids = [await holder.PidAsync(), await row.PidAsync(), await weak.PidAsync(), await strong.PidAsync()];
        Task[] waits =
        [
            row.RunAsync("update rows_locked set n = n + 1"), weak.RunAsync("insert into closed values (1)"),
            strong.RunAsync("alter table written add column note text"),
        ];
        foreach (int waiter in pids[1..])
            await one.UntilBlockedAsync(waiter, pids[0]);

        await cluster.KillAsync(dead);
        await Task.WhenAll(waits);
        Assert.That(await other.RunAsync("select n from rows_locked; select count(*) from closed; select id, note from written"),
            Is.EqualTo("1 1"));
    }

    // The election timeout is so long that a busy machine changes no leader.
    private static async Task<ShardForgeTestCluster> StartAsync()
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            ShardCount = 1,
            ElectionTimeout = TimeSpan.FromSeconds(3),
            OperationTimeout = TimeSpan.FromMinutes(1),
            ReadyTimeout = TimeSpan.FromMinutes(2),
        });
        TestContext.Out.WriteLine($"seed {cluster.Seed}");
        return cluster;
    }
}
