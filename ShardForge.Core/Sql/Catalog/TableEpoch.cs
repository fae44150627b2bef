using System.Buffers;
using ShardForge.Sql.Encodings;
using ShardForge.Transactions;

namespace ShardForge.Sql.Catalog;

/// <summary>Refuses the commits of writers that have missed a table lock, and so may not know the table's definition (R47).</summary>
/// <remarks><code>
/// a commit that kept writers out:   validate that no row is new, and write the epoch keys of all 256 parts
/// every writer of the table:        validate that an epoch key in each of its shards was not written since it planned
/// </code>
/// So a row that was planned without an index is committed before the index, which has then read it, or not at all. A part is 256 slots,
/// so a writer of one shard still needs one entry. The keys are tombstones, unless nodes below feature level 4 compare their values with
/// <see cref="Table.Epoch"/>. They are <c>21 | 1 | table | part | first slot of the part</c>.</remarks>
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

    /// <summary>The epochs of tables, a copy of each for every shard.</summary>
    public static ShardFence FenceOf(List<TableStorage> tables) => slots =>
    {
        int part = (slots.First + ClientTransaction.FenceSlots - 1) / ClientTransaction.FenceSlots;
        if (part * ClientTransaction.FenceSlots > slots.Last)
            return null;
        ReadOnlyMemory<byte>[] keys = new ReadOnlyMemory<byte>[tables.Count];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = tables[i].EpochKeyOf(part);
        return keys;
    };

    /// <summary>What the epochs of a storage begin with; null: the prefix is that of less than a storage.</summary>
    public static byte[]? PrefixOfEpochs(ReadOnlySpan<byte> storagePrefix)
    {
        ArrayBufferWriter<byte> bytes = new(16);
        TableKey.AppendPrefix(bytes, TableId, TableIndex.PrimaryId);
        KeyEncoding.AppendInteger(bytes, KeyEncoding.ReadInteger(ref storagePrefix));
        return storagePrefix.IsEmpty ? bytes.WrittenSpan.ToArray() : null;
    }
}
