using ShardForge.Sql;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Replication;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>The last transaction in the queue of a lock costs as much as the first.</summary>
public sealed class LateCommitCostTests
{
    private const int Turns = 40;

    [Test]
    public async Task R22_A_commit_does_not_read_the_versions_that_were_written_before_it_got_its_lock(
        [Values("lock gate in exclusive mode; insert into turns default values", "update gate set n = n + 1 where id = 1")] string turn)
    {
        long reads = 0;
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            StorageEngine = new HookedEngineFactory(StorageEngines.Lsm()) { OnVersionRead = () => Interlocked.Increment(ref reads) },
            ElectionTimeout = TimeSpan.FromSeconds(3),
            OperationTimeout = SqlCalls.Limit,
            ReadyTimeout = SqlCalls.Limit,
        });
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        await cluster[0].RunAsync("create table gate (id int primary key, n int); insert into gate values (1, 0); create table turns ()");
        ShardForgeConnection[] sessions =
            await Task.WhenAll(Enumerable.Range(0, Turns).Select(_ => cluster[0].OpenAsync("begin; select from turns")));

        List<long> costs = [];
        foreach (ShardForgeConnection session in sessions)
        {
            long before = Interlocked.Read(ref reads);
            await session.RunAsync($"{turn}; commit");
            costs.Add(Interlocked.Read(ref reads) - before);
            await session.DisposeAsync();
        }

        // Background work reads too, so the cheapest of several turns counts.
        Assert.That(costs[^10..].Min(), Is.LessThan(2 * costs[2..12].Min()), string.Join(' ', costs));
    }
}
