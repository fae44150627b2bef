namespace ShardForge.Replication.Splits;

/// <summary>How the data in a replica's engine is spread over the hash slots.</summary>
/// <param name="Middle">The first slot of the upper half, or null if the data cannot be divided usefully.</param>
/// <param name="OwnBytes">The size without garbage and without the keys that splits have moved away. Only for the LSM engine.</param>
internal sealed record SplitSurvey(Slot? Middle, long OwnBytes)
{
    public required SlotBytes Bytes { get; init; }
}
