namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Per-level byte counters of flushes, compactions and ingestions. Thread-safe.</summary>
internal sealed class CompactionCounters
{
    private readonly long[] _bytesRead = new long[LsmOptions.LevelCount], _bytesWritten = new long[LsmOptions.LevelCount];
    private long _moves, _ingestedBytes, _unfilteredCount;

    public long Moves => Volatile.Read(ref _moves);

    /// <summary>The number of merges that could not use the owner's filter, because an older snapshot was open.</summary>
    public long UnfilteredCount => Volatile.Read(ref _unfilteredCount);

    public long IngestedBytes => Volatile.Read(ref _ingestedBytes);

    /// <summary>SSTable bytes read by compactions into a level.</summary>
    public long BytesRead(int level) => Volatile.Read(ref _bytesRead[level]);

    /// <summary>SSTable bytes written into a level by flushes and compactions.</summary>
    public long BytesWritten(int level) => Volatile.Read(ref _bytesWritten[level]);

    public void AddMerge(int level, long bytesRead, long bytesWritten)
    {
        Interlocked.Add(ref _bytesRead[level], bytesRead);
        Interlocked.Add(ref _bytesWritten[level], bytesWritten);
    }

    public void AddMove() => Interlocked.Increment(ref _moves);

    public void AddUnfiltered() => Interlocked.Increment(ref _unfilteredCount);

    public void AddIngested(long bytes) => Interlocked.Add(ref _ingestedBytes, bytes);
}
