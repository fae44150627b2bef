using ShardForge.Storage;

namespace ShardForge.Transactions.Reads;

/// <summary>Merges a transaction's buffered writes into a scan of its snapshot (read-your-writes).</summary>
internal static class OwnWritesMerge
{
    /// <param name="stored">The snapshot's entries of the range, in scan direction and without a limit.</param>
    /// <param name="own">The buffered writes, in which a null value is a delete. Returned entries are copied.</param>
    /// <param name="range">The range to scan.</param>
    /// <param name="options">The direction and the limit.</param>
    public static async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> RunAsync(
        IAsyncEnumerable<KeyValuePair<byte[], byte[]>> stored, SortedMap own, PlacedRange range, ScanOptions options)
    {
        using IEnumerator<SortedMapEntry> writes = own.In(range.Keys, options.Reverse).Where(write => range.Contains(write.Key))
            .GetEnumerator();
        IAsyncEnumerator<KeyValuePair<byte[], byte[]>> entries = stored.GetAsyncEnumerator();
        await using (entries.ConfigureAwait(false))
        {
            bool hasWrite = false, hasEntry = false;
            int order = 0;      // the last step took the write if negative, the stored entry if positive, and both if zero
            for (long left = options.Limit ?? long.MaxValue; left > 0;)
            {
                if (order <= 0)
                    hasWrite = writes.MoveNext();
                if (order >= 0)
                    hasEntry = await entries.MoveNextAsync().ConfigureAwait(false);
                if (!hasWrite && !hasEntry)
                    break;
                order = !hasEntry ? -1 : !hasWrite ? 1
                    : writes.Current.Key.AsSpan().SequenceCompareTo(entries.Current.Key) * (options.Reverse ? -1 : 1);
                if (order <= 0 && writes.Current.Value is null)
                    continue;
                left--;
                yield return order > 0 ? entries.Current : new([.. writes.Current.Key], [.. writes.Current.Value!]);
            }
        }
    }
}
