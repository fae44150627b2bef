namespace ShardForge.Storage;

/// <summary>An iterator that can return adjacent entries as a batch, which is faster than moving one entry at a time.</summary>
internal interface IBatchIterator
{
    /// <summary>Returns the current entry and as many following entries as are readily available, and advances over them.</summary>
    /// <remarks>
    /// A key's current value may be followed by values that it has overwritten. The iterator stops on the last entry of the batch, which
    /// may be such a stale value, so the caller must move the iterator before reading from it again.
    /// </remarks>
    /// <returns>At least one entry, valid until the iterator next moves, or null if no batch is available and the iterator has not
    /// moved.</returns>
    ReadAheadBatch? ReadAhead();
}
