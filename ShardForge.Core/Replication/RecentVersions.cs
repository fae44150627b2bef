using System.Numerics;

namespace ShardForge.Replication;

/// <summary>
/// An upper bound of each key's newest version, so that most writes need not read the engine to be above it (R06). Changed under the
/// replica's gate, read by any.
/// </summary>
/// <remarks>
/// One timestamp per bucket of keys, and one per bucket of indexes.
/// Invariant: every version of a key, applied or fixed, is at or below its bucket. It holds at the start,
/// because a new leader's fresh timestamp is above every M fixed before (R06: M passes the oracle's last by at most one; R10), and every M
/// fixed since is noted here.
/// </remarks>
internal sealed class RecentVersions
{
    // 8 KiB per led shard. Two keys that share a bucket cost one of them a look into the engine, if they are written at the same time.
    private const int BucketCount = 1024;

    private readonly ulong[] _buckets = new ulong[BucketCount];
    private readonly ulong[] _indexes = new ulong[IndexBuckets.Count];

    public void Start(Timestamp above)
    {
        Array.Fill(_buckets, above.Value);
        Array.Fill(_indexes, above.Value);
    }

    public Timestamp Bound(ulong keyHash) => new(Volatile.Read(ref _buckets[keyHash % BucketCount]));

    /// <summary>Of all keys in a range; <see cref="Timestamp.Max"/> unless it lies within one index of a table.</summary>
    public Timestamp Bound(KeyRange range) => IndexBuckets.Of(range) is { } bucket ? new(Volatile.Read(ref _indexes[bucket])) : Timestamp.Max;

    /// <summary>Of all keys in the indexes that a write concerns.</summary>
    public Timestamp BoundOfIndexes(RegisteredWrite write)
    {
        ulong bound = 0;
        for (ulong bits = write.Indexes; bits != 0; bits &= bits - 1)
            bound = Math.Max(bound, _indexes[BitOperations.TrailingZeroCount(bits)]);
        return new(bound);
    }

    public void Note(RegisteredWrite write, Timestamp version)
    {
        // Packed keys are not hashed, and so many would meet most buckets anyway.
        for (int i = 0; i < BucketCount && write.Request.Packed is not null; i++)
            Raise(ref _buckets[i], version);
        foreach (ulong hash in write.KeyHashes)
            Raise(ref _buckets[hash % BucketCount], version);
        for (ulong bits = write.Indexes; bits != 0; bits &= bits - 1)
            Raise(ref _indexes[BitOperations.TrailingZeroCount(bits)], version);
    }

    private static void Raise(ref ulong bucket, Timestamp version) => Volatile.Write(ref bucket, Math.Max(bucket, version.Value));
}
