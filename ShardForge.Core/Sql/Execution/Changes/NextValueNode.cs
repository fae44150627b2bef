using ShardForge.Sql.Catalog;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>One row with the next number for a serial or identity column, where only some rows of a statement ask for its
/// default.</summary>
internal sealed class NextValueNode(Sequence sequence, int slot) : PlanNode
{
    public static SlotValue Bind(PlanContext plan, Sequence sequence, Scope scope)
    {
        SlotValue value = new(SqlTypes.Int8, TypeModifier.None, plan.Layout.Allocate());
        QueryPlan query = new(new NextValueNode(sequence, value.Slot), [new OutputColumn("nextval", value)], IsCorrelated: true);
        scope.Subqueries.Add(new Subquery(SubqueryKind.Scalar, query, value.Slot) { Arguments = [] });
        return value;
    }

    public override string Describe() => "nextval";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        SqlValue[] row = Copy(seed);
        row[slot] = SqlValue.From(await run.Sequences!.NextAsync(sequence, run.Cancellation).ConfigureAwait(false));
        yield return [row];
    }
}
