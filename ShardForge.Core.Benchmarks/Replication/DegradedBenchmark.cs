namespace ShardForge.Benchmarks.Replication;

/// <summary>
/// Measures puts with five replicas: all healthy, then with one slow, then with one slow and one dead. Only keys that the three healthy
/// nodes lead are written.
/// </summary>
internal static class DegradedBenchmark
{
    private const int Nodes = 5, Slow = 3, Dead = 4, KeyCount = 20_000, ValueBytes = 100;
    private static readonly TimeSpan s_slowFlush = TimeSpan.FromMilliseconds(20), s_settling = TimeSpan.FromSeconds(3);

    public static async Task RunAsync(int shards, int[] callers, int runs, TimeSpan seconds)
    {
        await using ShardForgeUnderTest cluster = new(shards, Nodes) { StartsKillable = true };
        await cluster.StartAsync();
        Load load = new(cluster, KeyCount, ValueBytes);
        await load.FillAsync(64);
        load.Keep(key => IsLedByHealthy(cluster, key));
        LoadResult.PrintHead();
        await MeasureAsync(load, "all 5 well", callers, runs, seconds);
        cluster.SlowDown(Slow, s_slowFlush);
        await MeasureAsync(load, "1 slow", callers, runs, seconds);
        await cluster.KillAsync(Dead);
        await Task.Delay(s_settling);
        load.Keep(key => IsLedByHealthy(cluster, key));
        await MeasureAsync(load, "1 slow,1 dead", callers, runs, seconds);
    }

    private static bool IsLedByHealthy(ShardForgeUnderTest cluster, byte[] key)
    {
        for (int node = 0; node < Slow; node++)
        {
            if (cluster[node].Node.FindLeadership(key) is not null)
                return true;
        }

        return false;
    }

    private static async Task MeasureAsync(Load load, string name, int[] callers, int runs, TimeSpan seconds)
    {
        foreach (int count in callers)
        {
            List<LoadResult> each = [];
            for (int run = 0; run < runs; run++)
                each.Add(await load.RunAsync(Operation.Put, count, seconds / 4, seconds));
            each.OrderBy(static result => result.PerSecond).ElementAt(runs / 2).Print(name);
        }
    }
}
