using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>
/// Finds the values of a replica whose expiry (TTL) has passed (R27). The search runs in bounded steps, and only when the earliest expiry
/// seen by the apply loop or by the previous search is due.
/// </summary>
/// <remarks>
/// There is no index by expiry: it would add a second entry to every write with a TTL, and a full scan to every split. Threads: the apply
/// loop reports expiries while one other thread searches.
/// </remarks>
internal sealed class ExpiredValues
{
    private ulong _earliest = ulong.MaxValue;
    private byte[]? _next;

    /// <summary>Starts over for an engine whose content is unknown. If it may hold expiring values, a search is due at once.</summary>
    /// <param name="hasExpiring">Whether a value with an expiry was ever written to the engine.</param>
    public void Reset(bool hasExpiring)
    {
        HasNoted = false;
        Interlocked.Exchange(ref _earliest, hasExpiring ? 0 : ulong.MaxValue);
        _next = null;
    }

    /// <summary>Whether an expiry has been recorded since the last reset.</summary>
    public bool HasNoted { get; private set; }

    /// <summary>Records that the engine holds a value that expires at this timestamp.</summary>
    public void Note(Timestamp expiry)
    {
        HasNoted = true;
        ulong earliest = Volatile.Read(ref _earliest);
        while (expiry.Value < earliest)
        {
            ulong seen = Interlocked.CompareExchange(ref _earliest, expiry.Value, earliest);
            if (seen == earliest)
                return;
            earliest = seen;
        }
    }

    /// <summary>Whether the engine may hold values with an expiry.</summary>
    public bool HasAny => _next is not null || Volatile.Read(ref _earliest) != ulong.MaxValue;

    /// <summary>Whether a search is in progress, or the earliest known expiry has passed.</summary>
    public bool IsDue(Timestamp now) => _next is not null || Volatile.Read(ref _earliest) <= now.Value;

    /// <summary>Runs the next step of the search, from the key at which the previous step stopped.</summary>
    /// <param name="engine">The engine to read.</param>
    /// <param name="now">Values that expire at or before this timestamp are returned.</param>
    /// <param name="entriesMax">The number of versions after which the step stops.</param>
    /// <param name="isHidden">Returns true for an engine key that belongs to another shard since a split.</param>
    /// <returns>The user keys whose newest version has expired, each with that version's commit timestamp.</returns>
    public List<(byte[] Key, Timestamp Commit)> Find(
        IStorageEngine engine, Timestamp now, int entriesMax, Func<ReadOnlySpan<byte>, bool> isHidden)
    {
        // Reset before reading the engine, so that expiries applied from now on are remembered for the next search.
        if (_next is null)
            Interlocked.Exchange(ref _earliest, ulong.MaxValue);
        List<(byte[] Key, Timestamp Commit)> expired = [];
        using SpaceCursor versions = new(engine, KeySpace.Version);
        byte[] last = new byte[64], userKey = [];
        int lastBytes = 0;
        bool any = _next is null ? versions.MoveNext() : versions.Seek(_next);
        for (int i = 0; any; i++, any = versions.MoveNext())
        {
            // Only the newest version of a key matters, and that version sorts first.
            ReadOnlySpan<byte> key = versions.Key, prefix = key[..^MvccKey.SuffixBytes];
            if (prefix.SequenceEqual(last.AsSpan(0, lastBytes)))
                continue;
            if (i >= entriesMax)
            {
                _next = prefix.ToArray();
                return expired;
            }

            if (last.Length < prefix.Length)
                last = new byte[2 * prefix.Length];
            prefix.CopyTo(last);
            lastBytes = prefix.Length;
            if (!VersionHeader.HasExpiry(versions.Value))
                continue;
            Timestamp expiry = VersionHeader.Read(versions.Value, out _).Expiry;
            if (isHidden(key))
                continue;
            if (expiry > now)
            {
                Note(expiry);
                continue;
            }

            if (userKey.Length < key.Length)
                userKey = new byte[2 * key.Length];
            if (MvccKey.TryReadVersion(key, userKey, out int userKeyBytes, out Timestamp commit))
                expired.Add((userKey[..userKeyBytes], commit));
        }

        _next = null;
        return expired;
    }
}
