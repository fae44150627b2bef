using System.Buffers;
using System.Globalization;
using System.Net;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of inet and cidr. A cidr has no bits set after its prefix, and its trailing zero octets may be omitted.</summary>
internal sealed class NetworkFormat(bool isNetwork) : TypeFormat
{
    private const byte Family4 = 2;
    private const byte Family6 = 3;

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        string[] parts = text.Split('/', 2);
        int? prefix = parts.Length == 1 ? null : ParseByte(parts[1], text);
        NetworkAddress address = !text.Contains(':', StringComparison.Ordinal) ? ParseVersion4(parts[0], prefix, text)
            : !text.AsSpan().ContainsAny("[% ") && IPAddress.TryParse(parts[0], out IPAddress? parsed)
                ? NetworkAddress.Of(parsed.GetAddressBytes(), prefix ?? 128)
            : throw Invalid(text);
        if (address.Prefix > address.Width)
            throw Invalid(text);
        return !isNetwork || address == address.Network ? address.ToValue()
            : throw new SqlException(SqlState.InvalidText,
                $"invalid cidr value: \"{text}\"")
            { Detail = "Value has bits set to right of mask." };
    }

    private NetworkAddress ParseVersion4(string host, int? prefix, string text)
    {
        byte[] octets = [.. host.Split('.').Select(octet => ParseByte(octet, text))];
        if (octets.Length > 4 || (!isNetwork && (prefix ?? 32) / 8 > octets.Length))
            throw Invalid(text);

        // Without an explicit prefix, a network gets the prefix of its address class, or a longer one that covers the octets given.
        int ofClass = octets[0] switch { >= 240 => 32, >= 224 => 8, >= 192 => 24, >= 128 => 16, _ => 8 };
        return NetworkAddress.Of([.. octets, .. new byte[4 - octets.Length]], prefix
            ?? (octets is [224] ? 4 : Math.Max(ofClass, octets.Length * 8)));
    }

    private byte ParseByte(string digits, string text) =>
        byte.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out byte value) ? value : throw Invalid(text);

    private SqlException Invalid(string text) => InvalidText(isNetwork ? "cidr" : "inet", text);

    public override string Format(SqlValue value, EvaluationContext context)
    {
        NetworkAddress address = NetworkAddress.Of(value);
        return isNetwork || address.Prefix < address.Width ? address.ToString() : address.Host;
    }

    /// <summary><code>family | prefix | is cidr | length | address</code></summary>
    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        NetworkAddress address = NetworkAddress.Of(value);
        output.Write([address.Width == 32
            ? Family4 : Family6, (byte)address.Prefix, (byte)(isNetwork ? 1 : 0), (byte)(address.Width / 8), .. address.Bytes]);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes) =>
        bytes is [Family4, <= 32, _, 4, ..] or [Family6, <= 128, _, 16, ..] && bytes.Length == 4 + bytes[3]
        && NetworkAddress.Of(bytes[4..], bytes[1]) is var address && (!isNetwork || address == address.Network)
            ? address.ToValue()
            : throw InvalidBinary("invalid network address");

    public override int Compare(SqlValue left, SqlValue right) => SqlTypes.Bytea.Format.Compare(left, right);

    public override int Hash(SqlValue value) => SqlTypes.Bytea.Format.Hash(value);
}
