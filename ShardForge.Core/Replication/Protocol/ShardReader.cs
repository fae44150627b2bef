using System.Buffers.Binary;
using System.Text;
using ShardForge.Common;
using ShardForge.Replication.Locks;

namespace ShardForge.Replication.Protocol;

/// <summary>Reads the fields of <see cref="ShardCodec"/>'s format, and checks each against the remaining bytes.</summary>
internal ref struct ShardReader(ReadOnlySpan<byte> bytes)
{
    private ReadOnlySpan<byte> _rest = bytes;

    public byte Byte() => Take(1)[0];

    /// <summary>Consumes the next byte if it has the expected value.</summary>
    public bool TryByte(byte expected)
    {
        bool isNext = !_rest.IsEmpty && _rest[0] == expected;
        if (isNext)
            _rest = _rest[1..];
        return isNext;
    }

    public bool Boolean() => Byte() switch
    {
        0 => false,
        1 => true,
        byte other => throw new InvalidDataException($"{other} where 0 or 1 is expected."),
    };

    public int Int32() => BinaryPrimitives.ReadInt32LittleEndian(Take(sizeof(int)));

    public int NotNegative() =>
        Int32() is >= 0 and int value ? value : throw new InvalidDataException("A size or count is negative.");

    public ulong UInt64() => BinaryPrimitives.ReadUInt64LittleEndian(Take(sizeof(ulong)));

    public Timestamp Timestamp() => new(UInt64());

    public Timestamp? OptionalTimestamp() => Boolean() ? Timestamp() : null;

    /// <summary>
    /// Reads an element count, and rejects one that the remaining bytes cannot hold, so that a corrupt count cannot cause a large
    /// allocation.
    /// </summary>
    public int Count(int elementBytesMin)
    {
        if (!Varint.TryRead(_rest, out uint count, out int countBytes) || count > (_rest.Length - countBytes) / elementBytesMin)
            throw new InvalidDataException($"A count exceeds what the remaining {_rest.Length} bytes can hold.");
        _rest = _rest[countBytes..];
        return (int)count;
    }

    public byte[] Bytes() => Span().ToArray();

    /// <summary>Reads a length-prefixed byte string without copying it.</summary>
    public ReadOnlySpan<byte> Span() => Take(Count(elementBytesMin: 1));

    public byte[]? OptionalBytes() => Boolean() ? Bytes() : null;

    // Without the cast, a null array would become an empty memory instead of null.
    public ReadOnlyMemory<byte>? OptionalMemory() => OptionalBytes() is { } bytes ? (ReadOnlyMemory<byte>?)bytes : null;

    public string? OptionalText() => Boolean() ? Encoding.UTF8.GetString(Take(Count(elementBytesMin: 1))) : null;

    public OperationId Id() => new(UInt64(), UInt64());

    public ReadOnlyMemory<byte>[] Keys()
    {
        int count = Count(elementBytesMin: 1);
        ReadOnlyMemory<byte>[] keys = count == 0 ? [] : new ReadOnlyMemory<byte>[count];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = Bytes();
        return keys;
    }

    public KeyRange[] Ranges()
    {
        int count = Count(elementBytesMin: 2);
        KeyRange[] ranges = count == 0 ? [] : new KeyRange[count];
        for (int i = 0; i < ranges.Length; i++)
            ranges[i] = Range();
        return ranges;
    }

    public DecidedTransaction[] Decided()
    {
        int count = Count(elementBytesMin: OperationId.Bytes + sizeof(ulong));
        DecidedTransaction[] decided = count == 0 ? [] : new DecidedTransaction[count];
        for (int i = 0; i < decided.Length; i++)
            decided[i] = new DecidedTransaction(Id(), Timestamp());
        return decided;
    }

    public SlotRange Slots()
    {
        SlotRange slots = new(
            BinaryPrimitives.ReadUInt16LittleEndian(Take(sizeof(ushort))), BinaryPrimitives.ReadUInt16LittleEndian(Take(sizeof(ushort))));
        return slots.First <= slots.Last ? slots : throw new InvalidDataException("A slot range ends before it begins.");
    }

    public KeyRange Range()
    {
        byte[] start = Bytes();
        return OptionalBytes() is { } end ? KeyRange.Between(start, end) : KeyRange.From(start);
    }

    public readonly bool IsAtEnd => _rest.IsEmpty;

    public readonly int BytesLeft => _rest.Length;

    public readonly void End()
    {
        if (!_rest.IsEmpty)
            throw new InvalidDataException($"{_rest.Length} bytes follow the end of the message.");
    }

    private ReadOnlySpan<byte> Take(int count)
    {
        if (count > _rest.Length)
            throw new InvalidDataException($"{count} bytes are expected, {_rest.Length} are left.");
        ReadOnlySpan<byte> taken = _rest[..count];
        _rest = _rest[count..];
        return taken;
    }
}
