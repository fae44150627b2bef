namespace ShardForge.Consensus.Snapshots;

/// <summary>
/// A copy of a replica's whole state. On the leader, its files were written for a follower. On the follower, they are complete in a new
/// generation's directory.
/// </summary>
internal sealed class RaftSnapshot
{
    /// <summary>The last log index that the snapshot includes.</summary>
    public required LogIndex Index { get; init; }

    /// <summary>The term of the entry at <see cref="Index"/>.</summary>
    public required Term Term { get; init; }

    /// <summary>The encoded configuration at <see cref="Index"/>.</summary>
    public required ReadOnlyMemory<byte> Configuration { get; init; }

    /// <summary>The directory that holds the snapshot's files.</summary>
    public required string Directory { get; init; }

    /// <summary>On the follower, the generation that becomes current once the log has recorded it.</summary>
    public long Generation { get; init; }
}
