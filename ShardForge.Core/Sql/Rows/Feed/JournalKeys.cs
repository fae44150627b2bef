using System.Buffers.Binary;
using ShardForge.Mvcc;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Feed;

/// <summary>The keys in which a transaction stores its journal (R175).</summary>
/// <remarks><code>
/// key    | 81 32 81 03 | database 4 | transaction 16 | number 4 | the next bytes of its records | slot 2 |       always a tombstone
/// </code>
/// A tombstone goes with the history of its commit, so nothing has to delete a journal, and no backup has one. The keys are in the table of
/// row traces, because every release can stage that.
/// </remarks>
internal static class JournalKeys
{
    /// <summary>The bytes of a key besides those of its records.</summary>
    public const int OverheadBytes = NamespaceKey.HeadBytes + HeaderBytes + Encodings.TableKey.SlotBytes;

    private const int PrefixBytes = 8, NumberAt = PrefixBytes + OperationId.Bytes, HeaderBytes = NumberAt + sizeof(int);

    /// <summary>Returns the slot of a journal that does not go with a row. It stays the same when the database moves.</summary>
    public static Slot FixedSlotOf(CatalogImage catalog) => catalog.Databases.Find(catalog.Database)?.LockSlot ?? SystemTables.Slot;

    /// <summary>Returns the range with the journals of all transactions that commit while a catalog is current.</summary>
    public static PlacedRange RangeOf(CatalogImage catalog) => new(
        NamespaceKey.Prefix(KeyNamespace.Tables, WritePrefix(new byte[PrefixBytes], catalog.Database)),
        catalog.Tables.Where(table => Publication.MayHave(catalog, table))
            .Aggregate(SlotRange.Of(FixedSlotOf(catalog)), static (slots, table) => slots.Union(table.Home)));

    public static byte[] Create(DatabaseId database, OperationId transaction, int number, ReadOnlySpan<byte> records, Slot slot)
    {
        byte[] bytes = WritePrefix(new byte[HeaderBytes + records.Length], database);
        BinaryPrimitives.WriteUInt64BigEndian(bytes.AsSpan(PrefixBytes), transaction.High);
        BinaryPrimitives.WriteUInt64BigEndian(bytes.AsSpan(PrefixBytes + sizeof(ulong)), transaction.Low);
        BinaryPrimitives.WriteInt32BigEndian(bytes.AsSpan(NumberAt), number);
        records.CopyTo(bytes.AsSpan(HeaderBytes));
        return NamespaceKey.Create(KeyNamespace.Tables, bytes, slot);
    }

    public static ReadOnlySpan<byte> RecordsOf(ReadOnlySpan<byte> key) => NamespaceKey.BytesOf(key)[HeaderBytes..];

    private static byte[] WritePrefix(byte[] bytes, DatabaseId database)
    {
        JournalKey.Prefix.CopyTo(bytes);
        BinaryPrimitives.WriteUInt32BigEndian(bytes.AsSpan(PrefixBytes - sizeof(uint)), database.Number);
        return bytes;
    }
}
