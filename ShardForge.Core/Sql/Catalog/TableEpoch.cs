using System.Buffers;
using ShardForge.Sql.Encodings;
using ShardForge.Transactions;

namespace ShardForge.Sql.Catalog;

/// <summary>Keeps out writers that do not know of a new index or rule of a table yet.</summary>
/// <remarks><code>
/// the commit of CREATE INDEX:       check that no row is new, write the definition and the epoch of all 256 parts
/// every writer of the table:        read the epoch of its rows' parts; it must be that of its own definition, and be so until the commit
/// </code>
/// So a row that was planned without the index is committed before the index, which has then read it, or not at all. A part is 256 slots:
/// its epoch is in the shard of its rows, and a
/// writer of one shard still needs one entry. Rows of epochs: <c>21 | 1 | table | part | first slot of the part</c>.</remarks>
internal static class TableEpoch
{
    public const int PartCount = 256;

    private const int TableId = 21;

    [ThreadStatic]
    private static ArrayBufferWriter<byte>? s_key;

    public static int PartOf(ReadOnlySpan<byte> rowKey) => NamespaceKey.SlotOf(rowKey).Value / PartCount;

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

    public static bool Matches(byte[]? stored, Guid? epoch) =>
        stored is null ? epoch is null : epoch is { } known && new Guid(stored) == known;
}
