using System.Buffers.Binary;
using System.Text;
using ShardForge.Common;

namespace ShardForge.Metadata.Formats;

/// <summary>
/// Reads what <see cref="MetadataWriter"/> wrote. Every length and number is validated, and malformed input throws
/// <see cref="InvalidDataException"/>.
/// </summary>
internal ref struct MetadataReader(ReadOnlySpan<byte> bytes)
{
    /// <summary>The longest string, in bytes. Node ids and addresses are far shorter.</summary>
    private const int TextBytesMax = 4 * 1024;

    private ReadOnlySpan<byte> _rest = bytes;

    public byte Byte() => Take(1)[0];

    public bool Flag() => Byte() switch
    {
        0 => false,
        1 => true,
        byte other => throw new InvalidDataException($"Invalid flag value {other}."),
    };

    public ushort UInt16() => BinaryPrimitives.ReadUInt16LittleEndian(Take(sizeof(ushort)));

    public ulong Number()
    {
        if (!Varint.TryRead(_rest, out ulong number, out int bytes))
            throw new InvalidDataException("A number is cut off or too large.");
        _rest = _rest[bytes..];
        return number;
    }

    public long Int64()
    {
        ulong number = Number();
        return number <= long.MaxValue ? (long)number : throw new InvalidDataException($"The number {number} is too large.");
    }

    public int Int32()
    {
        ulong number = Number();
        return number <= int.MaxValue ? (int)number : throw new InvalidDataException($"The number {number} is too large.");
    }

    /// <summary>Reads the length of a list whose items take at least one byte each.</summary>
    public int Count()
    {
        int count = Int32();
        return count <= _rest.Length ? count
            : throw new InvalidDataException($"A list of {count:N0} items cannot fit in {_rest.Length:N0} bytes.");
    }

    public Guid Guid() => new(Take(16), bigEndian: true);

    public string Text()
    {
        int length = Int32();
        if (length > TextBytesMax)
            throw new InvalidDataException($"A text of {length:N0} bytes; the limit is {TextBytesMax:N0}.");
        return Encoding.UTF8.GetString(Take(length));
    }

    public string? OptionalText() => Flag() ? Text() : null;

    /// <summary>Reads a count and that many strings, and joins them with commas.</summary>
    public string Names()
    {
        string[] names = new string[Count()];
        for (int i = 0; i < names.Length; i++)
            names[i] = Text();
        return string.Join(',', names);
    }

    public byte[] Bytes() => Take(Int32()).ToArray();

    public readonly bool IsAtEnd => _rest.IsEmpty;

    public readonly void ExpectEnd()
    {
        if (!_rest.IsEmpty)
            throw new InvalidDataException($"{_rest.Length:N0} bytes too many.");
    }

    private ReadOnlySpan<byte> Take(int length)
    {
        if (length > _rest.Length)
            throw new InvalidDataException($"Expected {length:N0} more bytes, but only {_rest.Length:N0} are left.");
        ReadOnlySpan<byte> taken = _rest[..length];
        _rest = _rest[length..];
        return taken;
    }
}
