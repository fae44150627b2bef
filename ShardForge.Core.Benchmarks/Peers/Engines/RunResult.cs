namespace ShardForge.Benchmarks.Peers.Engines;

/// <summary>The measurements of one child process.</summary>
internal sealed record RunResult
{
    public string Engine { get; init; } = "";

    public string Workload { get; init; } = "";

    /// <summary>The reason why the run failed, or null if it succeeded.</summary>
    public string? Failure { get; init; }

    public double OperationsPerSecond { get; init; }

    public double P50 { get; init; }

    public double P99 { get; init; }

    public double P999 { get; init; }

    /// <summary>The writer's throughput in the read-while-writing workload, and 0 in the others.</summary>
    public double WriterOperationsPerSecond { get; init; }

    public double WriterP99 { get; init; }

    public long DiskBytes { get; init; }

    public double WriteAmplification { get; init; }

    public long PeakMemory { get; init; }

    public double AllocatedBytesPerOperation { get; init; }

    public int Gen2Collections { get; init; }
}

/// <summary>The work that a child process is asked to do.</summary>
internal sealed record RunOrder
{
    public string Engine { get; init; } = "";

    /// <summary>The name of the workload, or null to only load the keys.</summary>
    public string? Workload { get; init; }

    public string Directory { get; init; } = "";

    public int Keys { get; init; }

    public int Operations { get; init; }

    public int Seconds { get; init; }

    public KeyShape Shape { get; init; }

    public bool LoadsFirst { get; init; }
}
