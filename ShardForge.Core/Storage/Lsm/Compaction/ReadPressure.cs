namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Decides whether an engine is read so much, and written so little, that level 0 should go down before it is due.</summary>
/// <remarks>Every read looks at each table of level 0, and without writes these would stay for good. LevelDB and Pebble let reads bring
/// merges on for the same reason. Decides only; guarded by the engine's gate.</remarks>
internal sealed class ReadPressure
{
    /// <summary>A thread calls <see cref="Look"/> after so many of its reads.</summary>
    public const int ReadsBetweenLooks = 4_096;

    // A load reads each key that it writes, and is not meant.
    private const int ReadsPerWriteMin = 16;

    // So a few reads do not have a large engine merged.
    private const int BytesPerRead = 1_024;

    private long _reads, _writes, _readsInCalm;

    /// <summary>Takes in the engine's counts since it was opened.</summary>
    public void Look(long reads, long writes)
    {
        _readsInCalm = reads - _reads >= (writes - _writes) * ReadsPerWriteMin ? _readsInCalm + reads - _reads : 0;
        (_reads, _writes) = (reads, writes);
    }

    /// <summary>Whether a merge of so many bytes is worth it, at the engine's present count of writes.</summary>
    public bool Pays(long mergedBytes, long writes) => writes - _writes < ReadsBetweenLooks && _readsInCalm > mergedBytes / BytesPerRead;
}
