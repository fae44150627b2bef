using System.Buffers;
using System.Numerics;
using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>
/// The stored format of one value in a row. The row records the length, and the bytes need not preserve order. The format must never
/// change.
/// </summary>
/// <remarks><code>
/// integers, boolean, dates, times   two's complement, big-endian, in the fewest bytes         0 = (none)   1 = 01   -1 = FF   300 = 01 2C
/// numeric                           scale (varint), digits as an integer                      12.50 = 02 04 E2
/// NaN, Infinity, -Infinity          scale 16384, then 00, 01, 02
/// enum                              the sort position of its label, as an integer
/// composite, user-defined arrays    see StoredContainer
/// jsonb                             its text
/// tsvector                          see TsVector
/// others                            PostgreSQL's binary form: UTF-8, raw bytes, 8 bytes of a double …
/// </code></remarks>
internal static class StoredValue
{
    private const uint SpecialScale = 16_384;

    public static void Write(ArrayBufferWriter<byte> output, SqlType type, SqlValue value)
    {
        switch (type.Format)
        {
            case BooleanFormat or IntegerFormat or OidFormat or DateFormat or MicrosecondsFormat:
                WriteInteger(output, value.Integer);
                break;
            case NumericFormat:
                WriteNumeric(output, value.Numeric);
                break;
            case JsonbFormat:
                value.Json.WriteUtf8(output);
                break;
            case TsVectorFormat:
                output.Write(value.Bytes);
                break;
            case EnumFormat:
                WriteInteger(output, value.Integer);
                break;
            case RowTypeFormat or ArrayFormat when type.IsUserDefined:
                StoredContainer.Write(output, type, value);
                break;
            default:
                type.Format.Write(value, output);
                break;
        }
    }

    public static SqlValue Read(ReadOnlySpan<byte> bytes, SqlType type)
    {
        switch (type.Format)
        {
            case BooleanFormat or IntegerFormat or OidFormat or DateFormat or MicrosecondsFormat:
                return bytes.Length <= sizeof(long) ? SqlValue.From(ReadInteger(bytes)) : throw Corrupt(type);
            case NumericFormat:
                return SqlValue.From(ReadNumeric(bytes));
            case TextFormat and not InternalCharFormat:
                return SqlValue.From(System.Text.Encoding.UTF8.GetString(bytes));
            case JsonbFormat:
                return SqlValue.From(JsonText.Read(bytes));
            case TsVectorFormat:
                return SqlValue.From(bytes.ToArray());
            case EnumFormat labels:
                return labels.FromOrder(Read(bytes, SqlTypes.Int8).Integer);
            case RowTypeFormat or ArrayFormat when type.IsUserDefined:
                return StoredContainer.Read(bytes, type);
            default:
                return type.Format.Read(bytes);
        }
    }

    public static bool IsInteger(SqlType type) =>
        type.Format is IntegerFormat or BooleanFormat or OidFormat or DateFormat or MicrosecondsFormat;

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static long ReadInteger(ReadOnlySpan<byte> bytes)
    {
        long value = bytes.Length > 0 ? (sbyte)bytes[0] : 0;
        for (int i = 1; i < bytes.Length; i++)
            value = (value << 8) | bytes[i];
        return value;
    }

    private static void WriteInteger(ArrayBufferWriter<byte> output, long value)
    {
        if (value == 0)
            return;
        int count = (72 - BitOperations.LeadingZeroCount((ulong)(value >= 0 ? value : ~value))) / 8;
        Span<byte> bytes = output.GetSpan(count);
        for (int i = count - 1; i >= 0; i--, value >>= 8)
            bytes[i] = (byte)value;
        output.Advance(count);
    }

    private static void WriteNumeric(ArrayBufferWriter<byte> output, SqlNumeric value)
    {
        Span<byte> scale = output.GetSpan(Varint.Bytes32Max);
        output.Advance(Varint.Write(scale, value.IsFinite ? (uint)value.DecimalPlaces : SpecialScale));
        if (!value.IsFinite)
            output.Write([(byte)(value.IsNaN ? 0 : value.Sign > 0 ? 1 : 2)]);
        else if (!value.IsLarge)
            WriteInteger(output, value.Bits);
        else if (value.Sign != 0)
            output.Write(value.Digits.ToByteArray(isUnsigned: false, isBigEndian: true));
    }

    public static SqlNumeric ReadNumeric(ReadOnlySpan<byte> bytes)
    {
        if (!Varint.TryRead(bytes, out uint scale, out int length) || scale > SpecialScale)
            throw Corrupt(SqlTypes.Numeric);
        ReadOnlySpan<byte> digits = bytes[length..];
        if (scale < SpecialScale)
        {
            return digits.Length <= sizeof(long) ? SqlNumeric.Create(ReadInteger(digits), (int)scale)
                : SqlNumeric.Create(new BigInteger(digits, isUnsigned: false, isBigEndian: true), (int)scale);
        }

        return digits switch
        {
            [0] => SqlNumeric.NaN,
            [1] => SqlNumeric.Infinity,
            [2] => SqlNumeric.NegativeInfinity,
            _ => throw Corrupt(SqlTypes.Numeric),
        };
    }

    private static CorruptionException Corrupt(SqlType type) => new("a row of a table", 0, $"it has an invalid value of type {type}.");
}
