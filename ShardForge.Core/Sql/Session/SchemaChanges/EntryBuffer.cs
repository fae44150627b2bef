using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using ShardForge.Common;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>Keys and values, packed into blocks so that millions of them cost the garbage collector little, and sorted by key.</summary>
/// <remarks><code>
/// entry    | key length 4 | value length 4 | key | value |
/// place    | block 32 bits | offset 32 bits |
/// </code></remarks>
internal sealed class EntryBuffer
{
    private const int HeadBytes = 8;

    // The collector frees small blocks soon and cheaply, but copies those that live long; large ones it never moves.
    private const int SmallBlockBytes = 32 * 1024, SmallBlocksMax = 32, LargeBlockBytes = 128 * 1024;

    private readonly List<byte[]> _blocks = [];
    private readonly List<long> _places = [];
    private int _freeBytes;

    public int Count => _places.Count;

    public long Bytes { get; private set; }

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
        Span<byte> entry = _blocks[^1].AsSpan(offset, bytes);
        BinaryPrimitives.WriteInt32LittleEndian(entry, key.Length);
        BinaryPrimitives.WriteInt32LittleEndian(entry[4..], value.Length);
        key.CopyTo(entry[HeadBytes..]);
        value.CopyTo(entry[(HeadBytes + key.Length)..]);
        _places.Add(((long)(_blocks.Count - 1) << 32) + offset);
        _freeBytes -= bytes;
    }

    /// <summary><paramref name="other"/>: taken over.</summary>
    public void Add(EntryBuffer other)
    {
        foreach (long place in other._places)
            _places.Add(place + ((long)_blocks.Count << 32));
        _blocks.AddRange(other._blocks);
        _freeBytes = 0;
        Bytes += other.Bytes;
    }

    public ReadOnlyMemory<byte> KeyAt(int index) => KeyOf(_places[index]);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ReadOnlyMemory<byte> ValueAt(int index)
    {
        (byte[] block, int offset) = (_blocks[(int)(_places[index] >> 32)], unchecked((int)_places[index]));
        return block.AsMemory(offset + HeadBytes + BinaryPrimitives.ReadInt32LittleEndian(block.AsSpan(offset)),
            BinaryPrimitives.ReadInt32LittleEndian(block.AsSpan(offset + 4)));
    }

    /// <summary>Sorts by eight bytes at a time, as numbers, and then each run of equal numbers by the next eight.</summary>
    /// <remarks>No key is the beginning of another, so the zeros behind a short one decide nothing.</remarks>
    /// <returns>The lowest key that is there twice; null: none is.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public byte[]? Sort()
    {
        ulong[] numbers = GC.AllocateUninitializedArray<ulong>(Count);
        Stack<(int First, int Count, int Depth)> runs = new(Count > 1 ? [(0, Count, 0)] : []);
        while (runs.TryPop(out (int First, int Count, int Depth) run))
        {
            Span<long> places = CollectionsMarshal.AsSpan(_places).Slice(run.First, run.Count);
            Span<ulong> heads = numbers.AsSpan(run.First, run.Count);
            ReadOnlySpan<byte> first = KeyOf(places[0]).Span;
            int depth = first.Length;
            for (int i = 1; i < places.Length && depth > run.Depth; i++)
                depth = first[..depth].CommonPrefixLength(KeyOf(places[i]).Span);
            if (depth == first.Length)
                return first.ToArray();
            for (int i = 0; i < places.Length; i++)
                heads[i] = KeyWord.Of(KeyOf(places[i]).Span[depth..]);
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
    private ReadOnlyMemory<byte> KeyOf(long place)
    {
        (byte[] block, int offset) = (_blocks[(int)(place >> 32)], unchecked((int)place));
        return block.AsMemory(offset + HeadBytes, BinaryPrimitives.ReadInt32LittleEndian(block.AsSpan(offset)));
    }
}
