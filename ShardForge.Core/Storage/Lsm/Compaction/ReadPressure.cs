namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Read-triggered compaction: decides whether the workload is so read-heavy that level 0 should be compacted early.</summary>
/// <remarks>
/// Every read checks each level 0 SSTable, and without writes those SSTables would stay forever. LevelDB and Pebble trigger compactions
/// from reads for the same reason. Guarded by the engine's gate.
/// </remarks>
internal sealed class ReadPressure
{
    /// <summary>A thread calls <see cref="Sample"/> after this many of its reads.</summary>
    public const int ReadsBetweenLooks = 4_096;

    // A bulk load reads each key that it writes, and must not count as read-heavy.
    private const int ReadsPerWriteMin = 16;

    // One read justifies compacting this many bytes, so a few reads cannot trigger a large compaction.
    private const int BytesPerRead = 1_024;

    private long _reads, _writes, _readsInCalm;

    /// <summary>Samples the engine's cumulative read and write counts.</summary>
    public void Sample(long reads, long writes)
    {
        _readsInCalm = reads - _reads >= (writes - _writes) * ReadsPerWriteMin ? _readsInCalm + reads - _reads : 0;
        (_reads, _writes) = (reads, writes);
    }

    /// <summary>Whether the recent reads justify a compaction of the given size, given the engine's current write count.</summary>
    public bool JustifiesCompaction(long mergedBytes, long writes) =>
        writes - _writes < ReadsBetweenLooks && _readsInCalm > mergedBytes / BytesPerRead;
}
