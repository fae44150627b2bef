using ShardForge.Storage;

namespace ShardForge.Transactions;

/// <summary>Lays the own writes of a transaction over a scan of its snapshot.</summary>
internal static class OwnWritesMerge
{
    /// <param name="stored">The snapshot's entries of the range, in the direction of the scan and without a limit.</param>
    /// <param name="own">All writes; a null value deletes. Those that are shown are copied.</param>
    /// <param name="range">What is scanned.</param>
    /// <param name="options">Direction and limit.</param>
    public static async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> RunAsync(
        IAsyncEnumerable<KeyValuePair<byte[], byte[]>> stored, SortedMap own, PlacedRange range, ScanOptions options)
    {
        using IEnumerator<SortedMapEntry> writes = own.In(range.Keys, options.Reverse).Where(write => range.Contains(write.Key))
            .GetEnumerator();
        IAsyncEnumerator<KeyValuePair<byte[], byte[]>> entries = stored.GetAsyncEnumerator();
        await using (entries.ConfigureAwait(false))
        {
            bool hasWrite = false, hasEntry = false;
            int order = 0;      // of the last step: below zero it took the write, above zero the entry, at zero both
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
