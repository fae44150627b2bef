using System.Buffers.Binary;
using ShardForge.Sql;
using ShardForge.Sql.Types;

namespace ShardForge.Hosting.Tables;

/// <summary>A position in a table's feed.</summary>
/// <remarks><code>
/// bytes   | position 9 | the table's OID 4 | the database's id 4 |        big-endian
/// </code>
/// Version 0.5 writes no database, and ignores one that it reads.
/// </remarks>
/// <param name="Position">The position.</param>
/// <param name="Table">The OID by which the table is found if it has been renamed since.</param>
/// <param name="Database">The table's database, or null for the one that had the name at the position.</param>
internal sealed record TablePosition(FeedPosition Position, uint Table, DatabaseId? Database)
{
    private const int TableEnd = FeedPosition.Bytes + sizeof(uint), DatabaseEnd = TableEnd + sizeof(uint);

    public static TablePosition Of(TableChangeSet set) => new(set.Position, set.Version.Oid, set.Version.Database.Id);

    public static TablePosition? Read(ReadOnlySpan<byte> bytes) =>
        bytes.Length >= TableEnd && FeedPosition.TryParse(bytes[..FeedPosition.Bytes], out FeedPosition position)
            ? new(position, BinaryPrimitives.ReadUInt32BigEndian(bytes[FeedPosition.Bytes..]),
                bytes.Length >= DatabaseEnd ? new DatabaseId(BinaryPrimitives.ReadUInt32BigEndian(bytes[TableEnd..])) : null)
            : null;

    public byte[] ToBytes()
    {
        byte[] bytes = [.. Position.ToBytes(), .. new byte[DatabaseEnd - FeedPosition.Bytes]];
        BinaryPrimitives.WriteUInt32BigEndian(bytes.AsSpan(FeedPosition.Bytes), Table);
        BinaryPrimitives.WriteUInt32BigEndian(bytes.AsSpan(TableEnd), Database!.Value.Number);
        return bytes;
    }
}
