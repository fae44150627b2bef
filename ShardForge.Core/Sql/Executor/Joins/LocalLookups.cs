using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>Runs the index lookups of a nested loop for many outer rows at once, in parallel, in this node's replicas.</summary>
/// <remarks>
/// Applies when: the inner side is one index range with pure expressions, and the transaction has not written the table.
/// Saves: opening a scan on each shard for each outer row, and the copies of its entries.
/// Correct because: the rows are read at the statement's snapshot, and come in the order in which single lookups give them.
/// Falls back when: a read would have to wait, an expression fails, or a lookup has too many entries. No row has been changed by then.
/// </remarks>
internal sealed class LocalLookups(TableScanNode scan, bool isOuter, MatchedRows matched, StatementRun run)
{
    /// <summary>Fewer lookups than this gain nothing from a batch.</summary>
    public const int CountMin = 8;

    // A thread gets lookups that are expected to read this many entries, and none if there are fewer than the minimum.
    private const int ThreadEntriesMin = 64, ThreadEntriesMax = 2_048, ThreadsMax = 4;

    // Until a batch has shown what the ranges hold, a few lookups run on the caller's thread.
    private const int FirstCount = 32;

    private double? _entriesPerLookup = scan.IsKeyLookup ? 1 : null;

    /// <summary>Joins the first outer rows, at most <paramref name="countMax"/> from <paramref name="first"/> on.</summary>
    /// <returns>The finished batches in order. If there are none, or the last is not complete, the rest needs the general path.</returns>
    public async ValueTask<List<LookupJoin>> JoinAsync(List<SqlValue[]> rows, int first, int countMax)
    {
        if (run.IsRowByRow || run.Store is not StoreView view || !scan.CanBeReadDirectly(view))
            return [];
        view.Instruments.Count(FastPaths.LocalLookups);
        int threadsMax = Math.Min(Environment.ProcessorCount, ThreadsMax);
        int count = Math.Min(countMax, _entriesPerLookup is { } each ? threadsMax * (int)Math.Max(ThreadEntriesMax / each, 1) : FirstCount);
        int threads = (int)Math.Clamp(count * (_entriesPerLookup ?? 0) / ThreadEntriesMin, 1, Math.Min(count, threadsMax));
        List<LookupJoin> batches = [];
        for (int i = 0; i < threads; i++)
        {
            (int from, int to) = (count * i / threads, count * (i + 1) / threads);
            batches.Add(new LookupJoin(scan, new BatchedLookup(scan, run), rows.GetRange(first + from, to - from), isOuter, matched, run));
        }

        Task others = Task.WhenAll(batches.Skip(1).Select(batch => Task.Run(() => batch.JoinLocally(view), CancellationToken.None)));
        try
        {
            batches[0].JoinLocally(view);
        }
        finally
        {
            await others.ConfigureAwait(false);
        }

        if (batches.FindIndex(static batch => !batch.IsComplete) is >= 0 and int last)
            batches.RemoveRange(last + 1, batches.Count - last - 1);
        _entriesPerLookup = batches[^1].IsComplete
            ? (scan.IsInOneShard ? 1 : CountMin) + ((double)batches.Sum(static batch => batch.Weight) / count) : ThreadEntriesMax / 2;
        return batches;
    }
}
