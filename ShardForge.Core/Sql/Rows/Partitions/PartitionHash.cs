using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;

namespace ShardForge.Sql.Rows.Partitions;

/// <summary>
/// Hashes partition keys to the same values as PostgreSQL on a little-endian machine. A dump lists the rows of each partition, so it would
/// not restore otherwise.
/// </summary>
internal static class PartitionHash
{
    private const long Seed = 0x7A5B22367996DCFD;
    private const ulong Mixer = 0x49A0F4DD15E5A8E3;

    public static ulong Of(Func<SqlValue, long>[] functions, ReadOnlySpan<SqlValue> key)
    {
        ulong hash = 0;
        for (int i = 0; i < key.Length; i++)
        {
            if (!key[i].IsNull)
                hash ^= unchecked((ulong)functions[i](key[i]) + Mixer + (hash << 54) + (hash >> 7));
        }

        return hash;
    }

    /// <exception cref="SqlException">0A000: PostgreSQL's hash of the type is not implemented.</exception>
    public static Func<SqlValue, long> For(SqlType type) =>
        KeyTypes.IsInteger(type) || type == SqlTypes.Boolean || type == SqlTypes.Oid || type == SqlTypes.Date || type == SqlTypes.Time
            || type == SqlTypes.Timestamp || type == SqlTypes.TimestampTz ? static value => OfInteger(value.Integer)
        : type == SqlTypes.Text || type == SqlTypes.VarChar || type == SqlTypes.Name ? static value => OfText(value.Text)
        : type == SqlTypes.Char ? static value => OfText(value.Text.TrimEnd(' '))
        : type == SqlTypes.Bytea ? static value => TextHash.Of(value.Bytes, Seed)
        : type == SqlTypes.Uuid ? static value => TextHash.Of(value.Uuid.ToByteArray(bigEndian: true), Seed)
        : type == SqlTypes.Numeric ? OfNumeric
        : KeyTypes.IsFloat(type) ? static value => OfFloat(value.Float)
        : throw SqlException.NotSupported($"Hash partitioning by type {type}");

    // The high half is folded so that a number has the same hash in all integer types.
    private static long OfInteger(long value)
    {
        Span<byte> bytes = stackalloc byte[sizeof(int)];
        BinaryPrimitives.WriteInt32LittleEndian(bytes, unchecked((int)(value ^ (value >> 32) ^ (value >> 63))));
        return TextHash.Of(bytes, Seed);
    }

    private static long OfText(string text) => TextHash.Of(Encoding.UTF8.GetBytes(text), Seed);

    private static long OfFloat(double value)
    {
        Span<byte> bytes = stackalloc byte[sizeof(double)];
        BinaryPrimitives.WriteInt64LittleEndian(bytes, double.IsNaN(value) ? 0x7FF8_0000_0000_0000 : BitConverter.DoubleToInt64Bits(value));
        return value == 0 ? Seed : TextHash.Of(bytes, Seed);
    }

    // The binary form has four 16-bit fields, of which the second is the weight, and then the digits in base 10,000.
    private static long OfNumeric(SqlValue value)
    {
        if (!value.Numeric.IsFinite || value.Numeric.Sign == 0)
            return value.Numeric.IsFinite ? Seed - 1 : Seed;
        ArrayBufferWriter<byte> binary = new();
        SqlTypes.Numeric.Format.Write(value, binary);
        byte[] digits = binary.WrittenSpan[8..].ToArray();
        int length = digits.Length;
        while (digits[length - 1] == 0 && digits[length - 2] == 0)
            length -= 2;
        for (int i = 0; i < length; i += 2)
            (digits[i], digits[i + 1]) = (digits[i + 1], digits[i]);
        return TextHash.Of(digits.AsSpan(0, length), Seed) ^ BinaryPrimitives.ReadInt16BigEndian(binary.WrittenSpan[2..]);
    }
}
