using System.Buffers;
using System.Buffers.Binary;
using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>
/// The order-preserving (memcomparable) encoding of key columns, which are concatenated without lengths. The format is stored on disk and
/// must never change.
/// </summary>
/// <remarks><code>
/// integers, boolean,       80+n, n significant bytes;                          300 = 82 01 2C
///   dates, times           negative: 7F-n, n bytes of the two's complement     -1 = 7F
/// text, char (unpadded)    UTF-8, in it 01 → 02 01 and 02 → 02 02; end 01      'a' = 61 01
/// bytea                    80, then as text, and 00 → 02 00                    \x00ff = 80 02 00 FF 01
/// uuid                     80, its 16 bytes
/// real, double precision   80, the double's bits: sign flipped,                1.5 = 80 BF F8 00 00 00 00 00 00
///                          negative values complemented
/// numeric                  see <see cref="NumericKey"/>                        12.5 = 8F 81 01 0E 34 01
/// interval                 16 bytes of microseconds, sign flipped; a month has 30 days
/// enum                     its sort position, as an integer
/// inet, cidr; arrays, …    as bytea: see NetworkAddress and ContainerKey
/// jsonb [] of expressions  as an empty bytea: see KeyColumn.PutsEmptyArrayFirst
/// citext, …                as bytea: the sort key of an IKeyedFormat
/// NULL                     FF, which sorts last; 00 for NULLS FIRST
/// long, in a hash index    FE, the SHA-256 of an encoding of more than 128 bytes
/// descending               every byte complemented                             1 = 7E FE   NULL = 00
/// </code>
/// Some values do not round-trip: a key loses a numeric's scale, the sign of -0, a char's padding and an interval's fields. See
/// <see cref="IsLossy"/>. All integer types share one encoding, so a column can be widened from integer to bigint without rewriting keys.
/// </remarks>
internal static class KeyEncoding
{
    private const byte Null = 0xFF;
    private const byte NullFirst = 0x00;
    private const byte Zero = 0x80;
    private const byte TextEnd = 0x01;
    private const byte TextEscape = 0x02;

    // No value of variable length begins with this byte.
    private const byte Digest = 0xFE;
    private const int UndigestedLength = 128;

    /// <summary>Returns whether the key encoding loses information, so that the row must also store the column's value.</summary>
    public static bool IsLossy(SqlType type) => type == SqlTypes.Numeric || type == SqlTypes.Float4 || type == SqlTypes.Float8
        || type == SqlTypes.Char || type == SqlTypes.Interval || type.Category == TypeCategory.Enum || IsContainer(type)
        || type.Format is IKeyedFormat;

    private static bool IsContainer(SqlType type) =>
        type.Format is ArrayFormat or RowTypeFormat or RangeFormat or MultirangeFormat or JsonbFormat or TimeTzFormat;

    /// <exception cref="SqlException">0A000: the type cannot be used in a key.</exception>
    public static void Append(ArrayBufferWriter<byte> key, KeyColumn column, SqlValue value)
    {
        if (value.IsNull)
        {
            key.Write([column.IsNullsFirst ? NullFirst : Null]);
            return;
        }

        int start = key.WrittenCount;
        if (column.PutsEmptyArrayFirst && value.Json.IsEmptyArray)
            AppendAscending(key, SqlTypes.Bytea, SqlValue.From(Array.Empty<byte>()));
        else if (column.IsPortable)
            AppendAscending(key, SqlTypes.Bytea, SqlValue.From(((CollatedFormat)column.Type.Format).PortableKeyOf(value)));
        else
            AppendAscending(key, column.Type, value);
        if (column.IsDescending)
            Complement(key, start);
        else if (column.HasDigests && key.WrittenCount - start > UndigestedLength)
            ReplaceByDigest(key, start);
    }

    private static void ReplaceByDigest(ArrayBufferWriter<byte> key, int start)
    {
        byte[] digest = SHA256.HashData(key.WrittenSpan[start..]);
        Truncate(key, start);
        key.Write([Digest, .. digest]);
    }

    private static void AppendAscending(ArrayBufferWriter<byte> key, SqlType type, SqlValue value)
    {
        switch (KindOf(type))
        {
            case KeyKind.Integer:
                AppendInteger(key, value.Integer);
                break;
            case KeyKind.Text:
                AppendText(key, type == SqlTypes.Char ? value.Text.AsSpan().TrimEnd(' ') : value.Text);
                break;
            case KeyKind.Bytes:
                key.Write([Zero]);
                AppendEscaped(key, IsContainer(type) ? ContainerKey.Of(type, value)
                    : type.Format is IKeyedFormat keyed ? keyed.KeyOf(value) : value.Bytes, escapesZero: true);
                break;
            case KeyKind.Uuid:
                key.Write([Zero]);
                type.Format.Write(value, key);
                break;
            case KeyKind.Float:
                AppendFloat(key, value.Float);
                break;
            case KeyKind.Numeric:
                NumericKey.Append(key, value.Numeric);
                break;
            default:
                BinaryPrimitives.WriteInt128BigEndian(key.GetSpan(16),
                    IntervalMath.ToMicroseconds(value.Interval) ^ Int128.MinValue);
                key.Advance(16);
                break;
        }
    }

    private static KeyKind KindOf(SqlType type) => type.Format switch
    {
        BooleanFormat or IntegerFormat or OidFormat or DateFormat or MicrosecondsFormat or EnumFormat => KeyKind.Integer,
        JsonFormat or XmlFormat => throw NotSupported(type),
        TextFormat => KeyKind.Text,
        BitFormat => KeyKind.Text,
        ByteaFormat or NetworkFormat => KeyKind.Bytes,
        UuidFormat => KeyKind.Uuid,
        FloatFormat => KeyKind.Float,
        NumericFormat => KeyKind.Numeric,
        IntervalFormat => KeyKind.Interval,
        IKeyedFormat => KeyKind.Bytes,
        _ => IsContainer(type) && type.Format.HasOrder && type.Element?.IsPseudo != true ? KeyKind.Bytes : throw NotSupported(type),
    };

    /// <summary>Returns a built-in type with the same key encoding, with which a node that lacks the type can skip its values.</summary>
    public static SqlType StandInFor(SqlType type) => KindOf(type) switch
    {
        KeyKind.Integer => SqlTypes.Int8,
        KeyKind.Text => SqlTypes.Text,
        KeyKind.Bytes => SqlTypes.Bytea,
        KeyKind.Uuid => SqlTypes.Uuid,
        KeyKind.Float => SqlTypes.Float8,
        KeyKind.Numeric => SqlTypes.Numeric,
        _ => SqlTypes.Interval,
    };

    /// <exception cref="SqlException">0A000: the type cannot be used in a key.</exception>
    public static void RequireKeyType(SqlType type) => KindOf(type);

    private static SqlException NotSupported(SqlType type) => SqlException.NotSupported($"A key with a column of type {type}");

    private enum KeyKind
    {
        Integer,
        Text,
        Bytes,
        Uuid,
        Float,
        Numeric,
        Interval,
    }

    public static void AppendInteger(ArrayBufferWriter<byte> key, long value)
    {
        ulong magnitude = (ulong)(value >= 0 ? value : ~value);
        int count = (71 - BitOperations.LeadingZeroCount(magnitude)) / 8;
        Span<byte> bytes = key.GetSpan(9);
        bytes[0] = (byte)(value >= 0 ? Zero + count : Zero - 1 - count);
        for (int i = count; i > 0; i--, value >>= 8)
            bytes[i] = (byte)value;
        key.Advance(1 + count);
    }

    private static void AppendText(ArrayBufferWriter<byte> key, ReadOnlySpan<char> text)
    {
        int start = key.WrittenCount;
        System.Text.Encoding.UTF8.GetBytes(text, key);
        ReadOnlySpan<byte> written = key.WrittenSpan[start..];
        if (written.ContainsAny(TextEnd, TextEscape))
        {
            byte[] plain = written.ToArray();
            Truncate(key, start);
            AppendEscaped(key, plain, escapesZero: false);
        }
        else
        {
            key.Write([TextEnd]);
        }
    }

    private static void AppendEscaped(ArrayBufferWriter<byte> key, ReadOnlySpan<byte> bytes, bool escapesZero)
    {
        foreach (byte each in bytes)
        {
            if (each is TextEnd or TextEscape || (each == 0 && escapesZero))
                key.Write([TextEscape]);
            key.Write([each]);
        }

        key.Write([TextEnd]);
    }

    private static void AppendFloat(ArrayBufferWriter<byte> key, double value)
    {
        // Normalize the value: 0 equals -0, and all NaNs are equal and sort above infinity.
        long bits = BitConverter.DoubleToInt64Bits(
            value == 0 ? 0 : double.IsNaN(value) ? BitConverter.Int64BitsToDouble(long.MaxValue) : value);
        Span<byte> bytes = key.GetSpan(9);
        bytes[0] = Zero;
        BinaryPrimitives.WriteInt64BigEndian(bytes[1..], bits < 0 ? ~bits : bits ^ long.MinValue);
        key.Advance(9);
    }

    internal static void Complement(ArrayBufferWriter<byte> key, int start)
    {
        foreach (ref byte each in MemoryMarshal.AsMemory(key.WrittenMemory).Span[start..])
            each = (byte)~each;
    }

    private static void Truncate(ArrayBufferWriter<byte> key, int length)
    {
        byte[] kept = key.WrittenSpan[..length].ToArray();
        key.ResetWrittenCount();
        key.Write(kept);
    }

    // ---- decoding

    /// <summary>Decodes the value at the front of <paramref name="key"/>, and advances the span past it.</summary>
    /// <exception cref="CorruptionException">The bytes are not a valid value of the column's type.</exception>
    public static SqlValue Read(ref ReadOnlySpan<byte> key, KeyColumn column)
    {
        if (key.IsEmpty)
            throw Corrupt();
        if (key[0] == (column.IsNullsFirst ? NullFirst : Null))
        {
            key = key[1..];
            return SqlValue.Null;
        }

        if (column.HasDigests && key[0] == Digest)
        {
            Take(ref key, 1 + SHA256.HashSizeInBytes);
            return SqlValue.Null;
        }

        if (!column.IsDescending)
            return ReadAscending(ref key, column.Type);
        byte[] complement = new byte[key.Length];
        for (int i = 0; i < complement.Length; i++)
            complement[i] = (byte)~key[i];
        ReadOnlySpan<byte> rest = complement;
        SqlValue value = ReadAscending(ref rest, column.Type);
        key = key[^rest.Length..];
        return value;
    }

    /// <summary>Advances the span past one value. Integers and most texts are skipped without decoding.</summary>
    public static void Skip(ref ReadOnlySpan<byte> key, KeyColumn column)
    {
        int head = key.IsEmpty ? Null : key[0];

        // This works for descending columns too, because complementing preserves the encoded length: 7E and 81 both mean one byte.
        if (column.Type.Format is IntegerFormat && head is >= Zero - 9 and <= Zero + 8)
            Take(ref key, head >= Zero ? 1 + head - Zero : Zero - head);
        else if (!column.IsDescending && column.Type.Format is TextFormat && head is not (Null or NullFirst or Digest)
            && key.IndexOfAny(TextEnd, TextEscape) is >= 0 and int end && key[end] == TextEnd)
            key = key[(end + 1)..];
        else
            Read(ref key, column);
    }

    private static SqlValue ReadAscending(ref ReadOnlySpan<byte> key, SqlType type)
    {
        switch (KindOf(type))
        {
            case KeyKind.Integer:
                return SqlValue.From(ReadInteger(ref key));
            case KeyKind.Text:
                return SqlValue.From(System.Text.Encoding.UTF8.GetString(ReadEscaped(ref key)));
            case KeyKind.Bytes:
                Take(ref key, 1);
                return SqlValue.From(ReadEscaped(ref key));
            case KeyKind.Uuid:
                return type.Format.Read(Take(ref key, 17)[1..]);
            case KeyKind.Float:
                long bits = BinaryPrimitives.ReadInt64BigEndian(Take(ref key, 9)[1..]);
                return SqlValue.From(BitConverter.Int64BitsToDouble(bits < 0 ? bits ^ long.MinValue : ~bits));
            case KeyKind.Numeric:
                return SqlValue.From(NumericKey.Read(ref key));
            default:
                Int128 time = BinaryPrimitives.ReadInt128BigEndian(Take(ref key, 16)) ^ Int128.MinValue;
                return SqlValue.From(
                    new SqlInterval((long)(time % Calendar.MicrosecondsPerDay),
                        (int)(time / Calendar.MicrosecondsPerDay), 0));
        }
    }

    /// <summary>Reads an ascending integer of up to seven bytes that is not negative. Returns false and reads nothing otherwise.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static bool TryReadSmallInteger(ref ReadOnlySpan<byte> key, out long value)
    {
        value = 0;
        int count = key.IsEmpty ? -1 : key[0] - Zero;
        if ((uint)count >= sizeof(long) || count >= key.Length)
            return false;
        for (int i = 1; i <= count; i++)
            value = (value << 8) | key[i];
        key = key[(count + 1)..];
        return true;
    }

    public static long ReadInteger(ref ReadOnlySpan<byte> key)
    {
        byte head = Take(ref key, 1)[0];
        bool isNegative = head < Zero;
        int count = isNegative ? Zero - 1 - head : head - Zero;
        if (count > 8)
            throw Corrupt();
        long value = isNegative ? -1 : 0;
        foreach (byte each in Take(ref key, count))
            value = (value << 8) | each;
        return value;
    }

    private static byte[] ReadEscaped(ref ReadOnlySpan<byte> key)
    {
        if (key.IndexOfAny(TextEnd, TextEscape) is >= 0 and int end && key[end] == TextEnd)
            return Take(ref key, end + 1)[..end].ToArray();
        List<byte> bytes = [];
        for (int i = 0; i < key.Length; i++)
        {
            if (key[i] == TextEnd)
            {
                key = key[(i + 1)..];
                return [.. bytes];
            }

            if (key[i] == TextEscape && ++i == key.Length)
                break;
            bytes.Add(key[i]);
        }

        throw Corrupt();
    }

    internal static ReadOnlySpan<byte> Take(ref ReadOnlySpan<byte> key, int count)
    {
        if (count > key.Length)
            throw Corrupt();
        ReadOnlySpan<byte> taken = key[..count];
        key = key[count..];
        return taken;
    }

    internal static CorruptionException Corrupt() =>
        new("a key of a table", 0, "it ends inside a column, or holds an invalid value for the column's type.");
}
