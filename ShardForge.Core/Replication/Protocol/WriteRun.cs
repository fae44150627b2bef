using System.Buffers.Binary;
using System.Runtime.CompilerServices;

namespace ShardForge.Replication.Protocol;

/// <summary>A sorted run of one shard's keys and values, which a leader on the same node writes without an object for each.</summary>
/// <remarks><code>
/// entry | key length 4 | value length 4 | key | value |        in the builder's blocks, which must not change
/// </code>
/// A bulk fill of a range that only its builder can see is one blind write, without latches or operation ids (R58). A step of publishing
/// latches the run as a whole (R89). One thread fills the run; afterwards it is read-only.
/// </remarks>
/// <param name="blocks">The blocks that hold the entries.</param>
/// <param name="expectedCount">The initial capacity, in entries.</param>
internal sealed class PackedWrites(byte[][] blocks, int expectedCount)
{
    public const int HeadBytes = 8;

    private readonly List<long> _places = new(expectedCount);

    public int Count => _places.Count;

    /// <summary>The total size of the keys and values.</summary>
    public long Bytes { get; private set; }

    /// <summary>
    /// Returns the key and value at a position, whose upper 32 bits are the block number and whose lower 32 bits are the offset.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static ReadOnlySpan<byte> Read(ReadOnlySpan<byte[]> blocks, long place, out ReadOnlySpan<byte> value)
    {
        ReadOnlySpan<byte> entry = blocks[(int)(place >> 32)].AsSpan(unchecked((int)place));
        int keyBytes = BinaryPrimitives.ReadInt32LittleEndian(entry);
        value = entry.Slice(HeadBytes + keyBytes, BinaryPrimitives.ReadInt32LittleEndian(entry[4..]));
        return entry.Slice(HeadBytes, keyBytes);
    }

    /// <summary>Writes an entry, which takes <see cref="HeadBytes"/> more than its key and value.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static void Write(Span<byte> entry, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        BinaryPrimitives.WriteInt32LittleEndian(entry, key.Length);
        BinaryPrimitives.WriteInt32LittleEndian(entry[4..], value.Length);
        key.CopyTo(entry[HeadBytes..]);
        value.CopyTo(entry[(HeadBytes + key.Length)..]);
    }

    /// <summary>Returns the entry at a position as a write that references the block's memory.</summary>
    public static KeyWrite WriteAt(ReadOnlySpan<byte[]> blocks, long place)
    {
        int keyBytes = Read(blocks, place, out ReadOnlySpan<byte> value).Length;
        ReadOnlyMemory<byte> entry = blocks[(int)(place >> 32)].AsMemory(unchecked((int)place) + HeadBytes);
        return new KeyWrite(entry[..keyBytes], entry.Slice(keyBytes, value.Length));
    }

    /// <summary>
    /// Adds an entry. The caller guarantees that its key is above all earlier keys, and that it is within the size limits.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void Add(long place, int bytes)
    {
        _places.Add(place);
        Bytes += bytes;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ReadOnlySpan<byte> Read(int index, out ReadOnlySpan<byte> value) => Read(blocks, _places[index], out value);

    public KeyWrite WriteAt(int index) => WriteAt(blocks, _places[index]);

    /// <summary>Converts the entries to ordinary writes.</summary>
    public KeyWrite[] Unpack()
    {
        KeyWrite[] writes = new KeyWrite[Count];
        for (int i = 0; i < writes.Length; i++)
            writes[i] = WriteAt(i);
        return writes;
    }

    /// <summary>Whether any of the keys lies in a range.</summary>
    public bool Meets(KeyRange range) =>
        CountBefore(range.Start.Span) is var first && first < Count && range.ContainsOfNamespace(Read(first, out _));

    /// <summary>Whether the run has any of the keys of some writes.</summary>
    public bool Meets(ReadOnlySpan<KeyWrite> writes)
    {
        ReadOnlySpan<byte> lowest = Read(0, out _), highest = Read(Count - 1, out _);
        foreach (ref readonly KeyWrite write in writes)
        {
            ReadOnlySpan<byte> key = write.Key.Span;
            if (key.SequenceCompareTo(lowest) >= 0 && key.SequenceCompareTo(highest) <= 0
                && Read(CountBefore(key), out _).SequenceEqual(key))
                return true;
        }

        return false;
    }

    private int CountBefore(ReadOnlySpan<byte> key)
    {
        int low = 0;
        for (int high = Count; low < high;)
        {
            int middle = (low + high) >>> 1;
            (low, high) = Read(middle, out _).SequenceCompareTo(key) < 0 ? (middle + 1, high) : (low, middle);
        }

        return low;
    }
}
