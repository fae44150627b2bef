using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Encodings;

/// <summary>The key of a row or of an entry of an index.</summary>
/// <remarks><code>
/// table id | index id | column … | slot 2, big-endian
/// accounts(42)    81 6C | 81 01 | 81 2A | 0D 5B
/// </code>
/// The slot is at the end, so keys of one shard are in the order of their columns; and it is a function of the columns, so equal rows have
/// equal keys. Tables and indexes are left out of the hash: <c>customers(42)</c> and <c>orders(42, 7)</c>, both placed by the customer,
/// share a shard.</remarks>
internal static class TableKey
{
    public const int SlotBytes = 2;

    /// <summary>What all keys of an index begin with; a range of it needs no more.</summary>
    public static void AppendPrefix(ArrayBufferWriter<byte> key, long tableId, long indexId)
    {
        KeyEncoding.AppendInteger(key, tableId);
        KeyEncoding.AppendInteger(key, indexId);
    }

    /// <summary>Of the placing columns, which count as ascending ones whatever the index has.</summary>
    public static Slot SlotOf(ReadOnlySpan<SqlType> types, ReadOnlySpan<SqlValue> values)
    {
        ArrayBufferWriter<byte> placing = new(32);
        for (int i = 0; i < types.Length; i++)
            KeyEncoding.Append(placing, KeyColumn.Ascending(types[i]), values[i]);
        return Slot.OfPartitionKey(placing.WrittenSpan);
    }

    public static void AppendSlot(ArrayBufferWriter<byte> key, Slot slot)
    {
        BinaryPrimitives.WriteUInt16BigEndian(key.GetSpan(SlotBytes), slot.Value);
        key.Advance(SlotBytes);
    }

    public static Slot ReadSlot(ReadOnlySpan<byte> key) => new(BinaryPrimitives.ReadUInt16BigEndian(key[^SlotBytes..]));
}
