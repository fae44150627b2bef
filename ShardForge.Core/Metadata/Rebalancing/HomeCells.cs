namespace ShardForge.Metadata.Rebalancing;

/// <summary>The grid on which homes are laid out, so that shards can be cut between them (R280).</summary>
/// <remarks><code>
/// slot   0     256    512    ...    11520     11776            12800    ...
///        | cell | cell | ...        | catalog | default database | cell | ...
/// </code>
/// A new database gets one cell. Each cell begins with a copy of the fence of every table that covers it (R47).
/// </remarks>
internal static class HomeCells
{
    public const int Width = 256;

    private const int DefaultCells = 4;

    public static SlotRange OfCatalog { get; } = Cell(Slot.OfCatalog.Value / Width);

    /// <summary>The default database's home. It shares the catalog's shard until the cluster has more than three nodes.</summary>
    public static SlotRange OfDefault { get; } = new((ushort)(OfCatalog.Last + 1), (ushort)(OfCatalog.Last + (DefaultCells * Width)));

    /// <summary>Whether a home is wider than any that this version gives out, as the slots of a whole shard are.</summary>
    public static bool IsWide(SlotRange home) => home.Count > OfDefault.Count;

    /// <summary>Returns the whole cells within some slots that a new database may get.</summary>
    public static IEnumerable<SlotRange> In(SlotRange slots)
    {
        for (int number = (slots.First + Width - 1) / Width; number < (slots.Last + 1) / Width; number++)
        {
            if (Cell(number) is var cell && cell != OfCatalog && !cell.Overlaps(OfDefault))
                yield return cell;
        }
    }

    /// <summary>Whether a new shard that begins at a slot would get a part of a range, and not all of it.</summary>
    public static bool IsCut(SlotRange range, int at) => range.First < at && at <= range.Last;

    private static SlotRange Cell(int number) => SlotRange.Part(number, Slot.Count / Width);
}
