using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Search;

/// <summary>Other ways to read the rows of a search, which are cheaper if what it looks for is common.</summary>
/// <remarks>
/// A plan serves all parameter values, so each execution chooses. In <c>words @@ $1 and owner = $2</c>, a rare word is best found in the
/// inverted index. For a word that every third row has, it is faster to check the owner's rows.
/// </remarks>
/// <param name="TableRows">The estimated number of rows in the table.</param>
/// <param name="Searches">The searches of other inverted indexes.</param>
/// <param name="Narrow">A scan whose index serves other conditions, or null.</param>
/// <param name="Ordered">A scan in the order of a top-N sort above, which can stop after N rows, or null.</param>
internal sealed record SearchAlternatives(
    double TableRows, InvertedScanNode[] Searches, SearchAlternatives.Scan? Narrow, SearchAlternatives.Scan? Ordered)
{
    // Of the rows that have all the tokens of a phrase or a pattern, only this share is expected to satisfy it.
    private const double InexactShare = 0.1;

    /// <summary>Returns the rows from a cheaper alternative, or null if the search is best.</summary>
    /// <param name="fraction">The estimated fraction of the table that the search would fetch.</param>
    /// <param name="isExact">Whether all these rows satisfy the conditions that the index serves.</param>
    /// <param name="stage">The stage that gets the rows, or null if they are read as they are.</param>
    /// <param name="run">The statement's execution state.</param>
    /// <param name="seed">The outer row.</param>
    public IAsyncEnumerable<List<SqlValue[]>>? TryRead(double fraction, bool isExact, RowStage? stage, StatementRun run, SqlValue[] seed)
    {
        (PlanNode? best, double least) = (null, CostOf(fraction));
        foreach (InvertedScanNode other in Searches)
            Consider(other, CostOf(other.EstimateFraction(run, seed)));
        if (Narrow is not null)
            Consider(Narrow.Node, Narrow.Cost);
        if (stage is TopNStage top && Ordered is not null && SortKey.AllMatch(top.Keys, Ordered.Node.Order))
        {
            // Matching rows are seldom spread evenly, so assume that twice the proportional share must be read.
            double matches = Ordered.Rows * fraction * (isExact ? 1 : InexactShare);
            if (CostModel.ScanOfAllShards + (Ordered.Cost * Math.Min(2 * top.Count / matches, 1)) < least)
                return TakeAsync(Ordered.Node.ReadAsync(run, seed), top.Count);
        }

        return stage is null ? best?.ReadAsync(run, seed) : best?.ReadThroughAsync(stage, run, seed);

        void Consider(PlanNode node, double cost) => (best, least) = cost < least ? (node, cost) : (best, least);
    }

    private double CostOf(double fraction) => CostModel.ScanOfAllShards + (TableRows * fraction * (1 + CostModel.KeyRead));

    private static async IAsyncEnumerable<List<SqlValue[]>> TakeAsync(IAsyncEnumerable<List<SqlValue[]>> batches, int count)
    {
        await foreach (List<SqlValue[]> rows in batches.ConfigureAwait(false))
        {
            count -= rows.Count;
            yield return rows;
            if (count <= 0)
                break;
        }
    }

    /// <summary>A scan with the cost of reading it to its end, and its rows without the conditions that the search serves.</summary>
    internal sealed record Scan(TableScanNode Node, double Cost, double Rows);
}
