using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Testing;
using ShardForge.Tests.Cluster.Chaos;
using ShardForge.Tests.Sql.LargeTransactions;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions.Staging;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>
/// Clients write on three nodes while their tables are migrated and the cluster is disturbed. Nothing acknowledged is lost, nothing refused
/// appears, and every index agrees with its table.
/// </summary>
/// <remarks><c>SHARDFORGE_SEEDS</c> seeds from <c>SHARDFORGE_FIRST_SEED</c> on run for <c>SHARDFORGE_SECONDS</c> each.</remarks>
[Category("Slow")]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
[Parallelizable(ParallelScope.All)]
[Spread]
public sealed class MigrationHistoryTests
{
    private const int Writers = 4, FaultsMin = 3, ShardsMax = 10;

    private readonly ConcurrentDictionary<string, int> _states = new(StringComparer.Ordinal);
    private readonly ConcurrentQueue<string> _events = new();
    private Task[] _clients = [];
    private volatile bool _isOver;
    private int _migrations;

    private static IEnumerable<int> Seeds =>
        Enumerable.Range(TestSettings.Number("SHARDFORGE_FIRST_SEED", 1), TestSettings.Number("SHARDFORGE_SEEDS", 1));

    [TestCaseSource(nameof(Seeds))]
    public Task Nothing_is_lost_under_kills_splits_transfers_and_partitions(int seed) => RunAsync(
        seed, FaultKinds.NodeFailures | FaultKinds.Links | FaultKinds.LeadershipTransfers,
            [Step.ReadCommitted, Step.RepeatableRead, Step.Serializable]);

    [TestCaseSource(nameof(Seeds))]
    public async Task Splits_and_leadership_transfers_cause_no_serialization_failure_at_read_committed(int seed)
    {
        await RunAsync(seed, FaultKinds.LeadershipTransfers, [Step.ReadCommitted]);
        Assert.That(_states.Keys, Is.SubsetOf(new[] { LedgerWorkload.Done, LedgerWorkload.RolledBack, "40P01", "23503", "23505" }));
    }

    private async Task RunAsync(int seed, FaultKinds faults, string[] levels)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            Seed = seed,
            ShardCount = 2,

            // Where only planned changes happen, a busy machine must not cause an election or a timeout.
            ElectionTimeout = TimeSpan.FromMilliseconds(faults == FaultKinds.LeadershipTransfers ? 3_000 : 300),
            OperationTimeout = TimeSpan.FromSeconds(faults == FaultKinds.LeadershipTransfers ? 60 : 5),
        });
        await cluster[0].RunAsync(LedgerWorkload.Tables);
        LedgerWorkload workload = new(levels);
        Random random = new(seed);
        Nemesis nemesis = new(cluster, [], faults, random, calls => GoOnAsync(calls / 2), _events.Enqueue);
        _clients = [.. Enumerable.Range(0, Writers + 1).Select(_ => new Random(random.Next()))
            .Select((own, client) => Task.Run(() => ClientAsync(cluster, nemesis, workload, client, own)))];
        long begun = Stopwatch.GetTimestamp();
        TimeSpan length = TimeSpan.FromSeconds(TestSettings.Number("SHARDFORGE_SECONDS", 0));
        try
        {
            for (int fault = 0; fault < FaultsMin || Stopwatch.GetElapsedTime(begun) < length; fault++)
            {
                await GoOnAsync(random.Next(10, 30));
                await nemesis.StrikeAsync();
                if (fault % 8 == 0 && cluster[0].GetStatus().Shards.Count < ShardsMax)
                    await SqlCalls.UntilAsync(() => TrySplitAsync(cluster[random.Next(cluster.Count)], random), "a split");
            }

            await UntilAsync(() => Volatile.Read(ref _migrations) >= LedgerWorkload.MigrationCount, "one migration of each kind");
        }
        finally
        {
            _isOver = true;
            TestContext.Out.WriteLine($"SHARDFORGE_FIRST_SEED={seed}: {Stopwatch.GetElapsedTime(begun).TotalSeconds:0} s, "
                + $"{_migrations} migrations, {string.Join(' ', _states)}; last events: {string.Join("; ", _events.TakeLast(60))}");
        }

        await Task.WhenAll(_clients).WaitAsync(SqlCalls.Limit);
        await SqlCalls.UntilAsync(async () => await workload.CheckAsync(cluster[0]) == LedgerWorkload.Done, "the check");
        await SqlCalls.UntilAsync(async () => await LedgerWorkload.AuditAsync(cluster[1]) == LedgerWorkload.Done, "the audit");
        await cluster[2].AssertIndexesAgreeAsync();
    }

    private async Task<bool> TrySplitAsync(ShardForgeCluster node, Random random)
    {
        try
        {
            _events.Enqueue($"split: {await node.SplitShardAsync(BitConverter.GetBytes(random.Next()))}");
            return true;
        }
        catch (ShardForgeException error) when (error is OutcomeUnknownException || error.IsTransient)
        {
            return false;
        }
    }

    private Task GoOnAsync(int calls)
    {
        int target = _states.GetValueOrDefault(LedgerWorkload.Done) + calls;
        return UntilAsync(() => _states.GetValueOrDefault(LedgerWorkload.Done) >= target, $"{calls} more calls");
    }

    private async Task UntilAsync(Func<bool> holds, string what)
    {
        await SqlCalls.UntilAsync(() => Task.FromResult(holds() || Array.Exists(_clients, static client => client.IsFaulted)), what);
        await Task.WhenAll(_clients.Where(static client => client.IsFaulted));
    }

    /// <summary>Client 0 migrates and audits. Client 1 also uses nodes that are cut off.</summary>
    private async Task ClientAsync(ShardForgeTestCluster cluster, Nemesis nemesis, LedgerWorkload workload, int client, Random random)
    {
        using PeriodicTimer pace = new(TimeSpan.FromMilliseconds(client == 0 ? 250 : 30));
        for (int i = 0; await pace.WaitForNextTickAsync() && !_isOver; i++)
        {
            if (HistoryTests.Choose(cluster, client == 1 ? nemesis.Nodes : nemesis.Well, random) is not { } node)
                continue;

            // Now and then every write is staged, as those of a large transaction are.
            node.Staging().BufferBytes = i / 25 % 3 == 1 ? 0 : StagedOutcomes.DefaultBufferBytes;
            if (client > 0)
            {
                Count(await workload.CallAsync(node, $"{client}/{i}", random));
                continue;
            }

            // Half of the migrations use the code path for large tables.
            node.Changes().SmallTableRowsMax = random.Next(2) * 1_000;
            int migration = _migrations % LedgerWorkload.MigrationCount;
            string state = await LedgerWorkload.MigrateAsync(node, migration);
            _events.Enqueue($"migration {migration}: {state}");
            if (state == LedgerWorkload.Done)
                Interlocked.Increment(ref _migrations);
            else
                Count(state);
            await LedgerWorkload.AuditAsync(node);
        }
    }

    private void Count(string state) => _states.AddOrUpdate(state, 1, static (_, count) => count + 1);
}
