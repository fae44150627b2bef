using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>PostgreSQL's hashes of values. They choose hash partitions, and applications derive lock keys and buckets from them.</summary>
internal static class HashFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        foreach (SqlType type in (SqlType[])[SqlTypes.Int2, SqlTypes.Int4, SqlTypes.Int8, SqlTypes.Oid, SqlTypes.Float4, SqlTypes.Float8,
            SqlTypes.Text, SqlTypes.Name, SqlTypes.Char])
        {
            Add($"hash{type.Name}", "extended", type);
        }

        foreach (SqlType type in (SqlType[])[SqlTypes.Uuid, SqlTypes.Time, SqlTypes.Timestamp])
            Add($"{type.Name}_hash", "_extended", type);
        Add("hash_numeric", "_extended", SqlTypes.Numeric);

        void Add(string name, string suffix, SqlType type)
        {
            Func<SqlValue, long, long> hash = Find(type)!;
            catalog.Add($"{name}({type.Name}) int4", (arguments, _) => SqlValue.From((long)(int)hash(arguments[0], 0)));
            catalog.Add($"{name}{suffix}({type.Name}, int8) int8",
                (arguments, _) => SqlValue.From(hash(arguments[0], arguments[1].Integer)));
        }
    }

    /// <summary>Returns the function that hashes a value of a type with a seed, or null if it is not implemented.</summary>
    public static Func<SqlValue, long, long>? Find(SqlType type) =>
        type == SqlTypes.Int2 || type == SqlTypes.Int4 || type == SqlTypes.Int8 || type == SqlTypes.Boolean || type == SqlTypes.Oid
            || type == SqlTypes.Date || type == SqlTypes.Time || type == SqlTypes.Timestamp || type == SqlTypes.TimestampTz
            ? static (value, seed) => OfInteger(value.Integer, seed)
        : type == SqlTypes.Text || type == SqlTypes.VarChar || type == SqlTypes.Name ? static (value, seed) => OfText(value.Text, seed)
        : type == SqlTypes.Char ? static (value, seed) => OfText(value.Text.TrimEnd(' '), seed)
        : type == SqlTypes.Bytea ? static (value, seed) => TextHash.Of(value.Bytes, seed)
        : type == SqlTypes.Uuid ? static (value, seed) => TextHash.Of(value.Uuid.ToByteArray(bigEndian: true), seed)
        : type == SqlTypes.Numeric ? OfNumeric
        : type == SqlTypes.Float4 || type == SqlTypes.Float8 ? static (value, seed) => OfFloat(value.Float, seed) : null;

    // The high half is folded so that a number has the same hash in all integer types.
    private static long OfInteger(long value, long seed)
    {
        Span<byte> bytes = stackalloc byte[sizeof(int)];
        BinaryPrimitives.WriteInt32LittleEndian(bytes, unchecked((int)(value ^ (value >> 32) ^ (value >> 63))));
        return TextHash.Of(bytes, seed);
    }

    private static long OfText(string text, long seed) => TextHash.Of(Texts.ToUtf8(text), seed);

    private static long OfFloat(double value, long seed)
    {
        Span<byte> bytes = stackalloc byte[sizeof(double)];
        BinaryPrimitives.WriteInt64LittleEndian(bytes, double.IsNaN(value) ? 0x7FF8_0000_0000_0000 : BitConverter.DoubleToInt64Bits(value));
        return value == 0 ? seed : TextHash.Of(bytes, seed);
    }

    // The binary form has four 16-bit fields, of which the second is the weight, and then the digits in base 10,000.
    private static long OfNumeric(SqlValue value, long seed)
    {
        if (!value.Numeric.IsFinite || value.Numeric.Sign == 0)
            return value.Numeric.IsFinite ? seed - 1 : seed;
        ArrayBufferWriter<byte> binary = new();
        SqlTypes.Numeric.Format.Write(value, binary);
        byte[] digits = binary.WrittenSpan[8..].ToArray();
        int length = digits.Length;
        while (digits[length - 1] == 0 && digits[length - 2] == 0)
            length -= 2;
        for (int i = 0; i < length; i += 2)
            (digits[i], digits[i + 1]) = (digits[i + 1], digits[i]);
        return TextHash.Of(digits.AsSpan(0, length), seed) ^ BinaryPrimitives.ReadInt16BigEndian(binary.WrittenSpan[2..]);
    }
}
