namespace ShardForge.Storage;

/// <summary>An iterator that gives entries which lie together faster at once than step by step.</summary>
internal interface IReadsAhead
{
    /// <summary>From the entry that it stands on, moves forward over as many as are at hand.</summary>
    /// <remarks>Behind the value of a key may come values that it has replaced. The iterator ends on the last one, whichever that is, so
    /// the caller moves it before looking at it again.</remarks>
    /// <returns>One at least, which live until the iterator's next move; null: it has not moved.</returns>
    EntriesAhead? ReadAhead();
}
