using System.Runtime.InteropServices;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>
/// The index of an open table, laid out for finding a block in a few cache lines, with a cell per block for <see cref="BlockCache"/>.
/// </summary>
/// <remarks><code>
/// words 8 × n | cells 8 × n | offsets 8 × n | bytes 4 × n |       native memory, n blocks
///   words   eight bytes of each separator, those that SeparatorBuckets chooses
/// </code>
/// The index block stays too: where words are alike, whole separators are compared. Immutable but for the cells. The caller frees it when
/// no reader is left.</remarks>
internal sealed unsafe class TableIndex : IDisposable
{
    private readonly byte* _block;
    private readonly BlockView _view;
    private readonly SeparatorBuckets? _buckets;        // null: there are no blocks
    private readonly ulong* _words;
    private readonly nint* _cells;
    private readonly long* _offsets;
    private readonly int* _bytes;
    private bool _freed;

    private TableIndex(byte* block, int blockBytes, in BlockView view)
    {
        _block = block;
        _view = view;
        int count = BlockCount = view.EntryCount;
        long bytes = 28L * count;
        byte* memory = (byte*)NativeMemory.AlignedAlloc((nuint)Math.Max(64, bytes), 64);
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

    /// <summary>Takes over an index block.</summary>
    /// <returns>Null: it is not one; then it is still the caller's.</returns>
    public static TableIndex? TryCreate(byte* block, int bytes)
    {
        if (!BlockView.TryOpen(block, bytes, out BlockView view) || (view.EntryCount > 0 && view.RestartInterval != 1))
            return null;
        TableIndex index = new(block, bytes, view);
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

    /// <summary>Key that is at or above all of a block, and below the next one's.</summary>
    public ReadOnlySpan<byte> Separator(int at) => _view.RestartKey(at);

    public ulong SeparatorTrailer(int at) => _view.Trailer(at);

    /// <summary>
    /// The first block whose separator is at or after (key, trailer): the only one that can have the entry, or end before it; the count:
    /// none.
    /// </summary>
    public int Find(ReadOnlySpan<byte> key, ulong trailer)
    {
        if (_buckets is null)
            return 0;
        (int from, int end, ulong word) = _buckets.Narrow(key);
        Prefetch.Line(_cells + from);
        int found = KeyWord.LowerBound(_words, from, end, word);
        return found == end || _words[found] != word ? found : FindAmongEqual(found, end, word, key, trailer);
    }

    /// <summary>The same where it is known to be from <paramref name="low"/> to <paramref name="high"/>, both included.</summary>
    public int Find(ReadOnlySpan<byte> key, ulong trailer, int low, int high)
    {
        while (low < high)
        {
            int middle = (low + high) >>> 1;
            if (EntryTrailer.Compare(Separator(middle), SeparatorTrailer(middle), key, trailer) < 0)
                low = middle + 1;
            else
                high = middle;
        }

        return low;
    }

    public void Dispose()
    {
        if (_freed)
            return;
        FreeWords();
        NativeMemory.Free(_block);
    }

    private int FindAmongEqual(int low, int end, ulong word, ReadOnlySpan<byte> key, ulong trailer) =>
        Find(key, trailer, low, word == ulong.MaxValue ? end : KeyWord.LowerBound(_words, low, end, word + 1));

    private void FreeWords()
    {
        _freed = true;
        NativeMemory.AlignedFree(_words);
    }
}
