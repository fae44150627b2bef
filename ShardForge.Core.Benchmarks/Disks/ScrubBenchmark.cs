using System.Diagnostics;
using System.Globalization;
using System.Security.Cryptography;
using ShardForge.Benchmarks.Replication;

namespace ShardForge.Benchmarks.Disks;

/// <summary>Measures puts on one node while it scrubs its files at the default rate, beside puts while it does not.</summary>
/// <remarks>The machine's speed drifts, so short rounds of both kinds alternate, and the median of their ratios is reported.</remarks>
internal static class ScrubBenchmark
{
    private const int KeyCount = 65_536, LoadedBytes = 1024, ValueBytes = 100, PairCount = 41, WarmPairs = 4, CallerCount = 16;

    private static readonly TimeSpan s_round = TimeSpan.FromMilliseconds(500);

    public static async Task<int> RunAsync()
    {
        string folder = Directory.CreateTempSubdirectory("shardforge-scrub-").FullName;
        try
        {
            // The node's own schedule is off, so that it scrubs in exactly the rounds that are meant to.
            await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(
                new ShardForgeConfig { DataDirectory = folder, ScrubBytesPerSecond = null, OperationTimeout = TimeSpan.FromMinutes(1) });
            byte[][] keys = [.. Load.Keys(KeyCount)];
            await Parallel.ForEachAsync(keys, new ParallelOptions { MaxDegreeOfParallelism = 256 },
                (key, token) => db.PutAsync(key, RandomNumberGenerator.GetBytes(LoadedBytes), null, token));
            await db.Admin.CompactAsync();
            List<(double Off, double On)> pairs = [];
            for (int pair = 0; pair < WarmPairs + PairCount; pair++)
            {
                bool isOnFirst = pair % 2 == 0;
                double first = await MeasureAsync(db, keys, isOnFirst), second = await MeasureAsync(db, keys, !isOnFirst);
                pairs.Add(isOnFirst ? (second, first) : (first, second));
            }

            double scrubbed = db.Node.Repair.Scrubber.Bytes / (pairs.Count * s_round.TotalSeconds) / (1 << 20);
            pairs.RemoveRange(0, WarmPairs);
            double off = pairs.Select(static pair => pair.Off).Order().ElementAt(PairCount / 2);
            double[] ratios = [.. pairs.Select(static pair => pair.On / pair.Off).Order()];
            Console.WriteLine(string.Create(CultureInfo.InvariantCulture,
                $"put, {CallerCount} callers: {off:N0} a second; while scrubbing {scrubbed:0.0} MiB a second, "
                + $"{ratios[PairCount / 2]:0.000} of that "
                + $"(quartiles {ratios[PairCount / 4]:0.000} and {ratios[3 * PairCount / 4]:0.000}; floor 0.9, target 0.97)"));
        }
        finally
        {
            Directory.Delete(folder, recursive: true);
        }

        return 0;
    }

    private static async Task<double> MeasureAsync(ShardForgeCluster db, byte[][] keys, bool isScrubbing)
    {
        using CancellationTokenSource stop = new();
        Task scrub = isScrubbing ? ScrubAsync() : Task.CompletedTask;
        byte[] value = new byte[ValueBytes];
        long begun = Stopwatch.GetTimestamp();
        int[] counts = await Task.WhenAll(Enumerable.Range(0, CallerCount).Select(_ => Task.Run(PutAsync, CancellationToken.None)));
        double rate = counts.Sum() / Stopwatch.GetElapsedTime(begun).TotalSeconds;
        await stop.CancelAsync();
        await scrub.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return rate;

        async Task ScrubAsync()
        {
            while (!stop.IsCancellationRequested)
                await db.Node.Repair.Scrubber.RunPassAsync(new ShardForgeConfig().ScrubBytesPerSecond, stop.Token);
        }

        async Task<int> PutAsync()
        {
            int count = 0;
            for (; Stopwatch.GetElapsedTime(begun) < s_round; count++)
                await db.PutAsync(keys[Random.Shared.Next(KeyCount)], value, null, CancellationToken.None);
            return count;
        }
    }
}
