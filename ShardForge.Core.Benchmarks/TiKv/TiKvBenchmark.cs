using System.Globalization;
using ShardForge.Benchmarks.Replication;

namespace ShardForge.Benchmarks.TiKv;

/// <summary>Measures RawKV puts and gets on three nodes, beside etcd. Both are called over gRPC.</summary>
/// <remarks><code>
/// tikv [--etcd=BINARY] [--seconds=2] [--warm=8] [--runs=3] [--callers=64] [--keys=100000] [--shards=8]
/// </code>
/// The three ways to call take turns in each run, so that they see the same machine. The run with the median throughput is shown.
/// </remarks>
internal static class TiKvBenchmark
{
    private const int ValueBytes = 100;

    public static async Task<int> RunAsync(string[] args)
    {
        Dictionary<string, string> options = args.Select(static arg => arg.TrimStart('-').Split('=', 2)).ToDictionary(
            static parts => parts[0], static parts => parts.Length > 1 ? parts[1] : "");
        TimeSpan seconds = TimeSpan.FromSeconds(Read("seconds", 2)), warm = TimeSpan.FromSeconds(Read("warm", 8));
        int runs = (int)Read("runs", 3), callers = (int)Read("callers", 64), keys = (int)Read("keys", 100_000);
        await using GatewayUnderTest ours = new((int)Read("shards", 8));
        await using EtcdUnderTest etcd = new(options.GetValueOrDefault("etcd") is { Length: > 0 } binary ? binary : "etcd");
        Load ourLoad = await PrepareAsync(ours, keys), theirLoad = await PrepareAsync(etcd, keys);
        (string Name, Load Load)[] ways = [("stream", ourLoad), ("unary", ourLoad), ("etcd", theirLoad)];

        LoadResult.PrintHead();
        foreach (Operation operation in new[] { Operation.Put, Operation.Get })
        {
            // The JIT compiler optimizes nothing while new code is still being reached, so every way runs before the first is measured.
            foreach ((string name, Load load) in ways)
            {
                ours.IsBatched = name == "stream";
                await load.RunAsync(operation, callers, seconds / 4, seconds / 4);
            }

            List<(string Name, LoadResult Result)> results = [];
            for (int run = 0; run < runs; run++)
            {
                foreach ((string name, Load load) in ways)
                {
                    ours.IsBatched = name == "stream";
                    results.Add((name, await load.RunAsync(operation, callers, run == 0 ? warm / 2 : seconds / 4, seconds)));
                }
            }

            LoadResult[] medians = [.. results.GroupBy(static each => each.Name, static each => each.Result)
                .Select(way => way.OrderBy(static result => result.PerSecond).ElementAt(runs / 2))];
            for (int i = 0; i < ways.Length; i++)
                medians[i].Print(ways[i].Name);
            double stream = medians[0].PerSecond / medians[2].PerSecond, unary = medians[1].PerSecond / medians[2].PerSecond;
            Console.WriteLine(
                string.Create(CultureInfo.InvariantCulture, $"{operation} throughput / etcd's: stream {stream:0.0}, unary {unary:0.0}"));
        }

        return 0;

        double Read(string name, double fallback) =>
            options.TryGetValue(name, out string? text) ? double.Parse(text, CultureInfo.InvariantCulture) : fallback;
    }

    private static async Task<Load> PrepareAsync(IClusterUnderTest cluster, int keys)
    {
        Load load = new(cluster, keys, ValueBytes);
        await cluster.StartAsync();
        await load.FillAsync(256);
        await cluster.RestartAsync();
        return load;
    }
}
