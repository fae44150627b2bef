using System.Buffers;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>Rejects the commits of writers that missed a table lock, and so may have used an outdated table definition (R47).</summary>
/// <remarks><code>
/// a commit that locked writers out:   validates that no row is new, and writes the epoch keys of all 256 parts
/// every writer of the table:          validates that an epoch key in each of its shards was not written since it planned
/// </code>
/// So a row written without knowledge of a new index either commits before the index, whose build has then read the row, or does not commit
/// at all. A part is 256 slots, so a write to one shard still needs only one log entry. The keys are tombstones, or have
/// <see cref="Table.Epoch"/> as a value, which only version 0.2 compared. Their format is
/// <c>21 | 1 | table | part | first slot of the part</c>.
/// </remarks>
internal static class TableEpoch
{
    public const int PartCount = 256;

    private const int TableId = 21;

    [ThreadStatic]
    private static ArrayBufferWriter<byte>? s_key;

    public static byte[] KeyOf(long table, int part)
    {
        ArrayBufferWriter<byte> bytes = s_key ??= new ArrayBufferWriter<byte>();
        bytes.ResetWrittenCount();
        TableKey.AppendPrefix(bytes, TableId, TableIndex.PrimaryId);
        KeyEncoding.AppendInteger(bytes, table);
        KeyEncoding.AppendInteger(bytes, part);
        return NamespaceKey.Create(KeyNamespace.Tables, bytes.WrittenSpan, new Slot((ushort)(part * PartCount)));
    }

    /// <summary>Returns a part whose key is in the table's home.</summary>
    public static int PartAtHome(Table table) => FirstPartIn(table.Home);

    private static int FirstPartIn(SlotRange slots) => (slots.First + ClientTransaction.FenceSlots - 1) / ClientTransaction.FenceSlots;

    /// <summary>Returns a fence that gives each shard its own copy of the tables' epoch keys.</summary>
    public static ShardFence FenceOf(List<TableStorage> tables) => slots =>
    {
        int part = FirstPartIn(slots);
        if (part * ClientTransaction.FenceSlots > slots.Last)
            return null;
        ReadOnlyMemory<byte>[] keys = new ReadOnlyMemory<byte>[tables.Count];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = tables[i].EpochKeyOf(part);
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
