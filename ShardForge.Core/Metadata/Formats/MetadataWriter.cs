using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using ShardForge.Common;

namespace ShardForge.Metadata.Formats;

/// <summary>Writes the field types from which all metadata formats are built.</summary>
/// <remarks><code>
/// number | varint                                    string | length varint | UTF-8 |
/// guid   | 16, in RFC 4122 order                     bytes  | length varint | bytes |
/// flag   | 1: 0 or 1
/// </code></remarks>
internal sealed class MetadataWriter
{
    private readonly ArrayBufferWriter<byte> _bytes = new();

    public ReadOnlySpan<byte> Written => _bytes.WrittenSpan;

    public byte[] ToArray() => _bytes.WrittenSpan.ToArray();

    public MetadataWriter Byte(byte value)
    {
        _bytes.GetSpan(1)[0] = value;
        _bytes.Advance(1);
        return this;
    }

    public MetadataWriter Flag(bool value) => Byte(value ? (byte)1 : (byte)0);

    public MetadataWriter UInt16(ushort value)
    {
        BinaryPrimitives.WriteUInt16LittleEndian(_bytes.GetSpan(sizeof(ushort)), value);
        _bytes.Advance(sizeof(ushort));
        return this;
    }

    public MetadataWriter Number(ulong value)
    {
        _bytes.Advance(Varint.Write(_bytes.GetSpan(Varint.Bytes64Max), value));
        return this;
    }

    /// <summary>Writes a varint, which must not be negative.</summary>
    public MetadataWriter Number(long value) => Number(checked((ulong)value));

    public MetadataWriter Guid(Guid value)
    {
        value.TryWriteBytes(_bytes.GetSpan(16), bigEndian: true, out int written);
        _bytes.Advance(written);
        return this;
    }

    public MetadataWriter Text(string value)
    {
        int length = Encoding.UTF8.GetByteCount(value);
        Number(length);
        _bytes.Advance(Encoding.UTF8.GetBytes(value, _bytes.GetSpan(length)));
        return this;
    }

    /// <summary>Writes comma-separated names as a count and that many strings, since together they may pass a string's limit.</summary>
    public MetadataWriter Names(string list) =>
        list.Split(',').Aggregate(Number(list.AsSpan().Count(',') + 1), static (writer, name) => writer.Text(name));

    /// <summary>Writes a flag, followed by the string unless it is null.</summary>
    public MetadataWriter OptionalText(string? value) => value is null ? Flag(false) : Flag(true).Text(value);

    public MetadataWriter Bytes(ReadOnlySpan<byte> value)
    {
        Number(value.Length);
        _bytes.Write(value);
        return this;
    }
}
