using System.Buffers;
using ShardForge.Metadata;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>Rejects the commits of writers that missed a table lock, and so may have used an outdated table definition (R47).</summary>
/// <remarks><code>
/// a commit that locked writers out:   validates that no row is new, and writes the epoch keys of the parts in the home
/// every writer of the table:          validates that none of those keys was written since it planned (see ShardFence)
/// </code>
/// So a row written without knowledge of a new index either commits before the index, whose build has then read the row, or does not commit
/// at all. A part is 256 slots, so a write to one shard still needs only one log entry. The keys are tombstones, or have
/// <see cref="Table.Epoch"/> as a value, which only version 0.2 compared. Their format is
/// <c>21 | 1 | table | part | first slot of the part</c>. A home with fewer than 32 parts also has 32 <em>inner parts</em>, numbered from
/// 256, so that its shards keep a copy each when it is cut.
/// </remarks>
internal static class TableEpoch
{
    public const int PartCount = 256;

    public const int InnerPartCount = 32;

    private const int TableId = 21;

    [ThreadStatic]
    private static ArrayBufferWriter<byte>? s_key;

    public static byte[] KeyOf(Table table, int part)
    {
        ArrayBufferWriter<byte> bytes = s_key ??= new ArrayBufferWriter<byte>();
        bytes.ResetWrittenCount();
        TableKey.AppendPrefix(bytes, TableId, TableIndex.PrimaryId);
        KeyEncoding.AppendInteger(bytes, table.StorageId);
        KeyEncoding.AppendInteger(bytes, part);
        int slot = part < PartCount ? part * PartCount : table.Home.First + ((part - PartCount) * InnerSlotsOf(table.Home));
        return NamespaceKey.Create(KeyNamespace.Tables, bytes.WrittenSpan, new Slot((ushort)slot));
    }

    /// <summary>Returns the inner parts of a table, which every epoch writes.</summary>
    public static IEnumerable<int> InnerPartsOf(Table table) =>
        Enumerable.Range(PartCount, HasInnerParts(table.Home) ? ((table.Home.Count - 1) / InnerSlotsOf(table.Home)) + 1 : 0);

    private static bool HasInnerParts(SlotRange home) => home.Count < InnerPartCount * ClientTransaction.FenceSlots;

    private static int InnerSlotsOf(SlotRange home) => (home.Count + InnerPartCount - 1) / InnerPartCount;

    private static int? FindInnerPart(SlotRange home, SlotRange slots)
    {
        int width = InnerSlotsOf(home), part = (Math.Max(0, slots.First - home.First) + width - 1) / width;
        return HasInnerParts(home) && home.First + (part * width) <= Math.Min(slots.Last, home.Last) ? PartCount + part : null;
    }

    /// <summary>Returns the first part that every epoch of the table writes.</summary>
    public static int PartAtHome(Table table) => FirstPartIn(SlotsOf(table));

    /// <summary>Returns the slots whose parts every epoch writes: the home, or the slot of the next part if the home has none.</summary>
    public static SlotRange SlotsOf(Table table) =>
        Math.Min(FirstPartIn(table.Home), PartCount - 1) * ClientTransaction.FenceSlots is var first
            && table.Home.Contains(new Slot((ushort)first)) ? table.Home : SlotRange.Of(new Slot((ushort)first));

    /// <summary>Returns the parts whose keys are in some slots.</summary>
    public static IEnumerable<int> PartsIn(SlotRange slots) =>
        Enumerable.Range(FirstPartIn(slots), (slots.Last / ClientTransaction.FenceSlots) - FirstPartIn(slots) + 1);

    private static int FirstPartIn(SlotRange slots) => (slots.First + ClientTransaction.FenceSlots - 1) / ClientTransaction.FenceSlots;

    /// <summary>Returns a fence that gives each shard which is in the homes of all the tables its own copy of their epoch keys.</summary>
    public static ShardFence FenceOf(List<TableStorage> tables) => slots =>
    {
        ReadOnlyMemory<byte>[] keys = new ReadOnlyMemory<byte>[tables.Count];
        for (int i = 0; i < keys.Length; i++)
        {
            SlotRange written = SlotsOf(tables[i].Table);
            int part = Math.Max(FirstPartIn(slots), FirstPartIn(written));
            if (part * ClientTransaction.FenceSlots <= Math.Min(slots.Last, written.Last))
                keys[i] = tables[i].EpochKeyOf(part);
            else if (FindInnerPart(tables[i].Table.Home, slots) is { } inner)
                keys[i] = tables[i].EpochKeyOf(inner);
            else
                return null;
        }

        return keys;
    };

    /// <summary>
    /// Returns the prefix of the epoch keys for a table's storage prefix, or null if the prefix covers only part of a table, such as one
    /// index.
    /// </summary>
    public static byte[]? PrefixOfEpochs(ReadOnlySpan<byte> storagePrefix)
    {
        ArrayBufferWriter<byte> bytes = new(16);
        TableKey.AppendPrefix(bytes, TableId, TableIndex.PrimaryId);
        KeyEncoding.AppendInteger(bytes, KeyEncoding.ReadInteger(ref storagePrefix));
        return storagePrefix.IsEmpty ? bytes.WrittenSpan.ToArray() : null;
    }
}
