namespace ShardForge.Replication;

/// <summary>Sorts the keys of tables into a few buckets, so that all keys of one index are in the same. Stateless.</summary>
/// <remarks>Such a key begins with the numbers of its table and its index, each with a byte that tells its length: <c>81 6C 81 01</c>,
/// <c>7E FD 82 80 01</c>. Keys of other name spaces are in no bucket.</remarks>
internal static class IndexBuckets
{
    public const int Count = 64;

    /// <returns>A bit for each bucket that a key is in.</returns>
    public static ulong Of(KeyWrite[] writes)
    {
        ulong buckets = 0;
        ReadOnlySpan<byte> head = [];
        foreach (ref readonly KeyWrite write in writes.AsSpan())
        {
            ReadOnlySpan<byte> key = write.Key.Span;
            if ((head.IsEmpty || !key.StartsWith(head)) && !(head = HeadOf(key)).IsEmpty)
                buckets |= 1UL << BucketOf(head);
        }

        return buckets;
    }

    /// <summary>The same of keys in ascending order, which are mostly of one index.</summary>
    public static ulong Of(PackedWrites writes) =>
        HeadOf(writes.Read(0, out _)) is { IsEmpty: false } head && writes.Read(writes.Count - 1, out _).StartsWith(head)
            ? 1UL << BucketOf(head) : Of(writes.Unpack());

    /// <returns>Null: the range is not within one index.</returns>
    public static int? Of(KeyRange range) =>
        HeadOf(range.Start.Span) is { IsEmpty: false } head && range.HasEnd
        && range.End.Span.SequenceCompareTo(KeyRange.Prefix(range.Start[..head.Length]).End.Span) <= 0 ? BucketOf(head) : null;

    // Rows, whose index has the number 1, share no bucket with other entries: an index that is being filled does not make its table look
    // changed.
    private static int BucketOf(ReadOnlySpan<byte> head) => (2 * (int)(KeyComparer.Hash(head) % (Count / 2))) + (head is [.., 0x81, 1] ? 0 : 1);

    // Up to the end of the second number; empty: the key has none.
    private static ReadOnlySpan<byte> HeadOf(ReadOnlySpan<byte> key)
    {
        if (NamespaceKey.NamespaceOf(key) != KeyNamespace.Tables)
            return [];
        int end = NamespaceKey.HeadBytes;
        for (int number = 0; number < 2; number++)
            end += end >= key.Length ? 1 : key[end] >= 0x80 ? 1 + key[end] - 0x80 : 0x80 - key[end];
        return end <= key.Length ? key[..end] : [];
    }
}
