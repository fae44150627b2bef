namespace ShardForge.Replication.Reads;

/// <summary>The <see cref="PrefixFilter"/>s of a leader. A search in a local index asks every shard, and most have nothing for it.</summary>
/// <remarks>They end with the term, within which the engine gets versions by the apply loop alone. Safe for concurrent use.</remarks>
internal sealed class PrefixFilters
{
    private const int CountMax = 32, SearchesBetweenSweeps = 262_144;

    // Some four million prefixes.
    private const long BytesMax = 12 * 1024 * 1024;

    private readonly Lock _gate = new();
    private volatile PrefixFilter[] _all = [];
    private int _searchCount;       // about right is enough

    /// <summary>The filter for these prefixes; null: there is none yet, or there are too many.</summary>
    public PrefixFilter? Find(KeyPrefixes prefixes)
    {
        if (++_searchCount >= SearchesBetweenSweeps)
            DropUnused();
        PrefixFilter[] all = _all;
        foreach (PrefixFilter filter in all)
        {
            if (filter.Prefixes != prefixes)
                continue;
            filter.IsUsed = true;
            return filter;
        }

        lock (_gate)
        {
            if (_all == all && all.Length < CountMax)
                _all = [.. all, new PrefixFilter(prefixes, this)];
        }

        return null;
    }

    /// <summary>See <see cref="PrefixFilter.Prefetch"/>.</summary>
    public void Prefetch(KeyPrefixes prefixes, ulong hash)
    {
        foreach (PrefixFilter filter in _all)
        {
            if (filter.Prefixes == prefixes)
                filter.Prefetch(hash);
        }
    }

    /// <summary>After the engine has the batch, and before a read can know that it has.</summary>
    public void NoteWritten(ReadOnlySpan<byte> encodedBatch)
    {
        foreach (PrefixFilter filter in _all)
            filter.NoteWritten(encodedBatch);
    }

    public bool HasRoomFor(long bytes) => _all.Sum(static filter => filter.Bytes) + bytes <= BytesMax;

    // A read that still has one of them took its timestamp before: the filter has heard of all that it can see.
    private void DropUnused()
    {
        lock (_gate)
        {
            if (_searchCount < SearchesBetweenSweeps)
                return;
            _searchCount = 0;
            _all = Array.FindAll(_all, static filter => filter.IsUsed);
            foreach (PrefixFilter filter in _all)
                filter.IsUsed = false;
        }
    }
}
