using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Leaders;

/// <summary>Hashes table keys into a few buckets, so that all keys of one index share a bucket. Stateless.</summary>
/// <remarks>
/// A table key starts with the numbers of its table and its index, each preceded by a byte that encodes its length: <c>81 6C 81 01</c>,
/// <c>7E FD 82 80 01</c>. Keys of other namespaces have no bucket.
/// </remarks>
internal static class IndexBuckets
{
    public const int Count = 64;

    /// <returns>A bit mask of the buckets of the written keys.</returns>
    public static ulong Of(WriteRun writes)
    {
        ulong buckets = 0;
        ReadOnlySpan<byte> head = [];
        for (int i = 0; i < writes.Length; i++)
        {
            ReadOnlySpan<byte> key = writes.KeyAt(i);
            if ((head.IsEmpty || !key.StartsWith(head)) && NamespaceKey.NamespaceOf(key) == KeyNamespace.Tables)
                buckets |= 1UL << BucketOf(head = HeadOf(key));
        }

        return buckets;
    }

    /// <returns>The range's bucket, or null if the range is not within one index.</returns>
    public static int? Of(KeyRange range) =>
        HeadOf(range.Start.Span) is { IsEmpty: false } head && range.HasEnd
        && range.End.Span.SequenceCompareTo(KeyRange.Prefix(range.Start[..head.Length]).End.Span) <= 0 ? BucketOf(head) : null;

    // Rows (index number 1) never share a bucket with secondary index entries, so filling an index does not make its table look changed.
    private static int BucketOf(ReadOnlySpan<byte> head) => (2 * (int)(KeyComparer.Hash(head) % (Count / 2))) + (head is [.., 0x81, 1] ? 0 : 1);

    /// <summary>Returns the key's prefix through the index number, or an empty span if it has none.</summary>
    public static ReadOnlySpan<byte> HeadOf(ReadOnlySpan<byte> key)
    {
        if (NamespaceKey.NamespaceOf(key) != KeyNamespace.Tables)
            return [];
        int end = NamespaceKey.HeadBytes;
        for (int number = 0; number < 2; number++)
            end += end >= key.Length ? 1 : key[end] >= 0x80 ? 1 + key[end] - 0x80 : 0x80 - key[end];
        return end <= key.Length ? key[..end] : [];
    }
}
