using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>Computes the values of inner queries for each row. One that depends on nothing outside is run once, when the first row
/// comes.</summary>
internal sealed class SubqueryNode(PlanNode input, IReadOnlyList<Subquery> queries) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [input, .. queries.Select(static query => query.Query.Node)];

    public override string Describe() => "Subquery";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await foreach (List<SqlValue[]> rows in input.ReadAsync(run, seed).ConfigureAwait(false))
        {
            foreach (SqlValue[] row in rows)
            {
                foreach (Subquery query in queries)
                    row[query.Slot] = await EvaluateAsync(query, row, run).ConfigureAwait(false);
            }

            yield return rows;
        }
    }

    private static async ValueTask<SqlValue> EvaluateAsync(Subquery query, SqlValue[] row, StatementRun run)
    {
        if (query.Query.IsCorrelated)
            return await EvaluateAsync(query, query.Query.Node.ReadAsync(run, row), row, run).ConfigureAwait(false);

        // The comparison of ANY and ALL has the outer value in it, so its rows are kept; of the others the value is.
        PlanNode node = query.Query.Node;
        if (query.Comparison is not null)
        {
            if (run.FindResult<Membership>(node) is { } members)
                return members.Find(query.Outer[0].Value.Evaluate(row, run), run);
            List<SqlValue[]>? rows = run.FindResult<List<SqlValue[]>>(node);
            if (rows is null)
            {
                using StatementMemory.Share memory = run.Memory.Open();
                rows = await node.ReadAllAsync(run, row, memory).ConfigureAwait(false);
                members = Membership.TryCreate(query, rows, run);
                run.KeepResult(node, (object?)members ?? rows);
            }

            return Compare(query, rows, row, run);
        }

        if (run.FindResult<object>(node) is SqlValue known)
            return known;
        SqlValue value = await EvaluateAsync(query, node.ReadAsync(run, row), row, run).ConfigureAwait(false);
        run.KeepResult(node, value);
        return value;
    }

    private static async ValueTask<SqlValue> EvaluateAsync(Subquery query, IAsyncEnumerable<List<SqlValue[]>> batches, SqlValue[] row,
        StatementRun run)
    {
        List<SqlValue[]> all = [];
        await foreach (List<SqlValue[]> rows in batches.ConfigureAwait(false))
        {
            if (query.Kind == SubqueryKind.Exists)
                return SqlValue.From(true);
            all.AddRange(rows);
            if (query.Kind is SubqueryKind.Scalar or SubqueryKind.Row && all.Count > 1)
                throw new SqlException(SqlState.CardinalityViolation, "more than one row returned by a subquery used as an expression");
        }

        return query.Kind switch
        {
            SubqueryKind.Exists => SqlValue.From(false),
            SubqueryKind.Scalar => all.Count == 0 ? SqlValue.Null : query.Query.Columns[0].Value.Evaluate(all[0], run),
            SubqueryKind.Row => all.Count == 0 ? SqlValue.Null : SqlValue.From(new SqlRecord(
                [.. query.Query.Columns.Select(static column => column.Value.Type)],
                [.. query.Query.Columns.Select(column => column.Value.Evaluate(all[0], run))])),
            SubqueryKind.Array => SqlValue.From(SqlArray.Of(
                query.Query.Columns[0].Value.Type, [.. all.Select(each => query.Query.Columns[0].Value.Evaluate(each, run))])),
            _ => Compare(query, all, row, run),
        };
    }

    /// <summary>Unknown where only a NULL stands in the way of an answer.</summary>
    private static SqlValue Compare(Subquery query, List<SqlValue[]> rows, SqlValue[] outer, StatementRun run)
    {
        bool isAll = query.Kind == SubqueryKind.All;
        bool hasNull = false;
        SqlValue[] values = [.. query.Outer.Select(operand => operand.Value.Evaluate(outer, run))];
        foreach (SqlValue[] inner in rows)
        {
            for (int i = 0; i < values.Length; i++)
                inner[query.Outer[i].Slot] = values[i];
            SqlValue holds = query.Comparison!.Evaluate(inner, run);
            if (holds.IsNull)
                hasNull = true;
            else if (holds.Boolean != isAll)
                return holds;
        }

        return hasNull ? SqlValue.Null : SqlValue.From(isAll);
    }
}
