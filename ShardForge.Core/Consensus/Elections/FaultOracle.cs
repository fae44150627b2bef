namespace ShardForge.Consensus.Elections;

/// <summary>What a test cluster knows and a real node cannot: whether a silent peer has failed, or only gets no CPU.</summary>
/// <remarks>It lengthens timeouts only. Leases and heartbeats follow the election timeout as always (R04). Thread-safe.</remarks>
internal class FaultOracle
{
    /// <summary>The oracle of a real node, which knows nothing.</summary>
    public static FaultOracle None { get; } = new();

    /// <summary>How much longer a node waits for a peer, because no fault can have made the peer silent.</summary>
    public virtual TimeSpan Patience => TimeSpan.Zero;

    /// <summary>How much longer a follower waits for its leader, because the leader runs and no fault can have made it silent.</summary>
    public virtual TimeSpan PatienceWithLeaderOf(ShardId shard) => TimeSpan.Zero;
}
