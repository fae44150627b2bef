using System.Runtime.InteropServices;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>
/// The in-memory index of an open SSTable, laid out so that finding a block touches few cache lines. Also holds each block's
/// <see cref="BlockCache"/> cell. If the index has two levels, this is the upper one, and its blocks are the partitions.
/// </summary>
/// <remarks>
/// <code>
/// words 8 × n | cells 8 × n | offsets 8 × n | bytes 4 × n |       native memory, n blocks
///   words   eight bytes of each separator, those that SeparatorBuckets chooses
/// </code>
/// The raw index block is kept too, for comparing full separators when words are equal. Immutable except for the cells. The owner frees the
/// index when no reader is left.
/// </remarks>
internal sealed unsafe class SstIndex : IDisposable
{
    private readonly byte* _block;
    private readonly BlockView _view;
    private readonly SeparatorBuckets? _buckets;        // null if there are no blocks
    private readonly ulong* _words;
    private readonly nint* _cells;
    private readonly long* _offsets;
    private readonly int* _bytes;
    private bool _freed;

    private SstIndex(byte* block, int blockBytes, in BlockView view)
    {
        _block = block;
        _view = view;
        int count = BlockCount = view.EntryCount;
        long bytes = 28L * count;
        byte* memory = NativeHeap.AllocateAligned(Math.Max(64, bytes), 64);
        _words = (ulong*)memory;
        _cells = (nint*)(_words + count);
        _offsets = (long*)(_cells + count);
        _bytes = (int*)(_offsets + count);
        new Span<nint>(_cells, count).Clear();
        _buckets = count == 0 ? null : new SeparatorBuckets(view, _words);
        MemoryBytes = blockBytes + bytes + (_buckets?.MemoryBytes ?? 0);
    }

    public int BlockCount { get; }

    /// <summary>Memory held, in bytes.</summary>
    public long MemoryBytes { get; }

    public nint* Cells => _cells;

    /// <summary>Builds the index from an index block, and takes ownership of the block's memory.</summary>
    /// <returns>The index, or null if the block is malformed, in which case the caller still owns it.</returns>
    public static SstIndex? TryCreate(byte* block, int bytes)
    {
        if (!BlockView.TryOpen(block, bytes, out BlockView view) || (view.EntryCount > 0 && view.RestartInterval != 1))
            return null;
        SstIndex index = new(block, bytes, view);
        for (int at = 0; at < index.BlockCount; at++)
        {
            if (!BlockHandle.TryRead(view.RestartValue(at), out BlockHandle handle))
            {
                index.FreeWords();
                return null;
            }

            index._offsets[at] = handle.Offset;
            index._bytes[at] = handle.Bytes;
        }

        return index;
    }

    public BlockHandle Handle(int at) => new(_offsets[at], _bytes[at]);

    public nint* Cell(int at) => _cells + at;

    /// <summary>Returns a block's separator: a key at or above all its keys and below those of the next block.</summary>
    public ReadOnlySpan<byte> Separator(int at) => _view.RestartKey(at);

    /// <summary>The index block.</summary>
    public BlockView View => _view;

    /// <summary>
    /// Returns the first block whose separator is at or after (key, trailer), which is the only block that can hold that entry, or the
    /// block count if there is none.
    /// </summary>
    public int Find(ReadOnlySpan<byte> key, ulong trailer)
    {
        if (_buckets is null)
            return 0;
        (int from, int end, ulong word) = _buckets.Narrow(key);
        Prefetch.Line(_cells + from);
        int found = AbbreviatedKey.LowerBound(_words, from, end, word);
        return found == end || _words[found] != word ? found : FindAmongEqual(found, end, word, key, trailer);
    }

    public void Dispose()
    {
        if (_freed)
            return;
        FreeWords();
        NativeMemory.Free(_block);
    }

    private int FindAmongEqual(int low, int end, ulong word, ReadOnlySpan<byte> key, ulong trailer) =>
        _view.FindSeparator(key, trailer, low, word == ulong.MaxValue ? end : AbbreviatedKey.LowerBound(_words, low, end, word + 1));

    private void FreeWords()
    {
        _freed = true;
        NativeHeap.FreeAligned(_words);
    }
}
