namespace ShardForge;

/// <summary>A key range, optionally restricted to a range of hash slots.</summary>
/// <param name="Keys">The keys, all in one namespace.</param>
/// <param name="Slots">The slots to read; other keys and shards are skipped. Only for table rows, whose keys contain their slot
/// (<see cref="NamespaceKey"/>). If null, the partition rule determines the slots.</param>
internal readonly record struct PlacedRange(KeyRange Keys, SlotRange? Slots = null)
{
    public static implicit operator PlacedRange(KeyRange keys) => new(keys);

    /// <summary>Returns what remains of the range after a forward scan has returned a key.</summary>
    public PlacedRange After(byte[] key) => this with { Keys = Keys.BeginningAt((byte[])[.. key, 0]) };

    public bool Contains(ReadOnlySpan<byte> key) => Keys.ContainsOfNamespace(key) && IsWanted(key);

    /// <summary>Whether a key of the range is in one of the slots.</summary>
    public bool IsWanted(ReadOnlySpan<byte> key) => Slots is not { } slots || slots.Contains(NamespaceKey.SlotOf(key));

    /// <summary>The slots in which the range can have keys.</summary>
    public SlotRange SlotsBy(PartitionRule rule) =>
        Slots ?? (rule.SlotOf(Keys) is { } slot ? new SlotRange(slot.Value, slot.Value) : SlotRange.All);
}
