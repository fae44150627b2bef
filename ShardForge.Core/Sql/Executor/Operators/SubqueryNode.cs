using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>
/// Evaluates subqueries for each input row, and stores the results in their slots. An uncorrelated subquery runs once, when the first row
/// needs it.
/// </summary>
internal sealed class SubqueryNode(PlanNode input, IReadOnlyList<Subquery> queries) : PlanNode
{
    private const int RowsBeforeKeeping = 8;

    // A consumer that stops early must not cause calls for rows that it never sees, such as an advisory lock in WHERE under a LIMIT.
    private readonly bool _isRowByRow = queries.Any(static query => query.Query.Node.RunsRowByRow
        || (query.Query is { IsCorrelated: true, HasSideEffects: true }
            && query.Query.Node.AndAllBelow().Any(static node => node.RunsRowByRow)));

    /// <summary>The sequences that each row calls, if those calls are all that the operator does.</summary>
    public uint[] NextValues { get; } = SequenceBatch.FindCalls(queries);

    public override IReadOnlyList<PlanNode> Inputs => [input, .. queries.Select(static query => query.Query.Node)];

    // For each subquery, the slots that its result depends on, which form its cache key. Null if it cannot be cached, or runs only once
    // anyway.
    private int[]?[] Places => field ??= [.. queries.Select(static query => query is { Query.IsCorrelated: true, HasSideEffects: false }
        ? ColumnPruning.Find(query.Query.Node, query.Outputs)?.ToArray() : null)];

    public override IEnumerable<BoundExpression?> Reads => queries.SelectMany(static query => query.Inputs.Concat(query.Outputs));

    public IReadOnlyList<Subquery> Queries => queries;

    private LookupPrefetcher Prefetcher => field ??= new(queries
        .Where(static query => query is { Query.IsCorrelated: true, HasSideEffects: false })
        .Select(static query => (query.Query.Node, query.Kind == SubqueryKind.Exists)));

    public override string Describe() => "Subquery";

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        ComputeAsync(input.ReadAsync(run, seed), run);

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        queries.Any(static query => query.HasSideEffects)
            ? base.RunThroughAsync(stage, run, seed) : stage.ApplyAsync(ComputeAsync(input.ReadInAnyOrderAsync(run, seed), run), run);

    /// <summary>Evaluates subqueries for one row. Uncorrelated subqueries that have already run reuse their results.</summary>
    public static async ValueTask ComputeAsync(IReadOnlyList<Subquery> queries, SqlValue[] row, StatementRun run)
    {
        foreach (Subquery query in queries)
        {
            row[query.Slot] = FilterNode.Holds(query.Guards, row, run)
                ? await EvaluateAsync(query, known: null, row, run).ConfigureAwait(false) : SqlValue.Null;
        }
    }

    private async IAsyncEnumerable<List<SqlValue[]>> ComputeAsync(IAsyncEnumerable<List<SqlValue[]>> source, StatementRun run)
    {
        SubqueryCache?[]? known = null;
        long rowCount = 0;
        bool isRowByRow = _isRowByRow || run.Access is IRunnablePlan { ChangesSettings: true }
            || (run.IsRowByRow && queries.Any(static query => query.Query.Node is SequenceNode or NextValueNode));
        await foreach (List<SqlValue[]> rows in source.ConfigureAwait(false))
        {
            using (new SequenceBatch(run, NextValues, isRowByRow ? 0 : rows.Count))
            {
                int window = rows.Count > 1 ? BatchedLookup.WindowOf(run) : 0;
                for (int at = 0; at < rows.Count; at++)
                {
                    SqlValue[] row = rows[at];
                    await run.YieldIfDue();
                    if (window > 0 && at % window == 0)
                        await Prefetcher.PrefetchAsync(rows, at, window, run).ConfigureAwait(false);
                    if (++rowCount == RowsBeforeKeeping)
                        known = Array.ConvertAll(Places, places => places is null ? null : new SubqueryCache(places, queries.Count));
                    for (int i = 0; i < queries.Count; i++)
                    {
                        row[queries[i].Slot] = FilterNode.Holds(queries[i].Guards, row, run)
                            ? await EvaluateAsync(queries[i], known?[i], row, run).ConfigureAwait(false) : SqlValue.Null;
                    }

                    if (isRowByRow)
                        yield return [row];
                }
            }

            if (!isRowByRow)
                yield return rows;
        }
    }

    private static async ValueTask<SqlValue> EvaluateAsync(Subquery query, SubqueryCache? known, SqlValue[] row, StatementRun run)
    {
        foreach ((BoundExpression value, int slot) in query.Outer)
            row[slot] = value.Evaluate(row, run);
        PlanNode node = query.Query.Node;

        // A stable call may have been bound before it was known that the statement changes settings.
        if (query.Query.IsCorrelated || (node is ICallNode && run.Access is IRunnablePlan { ChangesSettings: true }))
        {
            // EXPLAIN ANALYZE counts an operator's rows as they are read.
            if (query.IsCall && node is ICallNode call && run.Profile is null)
            {
                SqlValue returned = await call.CallAsync(row, run).ConfigureAwait(false);
                run.Context.Server?.FollowSettings();
                return returned;
            }

            if (query.IsCall && node is SessionCallNode own && run.Profile is null)
                return await own.EvaluateAsync(row, run).ConfigureAwait(false);
            if (run.Context.Server is { HasChangedSettings: true } server)
                known?.Follow(server.Session.Settings.View);
            if (known?.Find(row) is { } before)
                return before;
            SqlValue result = await ReduceAsync(query, node, row, run).ConfigureAwait(false);
            known?.Keep(result);
            return result;
        }

        // The result of ANY or ALL depends on the outer value, so the subquery's rows are cached. For other kinds, the value is cached.
        if (run.FindResult<object>(query.Query) is not { } kept)
        {
            kept = query.Comparison is null ? await ReduceAsync(query, node, row, run).ConfigureAwait(false)
                : await HashedInList.TryBuildAsync(query, row, run).ConfigureAwait(false) ?? (object)new CteScanNode(node, "subquery");
            run.KeepResult(query.Query, kept);
        }

        return kept switch
        {
            HashedInList members => members.Find(row, run),
            PlanNode shared => await ReduceAsync(query, shared, row, run).ConfigureAwait(false),
            _ => (SqlValue)kept,
        };
    }

    private static async ValueTask<SqlValue> ReduceAsync(Subquery query, PlanNode node, SqlValue[] outer, StatementRun run)
    {
        if (query.Comparison is not null)
            return await CompareAsync(query, node, outer, run).ConfigureAwait(false);
        using StatementMemory.Share memory = run.Memory.Open();
        List<SqlValue> values = [];
        IReadOnlyList<OutputColumn> columns = query.Query.Columns;
        await foreach (List<SqlValue[]> rows in node.ReadAsync(run, outer).ConfigureAwait(false))
        {
            foreach (SqlValue[] row in rows)
            {
                if (query.Kind == SubqueryKind.Exists)
                    return SqlValue.From(true);
                if (query.Kind != SubqueryKind.Array && values.Count > 0)
                    throw new SqlException(SqlState.CardinalityViolation, "more than one row returned by a subquery used as an expression");
                BoundExpression value =
                    query.Kind == SubqueryKind.Row ? new RowValue([.. columns.Select(static column => column.Value)]) : columns[0].Value;
                values.Add(value.Evaluate(row, run));
                memory.Add(16L + values[^1].HeapBytes);
            }
        }

        return query.Kind switch
        {
            SubqueryKind.Exists => SqlValue.From(false),
            SubqueryKind.Array when query.Stacks && columns[0].Value.Type is var type =>
                new ArrayValue(type, values.ConvertAll(value => new ConstantValue(type, value))).Evaluate(outer, run),
            SubqueryKind.Array => SqlValue.From(SqlArray.Of(columns[0].Value.Type, [.. values])),
            _ => values.FirstOrDefault(),
        };
    }

    /// <summary>Evaluates ANY or ALL. The result is NULL if no row decides it and at least one comparison is NULL.</summary>
    private static async ValueTask<SqlValue> CompareAsync(Subquery query, PlanNode node, SqlValue[] outer, StatementRun run)
    {
        bool isAll = query.Kind == SubqueryKind.All;
        bool hasNull = false;
        await foreach (List<SqlValue[]> rows in node.ReadAsync(run, outer).ConfigureAwait(false))
        {
            foreach (SqlValue[] inner in rows)
            {
                for (int i = 0; i < query.Outer.Count; i++)
                    inner[query.Outer[i].Slot] = outer[query.Outer[i].Slot];
                SqlValue holds = query.Comparison!.Evaluate(inner, run);
                if (!holds.IsNull && holds.Boolean != isAll)
                    return holds;
                hasNull |= holds.IsNull;
            }
        }

        return hasNull ? SqlValue.Null : SqlValue.From(isAll);
    }
}
