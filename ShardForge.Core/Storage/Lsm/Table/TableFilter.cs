using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>The Bloom filter of an open SSTable, which is in memory while the <see cref="FilterCache"/> keeps it. Thread-safe.</summary>
/// <remarks>An absent filter says that every key may be there. That costs a block read, and is never wrong.</remarks>
internal sealed unsafe class TableFilter(int bytes)
{
    // Reading this much of a filter costs about as much as one lookup that the filter would have saved.
    private const int BytesPerLookup = 32 * 1024;

    private nint _bits;
    private int _lookupsWithout;
    private bool _isUsed;

    public int Bytes => bytes;

    public bool IsAbsent => Volatile.Read(ref _bits) == 0;

    /// <summary>Counts a lookup without the filter. Returns true to one caller whenever they have cost as much as loading it.</summary>
    public bool IsWorthLoading() => Interlocked.Increment(ref _lookupsWithout) % ((bytes / BytesPerLookup) + 1) == 0;

    public void PrefetchLine(ulong hash)
    {
        if (Volatile.Read(ref _bits) is not 0 and nint bits)
            Prefetch.Line(BloomFilter.LineOf((byte*)bits, bytes, hash));
    }

    /// <summary>Returns false if the SSTable has no key with this hash. The caller is in a read epoch.</summary>
    public bool MayContain(ulong hash)
    {
        // All readers share this cache line, so it is written only once between two sweeps.
        if (!_isUsed)
            _isUsed = true;
        nint bits = Volatile.Read(ref _bits);
        return bits == 0 || BloomFilter.MayContain((byte*)bits, bytes, hash);
    }

    /// <summary>Returns whether the filter has been probed since the last call.</summary>
    public bool TakeUse() => Interlocked.Exchange(ref _isUsed, false);

    /// <summary>Sets the filter's memory, or 0 for none, and returns what it had.</summary>
    public nint Exchange(nint bits) => Interlocked.Exchange(ref _bits, bits);
}
