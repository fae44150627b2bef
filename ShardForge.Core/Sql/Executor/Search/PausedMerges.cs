using ShardForge.Sql.Rows.Inverted;

namespace ShardForge.Sql.Executor.Search;

/// <summary>Keeps the merges of one search between its pages, so that a page does not load the blocks of the one before it again.</summary>
/// <remarks>
/// A block of a range of tokens costs a pass over the whole range, and has the rows of many pages. The blocks stay valid, because all pages
/// read at one timestamp. A page that finds no merge, as after a split or a retry, starts a new one. Thread-safe.
/// </remarks>
internal sealed class PausedMerges
{
    private const long MemoryBytesMax = 64 * 1024 * 1024;

    private readonly Lock _gate = new();
    private readonly Dictionary<object, PostingMerge> _byShard = new(ReferenceEqualityComparer.Instance);
    private long _memoryBytes;

    /// <summary>Returns the shard's merge if it has stopped at the given key, and otherwise null.</summary>
    public PostingMerge? Take(object shard, ReadOnlySpan<byte> start)
    {
        lock (_gate)
        {
            if (!_byShard.Remove(shard, out PostingMerge? merge))
                return null;
            _memoryBytes -= merge.MemoryBytes;
            return merge.RowKey.SequenceEqual(start) ? merge : null;
        }
    }

    public void Keep(object shard, PostingMerge merge)
    {
        long bytes = merge.MemoryBytes;
        lock (_gate)
        {
            if (_memoryBytes + bytes <= MemoryBytesMax && _byShard.TryAdd(shard, merge))
                _memoryBytes += bytes;
        }
    }
}
