using ShardForge.Common;
using ShardForge.Replication.Reads;

namespace ShardForge.Routing;

/// <summary>A binary heap that merges the readers of one range in several shards by their current keys.</summary>
/// <remarks>Each heap entry caches the eight key bytes after the range's common prefix, which decide most comparisons.</remarks>
internal struct RangeReaderHeap
{
    private readonly (ulong Word, int Reader)[] _heap;
    private readonly List<RangeReader> _readers;
    private readonly int _prefixBytes;
    private readonly bool _reverse;
    private int _count;

    /// <summary>Builds the heap. Each of the <paramref name="readers"/> must be positioned on an entry.</summary>
    public RangeReaderHeap(List<RangeReader> readers, KeyRange range, bool reverse)
    {
        (_readers, _reverse, _count) = (readers, reverse, readers.Count);
        _prefixBytes = range.Start.Span.CommonPrefixLength(range.End.Span);
        _heap = new (ulong, int)[_count];
        for (int i = _count - 1; i >= 0; i--)
            Sink(i, (WordOf(i), i));
    }

    /// <summary>The reader with the next key in scan order, or null if all readers are exhausted.</summary>
    public readonly RangeReader? First => _count == 0 ? null : _readers[_heap[0].Reader];

    /// <summary>Advances the first reader and restores the heap order.</summary>
    public void MoveNext()
    {
        int first = _heap[0].Reader;
        Sink(0, _readers[first].MoveNext() ? (WordOf(first), first) : _heap[--_count]);
    }

    private readonly ulong WordOf(int reader) => AbbreviatedKey.Of(_readers[reader].Key[_prefixBytes..]) ^ (_reverse ? ulong.MaxValue : 0);

    private readonly void Sink(int at, (ulong Word, int Reader) entry)
    {
        for (int child; (child = (2 * at) + 1) < _count; at = child)
        {
            if (child + 1 < _count && IsBefore(_heap[child + 1], _heap[child]))
                child++;
            if (!IsBefore(_heap[child], entry))
                break;
            _heap[at] = _heap[child];
        }

        _heap[at] = entry;
    }

    private readonly bool IsBefore((ulong Word, int Reader) left, (ulong Word, int Reader) right) => left.Word != right.Word
        ? left.Word < right.Word
        : _readers[left.Reader].Key.SequenceCompareTo(_readers[right.Reader].Key) < 0 != _reverse;
}
