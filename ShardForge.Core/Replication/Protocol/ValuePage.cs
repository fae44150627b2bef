using System.Buffers;

namespace ShardForge.Replication.Protocol;

/// <summary>Encodes the values of a multi-get in request order, for <see cref="ShardResponse.Value"/>.</summary>
/// <remarks><code>page | (0: absent, or 1 and length varint | value) | ... |          as many as there are; the frame around it says where
/// it ends</code></remarks>
internal sealed class ValuePage(int bytesMax)
{
    private readonly ArrayBufferWriter<byte> _bytes = new(Math.Min(bytesMax, 4096));

    public int Count { get; private set; }

    /// <summary>Adds a value. Returns false if the page is full; the first value always fits.</summary>
    public bool TryAdd(byte[]? value)
    {
        if (Count > 0 && _bytes.WrittenCount + (value?.Length ?? 0) > bytesMax)
            return false;
        new ShardWriter(_bytes).OptionalBytes(value);
        Count++;
        return true;
    }

    public byte[] ToArray() => _bytes.WrittenSpan.ToArray();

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
