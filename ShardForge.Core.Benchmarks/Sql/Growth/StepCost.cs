using System.Diagnostics;
using ShardForge.Benchmarks.Sql.Overload;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Growth;

/// <summary>What one step has cost all server processes, including the background work that it left behind.</summary>
/// <param name="Seconds">The time until the step's caller was answered.</param>
/// <param name="CpuSeconds">The CPU time.</param>
/// <param name="Read">The bytes read from files, also from the page cache.</param>
/// <param name="Written">The bytes written to files.</param>
/// <param name="MemoryBytes">The most memory that one process had resident.</param>
/// <param name="DiskBytes">The largest size of all files.</param>
internal sealed record StepCost(double Seconds, double CpuSeconds, long Read, long Written, long MemoryBytes, long DiskBytes)
{
    private const long QuietBytesMax = 200_000;

    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(250), s_quiet = TimeSpan.FromSeconds(1.5);
    private static readonly TimeSpan s_patience = TimeSpan.FromHours(2);

    /// <param name="servers">The servers.</param>
    /// <param name="step">The step.</param>
    /// <param name="settles">Whether the step leaves writes behind, whose flushes and compactions count too.</param>
    public static async Task<StepCost> MeasureAsync(SqlServers servers, Func<Task> step, bool settles = true)
    {
        (TimeSpan cpu, long read, long written) = (servers.CpuTime, servers.ReadCallBytes, servers.WriteCallBytes);
        long memory = 0, disk = 0;
        TimeSpan took = default;
        Task running = Task.Run(async () =>
        {
            long begun = Stopwatch.GetTimestamp();
            await step();
            took = Stopwatch.GetElapsedTime(begun);
            if (settles)
                await SettleAsync(servers);
        });
        do
        {
            await Task.WhenAny(running, Task.Delay(s_look));
            (memory, disk) = (Math.Max(memory, servers.LargestResidentBytes), Math.Max(disk, servers.DiskBytes));
        }
        while (!running.IsCompleted);
        await running;
        return new(took.TotalSeconds, (servers.CpuTime - cpu).TotalSeconds, servers.ReadCallBytes - read, servers.WriteCallBytes - written,
            memory, disk);
    }

    /// <summary>Writes what is in memory to the data files, and waits until the servers hardly read or write.</summary>
    public static async Task SettleAsync(SqlServers servers)
    {
        if (servers is not NodeProcesses nodes)
        {
            await OverloadBenchmark.ExecuteAsync(servers, database: null, "checkpoint");
            return;
        }

        await UntilAsync(async () => (await nodes.AskAllAsync(NodeCalls.Line(NodeCalls.IsBusy))).Sum() == 0, "The nodes stay busy.");
        await nodes.AskAllAsync(NodeCalls.Line(NodeCalls.Flush));
        await UntilAsync(async () =>
        {
            long before = nodes.ReadCallBytes + nodes.WriteCallBytes;
            await Task.Delay(s_quiet);
            return nodes.ReadCallBytes + nodes.WriteCallBytes - before < QuietBytesMax * nodes.Ports.Count
                && (await nodes.AskAllAsync(NodeCalls.Line(NodeCalls.IsBusy))).Sum() == 0;
        }, "The nodes keep reading or writing.");
    }

    public static async Task UntilAsync(Func<Task<bool>> condition, string failure)
    {
        for (long begun = Stopwatch.GetTimestamp(); !await condition(); await Task.Delay(s_look))
        {
            if (Stopwatch.GetElapsedTime(begun) > s_patience)
                throw new TimeoutException(failure);
        }
    }
}
