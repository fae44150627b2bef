using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>Reads and writes the big-endian numbers and the strings of a binary format. Input that ends early gives 22P03.</summary>
internal static class BinaryFields
{
    public static void WriteInt16(this IBufferWriter<byte> output, int number) => output.Write([(byte)(number >> 8), (byte)number]);

    public static void WriteInt32(this IBufferWriter<byte> output, int number)
    {
        BinaryPrimitives.WriteInt32BigEndian(output.GetSpan(sizeof(int)), number);
        output.Advance(sizeof(int));
    }

    public static void WriteTerminated(this IBufferWriter<byte> output, ReadOnlySpan<byte> text)
    {
        output.Write(text);
        output.Write([(byte)0]);
    }

    public static int ReadUInt16(ref ReadOnlySpan<byte> rest) => BinaryPrimitives.ReadUInt16BigEndian(Take(ref rest, sizeof(ushort)));

    public static int ReadInt32(ref ReadOnlySpan<byte> rest) => BinaryPrimitives.ReadInt32BigEndian(Take(ref rest, sizeof(int)));

    public static string ReadTerminated(ref ReadOnlySpan<byte> rest)
    {
        string text = TextFormat.ReadText(Take(ref rest, rest.IndexOf((byte)0)));
        rest = rest[1..];
        return text;
    }

    public static ReadOnlySpan<byte> Take(scoped ref ReadOnlySpan<byte> rest, int count)
    {
        if ((uint)count > (uint)rest.Length)
            throw new SqlException(SqlState.InvalidBinary, "incorrect binary data format") { Detail = "the value ends too early" };
        ReadOnlySpan<byte> taken = rest[..count];
        rest = rest[count..];
        return taken;
    }
}
