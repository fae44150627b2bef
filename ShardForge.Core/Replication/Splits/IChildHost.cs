using ShardForge.Consensus;

namespace ShardForge.Replication.Splits;

/// <summary>Creates the replicas of the new (child) shard of a split (R40). Implemented by the node.</summary>
internal interface IChildHost
{
    /// <summary>
    /// Creates this node's replica of a child from its parent's state, and schedules it to be opened. The replica is durable when the task
    /// ends. Nothing happens if a replica of that id was ever created here, so a log replay neither duplicates it nor revives a removed
    /// one, or if this node must not have it (R38).
    /// </summary>
    /// <param name="parent">The parent, which applies nothing meanwhile. <see cref="ShardReplica.WriteSnapshotAsync"/> and
    /// <see cref="ShardReplica.CopyToAsync"/> provide its state.</param>
    /// <param name="split">The split.</param>
    /// <param name="slots">The child's slots.</param>
    /// <param name="own">This node's member of the child's Raft group.</param>
    /// <param name="index">The last log index that the state covers. The child's log starts after it.</param>
    /// <param name="term">The term of that entry.</param>
    /// <param name="cancellationToken">Cancelled when the parent closes.</param>
    ValueTask CreateAsync(
        ShardReplica parent, SplitSpec split, SlotRange slots, RaftMember own, LogIndex index, Term term, CancellationToken cancellationToken);
}
