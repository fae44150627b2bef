using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>Measures a run of deleted keys, so that later scans can skip it as a vacant range. Stateless.</summary>
internal static class VacancySurvey
{
    // The number of steps after which a seek is cheaper, as in MvccCursor.
    private const int StepsBeforeSeek = 8;

    /// <summary>Scans forward until it reaches a key that has a value, or one of two bounds.</summary>
    /// <param name="engine">The engine to read.</param>
    /// <param name="from">The engine key to start at, without a timestamp suffix.</param>
    /// <param name="end">The engine key to stop at, or null for no bound.</param>
    /// <param name="now">Values that have expired by this timestamp count as deleted.</param>
    /// <param name="keysMax">The largest number of user keys to pass.</param>
    /// <param name="isCut">Whether a bound stopped the scan, so that more deleted keys may follow.</param>
    /// <returns>The range of the deleted keys, which is empty if the first key has a value or there is no key.</returns>
    public static VacantRange Walk(IStorageEngine engine, byte[] from, byte[]? end, Timestamp now, int keysMax, out bool isCut)
    {
        using IStorageIterator versions = engine.Scan(MvccKey.SpaceAround(from), new StorageScanOptions { BypassesCache = true });
        byte[] prefix = new byte[64];
        int prefixBytes = 0, keyCount = 0;
        Timestamp since = default;
        isCut = true;
        bool any = versions.Seek(from);
        while (any)
        {
            ReadOnlySpan<byte> key = versions.Key;
            if (end is not null && key.SequenceCompareTo(end) >= 0)
                return new VacantRange(from, end, since, keyCount);

            // The iterator is on the key's newest version.
            VersionHeader header = VersionHeader.Read(versions.Value, out _);
            if (header.IsPresentAt(now))
                break;
            if (keyCount == keysMax)
                return new VacantRange(from, key[..^MvccKey.SuffixBytes].ToArray(), since, keyCount);
            since = Timestamp.Later(since, header.IsDeleted ? MvccKey.ReadSuffix(key[^MvccKey.SuffixBytes..]) : header.Expiry);
            keyCount++;
            prefixBytes = key.Length - MvccKey.SuffixBytes;
            if (prefix.Length < key.Length)
                prefix = new byte[2 * key.Length];
            key.CopyTo(prefix);
            any = LeaveKey(versions, prefix, prefixBytes);
        }

        // End the range right after the last deleted key, not at the next value: new keys are often inserted in that gap.
        isCut = false;
        return new VacantRange(from, keyCount == 0 ? from : MvccKey.AfterAllVersions(prefix.AsSpan(0, prefixBytes)), since, keyCount);
    }

    private static bool LeaveKey(IStorageIterator versions, byte[] prefix, int prefixBytes)
    {
        for (int steps = 0; ; steps++)
        {
            if (steps == StepsBeforeSeek)
                return versions.Seek(MvccKey.AfterAllVersions(prefix.AsSpan(0, prefixBytes)));
            if (!versions.MoveNext())
                return false;
            ReadOnlySpan<byte> key = versions.Key;
            if (key.Length != prefixBytes + MvccKey.SuffixBytes || !key.StartsWith(prefix.AsSpan(0, prefixBytes)))
                return true;
        }
    }
}
