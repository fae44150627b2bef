namespace ShardForge.Benchmarks.Replication;

/// <summary>A three-node cluster on loopback that the replication benchmark measures.</summary>
internal interface IClusterUnderTest : IAsyncDisposable
{
    string Name { get; }

    /// <summary>Starts an empty cluster and waits until it is ready.</summary>
    Task StartAsync();

    /// <summary>Restarts all nodes gracefully, so that what the bulk load left in memory does not affect the measurement.</summary>
    Task RestartAsync();

    /// <summary>Writes a key, and completes when the write is durable on two of three nodes.</summary>
    /// <param name="caller">The caller's number, which selects the node.</param>
    /// <param name="key">The key.</param>
    /// <param name="value">The value.</param>
    ValueTask PutAsync(int caller, byte[] key, byte[] value);

    /// <summary>Reads a key. The read is linearizable.</summary>
    /// <param name="caller">The caller's number, which selects the node.</param>
    /// <param name="key">The key.</param>
    ValueTask<byte[]?> GetAsync(int caller, byte[] key);

    /// <summary>Returns the resources that the nodes and the callers have used so far.</summary>
    Usage Measure();
}

/// <summary>The total resource usage of the nodes and the callers.</summary>
/// <param name="Cpu">The CPU time.</param>
/// <param name="DiskBytes">The bytes written to disk, as counted by the kernel.</param>
/// <param name="MemoryBytes">The resident memory of the nodes, or of this process if they run in it.</param>
/// <param name="AllocatedBytes">The managed allocations of this process.</param>
internal readonly record struct Usage(TimeSpan Cpu, long DiskBytes, long MemoryBytes, long AllocatedBytes)
{
    /// <summary>The number of fsyncs of all node logs, or 0 if it is unknown.</summary>
    public long Flushes { get; init; }

    /// <summary>The number of Raft entries of all groups, or 0 if it is unknown.</summary>
    public long Entries { get; init; }

    public static Usage OfProcesses(IEnumerable<System.Diagnostics.Process> nodes)
    {
        using System.Diagnostics.Process self = System.Diagnostics.Process.GetCurrentProcess();
        TimeSpan cpu = self.TotalProcessorTime;
        long disk = WrittenBy(self.Id), memory = 0;
        foreach (System.Diagnostics.Process node in nodes)
        {
            node.Refresh();
            cpu += node.TotalProcessorTime;
            disk += WrittenBy(node.Id);
            memory += node.WorkingSet64;
        }

        return new(cpu, disk, memory == 0 ? self.WorkingSet64 : memory, GC.GetTotalAllocatedBytes());
    }

    private static long WrittenBy(int process)
    {
        string path = $"/proc/{process}/io";
        if (!File.Exists(path))
            return 0;
        foreach (string line in File.ReadLines(path))
        {
            if (line.StartsWith("write_bytes:", StringComparison.Ordinal))
                return long.Parse(line.AsSpan(12), System.Globalization.CultureInfo.InvariantCulture);
        }

        return 0;
    }
}
