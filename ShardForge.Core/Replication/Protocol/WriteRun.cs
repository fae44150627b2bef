using System.Buffers.Binary;
using System.Collections;
using System.Runtime.CompilerServices;

namespace ShardForge.Replication.Protocol;

/// <summary>One key's new value; a null value deletes.</summary>
internal readonly record struct KeyWrite(ReadOnlyMemory<byte> Key, ReadOnlyMemory<byte>? Value)
{
    /// <summary>The value's time to live, counted from the commit (R27), or 0 if it never expires.</summary>
    public long LifeMilliseconds { get; init; }
}

/// <summary>Writes that lie in a few blocks of bytes, without an object for each. A single write is a run of one. Read-only.</summary>
/// <remarks><code>
/// entry     | key length 4 | value length 4 | key | value | life 8 |       little-endian
///             bit 31: has a life   -1: a delete
/// place     | number of the block 32 bits | offset 32 bits |
/// </code>
/// An <see cref="EntryBuffer"/> makes the blocks. The parts of a run share them, so a write is not copied on its way to the leader.
/// </remarks>
[CollectionBuilder(typeof(WriteRun), nameof(Of))]
internal readonly struct WriteRun(byte[][] blocks, long[] places, int first, int length) : IReadOnlyList<KeyWrite>
{
    /// <summary>The value length of a delete.</summary>
    public const int Delete = -1;

    private const int HeadBytes = 8, HasLife = int.MinValue;

    public int Length => length;

    int IReadOnlyCollection<KeyWrite>.Count => length;

    public byte[][] Blocks => blocks ?? [];

    public ReadOnlySpan<long> Places => new(places, first, length);

    /// <summary>Returns a write that references the run's memory. Loops over many writes use <see cref="Read(int)"/>.</summary>
    public KeyWrite this[int index]
    {
        get
        {
            long place = Places[index];
            PackedWrite write = Read(blocks, place);
            ReadOnlyMemory<byte> entry = blocks[(int)(place >> 32)].AsMemory(unchecked((int)place) + HeadBytes);
            ReadOnlyMemory<byte>? value = write.IsDelete ? null : (ReadOnlyMemory<byte>?)entry.Slice(write.Key.Length, write.Value.Length);
            return new KeyWrite(entry[..write.Key.Length], value) { LifeMilliseconds = write.LifeMilliseconds };
        }
    }

    /// <summary>Copies some writes into a run.</summary>
    public static WriteRun Of(ReadOnlySpan<KeyWrite> writes)
    {
        if (writes is [var only])
            return new([BlockOf(only)], [0], first: 0, length: 1);
        if (writes.IsEmpty)
            return default;
        long bytes = 0;
        foreach (KeyWrite write in writes)
            bytes += BytesOf(write.Key.Length, write.Value?.Length ?? Delete, write.LifeMilliseconds);
        EntryBuffer buffer = new(writes.Length, bytes);
        foreach (KeyWrite write in writes)
            buffer.Add(write);
        return buffer.Run;
    }

    /// <summary>Returns the size of an entry.</summary>
    public static int BytesOf(int keyBytes, int valueBytes, long lifeMilliseconds = 0) =>
        HeadBytes + keyBytes + Math.Max(valueBytes, 0) + (lifeMilliseconds == 0 ? 0 : sizeof(long));

    /// <summary>Writes an entry except for its value, and returns the room for that.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static Span<byte> Write(Span<byte> entry, scoped ReadOnlySpan<byte> key, int valueBytes, long lifeMilliseconds)
    {
        BinaryPrimitives.WriteInt32LittleEndian(entry, key.Length | (lifeMilliseconds == 0 ? 0 : HasLife));
        BinaryPrimitives.WriteInt32LittleEndian(entry[4..], valueBytes);
        key.CopyTo(entry[HeadBytes..]);
        if (lifeMilliseconds != 0)
            BinaryPrimitives.WriteInt64LittleEndian(entry[BytesOf(key.Length, valueBytes)..], lifeMilliseconds);
        return entry.Slice(HeadBytes + key.Length, Math.Max(valueBytes, 0));
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static ReadOnlySpan<byte> KeyOf(byte[][] blocks, long place)
    {
        ReadOnlySpan<byte> entry = blocks[(int)(place >> 32)].AsSpan(unchecked((int)place));
        return entry.Slice(HeadBytes, BinaryPrimitives.ReadInt32LittleEndian(entry) & ~HasLife);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static PackedWrite Read(byte[][] blocks, long place)
    {
        ReadOnlySpan<byte> entry = blocks[(int)(place >> 32)].AsSpan(unchecked((int)place));
        (int head, int valueBytes) = (BinaryPrimitives.ReadInt32LittleEndian(entry), BinaryPrimitives.ReadInt32LittleEndian(entry[4..]));
        int keyBytes = head & ~HasLife;
        return new(entry.Slice(HeadBytes, keyBytes), entry.Slice(HeadBytes + keyBytes, Math.Max(valueBytes, 0)), valueBytes == Delete,
            head >= 0 ? 0 : BinaryPrimitives.ReadInt64LittleEndian(entry[BytesOf(keyBytes, valueBytes)..]));
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ReadOnlySpan<byte> KeyAt(int index) => KeyOf(blocks, Places[index]);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public PackedWrite Read(int index) => Read(blocks, Places[index]);

    public WriteRun Slice(int start, int count) => new(blocks, places, first + start, Places.Slice(start, count).Length);

    /// <summary>Returns the writes at some positions.</summary>
    public WriteRun Pick(ReadOnlySpan<int> positions)
    {
        long[] picked = new long[positions.Length];
        for (int i = 0; i < picked.Length; i++)
            picked[i] = Places[positions[i]];
        return new(blocks, picked, first: 0, picked.Length);
    }

    /// <summary>Returns a run that has one more write before these.</summary>
    public WriteRun After(KeyWrite write) => new([.. Blocks, BlockOf(write)], [(long)Blocks.Length << 32, .. Places], first: 0, 1 + length);

    /// <summary>Returns the total size of the keys and values.</summary>
    public long CountBytes()
    {
        long bytes = 0;
        foreach (long place in Places)
            bytes += Read(blocks, place).Bytes;
        return bytes;
    }

    public bool Exists(Func<PackedWrite, bool> matches) => IndexOf(matches) >= 0;

    /// <summary>Returns the position of the first write that matches, or -1.</summary>
    public int IndexOf(Func<PackedWrite, bool> matches)
    {
        for (int i = 0; i < length; i++)
        {
            if (matches(Read(i)))
                return i;
        }

        return -1;
    }

    /// <summary>Whether each key is above the one before it. The searches below need that.</summary>
    public bool IsAscending()
    {
        for (int i = 1; i < length; i++)
        {
            if (KeyAt(i - 1).SequenceCompareTo(KeyAt(i)) >= 0)
                return false;
        }

        return true;
    }

    /// <summary>Whether a sorted run has a key.</summary>
    public bool Has(ReadOnlySpan<byte> key) => length > 0 && key.SequenceCompareTo(KeyAt(0)) >= 0
        && key.SequenceCompareTo(KeyAt(length - 1)) <= 0 && KeyAt(CountBefore(key)).SequenceEqual(key);

    /// <summary>Whether a sorted run has a key in a range.</summary>
    public bool Meets(KeyRange range)
    {
        // A range of the application's keys may span those of other namespaces, which it does not contain.
        for (int at = CountBefore(range.Start.Span); at < length && range.Contains(KeyAt(at)); at++)
        {
            if (range.ContainsOfNamespace(KeyAt(at)))
                return true;
        }

        return false;
    }

    /// <summary>Whether two sorted runs, neither of them empty, have a key in common.</summary>
    public bool Meets(WriteRun other)
    {
        for (int mine = CountBefore(other.KeyAt(0)), theirs = other.CountBefore(KeyAt(0)); mine < length && theirs < other.Length;)
        {
            int order = KeyAt(mine).SequenceCompareTo(other.KeyAt(theirs));
            if (order == 0)
                return true;
            (mine, theirs) = order < 0 ? (mine + 1, theirs) : (mine, theirs + 1);
        }

        return false;
    }

    public IEnumerator<KeyWrite> GetEnumerator()
    {
        for (int i = 0; i < length; i++)
            yield return this[i];
    }

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();

    private static byte[] BlockOf(KeyWrite write)
    {
        int valueBytes = write.Value?.Length ?? Delete;
        byte[] block = GC.AllocateUninitializedArray<byte>(BytesOf(write.Key.Length, valueBytes, write.LifeMilliseconds));
        write.Value.GetValueOrDefault().Span.CopyTo(Write(block, write.Key.Span, valueBytes, write.LifeMilliseconds));
        return block;
    }

    private int CountBefore(ReadOnlySpan<byte> key)
    {
        int low = 0;
        for (int high = length; low < high;)
        {
            int middle = (low + high) >>> 1;
            (low, high) = KeyAt(middle).SequenceCompareTo(key) < 0 ? (middle + 1, high) : (low, middle);
        }

        return low;
    }
}

/// <summary>A write where it lies, as in a <see cref="WriteRun"/>. The value of a delete is empty.</summary>
internal readonly ref struct PackedWrite(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isDelete = false, long lifeMilliseconds = 0)
{
    public ReadOnlySpan<byte> Key { get; } = key;

    public ReadOnlySpan<byte> Value { get; } = value;

    public bool IsDelete { get; } = isDelete;

    /// <inheritdoc cref="KeyWrite.LifeMilliseconds"/>
    public long LifeMilliseconds { get; } = lifeMilliseconds;

    /// <summary>The size of the key and the value.</summary>
    public int Bytes => Key.Length + Value.Length;

    /// <summary>Returns a copy of the value, or null for a delete.</summary>
    public byte[]? CopyValue() => IsDelete ? null : Value.ToArray();
}
