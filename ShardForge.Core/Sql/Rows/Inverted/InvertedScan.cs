using System.Runtime.CompilerServices;
using ShardForge.Common;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>Searches an inverted index from the session's node, through a transaction's view.</summary>
/// <remarks>
/// This is the general path. The view merges in the transaction's own entries, and a serializable one notes the parts of the posting lists
/// and the rows that were read. They decide the result, so validating them covers the search.
/// </remarks>
internal static class InvertedScan
{
    private const int BlockMin = 128, FirstBatchRows = 16, BatchRowsMax = 256, BatchBytesMax = 1024 * 1024;

    /// <summary>Returns the stored rows that satisfy a query, in key order.</summary>
    public static async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> RunAsync(
        IRowStore store, InvertedLayout layout, TokenQuery query, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        PostingMerge merge = new(query, layout.Head, layout.RowHead.Length, layout.RowHead, BlockMin, cancellationToken);
        List<byte[]> keys = [];
        TimeSlice turn = new(unwatchedSteps: 64);
        long batchRows = FirstBatchRows;
        for (MergeOutcome outcome = MergeOutcome.Moved; outcome != MergeOutcome.End;)
        {
            cancellationToken.ThrowIfCancellationRequested();
            await turn.YieldIfOver();
            outcome = merge.Step();
            if (outcome == MergeOutcome.Starved)
                await LoadAsync(merge, layout.Home, store, cancellationToken).ConfigureAwait(false);
            if (outcome == MergeOutcome.Match)
            {
                keys.Add(merge.RowKey.ToArray());
                merge.Pass();
            }

            if (keys.Count < (outcome == MergeOutcome.End ? 1 : batchRows))
                continue;
            byte[]?[] values = await store.GetManyAsync(keys.ConvertAll(static key => (ReadOnlyMemory<byte>)key), cancellationToken)
                .ConfigureAwait(false);
            long bytes = 1;
            for (int i = 0; i < values.Length; i++)
            {
                if (values[i] is not { } value)
                    continue;
                bytes += value.Length;
                yield return new(keys[i], value);
            }

            batchRows = Math.Clamp((long)BatchBytesMax * keys.Count / bytes, 1, Math.Min(4 * batchRows, BatchRowsMax));
            keys.Clear();
        }
    }

    /// <summary>Returns the keys of the rows that satisfy a query, or null if there are too many. It reads only posting lists.</summary>
    public static async ValueTask<List<byte[]>?> TryFindKeysAsync(
        IRowStore store, InvertedLayout layout, TokenQuery query, long countMax, CancellationToken cancellationToken)
    {
        List<byte[]> keys = [];
        PostingMerge merge = new(query, layout.Head, layout.RowHead.Length, layout.RowHead, BlockMin, cancellationToken);
        TimeSlice turn = new(unwatchedSteps: 64);
        for (MergeOutcome outcome; keys.Count <= countMax && (outcome = merge.Step()) != MergeOutcome.End;)
        {
            cancellationToken.ThrowIfCancellationRequested();
            await turn.YieldIfOver();
            if (outcome == MergeOutcome.Starved)
                await LoadAsync(merge, layout.Home, store, cancellationToken).ConfigureAwait(false);
            if (outcome != MergeOutcome.Match)
                continue;
            keys.Add(merge.RowKey.ToArray());
            merge.Pass();
        }

        return keys.Count <= countMax ? keys : null;
    }

    private static async ValueTask LoadAsync(PostingMerge merge, SlotRange home, IRowStore store, CancellationToken cancellationToken)
    {
        foreach (PostingList list in merge.Starved)
        {
            PlacedRange range = new(list.BeginBlock(merge.Row), home);
            await foreach ((byte[] key, byte[] value) in
                store.ScanAsync(range, new ScanOptions { Limit = list.Wanted }, cancellationToken).ConfigureAwait(false))
            {
                list.Add(key, value);
                if (list is { Wanted: null, IsFull: true })
                    break;
            }

            list.EndBlock();
        }
    }
}
