namespace ShardForge;

/// <summary>A range of keys, and in which slots they are wanted.</summary>
/// <param name="Keys">Which keys, of one name space.</param>
/// <param name="Slots">
/// Keys of other slots are left out, and shards that have none of these are not asked. Only for rows of tables, whose keys name their slots
/// (<see cref="NamespaceKey"/>); null: the partition rule tells where the keys are.
/// </param>
internal readonly record struct PlacedRange(KeyRange Keys, SlotRange? Slots = null)
{
    public static implicit operator PlacedRange(KeyRange keys) => new(keys);

    public bool Contains(ReadOnlySpan<byte> key) => Keys.ContainsOfNamespace(key) && IsWanted(key);

    /// <summary>Whether a key of the range is in one of the slots.</summary>
    public bool IsWanted(ReadOnlySpan<byte> key) => Slots is not { } slots || slots.Contains(NamespaceKey.SlotOf(key));

    /// <summary>Where its keys can be.</summary>
    public SlotRange SlotsBy(PartitionRule rule) =>
        Slots ?? (rule.SlotOf(Keys) is { } slot ? new SlotRange(slot.Value, slot.Value) : SlotRange.All);
}
