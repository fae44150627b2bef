using ShardForge.Sql.Catalog;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Security;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>
/// Returns one row with the next value for a serial or identity column. Used when the column's default must run as a plan step, as when
/// only some rows use DEFAULT.
/// </summary>
internal sealed class NextValueNode(Sequence sequence, bool needsPrivilege, int slot) : PlanNode
{
    public static SlotValue Bind(PlanContext plan, Column column, Scope scope)
    {
        SlotValue value = new(SqlTypes.Int8, TypeModifier.None, plan.Layout.Allocate());
        NextValueNode node = new(plan.Catalog.GetSequence(column.SequenceId!.Value), column.Identity == IdentityKind.None, value.Slot);
        QueryPlan query = new(node, [new OutputColumn("nextval", value)], IsCorrelated: true);
        plan.NeedsLocks = true;
        scope.Subqueries.Add(new Subquery(SubqueryKind.Scalar, query, value.Slot) { Arguments = [] });
        return value;
    }

    public uint Oid => SystemCatalog.CatalogObjects.OidOf(sequence.Id);

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(slot, SqlTypes.Int8)];

    public override string Describe() => "nextval";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        if (needsPrivilege)
            Authorization.Check(run.Context, sequence.Id, Privileges.Usage | Privileges.Update);
        SqlValue[] row = Copy(seed);
        row[slot] = SqlValue.From(await run.Sequences!.NextAsync(sequence, run.Cancellation).ConfigureAwait(false));
        yield return [row];
    }
}
