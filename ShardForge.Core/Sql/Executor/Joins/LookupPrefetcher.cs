using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>
/// Batches the index lookups of a plan that runs for each outer row, such as the inner side of a nested loop or a correlated subquery.
/// </summary>
/// <remarks>
/// The plan still runs one row at a time. Before a window of outer rows, each of its scans is told about those rows, and reads ahead for
/// all of them at once (<see cref="BatchedLookup"/>). A scan whose range depends on another inner table finds NULL there, and so reads
/// nothing ahead.
/// </remarks>
internal sealed class LookupPrefetcher
{
    private const int ExistenceEntriesMax = 16;

    private readonly List<(TableScanNode Scan, AdaptiveLookupNode? Around, int EntriesMax)> _lookups = [];

    /// <summary>Finds the scans of the plans. A plan that only tests for a row is expected to need few entries.</summary>
    public LookupPrefetcher(IEnumerable<(PlanNode Plan, bool TestsExistence)> plans)
    {
        HashSet<PlanNode> seen = [];
        foreach ((PlanNode plan, bool testsExistence) in plans)
        {
            for (Stack<(PlanNode Node, AdaptiveLookupNode? Around)> open = new([(plan, null)]); open.Count > 0;)
            {
                // A materialized CTE does not depend on the outer row, and an operator that does not report its reads may lock or write.
                (PlanNode node, AdaptiveLookupNode? around) = open.Pop();
                if (node is CteScanNode || node.Reads is null || !seen.Add(node))
                    continue;
                if (node is TableScanNode { CanPrefetch: true } scan)
                    _lookups.Add((scan, around, testsExistence ? ExistenceEntriesMax : BatchedLookup.EntriesMax));
                foreach (PlanNode input in node is AdaptiveLookupNode ? node.Inputs.Take(1) : node.Inputs)
                    open.Push((input, around ?? node as AdaptiveLookupNode));
            }
        }
    }

    public async ValueTask PrefetchAsync(List<SqlValue[]> rows, int first, int count, StatementRun run)
    {
        foreach ((TableScanNode scan, AdaptiveLookupNode? around, int entriesMax) in _lookups)
        {
            if (around?.IsHashed(run) != true)
                await scan.PrefetchAsync(rows.GetRange(first, Math.Min(count, rows.Count - first)), entriesMax, run).ConfigureAwait(false);
        }
    }
}
