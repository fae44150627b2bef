using System.Numerics;

namespace ShardForge.Replication.Leaders;

/// <summary>
/// Keeps an upper bound on each key's newest commit timestamp, so that most writes can choose a higher one without reading the engine
/// (R06). Changed under the replica's gate; any thread reads.
/// </summary>
/// <remarks>
/// There is one timestamp per hash bucket of keys, and one per bucket of indexes. Invariant: every version of a key, applied or fixed, is
/// at or below its bucket's timestamp. This holds initially because a new leader's fresh timestamp is above all that were fixed before
/// (R10; by R06, a commit timestamp exceeds the oracle's last by at most one). Every timestamp fixed since is recorded here.
/// </remarks>
internal sealed class RecentVersions
{
    // This takes 8 KiB per led shard. Concurrent writes of two keys in one bucket cost one of them an engine read.
    private const int BucketCount = 1024;

    private readonly ulong[] _buckets = new ulong[BucketCount];
    private readonly ulong[] _indexes = new ulong[IndexBuckets.Count];

    public void Start(Timestamp above)
    {
        Array.Fill(_buckets, above.Value);
        Array.Fill(_indexes, above.Value);
    }

    public Timestamp Bound(ulong keyHash) => new(Volatile.Read(ref _buckets[keyHash % BucketCount]));

    /// <summary>
    /// Returns the bound for all keys in a range, or <see cref="Timestamp.Max"/> unless the range lies within one index of a table.
    /// </summary>
    public Timestamp Bound(KeyRange range) => IndexBuckets.Of(range) is { } bucket ? new(Volatile.Read(ref _indexes[bucket])) : Timestamp.Max;

    /// <summary>Returns the bound for all keys of the indexes that a write touches, and so for all its keys of tables.</summary>
    public Timestamp BoundOfIndexes(RegisteredWrite write)
    {
        ulong bound = 0;
        for (ulong bits = write.Indexes; bits != 0; bits &= bits - 1)
            bound = Math.Max(bound, _indexes[BitOperations.TrailingZeroCount(bits)]);
        return new(bound);
    }

    public void Note(RegisteredWrite write, Timestamp version)
    {
        // The keys of a fill or of a step of publishing are not hashed. Raise all buckets, as so many keys would hit most of them anyway.
        bool raisesAll = write.Request is { IsPrepared: true, Writes.Length: > 1 };
        for (int i = 0; i < BucketCount && raisesAll; i++)
            Raise(ref _buckets[i], version);
        foreach (ulong hash in raisesAll ? [] : write.KeyHashes)
            Raise(ref _buckets[hash % BucketCount], version);
        for (ulong bits = write.Indexes; bits != 0; bits &= bits - 1)
            Raise(ref _indexes[BitOperations.TrailingZeroCount(bits)], version);
    }

    private static void Raise(ref ulong bucket, Timestamp version) => Volatile.Write(ref bucket, Math.Max(bucket, version.Value));
}
