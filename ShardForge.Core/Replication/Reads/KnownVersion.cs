using ShardForge.Mvcc;

namespace ShardForge.Replication.Reads;

/// <summary>The version of one key that was read last, for as long as <see cref="RecentVersions"/> shows no newer one.</summary>
/// <remarks>Safe for concurrent use. All callers get the same array, and nobody changes it.</remarks>
internal sealed class KnownVersion(byte[] key)
{
    private readonly ulong _hash = KeyComparer.Hash(key);
    private volatile Reading? _last;

    public byte[] Key => key;

    /// <summary>Asked once no write is registered on the key and no lock is in the way: the bound counts all writes before.</summary>
    public bool TryGet(LeaderState leader, Timestamp readAt, out byte[]? value)
    {
        Reading? last = _last;
        value = last?.Value;
        return last?.Bounds == leader.Recent && last.Written <= readAt && leader.Recent.Bound(_hash) <= last.UpTo;
    }

    /// <summary><paramref name="upTo"/>: the read has seen every version at or below it.</summary>
    public void Keep(LeaderState leader, VersionRead version, Timestamp upTo) =>
        _last = new Reading(leader.Recent, version.Value, version.Timestamp, upTo);

    private sealed record Reading(RecentVersions Bounds, byte[]? Value, Timestamp Written, Timestamp UpTo);
}
