namespace ShardForge.Transactions;

/// <summary>Keys in the given slots that must not have changed since a transaction's snapshot; null: the slots have none.</summary>
/// <remarks>A fence is a fact that has a copy in every shard, all written by one commit. Each shard of a transaction validates its own
/// copy at its own M, as a read (R16). So a change of the fence lands above every M, and hence above C, the largest of them: the
/// transaction is as safe as if it had validated at C, and is still committed by its prewrites alone.</remarks>
internal delegate ReadOnlyMemory<byte>[]? ShardFence(SlotRange slots);
