using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>
/// A sortable buffer of keys and values, packed into byte blocks so that millions of entries cost the garbage collector little.
/// </summary>
/// <remarks>The entry format and the encoding of positions are those of <see cref="PackedWrites"/>.</remarks>
/// <param name="expectedCount">The capacity, in entries, that is allocated as soon as there are more than a few.</param>
internal sealed class EntryBuffer(int expectedCount = 0)
{
    private const int HeadBytes = PackedWrites.HeadBytes;

    // The GC frees small arrays cheaply but copies those that live long, and it never moves arrays on the large object heap. So a buffer
    // starts with small blocks, and switches to large ones as it grows.
    private const int SmallBlockBytes = 32 * 1024, SmallBlocksMax = 32, LargeBlockBytes = 128 * 1024;

    private const int FewEntries = 128;

    private readonly List<byte[]> _blocks = [];
    private readonly List<long> _places = new(Math.Min(expectedCount, FewEntries));
    private int _freeBytes;

    public int Count => _places.Count;

    public long Bytes { get; private set; }

    private ReadOnlySpan<byte[]> Blocks => CollectionsMarshal.AsSpan(_blocks);

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        int bytes = HeadBytes + key.Length + value.Length;
        if (bytes > _freeBytes)
        {
            _freeBytes = Math.Max(bytes, _blocks.Count < SmallBlocksMax ? SmallBlockBytes : LargeBlockBytes);
            _blocks.Add(GC.AllocateUninitializedArray<byte>(_freeBytes));
            Bytes += _freeBytes;
        }

        int offset = _blocks[^1].Length - _freeBytes;
        PackedWrites.Write(_blocks[^1].AsSpan(offset, bytes), key, value);
        if (_places.Count == FewEntries)
            _places.EnsureCapacity(expectedCount);
        _places.Add(((long)(_blocks.Count - 1) << 32) + offset);
        _freeBytes -= bytes;
    }

    /// <summary>Appends all entries of <paramref name="other"/> and takes ownership of its blocks.</summary>
    public void Add(EntryBuffer other)
    {
        // A page of wide rows has few entries, and its block is mostly empty. Keeping such blocks would fill the old generation.
        if (other._blocks.Count <= 1)
        {
            for (int i = 0; i < other.Count; i++)
                Add(other.KeyAt(i).Span, other.ValueAt(i).Span);
            return;
        }

        foreach (long place in other._places)
            _places.Add(place + ((long)_blocks.Count << 32));
        _blocks.AddRange(other._blocks);
        _freeBytes = 0;
        Bytes += other.Bytes;
    }

    public ReadOnlyMemory<byte> KeyAt(int index) => PackedWrites.WriteAt(Blocks, _places[index]).Key;

    public ReadOnlyMemory<byte> ValueAt(int index) => PackedWrites.WriteAt(Blocks, _places[index]).Value!.Value;

    /// <summary>Splits the sorted entries into batches for one shard each. The batches of a shard are in key order.</summary>
    /// <exception cref="LimitExceededException">A key or value is too long.</exception>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public List<(ShardRoute Route, PackedWrites Writes)> Cut(ShardMap map, int partKeysMax, int partBytesMax, Limits limits)
    {
        List<(ShardRoute, PackedWrites)> parts = [];
        PackedWrites?[] filling = new PackedWrites?[map.Shards.Count];
        byte[][] blocks = [.. _blocks];
        foreach (long place in CollectionsMarshal.AsSpan(_places))
        {
            ReadOnlySpan<byte> key = PackedWrites.Read(blocks, place, out ReadOnlySpan<byte> value);
            limits.CheckKey(key);
            limits.CheckValue(value.Length);
            int shard = map.IndexOf(NamespaceKey.SlotOf(key).Value);
            if (filling[shard] is not { } part || part.Count == partKeysMax || part.Bytes >= partBytesMax)
                parts.Add((map.Shards[shard], filling[shard] = part = new PackedWrites(blocks, Math.Min(Count, partKeysMax))));
            part.Add(place, key.Length + value.Length);
        }

        return parts;
    }

    /// <summary>Sorts the entries by key: a radix sort on eight bytes at a time, repeated on the next bytes for each run of ties.</summary>
    /// <remarks>No key is a prefix of another, so padding a short key with zeros does not affect the order.</remarks>
    /// <returns>The lowest duplicate key, or null if all keys are distinct.</returns>
    public byte[]? Sort()
    {
        if (IsInOrder(descending: true))
            _places.Reverse();
        else if (!IsInOrder(descending: false))
            return SortByWords();
        return null;
    }

    // Timestamps and serial numbers are often already in primary key order. For other columns this check fails within a few entries.
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private bool IsInOrder(bool descending)
    {
        ReadOnlySpan<byte> before = [];
        for (int i = 0; i < Count; i++)
        {
            ReadOnlySpan<byte> key = KeyOf(_places[descending ? Count - 1 - i : i]);
            if (before.SequenceCompareTo(key) >= 0)
                return false;
            before = key;
        }

        return true;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private byte[]? SortByWords()
    {
        ulong[] numbers = GC.AllocateUninitializedArray<ulong>(Count);
        Stack<(int First, int Count, int Depth)> runs = new(Count > 1 ? [(0, Count, 0)] : []);
        while (runs.TryPop(out (int First, int Count, int Depth) run))
        {
            Span<long> places = CollectionsMarshal.AsSpan(_places).Slice(run.First, run.Count);
            Span<ulong> heads = numbers.AsSpan(run.First, run.Count);
            ReadOnlySpan<byte> first = KeyOf(places[0]);
            int depth = first.Length;
            for (int i = 1; i < places.Length && depth > run.Depth; i++)
                depth = first[..depth].CommonPrefixLength(KeyOf(places[i]));
            if (depth == first.Length)
                return first.ToArray();
            for (int i = 0; i < places.Length; i++)
                heads[i] = AbbreviatedKey.Of(KeyOf(places[i])[depth..]);
            RadixSort.Sort(heads, places);
            for (int end = heads.Length, start = end - 1; end > 0; end = start--)
            {
                while (start > 0 && heads[start - 1] == heads[start])
                    start--;
                if (end - start > 1)
                    runs.Push((run.First + start, end - start, depth + sizeof(ulong)));
            }
        }

        return null;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private ReadOnlySpan<byte> KeyOf(long place) => PackedWrites.Read(Blocks, place, out _);
}
