using System.Diagnostics;

namespace ShardForge.Storage.Lsm.Cold;

/// <summary>The recent requests of a node's readers, from which it learns what to read ahead. Not thread-safe.</summary>
/// <remarks>
/// A scan opens a new iterator for each page, so it is recognised here: a miss next to an earlier request continues it, forwards or
/// backwards, with 4, 16 and then 32 chunks. What the cache on the disk has not taken stays in memory for a while, so that a scan fetches
/// each chunk once even without that cache.
/// </remarks>
internal sealed class ColdFetches
{
    private const int Growth = 4, AheadChunksMax = 32, FetchesMax = 256, KeptChunksMax = 512;

    /// <summary>Requests stop growing once the transfer alone takes this long, because the reader waits for all of it.</summary>
    private static readonly TimeSpan s_transferMax = TimeSpan.FromMilliseconds(250);

    private static readonly TimeSpan s_keptFor = TimeSpan.FromSeconds(10);

    /// <summary>The least recently used come first.</summary>
    private readonly List<ColdFetch> _fetches = [];

    /// <summary>Finds a request that has a chunk, or will have it.</summary>
    public ColdFetch? Find(string name, int chunk)
    {
        int at = _fetches.FindLastIndex(fetch => fetch.Has(chunk) && fetch.Bytes is not null && fetch.Name == name);
        if (at < 0)
            return null;
        ColdFetch found = _fetches[at];
        _fetches.RemoveAt(at);
        Add(found);
        return found;
    }

    /// <summary>Chooses the chunks to request after a miss.</summary>
    /// <param name="stub">The object.</param>
    /// <param name="chunk">The chunk that is missing.</param>
    /// <param name="wanted">How many chunks the reader wants from there on.</param>
    /// <param name="isCached">Whether the cache has a chunk, at which the request then ends.</param>
    public ColdFetch Plan(ColdStub stub, int chunk, int wanted, Func<int, bool> isCached)
    {
        ColdFetch? before = _fetches.FindLast(fetch => fetch.End == chunk && fetch.Took is not null && fetch.Name == stub.Name);
        ColdFetch? last = before
            ?? _fetches.FindLast(fetch => fetch.First == chunk + 1 && fetch.Took is not null && fetch.Name == stub.Name);
        int ahead = last is null ? 0
            : Math.Min(AheadChunksMax, last.Took - last.Latency < s_transferMax ? Growth * last.Count : last.Count);
        int first = chunk, end = chunk + 1, countMax = Math.Min(ColdObjects.ChunksMax, Math.Max(wanted, before is null ? 0 : ahead));
        while (end - first < countMax && end < stub.ChunkCount && !isCached(end))
            end++;
        while (before is null && end - first < ahead && first > 0 && !isCached(first - 1))
            first--;
        return new ColdFetch(stub.Name, first, end - first) { Latency = last?.Latency ?? TimeSpan.MaxValue };
    }

    public void Add(ColdFetch fetch)
    {
        fetch.UsedAt = Stopwatch.GetTimestamp();
        _fetches.Add(fetch);
    }

    /// <summary>Records how a request has ended.</summary>
    /// <param name="fetch">The request.</param>
    /// <param name="took">How long it took, or null if it has failed.</param>
    /// <param name="isCached">Whether the cache has taken all its chunks.</param>
    public void End(ColdFetch fetch, TimeSpan? took, bool isCached)
    {
        _fetches.Remove(fetch);
        if (took is not { } time)
            return;
        (fetch.Took, fetch.Latency) = (time, time < fetch.Latency ? time : fetch.Latency);
        if (isCached)
            fetch.Bytes = null;
        Add(fetch);
        for (int at = _fetches.Count - 1, count = 0, kept = 0; at >= 0; at--)
        {
            if (_fetches[at] is { Took: not null } ended
                && (++count > FetchesMax || (ended.Bytes is not null && (kept += ended.Count) > KeptChunksMax)))
                _fetches.RemoveAt(at);
        }
    }

    public void ForgetUnused() =>
        _fetches.RemoveAll(static fetch => fetch.Took is not null && Stopwatch.GetElapsedTime(fetch.UsedAt) > s_keptFor);
}

/// <summary>One request for adjacent chunks of an object.</summary>
internal sealed class ColdFetch(string name, int first, int count)
{
    public string Name => name;

    public int First => first;

    public int Count => count;

    public int End => first + count;

    /// <summary>The chunks, or null once the cache has them.</summary>
    public Task<byte[]>? Bytes { get; set; }

    /// <summary>How long the request took, or null while it runs.</summary>
    public TimeSpan? Took { get; set; }

    /// <summary>The shortest time of any request of the same scan, which estimates the time to the first byte.</summary>
    public TimeSpan Latency { get; set; }

    public long UsedAt { get; set; }

    public bool Has(int chunk) => chunk >= first && chunk < End;
}
