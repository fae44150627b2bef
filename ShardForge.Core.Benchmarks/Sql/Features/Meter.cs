using System.Diagnostics;
using System.Globalization;
using System.Runtime;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Features;

/// <summary>What one operation costs on average. The CPU time is that of the application and the database, without compiling.</summary>
internal sealed record Cost(double Seconds, double CpuSeconds, double JitSeconds, long AllocatedBytes);

/// <summary>Measures operations in this process, in the commands that it runs, and in a product's servers.</summary>
internal sealed class Meter(SqlServers servers)
{
    private const double TicksPerSecond = 100, QuietShare = 0.2;
    private const int LooksMax = 1_200;

    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(60);

    /// <summary>Waits until the work that follows a commit is done, such as publishing and compactions.</summary>
    public async Task SettleAsync()
    {
        for (int i = 0; i < LooksMax; i++)
        {
            double before = Busy();
            await Task.Delay(s_look);
            if (Busy() - before < QuietShare * s_look.TotalSeconds)
                return;
        }

        double Busy() => Environment.CpuUsage.TotalTime.TotalSeconds + servers.CpuSecondsOfEach.Sum();
    }

    /// <param name="operations">One operation for each client, which repeats it on a thread of its own.</param>
    /// <param name="duration">After this time, no client begins another operation.</param>
    /// <param name="runsMax">The most operations of a client.</param>
    /// <param name="after">Work whose CPU time counts, but for which a client would not wait.</param>
    public async Task<Cost> MeasureAsync(IReadOnlyList<Action> operations, TimeSpan duration, int runsMax, Action? after = null)
    {
        await SettleAsync();
        (double jit, double cpu) = (await JitAsync(), ServerSeconds() + OwnSeconds());
        (long allocated, long begun) = (GC.GetTotalAllocatedBytes(precise: true), Stopwatch.GetTimestamp());
        int[] runs = await Task.WhenAll(operations.Select(operation => Task.Factory.StartNew(() =>
        {
            int done = 0;
            for (; done == 0 || (done < runsMax && Stopwatch.GetElapsedTime(begun) < duration); done++)
                operation();
            return done;
        }, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default)));
        (double seconds, int count) = (Stopwatch.GetElapsedTime(begun).TotalSeconds, runs.Sum());
        after?.Invoke();
        await SettleAsync();
        allocated = GC.GetTotalAllocatedBytes(precise: true) - allocated;
        cpu = OwnSeconds() + ServerSeconds() - cpu;
        jit = await JitAsync() - jit;
        return new Cost(seconds / count, (cpu - jit) / count, jit / count, allocated / count);
    }

    // A backend that ends during a reading may count neither by itself nor towards its parent.
    private double ServerSeconds() => Math.Max(servers.CpuTime.TotalSeconds, servers.CpuTime.TotalSeconds);

    // The children that have ended are the commands.
    private static double OwnSeconds() => Environment.CpuUsage.TotalTime.TotalSeconds
        + (File.ReadAllText("/proc/self/stat").Split(") ")[^1].Split(' ')[13..15]
            .Sum(static ticks => long.Parse(ticks, CultureInfo.InvariantCulture)) / TicksPerSecond);

    private async Task<double> JitAsync() => TimeSpan.FromTicks(JitInfo.GetCompilationTime().Ticks
        + (servers is NodeProcesses nodes ? (await nodes.AskAllAsync(NodeProcesses.AskForJit)).Sum() : 0)).TotalSeconds;
}
