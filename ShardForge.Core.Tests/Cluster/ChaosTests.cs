using System.Globalization;
using ShardForge.Tests.Cluster.Chaos;

namespace ShardForge.Tests.Cluster;

/// <summary>
/// Runs clients on all nodes under seeded faults, and checks their histories for single keys, snapshots, serializable transactions and the
/// change feed.
/// </summary>
/// <remarks>
/// SHARDFORGE_SEEDS=n runs n seeds instead of a few, and SHARDFORGE_SEED=n runs only that seed.
/// SHARDFORGE_WORKLOADS=register,list,account,skew,pair,count,bulk selects workloads.
/// </remarks>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
public sealed class ChaosTests
{
    private const FaultKinds Whole =
        FaultKinds.NodeFailures | FaultKinds.Links | FaultKinds.Clocks | FaultKinds.LeadershipTransfers | FaultKinds.Pauses;

    private static IEnumerable<int> SplitSeeds() => FirstSeeds(2);

    private static IEnumerable<int> Seeds() => FirstSeeds(4);

    private static IEnumerable<int> FirstSeeds(int fewest)
    {
        if (Environment.GetEnvironmentVariable("SHARDFORGE_FIRST_SEED") is null
            && int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), CultureInfo.InvariantCulture, out int only))
        {
            return [only];
        }

        int count = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEEDS"), CultureInfo.InvariantCulture, out int many)
            ? many
            : fewest;
        int first = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_FIRST_SEED"), CultureInfo.InvariantCulture, out int given)
            ? given
            : 1;
        return Enumerable.Range(first, count);
    }

    [Test]
    public Task Histories_hold_under_kills_partitions_delays_clock_jumps_and_leadership_transfers([ValueSource(nameof(Seeds))] int seed) =>
        RunAsync(seed, new() { Faults = Whole });

    [Test]
    public Task R40_Histories_hold_while_shards_are_split_and_nodes_fail([ValueSource(nameof(SplitSeeds))] int seed) =>
        RunAsync(seed, new() { Faults = Whole, Shards = 1, Splits = 5 });

    [Test]
    public Task Histories_hold_while_nodes_join_leave_and_are_replaced([ValueSource(nameof(Seeds))] int seed) =>
        RunAsync(seed, new() { Faults = FaultKinds.NodeFailures | FaultKinds.Clocks | FaultKinds.Members, Nodes = seed % 2 == 0 ? 1 : 3 });

    [Test]
    public Task R40_Histories_hold_while_shards_are_split_and_nodes_join_leave_and_are_replaced(
        [ValueSource(nameof(SplitSeeds))] int seed) =>
        RunAsync(seed, new()
        {
            Faults = FaultKinds.NodeFailures | FaultKinds.Clocks | FaultKinds.LeadershipTransfers | FaultKinds.Members,
            Nodes = seed % 2 == 0 ? 1 : 3,
            Shards = 1,
            Splits = 3
        });

    [Test]
    public Task R57_Histories_hold_on_a_single_node_that_fails_while_its_shards_are_split([ValueSource(nameof(SplitSeeds))] int seed) =>
        RunAsync(seed, new() { Faults = FaultKinds.NodeFailures | FaultKinds.Clocks, Nodes = 1, Shards = 2, Splits = 4 });

    // Most faults hit the middle of a commit that spans all shards.
    [Test]
    public Task R15_Every_key_of_large_commits_survives_splits_moves_and_node_kills([ValueSource(nameof(SplitSeeds))] int seed) =>
        RunAsync(seed, new()
        {
            Faults = seed % 2 == 0 ? Whole : FaultKinds.NodeFailures | FaultKinds.LeadershipTransfers | FaultKinds.Members,
            Shards = 4,
            Splits = 8,
            Workloads = [BulkWorkload.Name, "pair"],
        });

    private static async Task RunAsync(int seed, ChaosOptions options)
    {
        string[] workloads = Environment.GetEnvironmentVariable("SHARDFORGE_WORKLOADS")?.Split(',') ?? [];
        using ChaosRun run = new(seed, workloads.Length == 0 ? options : options with { Workloads = workloads });
        await run.ExecuteAsync();
    }
}
