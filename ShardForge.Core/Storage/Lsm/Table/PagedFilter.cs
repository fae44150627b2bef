using System.Runtime.InteropServices;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>The Bloom filter of an open SSTable in format 3, whose pages are in the block cache. Thread-safe.</summary>
/// <remarks>
/// A missing page is read only if the SSTable's last lookup was for a key that it does not have. So the filters of the last level take no
/// reads and no memory while all lookups find their keys. Without its page, the filter says that the key may be there, which is never
/// wrong. The caller of a lookup is in a read epoch.
/// </remarks>
internal sealed unsafe class PagedFilter : IDisposable
{
    private readonly TableReader _table;
    private readonly BlockCache _cache;
    private readonly FilterPages _pages;
    private readonly nint* _cells;

    public PagedFilter(TableReader table, FilterPages pages, BlockCache cache)
    {
        (_table, _pages, _cache) = (table, pages, cache);
        _cells = (nint*)NativeMemory.AllocZeroed((nuint)pages.Count, (nuint)sizeof(nint));
        cache.AddFixed((long)pages.Count * sizeof(nint));
    }

    /// <summary>Whether the next missing page is read. It is a hint, which readers set without synchronization.</summary>
    public bool IsWanted { get; set; } = true;

    public void PrefetchLine(ulong hash)
    {
        (int number, int at) = _pages.Locate(hash);
        if (Volatile.Read(ref _cells[number]) is not 0 and nint page && (page & 1) == 0)
        {
            Prefetch.Line((byte*)page);
            Prefetch.Line((byte*)page + at);
        }
    }

    /// <summary>Returns false if the SSTable has no key with this hash.</summary>
    public bool MayContain(ulong hash)
    {
        (int number, int at) = _pages.Locate(hash);
        CachedBlock* page = BlockCache.Find(_cells + number);
        return page != null ? BloomFilter.LineMayContain((byte*)page + at, _pages.Probes, hash) : ReadAndProbe(number, at, hash);
    }

    public void Dispose()
    {
        _cache.AddFixed(-(long)_pages.Count * sizeof(nint));
        _cache.RemoveAll(_cells, _pages.Count);
        NativeMemory.Free(_cells);
    }

    private bool ReadAndProbe(int number, int at, ulong hash)
    {
        // A cold SSTable has its filter in the local stub, and a lookup without it would go to the object store.
        bool isCold = Cold.ColdFile.Of(_table.File) is not null;
        if (!IsWanted && !isCold)
            return true;
        BlockPin page = _table.PinMetadata(_cells + number, _pages.Handle(number), partitionBlocks: 0, mayDefer: !isCold);
        if (page.Block == null)
            return true;
        bool mayContain = BloomFilter.LineMayContain((byte*)page.Block + at, _pages.Probes, hash);
        page.Release();
        IsWanted = !mayContain;
        return mayContain;
    }
}
