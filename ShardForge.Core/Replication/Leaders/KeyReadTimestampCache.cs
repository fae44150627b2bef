namespace ShardForge.Replication.Leaders;

/// <summary>
/// A timestamp cache for single keys: the highest read timestamp (<c>highestRead</c>) per hash bucket. Guarded by the replica's gate.
/// </summary>
/// <remarks>
/// Locking reads and validations read at the oracle's latest timestamp. If they raised <c>highestRead</c> for the whole shard, every
/// concurrent validating write would need a second oracle request (R06, R16). With buckets, only keys that collide pay that cost.
/// </remarks>
internal sealed class KeyReadTimestampCache
{
    private const int BucketCount = 512;

    private Timestamp[]? _buckets;
    private Timestamp _highest;

    public void Raise(ReadOnlySpan<byte> key, Timestamp readAt)
    {
        ref Timestamp bucket = ref (_buckets ??= new Timestamp[BucketCount])[KeyComparer.Hash(key) % BucketCount];
        (bucket, _highest) = (Timestamp.Later(bucket, readAt), Timestamp.Later(_highest, readAt));
    }

    /// <summary>Returns the lowest timestamp, at least <paramref name="from"/>, that is above every read of the write's keys.</summary>
    public Timestamp Above(RegisteredWrite write, Timestamp from)
    {
        for (int i = 0; i < write.KeyHashes.Length && _buckets is not null && from <= _highest; i++)
            from = Timestamp.Later(from, _buckets[write.KeyHashes[i] % BucketCount].Next);
        return from;
    }
}
