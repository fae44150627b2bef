namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>The kinds of fault that a chaos run may inject.</summary>
[Flags]
internal enum FaultKinds
{
    /// <summary>Kills, power cuts and graceful stops, of one node or of all.</summary>
    NodeFailures = 1,

    /// <summary>Network partitions, one-way links and delays.</summary>
    Links = 2,

    /// <summary>Wall clocks jump forwards or backwards and monotonic clocks jump forwards, on one node or on all.</summary>
    Clocks = 4,

    /// <summary>A node transfers the leadership of all its groups and keeps running.</summary>
    LeadershipTransfers = 8,

    /// <summary>A node is paused, as by a long garbage collection, while the others go on.</summary>
    Pauses = 16,
}

/// <summary>Everything that defines a chaos run except its seed.</summary>
internal sealed record ChaosOptions
{
    public required FaultKinds Faults { get; init; }

    public int FaultCount { get; init; } = 6;

    public int Nodes { get; init; } = 3;

    public int Shards { get; init; } = 4;

    /// <summary>The number of shard splits during the run.</summary>
    public int Splits { get; init; }

    /// <summary>The key prefixes of the workloads to run, or empty for all that run by default.</summary>
    public IReadOnlyList<string> Workloads { get; init; } = [];
}
