using System.Diagnostics;
using System.Diagnostics.Metrics;
using System.Globalization;
using ShardForge.Benchmarks.Replication;
using ShardForge.Hosting;

namespace ShardForge.Benchmarks.Telemetry;

/// <summary>Measures the overhead that a listener on all instruments adds to a get and a put on one node.</summary>
/// <remarks>
/// The machine's speed drifts by more than this overhead, so short rounds with and without a listener alternate, and the median of their
/// ratios is reported. The listener does nothing, so an exporter would add its own cost.
/// </remarks>
internal static class TelemetryBenchmark
{
    private const int KeyCount = 100_000, ValueBytes = 100, PairCount = 101, CallerCount = 16, RoundGets = 20_000, RoundPuts = 320;

    public static async Task<int> RunAsync()
    {
        string folder = Directory.CreateTempSubdirectory("shardforge-telemetry-").FullName;
        try
        {
            await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = folder });
            byte[][] keys = [.. Load.Keys(KeyCount)];
            byte[] value = new byte[ValueBytes];
            await Parallel.ForEachAsync(
                keys, new ParallelOptions { MaxDegreeOfParallelism = 256 }, (key, token) => db.PutAsync(key, value, null, token));
            await CompareAsync($"put, {CallerCount} callers", RoundPuts, () => Parallel.ForAsync(
                0, RoundPuts, new ParallelOptions { MaxDegreeOfParallelism = CallerCount },
                (_, token) => db.PutAsync(keys[Random.Shared.Next(KeyCount)], value, null, token)));
            await CompareAsync("get", RoundGets, async () =>
            {
                for (int i = 0; i < RoundGets; i++)
                    await db.GetAsync(keys[Random.Shared.Next(KeyCount)]);
            });
        }
        finally
        {
            Directory.Delete(folder, recursive: true);
        }

        return 0;
    }

    private static async Task CompareAsync(string name, int calls, Func<Task> round)
    {
        List<(double Alone, double Heard)> pairs = [];
        for (int pair = -PairCount / 2; pair < PairCount; pair++)
        {
            bool isHeardFirst = pair % 2 == 0;
            double first = await TimeAsync(round, isHeardFirst), second = await TimeAsync(round, !isHeardFirst);
            if (pair >= 0)
                pairs.Add(isHeardFirst ? (second, first) : (first, second));
        }

        double alone = pairs.Select(static pair => pair.Alone).Order().ElementAt(PairCount / 2) / calls;
        double[] added = [.. pairs.Select(static pair => (pair.Heard / pair.Alone) - 1).Order()];
        Console.WriteLine(string.Create(CultureInfo.InvariantCulture,
            $"{name}: {alone:0.00} us a call; a listener adds {added[PairCount / 2]:P1} "
            + $"(quartiles {added[PairCount / 4]:P1} and {added[3 * PairCount / 4]:P1})"));
    }

    private static async Task<double> TimeAsync(Func<Task> round, bool isHeard)
    {
        using MeterListener listener = new();
        listener.InstrumentPublished = (instrument, own) =>
        {
            if (isHeard && instrument.Meter.Name == ShardForgeDiagnostics.MeterName)
                own.EnableMeasurementEvents(instrument);
        };
        listener.SetMeasurementEventCallback<double>(static (_, _, _, _) => { });
        listener.SetMeasurementEventCallback<long>(static (_, _, _, _) => { });
        listener.Start();
        long begun = Stopwatch.GetTimestamp();
        await round();
        return Stopwatch.GetElapsedTime(begun).TotalMicroseconds;
    }
}
