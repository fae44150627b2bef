namespace ShardForge.Replication.Feed;

/// <summary>One change in a change feed: a new version of a key.</summary>
/// <param name="Timestamp">The commit timestamp.</param>
/// <param name="Key">The user key.</param>
/// <param name="Value">The new value, or null for a delete.</param>
internal readonly record struct ChangeEvent(Timestamp Timestamp, byte[] Key, byte[]? Value) : IComparable<ChangeEvent>
{
    private const int OverheadBytes = 96;

    /// <summary>When the value expires, or zero if it never does.</summary>
    public Timestamp Expiry { get; init; }

    /// <inheritdoc cref="KeyChange.Replaces"/>
    public bool Replaces { get; init; }

    /// <summary>The approximate memory use, in bytes.</summary>
    public int ChargedBytes => Key.Length + (Value?.Length ?? 0) + OverheadBytes;

    /// <summary>Orders changes by commit timestamp, then by key.</summary>
    public int CompareTo(ChangeEvent other) =>
        Timestamp != other.Timestamp ? Timestamp.CompareTo(other.Timestamp) : Key.AsSpan().SequenceCompareTo(other.Key);
}

/// <summary>
/// Selects the keys that a feed wants. The slots are checked too, because after a split the engine still holds keys of the other half.
/// </summary>
internal sealed class ChangeFilter(KeyRange range, SlotRange slots, PartitionRule rule)
{
    public KeyRange Range => range;

    public SlotRange Slots => slots;

    public bool Matches(ReadOnlySpan<byte> key) =>
        range.ContainsOfNamespace(key) && (slots == SlotRange.All || slots.Contains(rule.SlotOf(key)));
}
