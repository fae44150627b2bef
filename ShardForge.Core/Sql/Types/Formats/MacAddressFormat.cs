using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of macaddr, such as <c>08:00:2b:01:02:03</c>. A value is a number of 48 bits.</summary>
internal sealed class MacAddressFormat : TypeFormat, IKeyedFormat
{
    private const int OctetCount = 6;

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        char separator = text.FirstOrDefault(static each => each is ':' or '-' or '.', ':');
        string[] groups = text.Trim().Split(separator);
        if ((groups.Length, separator) is not ((1, _) or (2 or OctetCount, ':' or '-') or (3, '.' or '-')))
            throw InvalidText("macaddr", text);
        int digits = 2 * OctetCount / groups.Length;
        long address = 0;
        foreach (string group in groups)
        {
            if (!ulong.TryParse(group, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out ulong part)
                || (groups.Length < OctetCount && group.Length != digits))
            {
                throw InvalidText("macaddr", text);
            }

            if (part >> (4 * digits) != 0)
                throw new SqlException(SqlState.NumberOutOfRange, $"invalid octet value in \"macaddr\" value: \"{text}\"");
            address = (address << (4 * digits)) | (long)part;
        }

        return SqlValue.From(address);
    }

    public override string Format(SqlValue value, EvaluationContext context) =>
        string.Join(':', KeyOf(value).Select(static octet => octet.ToString("x2", CultureInfo.InvariantCulture)));

    public override void Write(SqlValue value, IBufferWriter<byte> output) => output.Write(KeyOf(value));

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, OctetCount);
        return SqlValue.From(BinaryPrimitives.ReadInt64BigEndian([0, 0, .. bytes]));
    }

    public byte[] KeyOf(SqlValue value)
    {
        Span<byte> bytes = stackalloc byte[sizeof(long)];
        BinaryPrimitives.WriteInt64BigEndian(bytes, value.Integer);
        return bytes[^OctetCount..].ToArray();
    }
}
