using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of bit strings. In memory a bit string is a text of zeros and ones.</summary>
internal sealed class BitFormat : TypeFormat
{
    /// <summary>Parses a literal such as <c>b'101'</c> or <c>x'1F'</c>.</summary>
    public static SqlValue Parse(BitStringLiteral literal) =>
        SqlValue.From(Read(literal.Digits, literal.IsHexadecimal));

    /// <summary>Parses binary digits, or digits with a leading b or x for their base.</summary>
    public override SqlValue Parse(string text, EvaluationContext context)
    {
        bool isHexadecimal = text.Length > 0 && text[0] is 'x' or 'X';
        return SqlValue.From(Read(text.Length > 0 && text[0] is 'x' or 'X' or 'b' or 'B' ? text[1..] : text, isHexadecimal));
    }

    private static string Read(string digits, bool isHexadecimal)
    {
        foreach (char c in digits)
        {
            if (isHexadecimal ? !char.IsAsciiHexDigit(c) : c is not ('0' or '1'))
            {
                throw new SqlException(SqlState.InvalidText,
                    $"\"{c}\" is not a valid {(isHexadecimal ? "hexadecimal" : "binary")} digit");
            }
        }

        return isHexadecimal
            ? string.Concat(digits.Select(static c => Convert.ToString(Convert.ToInt32(c.ToString(), 16), 2).PadLeft(4, '0')))
            : digits;
    }

    public override string Format(SqlValue value, EvaluationContext context) => value.Text;

    /// <summary><code>number of bits 4 | the bits, most significant first, padded with zeros to a whole byte</code></summary>
    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        string bits = value.Text;
        int length = 4 + ((bits.Length + 7) / 8);
        Span<byte> bytes = output.GetSpan(length)[..length];
        bytes.Clear();
        BinaryPrimitives.WriteInt32BigEndian(bytes, bits.Length);
        for (int i = 0; i < bits.Length; i++)
            bytes[4 + (i / 8)] |= (byte)(bits[i] == '1' ? 0x80 >> (i % 8) : 0);
        output.Advance(length);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length < 4)
            throw InvalidBinary("a length is missing");
        long count = BinaryPrimitives.ReadUInt32BigEndian(bytes);
        if ((count + 7) / 8 != bytes.Length - 4)
            throw InvalidBinary($"{bytes.Length - 4} bytes for {count} bits");
        char[] bits = new char[count];
        for (int i = 0; i < bits.Length; i++)
            bits[i] = (bytes[4 + (i / 8)] & (0x80 >> (i % 8))) != 0 ? '1' : '0';
        return SqlValue.From(new string(bits));
    }

    public override int Compare(SqlValue left, SqlValue right) => string.CompareOrdinal(left.Text, right.Text);

    public override int Hash(SqlValue value) => value.Text.GetHashCode(StringComparison.Ordinal);
}
