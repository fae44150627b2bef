using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary><c>catalog_result</c>: the fast path for the queries on <c>pg_catalog</c> with which a driver loads its types.</summary>
/// <remarks>
/// <para>Applies when: the query has no parameters, reads only system relations whose rows depend on the catalog alone, and has only
/// immutable expressions. Its plan is reused from the cache, and has run to its end on the same catalog.</para>
/// <para>Saves: the whole execution, which costs in proportion to the catalog. The plan keeps its rows.</para>
/// <para>Correct because: a catalog image never changes, and privileges are checked when the statement is planned.</para>
/// <para>Falls back when: the catalog has changed, or the result has more than 128 KiB.</para>
/// </remarks>
internal sealed class CatalogResult(ICatalogScan scan)
{
    private const int BytesMax = 128 * 1024;

    private volatile Kept? _kept;

    /// <summary>Returns the place for a plan's rows, or null if they may differ between executions.</summary>
    public static CatalogResult? For(StatementPlan plan, PlanContext context)
    {
        if (context is not { ReadsSystemRelation: true, CalledRoutines: [], Parameters.Variables: null }
            || plan is not { IsReusable: true, Writes: false, ParameterTypes: [] })
            return null;
        PlanNode[] nodes = [.. plan.Rows.Node.AndAllBelow()];
        return Array.TrueForAll(nodes, IsRepeatable) && !plan.Rows.Node.MayReadSettings()
            && plan.Rows.Columns.All(static column => VolatilityCheck.IsImmutable(column.Value))
            && nodes.OfType<ICatalogScan>().FirstOrDefault() is { } first ? new(first) : null;
    }

    /// <summary>Returns the kept rows, or else those of <paramref name="computed"/>.</summary>
    public async IAsyncEnumerable<List<SqlValue[]>> ReadAsync(IAsyncEnumerable<List<SqlValue[]>> computed, StatementRun run)
    {
        CatalogImage catalog = scan.CatalogOf(run);
        if (_kept is { } kept && kept.Catalog.TryGetTarget(out CatalogImage? then) && ReferenceEquals(then, catalog))
        {
            await run.DisposeAsync().ConfigureAwait(false);
            run.Store.Instruments.Count(FastPaths.CatalogResult);
            foreach (List<SqlValue[]> rows in PlanNode.InBatches(kept.Rows.Select(Copy), run))
                yield return rows;
            yield break;
        }

        (List<SqlValue[]> all, long bytes) = ([], 0);
        await foreach (List<SqlValue[]> rows in computed.ConfigureAwait(false))
        {
            if (bytes <= BytesMax && (bytes += rows.Sum(static row => StatementMemory.SizeOf(row))) <= BytesMax)
                all.AddRange(rows.Select(Copy));
            yield return rows;
        }

        _kept = bytes <= BytesMax ? new(new(catalog), all) : null;
    }

    // The consumer owns the rows that it gets.
    private static SqlValue[] Copy(SqlValue[] row) => [.. row];

    private static bool IsRepeatable(PlanNode node) => node is ICatalogScan { DependsOnlyOnCatalog: true } or FilterNode or ProjectNode
        or SortNode or LimitNode or DistinctNode or SubqueryNode or SubqueryScanNode or SingleRowNode or NestedLoopNode or HashJoinNode
        or AdaptiveLookupNode;

    private sealed record Kept(WeakReference<CatalogImage> Catalog, List<SqlValue[]> Rows);
}
