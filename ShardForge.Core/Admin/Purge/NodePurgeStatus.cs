namespace ShardForge.Admin;

/// <summary>One storage node's part in a purge. A node that has not answered has only its name and <see cref="IsDone"/>.</summary>
public sealed record NodePurgeStatus
{
    /// <summary>The node's name.</summary>
    public required string Node { get; init; }

    /// <summary>Whether the node has replaced all its files.</summary>
    public bool IsDone { get; init; }

    /// <summary>The number of shard replicas on the node.</summary>
    public int Replicas { get; init; }

    /// <summary>How many of them have been rewritten.</summary>
    public int ReplicasDone { get; init; }

    /// <summary>The bytes of SSTables that the purge has rewritten since the node's last start.</summary>
    public long RewrittenBytes { get; init; }

    /// <summary>
    /// The bytes of files and cold objects under each data key, by the key's id, and under <c>plain</c> those that are not encrypted. It is
    /// empty for a node without encryption, and may be some seconds old.
    /// </summary>
    public IReadOnlyDictionary<string, long> BytesByKey { get; init; } = new Dictionary<string, long>(StringComparer.Ordinal);
}
