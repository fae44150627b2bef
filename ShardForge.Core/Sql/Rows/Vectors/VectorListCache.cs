using System.Collections.Concurrent;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>The lists that this node's searches have read, for the newest known version of each vector index. Thread-safe.</summary>
/// <remarks>
/// A search reads the totals at its snapshot, and uses only lists that were read beside the same <see cref="VectorTotals.Version"/>. Every
/// commit that changes a list raises that, so those are the lists of its snapshot. A full cache keeps what it has, which includes the
/// upper levels, and gives up only the indexes that are no longer searched.
/// </remarks>
internal sealed class VectorListCache(long bytesMax)
{
    public const int BytesMax = 64 * 1024 * 1024;

    // The lists of a version that is replaced after fewer searches would only burden the garbage collector.
    private const int SearchesBeforeKeeping = 2;
    private const int IdleSearches = 1_000, EntryBytes = 256;

    private readonly Lock _gate = new();
    private readonly Dictionary<byte[], Lists> _indexes = new(ByteOrder.Instance);
    private long _bytes, _searchCount;

    /// <summary>Returns the lists for a search, or null if it has to read all of them.</summary>
    public Lists? Open(VectorLayout index, VectorTotals totals)
    {
        lock (_gate)
        {
            if (++_searchCount % IdleSearches == 0)
            {
                foreach (Lists idle in _indexes.Values.Where(each => _searchCount - each.UsedAt > IdleSearches).ToArray())
                    Drop(idle);
            }

            Lists? lists = _indexes.GetValueOrDefault(index.TotalsKey);
            if (totals.Version == 0 || totals.Version < lists?.Version)
                return null;
            if (lists is not null && lists.Version < totals.Version)
                Drop(lists);
            if (lists?.Version != totals.Version)
                lists = _indexes[index.TotalsKey] = new Lists(index.TotalsKey, totals.Version);
            lists.UsedAt = _searchCount;
            return ++lists.SearchCount > SearchesBeforeKeeping ? lists : null;
        }
    }

    public void Keep(Lists lists, VectorList list)
    {
        lock (_gate)
        {
            int bytes = EntryBytes + list.Bytes;
            if (_bytes + bytes <= bytesMax && _indexes.GetValueOrDefault(lists.Index) == lists && lists.ById.TryAdd(list.Id, list))
                (_bytes, lists.Bytes) = (_bytes + bytes, lists.Bytes + bytes);
        }
    }

    private void Drop(Lists lists)
    {
        _indexes.Remove(lists.Index);
        _bytes -= lists.Bytes;
    }

    /// <summary>The cached lists of one version, which nobody may change. The counters are guarded by the cache's gate.</summary>
    internal sealed class Lists(byte[] index, long version)
    {
        public byte[] Index => index;

        public long Version => version;

        public ConcurrentDictionary<long, VectorList> ById { get; } = new();

        public long Bytes { get; set; }

        public long SearchCount { get; set; }

        public long UsedAt { get; set; }
    }
}
