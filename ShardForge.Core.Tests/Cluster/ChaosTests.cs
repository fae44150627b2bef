using System.Globalization;
using ShardForge.Tests.Cluster.Chaos;

namespace ShardForge.Tests.Cluster;

/// <summary>
/// Runs clients on all nodes under seeded faults, and checks their histories for single keys, snapshots, serializable transactions and the
/// change feed. It covers what the simulation cannot: sockets, the event loop, real threads and SQLite.
/// </summary>
/// <remarks>
/// SHARDFORGE_SEEDS=n runs n seeds instead of a few, and SHARDFORGE_SEED=n runs only that seed.
/// SHARDFORGE_WORKLOADS=register,list,account,skew,pair,count selects workloads.
/// </remarks>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
public sealed class ChaosTests
{
    private const FaultKinds Whole =
        FaultKinds.NodeFailures | FaultKinds.Links | FaultKinds.Clocks | FaultKinds.LeadershipTransfers | FaultKinds.Pauses;

    private static IEnumerable<int> Seeds()
    {
        if (Environment.GetEnvironmentVariable("SHARDFORGE_FIRST_SEED") is null
            && int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), CultureInfo.InvariantCulture, out int only))
        {
            return [only];
        }

        int count = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEEDS"), CultureInfo.InvariantCulture, out int many)
            ? many
            : 3;
        int first = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_FIRST_SEED"), CultureInfo.InvariantCulture, out int given)
            ? given
            : 1;
        return Enumerable.Range(first, count);
    }

    [Test]
    public Task Histories_hold_on_real_sockets_with_each_engine([ValueSource(nameof(Seeds))] int seed) =>
        RunAsync(seed, new() { Faults = Whole, Shards = 2, Splits = 2 });

    private static async Task RunAsync(int seed, ChaosOptions options)
    {
        string[] workloads = Environment.GetEnvironmentVariable("SHARDFORGE_WORKLOADS")?.Split(',') ?? [];
        using ChaosRun run = new(seed, workloads.Length == 0 ? options : options with { Workloads = workloads });
        await run.ExecuteAsync();
    }
}
