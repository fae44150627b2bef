namespace ShardForge.Admin;

/// <summary>One of the directories in which a node keeps its files.</summary>
public sealed record DiskOverview
{
    /// <summary>The directory's full path.</summary>
    public required string Path { get; init; }

    /// <summary><c>working</c>, <c>emptying</c>, <c>failing</c> or <c>missing</c>. Later versions may add other states.</summary>
    public required string State { get; init; }

    /// <summary>Whether the node's write-ahead log is in the directory.</summary>
    public bool HasLog { get; init; }

    /// <summary>The number of shard replicas in the directory.</summary>
    public int Replicas { get; init; }

    /// <summary>The size of the directory's volume in bytes, or null if it is unknown.</summary>
    public long? Bytes { get; init; }

    /// <summary>The free space on the directory's volume in bytes, or null if it is unknown.</summary>
    public long? FreeBytes { get; init; }
}
