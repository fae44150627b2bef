using static ShardForge.Benchmarks.Sql.Growth.GrowthOptions;

namespace ShardForge.Benchmarks.Sql.Growth;

/// <summary>Takes a table through its whole life, at a tenth of a size and at that size, and shows which steps grow too fast.</summary>
/// <remarks><code>
/// life [--nodes=1] [--megabytes=20000, or 5000 on several nodes] [--memory=1024] [--updates=100000] [--folder=PATH]
/// </code></remarks>
internal sealed class LifeBenchmark(string[] args)
{
    private const int Scale = 10;

    // A step may cost this many times what the growth of its job explains, or a little that is no more than noise.
    private const double GrowthMax = 2, NoiseCpuSeconds = 2, NoiseBytes = 20 * Megabyte, NoiseShare = 0.01;

    private readonly GrowthOptions _options = new(args);

    private int Nodes => _options.Number("nodes", 1);

    private int Megabytes => _options.Number("megabytes", Nodes == 1 ? 20_000 : 5_000);

    private long MemoryBytes => _options.Number("memory", 1_024) * Mebibyte;

    /// <returns>0 if no step grows faster than its job or exceeds the memory.</returns>
    public async Task<int> RunAsync()
    {
        // A node needs room for one and a half tables while it loads or splits. The backup holds one more.
        long diskBytes = (long)((((1.5 * Nodes) + 1) * Megabytes) + (1_000 * Nodes)) * Megabyte;
        if (!_options.AreSound(diskBytes, "nodes", "megabytes", "memory", "updates", "folder"))
            return 2;

        // A container gives the heap three quarters of its memory, and a node derives its budget from that.
        Environment.SetEnvironmentVariable("DOTNET_GCHeapHardLimit", $"{MemoryBytes / 4 * 3:X}");
        IReadOnlyList<LifeStep> small = await LiveAsync(Megabytes * Megabyte / Scale), large = await LiveAsync(Megabytes * Megabyte);

        Console.WriteLine($"{Environment.NewLine}{Megabytes:N0} MB divided by a tenth of it");
        Console.WriteLine($"{"step",-22} {"its job",8} {"time",8} {"CPU",8} {"read",8} {"written",8} {"memory",8}");
        bool hasFault = false;
        foreach (((_, _, StepCost before), (string name, bool grows, StepCost cost)) in small.Zip(large))
        {
            int job = grows ? Scale : 1;
            double noiseBytes = NoiseBytes + (grows ? NoiseShare * Megabytes * Megabyte : 0);
            (string What, bool Is)[] faults =
            [
                ("CPU grows faster", cost.CpuSeconds > (GrowthMax * job * before.CpuSeconds) + NoiseCpuSeconds),
                ("reads grow faster", cost.Read > (GrowthMax * job * before.Read) + noiseBytes),
                ("writes grow faster", cost.Written > (GrowthMax * job * before.Written) + noiseBytes),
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

    private async Task<IReadOnlyList<LifeStep>> LiveAsync(long bytes)
    {
        Console.WriteLine($"{Environment.NewLine}{bytes / Megabyte:N0} MB on {(Nodes == 1 ? "one node" : $"{Nodes} nodes")}");
        string? folder = _options.Text("folder") is { } root ? Path.Combine(root, $"{Nodes}x{bytes / Megabyte}") : null;
        return await new TableLife(Nodes, bytes, _options.Number("updates", 100_000), folder).RunAsync();
    }
}
