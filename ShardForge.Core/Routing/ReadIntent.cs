namespace ShardForge.Routing;

/// <summary>What a caller is going to read at the timestamp that it asks for, so that one request can prepare both (R125).</summary>
/// <param name="Slots">The slots of the rows. Reading others is correct too, and costs another request.</param>
/// <param name="NeedsBarrier">Whether the reads are worth a wait for the writes in flight. A single row is not.</param>
internal readonly record struct ReadIntent(SlotRange Slots, bool NeedsBarrier);
