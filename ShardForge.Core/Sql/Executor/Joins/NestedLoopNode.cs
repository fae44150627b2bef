using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Executor.Search;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>
/// A nested loop join: runs the right side for each left row, with that row as its seed. This also implements index lookups and LATERAL.
/// </summary>
/// <remarks>If <paramref name="isOuter"/> is true, unmatched left rows are returned with NULLs on the right.</remarks>
internal sealed class NestedLoopNode(PlanNode left, PlanNode right, bool isOuter) : PlanNode
{
    private bool? _drawsNumbers;

    /// <summary>Whether the left side returns at most one row, so that the join's rows are simply those of the right side.</summary>
    public bool RunsOnce { get; init; }

    public MatchedRows Matched { get; init; }

    public override IReadOnlyList<PlanNode> Inputs => [left, right];

    private LookupPrefetcher Prefetcher => field ??= new([(right, Matched != MatchedRows.All)]);

    // A consumer that stops early must not cause calls for rows that it never sees, such as an advisory lock under a LIMIT.
    private int BatchRowsMin => field > 0 ? field : field = right.AndAllBelow().Any(static node => node.RunsRowByRow) ? 1 : BatchRowsMax;

    private bool DrawsNumbers => _drawsNumbers ??= right.AndAllBelow().Any(static node => node is SequenceNode or NextValueNode);

    private TableScanNode? Batchable => (right is AdaptiveLookupNode ? right.Inputs[0] : right) is TableScanNode { CanBeBatched: true } scan
        && (scan.PushedLimit.Limit is null || Matched != MatchedRows.All) ? scan : null;

    public override IEnumerable<BoundExpression?> Reads => [];

    public override string Describe() => Matched switch
    {
        MatchedRows.First => "Nested Loop Semi Join",
        MatchedRows.None => "Nested Loop Anti Join",
        _ => isOuter ? "Nested Loop Left Join" : "Nested Loop",
    };

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        RunsOnce ? ReadOnceAsync(run, seed) : JoinAsync(left.ReadAsync(run, seed), isInAnyOrder: false, run);

    // The batches are passed on as they come. Filling them would make the right side read far beyond a limit above.
    private async IAsyncEnumerable<List<SqlValue[]>> ReadOnceAsync(StatementRun run, SqlValue[] seed)
    {
        await foreach (List<SqlValue[]> outer in left.ReadAsync(run, seed).ConfigureAwait(false))
        {
            Invariant.Check(outer.Count <= 1 && !isOuter);
            if (outer.Count == 0)
                continue;
            await foreach (List<SqlValue[]> rows in right.ReadAsync(run, outer[0]).ConfigureAwait(false))
                yield return rows;
        }
    }

    // A search of an inverted index ranks in the shards also if its query comes from the outer row: "from t, to_tsquery($1) q".
    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        RunsOnce || (right is InvertedScanNode && stage is TopNStage && !isOuter && Matched == MatchedRows.All)
        ? left.ReadAsync(run, seed).SelectMany(static rows => rows).SelectMany((row, index) =>
        {
            Invariant.Check((index == 0 || !RunsOnce) && !isOuter);
            return right.ReadThroughAsync(stage, run, row);
        })
        : stage.ApplyAsync(JoinAsync(left.ReadInAnyOrderAsync(run, seed), isInAnyOrder: true, run), run);

    /// <summary>Joins the outer rows as far as <see cref="LocalLookups"/> can, and removes those from the list.</summary>
    private async IAsyncEnumerable<List<SqlValue[]>> JoinLocallyAsync(
        LocalLookups local, List<SqlValue[]> rows, bool isInAnyOrder, StatementRun run)
    {
        AdaptiveLookupNode? lookup = right as AdaptiveLookupNode;
        int done = 0;
        for (bool goesOn = true; goesOn && Math.Min(rows.Count - done, lookup?.DirectRunsLeft(run, isInAnyOrder) ?? int.MaxValue)
            is > 0 and long countMax;)
        {
            List<LookupJoin> batches = await local.JoinAsync(rows, done, (int)countMax).ConfigureAwait(false);
            goesOn = batches is [.., { IsComplete: true }];
            foreach (LookupJoin batch in batches)
            {
                double before = run.Work;
                Batchable!.Count(batch, run);
                lookup?.Count(batch, run.Work - before, run, isInAnyOrder);
                done += batch.Count;
                await run.YieldIfDue(batch.Count + batch.RowsRead);
                for (int first = 0; first < batch.Joined.Count; first += BatchRowsMax)
                    yield return batch.Joined.GetRange(first, Math.Min(BatchRowsMax, batch.Joined.Count - first));
            }
        }

        rows.RemoveRange(0, done);
    }

    private async IAsyncEnumerable<List<SqlValue[]>> JoinAsync(
        IAsyncEnumerable<List<SqlValue[]>> outer, bool isInAnyOrder, StatementRun run)
    {
        LocalLookups? local = null;
        int batchRowsMin = run.IsRowByRow && DrawsNumbers ? 1 : BatchRowsMin;
        await foreach (List<SqlValue[]> rows in outer.ConfigureAwait(false))
        {
            if (rows.Count >= LocalLookups.CountMin && run.FastPaths.HasAny(FastPaths.LocalLookups) && Batchable is { } scan)
            {
                local ??= new LocalLookups(scan, isOuter, Matched, run);
                await foreach (List<SqlValue[]> some in JoinLocallyAsync(local, rows, isInAnyOrder, run).ConfigureAwait(false))
                    yield return some;
                if (rows.Count == 0)
                    continue;
            }

            if (right is TableScanNode { IsKeyLookup: true } table && table.FindOldRows(run) is null
                && await new LookupJoin(table, table.KeyBatchIn(run), rows, isOuter, Matched, run).JoinByKeysAsync().ConfigureAwait(false)
                    is { } found)
            {
                if (found.Count > 0)
                    yield return found;
                continue;
            }

            List<SqlValue[]> joined = [];
            int window = rows.Count > 1 ? BatchedLookup.WindowOf(run) : 0;
            for (int at = 0; at < rows.Count; at++)
            {
                SqlValue[] row = rows[at];
                await run.YieldIfDue();
                if (window > 0 && at % window == 0)
                    await Prefetcher.PrefetchAsync(rows, at, window, run).ConfigureAwait(false);
                int? before = joined.Count;     // null once a batch with matches has been returned
                AdaptiveLookupNode? lookup = right as AdaptiveLookupNode;
                if (!right.TryAddRow(run, row, joined)
                    && lookup?.TryAddMatches(run, row, isInAnyOrder, stopsAtFirst: Matched != MatchedRows.All, joined) != true)
                {
                    IAsyncEnumerable<List<SqlValue[]>> inner =
                        isInAnyOrder && lookup is not null && Matched == MatchedRows.All
                            ? right.ReadInAnyOrderAsync(run, row) : right.ReadAsync(run, row);
                    await foreach (List<SqlValue[]> matches in inner.ConfigureAwait(false))
                    {
                        if (Matched != MatchedRows.All && matches.Count > 0)
                        {
                            joined.Add(matches[0]);
                            break;
                        }

                        joined.AddRange(matches);
                        if (joined.Count < (run.HasMetLargeValues ? 1 : batchRowsMin))
                            continue;
                        yield return joined;
                        (joined, before) = ([], null);
                    }
                }

                if (isOuter && joined.Count == before)
                    joined.Add(row);
                else if (Matched == MatchedRows.None)
                    joined.RemoveAt(joined.Count - 1);
                if (joined.Count < batchRowsMin)
                    continue;
                yield return joined;
                joined = [];
            }

            if (joined.Count > 0)
                yield return joined;
        }
    }
}
