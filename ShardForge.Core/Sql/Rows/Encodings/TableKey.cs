using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>The storage key of a table row or an index entry.</summary>
/// <remarks><code>
/// table id | index id | column … | slot 2, big-endian
/// accounts(42)    81 6C | 81 01 | 81 2A | 0D 5B
/// </code>
/// The hash slot comes last, so a shard's keys sort by their columns. The slot is a function of the columns, so equal rows have equal keys.
/// Table and index ids are not hashed, so <c>customers(42)</c> and <c>orders(42, 7)</c> are in the same shard if both are partitioned by
/// the customer id.
/// </remarks>
internal static class TableKey
{
    public const int SlotBytes = 2;

    /// <summary>Appends the prefix that all keys of an index share.</summary>
    public static void AppendPrefix(ArrayBufferWriter<byte> key, long tableId, long indexId)
    {
        KeyEncoding.AppendInteger(key, tableId);
        KeyEncoding.AppendInteger(key, indexId);
    }

    /// <summary>
    /// Hashes the partition key columns to a slot. They are always encoded in ascending order, whatever the index's direction.
    /// </summary>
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
