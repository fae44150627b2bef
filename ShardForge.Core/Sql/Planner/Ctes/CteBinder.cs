using ShardForge.Sql.Binder;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Rules;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Ctes;

/// <summary>
/// Binds the common table expressions (CTEs) of one WITH clause. Without RECURSIVE, a CTE sees only the earlier CTEs. With RECURSIVE it
/// sees all of them, and each is planned when it is first referenced.
/// </summary>
internal sealed class CteBinder(PlanContext plan, Scope scope)
{
    /// <summary>The CTE that is being planned. A reference to its own name at this point makes it recursive.</summary>
    public PlannedCte? Current { get; set; }

    public PlanContext Plan => plan;

    public void Bind(WithClause with)
    {
        List<PlannedCte> entries = [];
        foreach (CommonTableExpression table in with.Tables)
        {
            if (scope.Ctes.ContainsKey(table.Name))
            {
                throw new SqlException(SqlState.DuplicateAlias, $"WITH query name \"{table.Name}\" specified more than once",
                    table.Position);
            }

            PlannedCte entry = new(this, table, scope) { MayBeRecursive = with.IsRecursive };
            if (!with.IsRecursive)
                entry.Prepare(table.Position);
            scope.Ctes.Add(table.Name, entry);
            entries.Add(entry);
        }

        foreach (PlannedCte entry in entries)
            entry.Prepare(position: 0);
    }

    /// <summary>Plans a data-modifying CTE (INSERT, UPDATE, DELETE or MERGE in WITH).</summary>
    public QueryPlan PlanChange(CommonTableExpression table)
    {
        if (scope.Outer is not null)
        {
            throw new SqlException(SqlState.FeatureNotSupported,
                "WITH clause containing a data-modifying statement must be at the top level", table.Position);
        }

        if (Rewriter.HasRules(table.Body, plan))
            throw SqlException.NotSupported("A data-modifying statement in WITH whose table has rules", table.Position);
        QueryPlan change = table.Body switch
        {
            Insert insert => new InsertPlanner(plan).Plan(insert, scope),
            Update update => new ModifyPlanner(plan).PlanUpdate(update, scope),
            Delete delete => new ModifyPlanner(plan).PlanDelete(delete, scope),
            Merge merge when plan.Names is null => new MergePlanner(plan, merge).Plan(scope),
            _ => throw SqlException.NotSupported($"{table.Body.GetType().Name} in WITH", table.Body.Position),
        };
        CteScanNode rows = new(change.Node, table.Name);
        plan.ModifyingCtes.Add(rows);
        return change with { Node = rows };
    }
}
