using ShardForge.Mvcc;
using ShardForge.Replication.Leaders;

namespace ShardForge.Replication.Reads;

/// <summary>Caches the last version read of one key, which stays valid while <see cref="RecentVersions"/> shows no newer write.</summary>
/// <remarks>Thread-safe. All callers get the same array and must not change it.</remarks>
internal sealed class KnownVersion(byte[] key)
{
    private readonly ulong _hash = KeyComparer.Hash(key);
    private volatile Reading? _last;

    public byte[] Key => key;

    /// <summary>
    /// Returns the cached value if it is still current. Call this only after checking that the key has no registered write and no lock, so
    /// that the bound covers all earlier writes.
    /// </summary>
    public bool TryGet(LeaderState leader, Timestamp readAt, out byte[]? value)
    {
        Reading? last = _last;
        value = last?.Value;
        return last?.Bounds == leader.Recent && last.Written <= readAt && leader.Recent.Bound(_hash) <= last.UpTo;
    }

    /// <summary>Caches a version from a read that saw every version at or below <paramref name="upTo"/>.</summary>
    public void Keep(LeaderState leader, VersionRead version, Timestamp upTo) =>
        _last = new Reading(leader.Recent, version.Value, version.Timestamp, upTo);

    private sealed record Reading(RecentVersions Bounds, byte[]? Value, Timestamp Written, Timestamp UpTo);
}
