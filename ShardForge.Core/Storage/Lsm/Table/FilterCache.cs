using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>Decides which Bloom filters stay in memory, so that they follow the keys that are looked up and not all data.</summary>
/// <remarks>
/// Small filters always stay, and so do large ones while they fit into an allowance. Beyond it, a large filter is loaded only when lookups
/// need it (<see cref="TableFilter.IsWorthLoading"/>), and is dropped if none has probed it between two sweeps. A sweep is due when new
/// filters of a quarter of the resident size have been read. A node that only reads therefore keeps its filters, and a bulk statement that
/// moves through its keys leaves none behind. Thread-safe.
/// </remarks>
/// <param name="allowanceBytes">The size of the large filters that stay even if they are not used.</param>
/// <param name="charge">Is told by how many bytes the memory of filters has changed.</param>
internal sealed unsafe class FilterCache(long allowanceBytes, Action<long> charge)
{
    private const int LargeBytesMin = 64 * 1024, SweepShare = 4;

    private readonly Lock _gate = new();
    private readonly HashSet<TableFilter> _large = [];
    private long _largeBytes, _bytesSinceSweep;

    /// <summary>The size of the large filters that are in memory.</summary>
    public long LargeBytes => Volatile.Read(ref _largeBytes);

    /// <summary>Takes over the memory of a filter that was just read, and keeps or frees it.</summary>
    /// <param name="filter">The filter.</param>
    /// <param name="bits">Its content, from <see cref="NativeHeap.AllocateAligned"/>.</param>
    /// <param name="isNeeded">Whether lookups have asked for it. Otherwise its SSTable is being opened.</param>
    public void Offer(TableFilter filter, byte* bits, bool isNeeded)
    {
        List<nint> dropped = [];
        long change;
        bool keeps, isLarge = filter.Bytes >= LargeBytesMin;
        lock (_gate)
        {
            change = isLarge ? -SweepLocked(filter.Bytes, dropped) : 0;
            keeps = filter.IsAbsent && (isNeeded || !isLarge || _largeBytes + filter.Bytes <= allowanceBytes);
            if (keeps)
            {
                filter.Exchange((nint)bits);
                change += filter.Bytes;
                if (isLarge && _large.Add(filter))
                    _largeBytes += filter.Bytes;
            }
        }

        if (!keeps)
            NativeHeap.FreeAligned(bits);

        // Retiring may close other objects, which a reader must not do.
        if (dropped.Count > 0)
            PoolWork.Queue(static retired => ReadEpoch.Retire((IRetired)retired!), new RetiredFilters(dropped));
        charge(change);
    }

    /// <summary>Frees the filter of an SSTable that has no readers left.</summary>
    public void Remove(TableFilter filter)
    {
        nint bits;
        lock (_gate)
            bits = TakeLocked(filter);
        if (bits == 0)
            return;
        NativeHeap.FreeAligned((void*)bits);
        charge(-filter.Bytes);
    }

    // Returns the size of the dropped filters.
    private long SweepLocked(int newBytes, List<nint> dropped)
    {
        long before = _largeBytes;
        _bytesSinceSweep += newBytes;
        if (_bytesSinceSweep < Math.Max(allowanceBytes, before / SweepShare))
            return 0;
        _bytesSinceSweep = 0;
        foreach (TableFilter filter in _large.ToArray())
        {
            if (!filter.TakeUse() && _largeBytes > allowanceBytes)
                dropped.Add(TakeLocked(filter));
        }

        return before - _largeBytes;
    }

    private nint TakeLocked(TableFilter filter)
    {
        if (_large.Remove(filter))
            _largeBytes -= filter.Bytes;
        return filter.Exchange(0);
    }

    private sealed class RetiredFilters(List<nint> filters) : IRetired
    {
        public void OnUnreachable() => filters.ForEach(static bits => NativeHeap.FreeAligned((void*)bits));
    }
}
