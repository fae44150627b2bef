using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

internal sealed class BooleanFormat : TypeFormat
{
    private static readonly string[] s_true = ["true", "yes", "on", "1"];
    private static readonly string[] s_false = ["false", "no", "off", "0"];

    /// <summary>Parses a boolean. Any unambiguous prefix of true, false, yes, no, on or off is accepted.</summary>
    public override SqlValue Parse(string text, EvaluationContext context)
    {
        string word = text.Trim(' ', '\t', '\n', '\r', '\f', '\v').ToLowerInvariant();
        if (word.Length > 0 && word != "o" && Array.Exists(s_true, full => full.StartsWith(word, StringComparison.Ordinal)))
            return SqlValue.From(true);
        if (word.Length > 0 && word != "o" && Array.Exists(s_false, full => full.StartsWith(word, StringComparison.Ordinal)))
            return SqlValue.From(false);
        throw InvalidText("boolean", text);
    }

    public override string Format(SqlValue value, EvaluationContext context) => value.Boolean ? "t" : "f";

    public override void Write(SqlValue value, IBufferWriter<byte> output) => output.Write([(byte)(value.Boolean ? 1 : 0)]);

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, 1);
        return SqlValue.From(bytes[0] != 0);
    }
}

/// <summary>The formats of smallint, integer and bigint, which differ only in length.</summary>
internal sealed class IntegerFormat(string typeName, int byteCount) : TypeFormat
{
    private readonly string _typeName = typeName;
    private readonly int _byteCount = byteCount;
    private readonly long _max = byteCount switch { 2 => short.MaxValue, 4 => int.MaxValue, _ => long.MaxValue };

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        ReadOnlySpan<char> digits = text.AsSpan().Trim(" \t\n\r\f\v");
        if (long.TryParse(digits, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out long value))
            return value <= _max && value >= -_max - 1 ? SqlValue.From(value) : throw OutOfRange(text);
        int first = digits.Length > 0 && digits[0] is '-' or '+' ? 1 : 0;
        if (Lexer.FindDecimalForm(digits[first..]) is { } plain && plain.All(char.IsAsciiDigit))
            return Parse(string.Concat(digits[..first], plain), context);
        throw digits.Length > first && !digits[first..].ContainsAnyExceptInRange('0', '9')
            ? OutOfRange(text)
            : InvalidText(_typeName, text);
    }

    private SqlException OutOfRange(string text) =>
        new(SqlState.NumberOutOfRange, $"value \"{text}\" is out of range for type {_typeName}");

    public override string Format(SqlValue value, EvaluationContext context) => value.Integer.ToString(CultureInfo.InvariantCulture);

    public override void WriteText(SqlValue value, IBufferWriter<byte> output, EvaluationContext context)
    {
        const int DigitsMax = 20;
        value.Integer.TryFormat(output.GetSpan(DigitsMax), out int written, default, CultureInfo.InvariantCulture);
        output.Advance(written);
    }

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        Span<byte> bytes = stackalloc byte[8];
        BinaryPrimitives.WriteInt64BigEndian(bytes, value.Integer);
        output.Write(bytes[(8 - _byteCount)..]);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, _byteCount);
        return SqlValue.From(_byteCount switch
        {
            2 => BinaryPrimitives.ReadInt16BigEndian(bytes),
            4 => BinaryPrimitives.ReadInt32BigEndian(bytes),
            _ => BinaryPrimitives.ReadInt64BigEndian(bytes),
        });
    }
}

/// <summary>The formats of object identifiers (OIDs). The types that are shown as names use <see cref="ObjectNameFormat"/>.</summary>
internal class OidFormat(string typeName) : TypeFormat
{
    private readonly string _typeName = typeName;

    public override SqlValue Parse(string text, EvaluationContext context) =>
        long.TryParse(text.AsSpan().Trim(), NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out long value)
            ? value is >= int.MinValue and <= uint.MaxValue
                ? SqlValue.From((long)(uint)value)
                : throw new SqlException(SqlState.NumberOutOfRange, $"value \"{text}\" is out of range for type {_typeName}")
            : throw InvalidText(_typeName, text);

    public override string Format(SqlValue value, EvaluationContext context) => value.Integer.ToString(CultureInfo.InvariantCulture);

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        BinaryPrimitives.WriteUInt32BigEndian(output.GetSpan(4), (uint)value.Integer);
        output.Advance(4);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, 4);
        return SqlValue.From((long)BinaryPrimitives.ReadUInt32BigEndian(bytes));
    }
}

internal sealed class ByteaFormat : TypeFormat
{
    public override SqlValue Parse(string text, EvaluationContext context) =>
        text.StartsWith("\\x", StringComparison.Ordinal) ? SqlValue.From(ParseHexadecimal(text)) : ParseEscaped(text);

    /// <summary>Parses UTF-8 text that consists of <c>\x</c> and pairs of digits. Returns null for any other.</summary>
    public static byte[]? TryParseHexadecimal(ReadOnlySpan<byte> text)
    {
        if (!text.StartsWith("\\x"u8))
            return null;
        byte[] bytes = new byte[(text.Length - 2) / 2];
        return text.Length % 2 == 0 && Convert.FromHexString(text[2..], bytes, out _, out _) == OperationStatus.Done ? bytes : null;
    }

    private static byte[] ParseHexadecimal(string text)
    {
        byte[] bytes = new byte[(text.Length - 2) / 2];
        if (text.Length % 2 == 0 && Convert.FromHexString(text.AsSpan(2), bytes, out _, out _) == OperationStatus.Done)
            return bytes;
        string digits = text[2..];
        if (digits.AsSpan().ContainsAny(" \t\n\r"))
            digits = string.Concat(digits.Where(c => !char.IsWhiteSpace(c)));
        foreach (char c in digits)
        {
            if (!char.IsAsciiHexDigit(c))
                throw new SqlException(SqlState.InvalidParameterValue, $"invalid hexadecimal digit: \"{c}\"");
        }

        return digits.Length % 2 == 0
            ? Convert.FromHexString(digits)
            : throw new SqlException(SqlState.InvalidParameterValue, "invalid hexadecimal data: odd number of digits");
    }

    /// <summary>Parses the older escape format, which has <c>\\</c> and octal escapes such as <c>\001</c>.</summary>
    public static SqlValue ParseEscaped(string text)
    {
        List<byte> bytes = new(text.Length);
        byte[] utf8 = Texts.ToUtf8(text);
        for (int i = 0; i < utf8.Length; i++)
        {
            if (utf8[i] != '\\')
                bytes.Add(utf8[i]);
            else if (i + 1 < utf8.Length && utf8[i + 1] == '\\')
                bytes.Add(utf8[++i]);
            else if (i + 3 < utf8.Length && utf8[i + 1] is >= (byte)'0' and <= (byte)'3' && IsOctal(utf8[i + 2]) && IsOctal(utf8[i + 3]))
                bytes.Add((byte)(((utf8[++i] - '0') << 6) | ((utf8[++i] - '0') << 3) | (utf8[++i] - '0')));
            else
                throw new SqlException(SqlState.InvalidText, "invalid input syntax for type bytea");
        }

        return SqlValue.From(bytes.ToArray());
    }

    private static bool IsOctal(byte c) => c is >= (byte)'0' and <= (byte)'7';

    public override string Format(SqlValue value, EvaluationContext context) => context.EscapesBytes
        ? Escape(value.Bytes, static each => each is < (byte)' ' or > (byte)'~') : "\\x" + Convert.ToHexStringLower(value.Bytes);

    /// <summary>Writes the escape format, in which <paramref name="isOctal"/> chooses the bytes that are written as numbers.</summary>
    public static string Escape(byte[] bytes, Func<byte, bool> isOctal)
    {
        StringBuilder text = new(bytes.Length);
        foreach (byte each in bytes)
        {
            Texts.CheckGrowth(text);
            if (each == '\\')
                text.Append("\\\\");
            else if (isOctal(each))
                text.Append('\\').Append(Convert.ToString(each, 8).PadLeft(3, '0'));
            else
                text.Append((char)each);
        }

        return text.ToString();
    }

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        // Asking for all the room at once saves copying a large value at each doubling of the buffer.
        value.Bytes.CopyTo(output.GetSpan(value.Bytes.Length));
        output.Advance(value.Bytes.Length);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes) => SqlValue.From(bytes.ToArray());

    public override int Compare(SqlValue left, SqlValue right) => left.Bytes.AsSpan().SequenceCompareTo(right.Bytes);

    public override int Hash(SqlValue value) => ByteOrder.Instance.GetHashCode(value.Bytes);
}

internal sealed class UuidFormat : TypeFormat
{
    /// <summary>Parses a UUID. A hyphen may follow any group of four digits, and braces may enclose the whole.</summary>
    public override SqlValue Parse(string text, EvaluationContext context)
    {
        ReadOnlySpan<char> digits = text.StartsWith('{') && text.EndsWith('}') ? text.AsSpan(1, text.Length - 2) : text;
        Span<char> plain = stackalloc char[32];
        int count = 0;
        for (int i = 0; i < digits.Length; i++)
        {
            bool isHyphen = digits[i] == '-' && count is > 0 and < 32 && count % 4 == 0 && digits[i - 1] != '-';
            if (isHyphen)
                continue;
            if (count == 32 || !char.IsAsciiHexDigit(digits[i]))
                throw InvalidText("uuid", text);
            plain[count++] = digits[i];
        }

        return count == 32 ? SqlValue.From(Guid.ParseExact(plain, "N")) : throw InvalidText("uuid", text);
    }

    public override string Format(SqlValue value, EvaluationContext context) => value.Uuid.ToString();

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        value.Uuid.TryWriteBytes(output.GetSpan(16), bigEndian: true, out int written);
        output.Advance(written);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, 16);
        return SqlValue.From(new Guid(bytes, bigEndian: true));
    }

    /// <summary>Compares the bytes in written order, which is also how <see cref="Guid"/> compares.</summary>
    public override int Compare(SqlValue left, SqlValue right) => left.Uuid.CompareTo(right.Uuid);

    public override int Hash(SqlValue value) => value.Uuid.GetHashCode();
}
