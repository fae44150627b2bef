namespace ShardForge.Transactions.Commits;

/// <summary>
/// Returns the copy of a fence within the given slots: keys that must not have changed since the transaction's snapshot. Returns null if
/// the slots hold no copy.
/// </summary>
/// <remarks>
/// A fence, such as a table's epoch, has copies in several shards, and one commit writes all copies. If each shard that a transaction
/// writes has one, it validates that copy as a read at its minimum commit timestamp (R16). A later change of the fence therefore lands
/// above all those timestamps, and so above the commit timestamp, which is their maximum. The transaction is as safe as if it had validated
/// at its commit timestamp, and still commits in one round of prewrites. Any other transaction does validate a copy at that timestamp.
/// </remarks>
internal delegate ReadOnlyMemory<byte>[]? ShardFence(SlotRange slots);
