namespace ShardForge.Replication;

/// <summary><c>highestRead</c> for single keys, as if each bucket of them were a shard of its own. Guarded by the replica's gate.</summary>
/// <remarks>Locks and validations read at the oracle's last timestamp. Counted for the whole shard, each of them would send every write
/// that validates, and is open at that moment, to the oracle once more (R06, R16). Two keys that share a bucket cost that at worst.
/// </remarks>
internal sealed class KeyReads
{
    private const int BucketCount = 512;

    private Timestamp[]? _buckets;
    private Timestamp _highest;

    public void Raise(ReadOnlySpan<byte> key, Timestamp readAt)
    {
        ref Timestamp bucket = ref (_buckets ??= new Timestamp[BucketCount])[KeyComparer.Hash(key) % BucketCount];
        (bucket, _highest) = (Timestamp.Later(bucket, readAt), Timestamp.Later(_highest, readAt));
    }

    /// <summary>The lowest timestamp from a given one on that is above every read of the write's keys.</summary>
    public Timestamp Above(RegisteredWrite write, Timestamp from)
    {
        for (int i = 0; i < write.KeyHashes.Length && _buckets is not null && from <= _highest; i++)
            from = Timestamp.Later(from, _buckets[write.KeyHashes[i] % BucketCount].Next);
        return from;
    }
}
