using System.Buffers.Binary;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Executor.Spilling;

/// <summary>
/// Computes abbreviated keys: 64-bit numbers such that a value with a lower number sorts earlier. Equal numbers imply nothing about the
/// order.
/// </summary>
internal struct SortPrefix(SortKey key)
{
    private const ulong SignBit = 1UL << 63;

    private readonly TypeFormat _format = key.Value.Type.Format;
    private readonly bool _isInteger = StoredValue.IsInteger(key.Value.Type) || key.Value.Type.Format is EnumFormat;

    // The common prefix of all texts seen so far, or null before the first text.
    private ReadOnlyMemory<char>? _common;

    /// <summary>Whether noticing more values is still useful, because the texts may have a common prefix to skip.</summary>
    public readonly bool MaySkip => _format is TextFormat && _common is not { IsEmpty: true };

    public void Notice(SqlValue value)
    {
        if (!value.IsNull)
            _common = TextOf(value) is var text && _common is { } common ? common[..common.Span.CommonPrefixLength(text.Span)] : text;
    }

    public readonly ulong Of(SqlValue value) =>
        value.IsNull ? key.IsNullsFirst ? 0 : ulong.MaxValue : key.IsDescending ? ~Ascending(value) : Ascending(value);

    private readonly ulong Ascending(SqlValue value) => _isInteger ? (ulong)value.Integer ^ SignBit : _format switch
    {
        TextFormat => OfText(TextOf(value).Span[_common!.Value.Length..]),
        NumericFormat => OfFloat(value.Numeric.ToDouble()),
        FloatFormat => OfFloat(value.Float),
        UuidFormat => OfUuid(value.Uuid),
        IKeyedFormat keyed => OfKey(keyed.KeyOf(value)),
        _ => 0,
    };

    private static ulong OfKey(byte[] key)
    {
        Span<byte> bytes = stackalloc byte[sizeof(ulong)];
        bytes.Clear();
        key.AsSpan(0, Math.Min(key.Length, sizeof(ulong))).CopyTo(bytes);
        return BinaryPrimitives.ReadUInt64BigEndian(bytes);
    }

    private readonly ReadOnlyMemory<char> TextOf(SqlValue value) =>
        _format is PaddedTextFormat ? value.Text.AsMemory().TrimEnd(' ') : value.Text.AsMemory();

    // All characters above one byte map to the same byte, and the rest of the text after such a character is ignored.
    private static ulong OfText(ReadOnlySpan<char> text)
    {
        ulong prefix = 0;
        for (int i = 0; i < Math.Min(text.Length, sizeof(ulong)) && (i == 0 || text[i - 1] < byte.MaxValue); i++)
            prefix |= (ulong)Math.Min((int)text[i], byte.MaxValue) << (56 - (8 * i));
        return prefix;
    }

    private static ulong OfFloat(double value) => double.IsNaN(value) ? ulong.MaxValue
        : value < 0 ? ~BitConverter.DoubleToUInt64Bits(value) : BitConverter.DoubleToUInt64Bits(value) | SignBit;

    private static ulong OfUuid(Guid value)
    {
        Span<byte> bytes = stackalloc byte[16];
        value.TryWriteBytes(bytes, bigEndian: true, out _);
        return BinaryPrimitives.ReadUInt64BigEndian(bytes);
    }
}
