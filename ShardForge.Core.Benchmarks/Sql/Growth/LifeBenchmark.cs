using System.Diagnostics;
using ShardForge.Benchmarks.Sql.Servers;
using static ShardForge.Benchmarks.Sql.Growth.GrowthOptions;

namespace ShardForge.Benchmarks.Sql.Growth;

/// <summary>Takes a table through its whole life, at a tenth of a size and at that size, and shows which steps grow too fast.</summary>
/// <remarks><code>
/// life [--nodes=1] [--megabytes=20000, or 5000 on several nodes] [--memory=1024] [--updates=100000]
/// </code></remarks>
internal sealed class LifeBenchmark(string[] args)
{
    private const int Scale = 10, IncrementalRows = 1_000;

    // A step may cost this many times what the growth of its job explains, or a little that is no more than noise.
    private const double GrowthMax = 2, NoiseCpuSeconds = 2, NoiseBytes = 20 * Megabyte;

    private readonly GrowthOptions _options = new(args);

    private int Nodes => _options.Number("nodes", 1);

    private int Megabytes => _options.Number("megabytes", Nodes == 1 ? 20_000 : 5_000);

    private long MemoryBytes => _options.Number("memory", 1_024) * Mebibyte;

    /// <returns>0 if no step grows faster than its job or exceeds the memory.</returns>
    public async Task<int> RunAsync()
    {
        // Each node holds the table, and beside it a restored copy while that is compacted. The backup holds one more.
        if (!_options.AreSound(((((4L * Nodes) + 2) * Megabytes) + 1_000) * Megabyte, "nodes", "megabytes", "memory", "updates"))
            return 2;

        // A container gives the heap three quarters of its memory, and a node derives its budget from that.
        Environment.SetEnvironmentVariable("DOTNET_GCHeapHardLimit", $"{MemoryBytes / 4 * 3:X}");
        List<Step> small = await LiveAsync(Megabytes * Megabyte / Scale), large = await LiveAsync(Megabytes * Megabyte);

        Console.WriteLine($"{Environment.NewLine}{Megabytes:N0} MB divided by a tenth of it");
        Console.WriteLine($"{"step",-22} {"its job",8} {"time",8} {"CPU",8} {"read",8} {"written",8} {"memory",8}");
        bool hasFault = false;
        foreach (((_, _, StepCost before), (string name, int job, StepCost cost)) in small.Zip(large))
        {
            (string What, bool Is)[] faults =
            [
                ("CPU grows faster", cost.CpuSeconds > (GrowthMax * job * before.CpuSeconds) + NoiseCpuSeconds),
                ("reads grow faster", cost.Read > (GrowthMax * job * before.Read) + NoiseBytes),
                ("writes grow faster", cost.Written > (GrowthMax * job * before.Written) + NoiseBytes),
                ("too much memory", cost.MemoryBytes > MemoryBytes),
            ];
            hasFault |= faults.Any(static fault => fault.Is);
            Console.WriteLine($"{name,-22} {job,8:F1} {cost.Seconds / before.Seconds,8:F1} {cost.CpuSeconds / before.CpuSeconds,8:F1} "
                + $"{(double)cost.Read / before.Read,8:F1} {(double)cost.Written / before.Written,8:F1} "
                + $"{(double)cost.MemoryBytes / before.MemoryBytes,8:F1}  "
                + string.Join(", ", faults.Where(static fault => fault.Is).Select(static fault => fault.What)));
        }

        return hasFault ? 1 : 0;
    }

    private static async Task KillAsync(Process node)
    {
        node.Kill();
        await node.WaitForExitAsync();
    }

    private static async Task StartAsync(NodeProcesses cluster, int node)
    {
        await cluster.ReplaceAsync(node);
        await StepCost.UntilAsync(
            async () => await cluster.AskAsync(node, NodeCalls.Line(NodeCalls.IsReady)) == 1, "The node is not ready.");
    }

    private async Task<List<Step>> LiveAsync(long bytes)
    {
        Console.WriteLine($"{Environment.NewLine}{bytes / Megabyte:N0} MB on {(Nodes == 1 ? "one node" : $"{Nodes} nodes")}");
        Console.WriteLine($"{"step",-22} {"seconds",8} {"CPU s",8} {"MB read",10} {"MB written",10} {"MiB memory",10} {"MB disk",10}");
        using NodeProcesses cluster = await NodeProcesses.StartInAsync(folder: null, Nodes, ("ScrubBytesPerSecond", "none"));
        GrowingTable table = new(cluster, (int)(bytes / GrowingTable.RowBytes));
        string backups = Path.Combine(cluster.Folder, "backup");
        int last = Nodes - 1;
        List<Step> steps = [];

        await table.CreateAsync();
        await MeasureAsync("load", Scale, () => table.LoadAsync());
        await MeasureAsync("index", Scale, () => table.ExecuteAsync(GrowingTable.CreateIndex));
        await table.CreateSlotAsync("mirror");
        await MeasureAsync("updates with a slot", job: 1, async () =>
        {
            Task reading = table.ReadSlotAsync("mirror");
            await table.UpdateAsync(_options.Number("updates", 100_000));
            await table.MarkAsync("mirror");
            await reading;
        });
        await table.DropSlotAsync("mirror");
        await MeasureAsync("full backup", Scale, () => cluster.AskAsync(0, NodeCalls.Line(NodeCalls.Backup, backups)));
        await table.UpdateAsync(IncrementalRows);
        await StepCost.SettleAsync(cluster);
        await MeasureAsync("incremental backup", job: 1, () => cluster.AskAsync(0, NodeCalls.Line(NodeCalls.Backup, backups)));
        if (Nodes > 1)
        {
            await KillAsync(cluster.Processes[last]);
            Directory.Delete(cluster.DirectoryOf(last), recursive: true);
            await MeasureAsync("replace a node", Scale, () => StartAsync(cluster, last));
        }

        await table.UpdateAsync(IncrementalRows);
        await KillAsync(cluster.Processes[last]);
        await MeasureAsync("restart after a kill", job: 1, () => StartAsync(cluster, last));
        await table.CountAsync();
        await MeasureAsync("restore", Scale, () => cluster.AskAsync(0, NodeCalls.Line(NodeCalls.Restore, backups)));
        await table.CountAsync(NodeCalls.RestoredDatabase);

        // The space comes back when the history window has passed the drop. The restored copy stays.
        await cluster.AskAsync(0, NodeCalls.Line(NodeCalls.Set, "history.window=00:00:02"));
        double left = Math.Min(await ReadStoredBytesAsync() - (0.8 * Nodes * bytes), 1.7 * Nodes * bytes);
        await MeasureAsync("drop", Scale, async () =>
        {
            await table.ExecuteAsync("drop table t");
            await StepCost.UntilAsync(async () => await ReadStoredBytesAsync() < left, "The table's space is not freed.");
        });
        return steps;

        async Task<long> ReadStoredBytesAsync() => (await cluster.AskAllAsync(NodeCalls.Line(NodeCalls.StoredBytes))).Sum();

        async Task MeasureAsync(string name, int job, Func<Task> step)
        {
            StepCost cost = await StepCost.MeasureAsync(cluster, step);
            steps.Add(new Step(name, job, cost));
            Console.WriteLine($"{name,-22} {cost.Seconds,8:F1} {cost.CpuSeconds,8:F1} {cost.Read / 1e6,10:N1} {cost.Written / 1e6,10:N1} "
                + $"{cost.MemoryBytes / Mebibyte,10:N0} {cost.DiskBytes / 1e6,10:N0}");
        }
    }

    /// <summary>A step, by how many times its job is larger on the larger table, and its cost.</summary>
    private sealed record Step(string Name, int Job, StepCost Cost);
}
