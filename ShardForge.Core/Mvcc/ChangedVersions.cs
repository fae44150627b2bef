using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>
/// The one way to read what has changed in an interval of time, for feeds, slots, DDL, incremental backups and the archive (R250).
/// </summary>
/// <remarks>
/// <code>
/// Find      an iterator that skips the blocks without a timestamp of the interval   ─►  the key and timestamp of each candidate
/// TryRead   an ordinary point read, which sees all blocks                           ─►  its value
/// </code>
/// The skipping iterator does not see the whole engine, so it can show an entry whose tombstone is in a block that it has skipped. That
/// made CockroachDB read locks that were long gone. So nothing but keys is taken from it, and it never looks at locks. An engine or a file
/// without bounds skips nothing, and gives the same result.
/// </remarks>
internal static class ChangedVersions
{
    /// <summary>Returns the window of the versions written after one timestamp, up to and including another.</summary>
    public static TimestampWindow Between(Timestamp after, Timestamp upTo, IReadOnlySet<ulong>? except = null) =>
        new(after == Timestamp.Max ? after.Value : after.Value + 1, upTo.Value, except);

    /// <summary>Returns a forward iterator over the engine keys of all versions in a window, and of any number of others.</summary>
    /// <remarks>It fills the block cache, so that <see cref="TryRead"/> does not read the current block again.</remarks>
    public static IStorageIterator Find(IStorageEngine engine, KeyRange userKeys, TimestampWindow window, IStorageSnapshot? snapshot) =>
        engine.Scan(MvccKey.VersionRange(userKeys), new StorageScanOptions { Snapshot = snapshot, Timestamps = window });

    /// <summary>Reads a version that was found. Returns false if it does not exist.</summary>
    public static bool TryRead(
        IStorageEngine engine, ReadOnlySpan<byte> userKey, Timestamp commit, IStorageSnapshot? snapshot, out VersionRead version) =>
        (version = MvccReader.Read(engine, userKey, commit, snapshot)).Timestamp == commit;
}
