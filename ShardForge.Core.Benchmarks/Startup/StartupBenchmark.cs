using System.Diagnostics;
using System.Globalization;
using System.Runtime.InteropServices;
using ShardForge.Testing;

namespace ShardForge.Benchmarks.Startup;

/// <summary>Measures the time from process start to the first durable write, and the start-up of a three-node test cluster.</summary>
/// <remarks>
/// Each figure is the median, minimum and maximum of <see cref="Runs"/> runs, except the first start of a test cluster, which happens only
/// once. The processes alternate between an empty directory and an existing one, which needs recovery.
/// </remarks>
internal static class StartupBenchmark
{
    private const int Runs = 10;
    private static readonly TimeSpan s_childLimit = TimeSpan.FromSeconds(60);

    public static async Task<int> RunAsync()
    {
        Console.WriteLine(
            $"{RuntimeInformation.OSDescription}, {RuntimeInformation.FrameworkDescription}, {Environment.ProcessorCount} processors");
        Console.WriteLine($"{"",-62} {"median",8} {"min",8} {"max",8} {"target",8}");
        await MeasureFirstWriteAsync();
        await MeasureTestClusterAsync();
        return 0;
    }

    private static async Task MeasureFirstWriteAsync()
    {
        string root = Directory.CreateTempSubdirectory("shardforge-startup-").FullName;
        try
        {
            List<double> runtime = [], fresh = [], freshInside = [], reopened = [];
            for (int run = 0; run < Runs; run++)
            {
                string directory = Path.Combine(root, run.ToString(CultureInfo.InvariantCulture));
                FirstWrite first = await StartChildAsync(directory), second = await StartChildAsync(directory);
                runtime.Add(first.UntilMain);
                fresh.Add(first.UntilAcknowledged);
                freshInside.Add(first.Inside);
                reopened.Add(second.UntilAcknowledged);
            }

            Print("process start to first durable write, empty directory", fresh, target: 100);
            Print("  of it: until the program's own code runs (.NET)", runtime, target: null);
            Print("  of it: Open and Put", freshInside, target: null);
            Print("process start to first durable write, existing directory", reopened, target: 100);
        }
        finally
        {
            Directory.Delete(root, recursive: true);
        }
    }

    private static async Task MeasureTestClusterAsync()
    {
        List<double> starts = [], disposals = [];
        for (int run = 0; run <= Runs; run++)
        {
            long begun = Stopwatch.GetTimestamp();
            ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
            starts.Add(Stopwatch.GetElapsedTime(begun).TotalMilliseconds);
            begun = Stopwatch.GetTimestamp();
            await cluster.DisposeAsync();
            disposals.Add(Stopwatch.GetElapsedTime(begun).TotalMilliseconds);
        }

        Print("three-node test cluster, first start in a process", starts[..1], target: 1500);
        Print("three-node test cluster, warm start", starts[1..], target: 250);
        Print("three-node test cluster, dispose", disposals[1..], target: 50);
    }

    private static async Task<FirstWrite> StartChildAsync(string directory)
    {
        ProcessStartInfo start = OwnProgram.With([FirstWriteProcess.Argument, directory]);
        start.RedirectStandardOutput = true;

        using CancellationTokenSource limit = new(s_childLimit);
        long begun = Stopwatch.GetTimestamp();
        using Process child = Process.Start(start) ?? throw new InvalidOperationException("The process was not started.");
        try
        {
            string? first = await child.StandardOutput.ReadLineAsync(limit.Token);
            double untilMain = Stopwatch.GetElapsedTime(begun).TotalMilliseconds;
            string? second = await child.StandardOutput.ReadLineAsync(limit.Token);
            double untilAcknowledged = Stopwatch.GetElapsedTime(begun).TotalMilliseconds;
            await child.WaitForExitAsync(limit.Token);
            return first == FirstWriteProcess.MainLine && second?.Split(' ') is [FirstWriteProcess.AcknowledgedLine, string inside]
                && child.ExitCode == 0
                ? new FirstWrite(untilMain, untilAcknowledged, double.Parse(inside, CultureInfo.InvariantCulture))
                : throw new InvalidOperationException($"The child said '{first}', '{second}' and ended with {child.ExitCode}.");
        }
        finally
        {
            if (!child.HasExited)
                child.Kill();
        }
    }

    private static void Print(string what, IReadOnlyList<double> milliseconds, int? target)
    {
        double[] sorted = [.. milliseconds.Order()];
        Console.WriteLine(string.Create(CultureInfo.InvariantCulture,
            $"{what,-62} {sorted[sorted.Length / 2],5:0} ms {sorted[0],5:0} ms {sorted[^1],5:0} ms {(target is { } ms ? $"{ms} ms" : ""),8}"));
    }

    private readonly record struct FirstWrite(double UntilMain, double UntilAcknowledged, double Inside);
}
