using System.Buffers;
using ShardForge.Replication.Reads;
using ShardForge.Routing;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Pushdown;

/// <summary>
/// Table scans that switch to pushdown, sending a <see cref="PushdownProgram"/> to the shards, once the range has proved to be large.
/// </summary>
/// <remarks>A small range therefore needs no extra threads, and its rows come in key order, as users tend to expect.</remarks>
internal static class PushdownScans
{
    /// <summary>The number of rows that are read in key order before pushdown starts.</summary>
    public const int FirstRows = 1_024;

    private static readonly ScanOptions s_first = new() { Limit = FirstRows }, s_all = new();

    /// <summary>Scans a range, and returns the output of the program's stage.</summary>
    /// <remarks>A range that <paramref name="isLarge"/> is pushed down at once if its first rows would cost a round trip.</remarks>
    public static async IAsyncEnumerable<List<SqlValue[]>> RunAsync(
        PushdownProgram program, PlacedRange range, UsageKey scanned, BatchedLookup? ahead, bool isLarge)
    {
        StatementRun run = program.Run;
        IRowStore store = program.Stage is { Reduces: true } ? run.Store.ForAllOf(range) : run.Store;
        store = store.Freeze() ?? store;
        bool mayCompute = range.Slots is { Count: > 1 } && store.TryPushDown(range, program, run.Cancellation) is not null;
        PushdownProgram.Page page = new(program);
        IAsyncEnumerable<IScanResult>? rest = null;
        long count = 0;
        ScanOptions options = mayCompute ? s_first : s_all;
        if (isLarge && mayCompute && ahead is null && store is StoreView view && view.Reads.IsForLookup(range))
        {
            rest = store.TryPushDown(range, program.WithConstants(), run.Cancellation);
        }
        else if (ahead is null && FirstPage.TryRead(program, store, range) is { } first)
        {
            await run.YieldIfDue(first.Page.Count);
            run.Work += count = first.Page.Count;
            run.Tally?.Of(scanned).RowsRead += count;
            await foreach (List<SqlValue[]> rows in first.Page.FinishAsync().ConfigureAwait(false))
                yield return rows;
            if (first.Rest is not { } unread)
                yield break;
            (range, options) = (range with { Keys = unread }, mayCompute ? new ScanOptions { Limit = FirstRows - (int)count } : s_all);
        }

        await foreach ((byte[] key, byte[] value) in (rest is not null ? AsyncEnumerable.Empty<KeyValuePair<byte[], byte[]>>()
            : ahead?.TryScan(store, range, options) ?? store.ScanAsync(range, options, run.Cancellation)).ConfigureAwait(false))
        {
            await run.YieldIfDue(1);
            run.Work++;
            run.Tally?.Of(scanned).RowsRead += 1;
            page.Add(key, value);
            if (mayCompute && ++count == FirstRows)
                rest = store.TryPushDown(range.After(key), program.WithConstants(), run.Cancellation);
            if (!page.IsFull)
                continue;
            await foreach (List<SqlValue[]> rows in page.FinishAsync().ConfigureAwait(false))
                yield return rows;
            page = new(program);
        }

        Invariant.Require(count < FirstRows || rest is not null);
        await foreach (List<SqlValue[]> rows in page.FinishAsync().ConfigureAwait(false))
            yield return rows;
        if (rest is null)
            yield break;
        store.Instruments.Count(FastPaths.Pushdown);
        await foreach (PushdownProgram.Page result in rest.Cast<PushdownProgram.Page>().ConfigureAwait(false))
        {
            run.Work += result.Count;
            run.Tally?.Of(scanned).RowsRead += result.Count + result.RemoteCount;
            await foreach (List<SqlValue[]> rows in result.FinishAsync().ConfigureAwait(false))
            {
                await run.YieldIfDue(rows.Count);
                yield return rows;
            }
        }
    }

    /// <summary>Merges the entries that pass a filter-only program back into key order.</summary>
    public static async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> InKeyOrderAsync(
        IAsyncEnumerable<IScanResult> results, StatementRun run, UsageKey scanned)
    {
        PriorityQueue<byte[], byte[]> waiting = new(ByteOrder.Instance);
        await foreach (PushdownProgram.Page page in results.Cast<PushdownProgram.Page>().ConfigureAwait(false))
        {
            int before = waiting.Count;
            foreach (SqlValue[] entry in page.TakeRows().SelectMany(static rows => rows))
                waiting.Enqueue(entry[1].Bytes, entry[0].Bytes);

            // The scan counts the entries that have passed the filter when it decodes them.
            run.Tally?.Of(scanned).RowsRead += page.Count + page.RemoteCount - (waiting.Count - before);
            while (waiting.TryPeek(out _, out byte[]? key) && (page.Rest is not { } rest || key.AsSpan().SequenceCompareTo(rest.Span) < 0))
                yield return new(key, waiting.Dequeue());
        }
    }

    /// <summary>The start of a range, read from this node's replicas straight into the program, without a copy of each entry.</summary>
    private sealed class FirstPage(PushdownProgram.Page page) : IScanResult
    {
        private readonly ArrayBufferWriter<byte> _lastKey = new(initialCapacity: 32);

        public PushdownProgram.Page Page => page;

        /// <summary>The keys that may have more entries, or null if the range has ended.</summary>
        public KeyRange? Rest { get; private set; }

        // The caller reads the last of the first rows itself, and decides there whether to push the rest down.
        public bool IsFull => page.IsFull || page.Count == FirstRows - 1;

        /// <returns>Null if the read would have to wait, or the transaction sees other rows than the replicas have.</returns>
        public static FirstPage? TryRead(PushdownProgram program, IRowStore store, PlacedRange range)
        {
            if (store is not StoreView view || range.Keys.IsEmpty || !view.CanBeReadDirectly(range.Keys))
                return null;
            FirstPage first = new(new PushdownProgram.Page(program));
            if (!view.Reads.TryScan(range, view.ReadAt, reverse: false, first, out bool hasMore))
                return null;
            first.Rest = hasMore ? MergedScan.RangeAfter(range.Keys, first._lastKey.WrittenSpan.ToArray(), reverse: false) : null;
            return first;
        }

        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            page.Add(key, value);
            _lastKey.ResetWrittenCount();
            _lastKey.Write(key);
        }
    }
}
