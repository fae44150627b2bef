using ShardForge.Mvcc;

namespace ShardForge.Replication.Protocol;

/// <summary>Encodes the values of a multi-get in request order, for <see cref="ShardResponse.Value"/>.</summary>
/// <remarks><code>page | (0: absent, or 1 and length varint | value) | ... |          as many as there are; the frame around it says where
/// it ends</code></remarks>
internal sealed class ValuePage(int bytesMax)
{
    private readonly List<byte[]?> _values = [];
    private int _bytes;

    public int Count => _values.Count;

    /// <summary>Adds a value. Returns false if the page is full; the first value always fits.</summary>
    public bool TryAdd(byte[]? value)
    {
        if (Count > 0 && _bytes + (value?.Length ?? 0) > bytesMax)
            return false;
        _values.Add(value);
        _bytes += 1 + (value is null ? 0 : SizedBytes.Length(value));
        return true;
    }

    public byte[] ToArray()
    {
        byte[] page = GC.AllocateUninitializedArray<byte>(_bytes);
        Span<byte> rest = page;
        foreach (byte[]? value in _values)
        {
            rest[0] = value is null ? (byte)0 : (byte)1;
            rest = rest[1..];
            if (value is not null)
                SizedBytes.Write(ref rest, value);
        }

        return page;
    }

    /// <summary>Decodes a page into the start of <paramref name="values"/>.</summary>
    /// <returns>The number of values.</returns>
    /// <exception cref="InvalidDataException">The page is malformed, empty, or has more values than were requested.</exception>
    public static int Read(ReadOnlySpan<byte> page, Span<byte[]?> values)
    {
        ShardReader reader = new(page);
        int count = 0;
        while (!reader.IsAtEnd)
        {
            if (count == values.Length)
                throw new InvalidDataException($"A page of values has more than the {values.Length} that were asked for.");
            values[count++] = reader.OptionalBytes();
        }

        return count > 0 ? count : throw new InvalidDataException("A page of values is empty.");
    }
}
