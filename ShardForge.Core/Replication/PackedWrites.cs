using System.Buffers.Binary;
using System.Runtime.CompilerServices;

namespace ShardForge.Replication;

/// <summary>Keys and values of one shard for a table or an index that is being filled, and that nobody but its builder knows.</summary>
/// <remarks><code>
/// entry | key length 4 | value length 4 | key | value |        in blocks of the builder's, which stay as they are
/// </code>
/// A leader on the builder's node takes them as one blind write, without a latch or an id for each key (R58). Filled by one thread, and
/// only read from then on.</remarks>
/// <param name="blocks">Where the entries lie.</param>
/// <param name="expectedCount">For how many it has room at first.</param>
internal sealed class PackedWrites(byte[][] blocks, int expectedCount)
{
    public const int HeadBytes = 8;

    private readonly List<long> _places = new(expectedCount);

    public int Count => _places.Count;

    /// <summary>Of all keys and values.</summary>
    public long Bytes { get; private set; }

    /// <summary>The key of the entry at a place: the number of its block in the upper half, its offset in the lower.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static ReadOnlySpan<byte> Read(ReadOnlySpan<byte[]> blocks, long place, out ReadOnlySpan<byte> value)
    {
        ReadOnlySpan<byte> entry = blocks[(int)(place >> 32)].AsSpan(unchecked((int)place));
        int keyBytes = BinaryPrimitives.ReadInt32LittleEndian(entry);
        value = entry.Slice(HeadBytes + keyBytes, BinaryPrimitives.ReadInt32LittleEndian(entry[4..]));
        return entry.Slice(HeadBytes, keyBytes);
    }

    /// <summary>The same as memory.</summary>
    public static KeyWrite WriteAt(ReadOnlySpan<byte[]> blocks, long place)
    {
        int keyBytes = Read(blocks, place, out ReadOnlySpan<byte> value).Length;
        ReadOnlyMemory<byte> entry = blocks[(int)(place >> 32)].AsMemory(unchecked((int)place) + HeadBytes);
        return new KeyWrite(entry[..keyBytes], entry.Slice(keyBytes, value.Length));
    }

    /// <summary>Adds an entry whose key is above those before, and within the limits.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void Add(long place, int bytes)
    {
        _places.Add(place);
        Bytes += bytes;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ReadOnlySpan<byte> Read(int index, out ReadOnlySpan<byte> value) => Read(blocks, _places[index], out value);

    public KeyWrite WriteAt(int index) => WriteAt(blocks, _places[index]);

    /// <summary>As any other write has them.</summary>
    public KeyWrite[] Unpack()
    {
        KeyWrite[] writes = new KeyWrite[Count];
        for (int i = 0; i < writes.Length; i++)
            writes[i] = WriteAt(i);
        return writes;
    }

    /// <summary>Whether a key lies in a range.</summary>
    public bool Meets(KeyRange range)
    {
        int low = 0;
        for (int high = Count; low < high;)
        {
            int middle = (low + high) >>> 1;
            (low, high) = Read(middle, out _).SequenceCompareTo(range.Start.Span) < 0 ? (middle + 1, high) : (low, middle);
        }

        return low < Count && range.ContainsOfNamespace(Read(low, out _));
    }
}
