using System.Buffers.Binary;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>What an entry of a <see cref="VectorList"/> stands for.</summary>
/// <remarks><code>
/// row     | 1 | encoded primary key |
/// list    | 2 | id 8 |                   a list of the level below
/// twins   | 3 | id 8 |                   rows with one and the same vector, which is the centre of the empty list with this id
/// </code></remarks>
internal static class ListMember
{
    private const byte Row = 1, List = 2, Twins = 3;

    public static byte[] OfRow(ReadOnlySpan<byte> primaryKey) => [Row, .. primaryKey];

    public static byte[] OfList(long id) => Of(List, id);

    public static byte[] OfTwins(long id) => Of(Twins, id);

    public static bool IsRow(ReadOnlySpan<byte> member) => member[0] == Row;

    public static ReadOnlySpan<byte> PrimaryKeyOf(ReadOnlySpan<byte> member) => member[1..];

    public static long IdOf(ReadOnlySpan<byte> member) => BinaryPrimitives.ReadInt64BigEndian(member[1..]);

    private static byte[] Of(byte kind, long id)
    {
        byte[] member = new byte[1 + sizeof(long)];
        member[0] = kind;
        BinaryPrimitives.WriteInt64BigEndian(member.AsSpan(1), id);
        return member;
    }
}
