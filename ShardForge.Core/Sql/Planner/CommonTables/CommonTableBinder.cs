using ShardForge.Sql.Binder;
using ShardForge.Sql.Executor.CommonTables;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.CommonTables;

/// <summary>
/// Binds the common table expressions (CTEs) of one WITH clause. Without RECURSIVE, a CTE sees only the earlier CTEs. With RECURSIVE it
/// sees all of them, and each is planned when it is first referenced.
/// </summary>
internal sealed class CommonTableBinder(PlanContext plan, Scope scope)
{
    /// <summary>The CTE that is being planned. A reference to its own name at this point makes it recursive.</summary>
    public PlannedTable? Current { get; set; }

    public PlanContext Plan => plan;

    public void Bind(WithClause with)
    {
        List<PlannedTable> entries = [];
        foreach (CommonTable table in with.Tables)
        {
            if (scope.CommonTables.ContainsKey(table.Name))
            {
                throw new SqlException(SqlState.DuplicateAlias, $"WITH query name \"{table.Name}\" specified more than once",
                    table.Position);
            }

            PlannedTable entry = new(this, table, scope) { MayBeRecursive = with.IsRecursive };
            if (!with.IsRecursive)
                entry.Prepare(table.Position);
            scope.CommonTables.Add(table.Name, entry);
            entries.Add(entry);
        }

        foreach (PlannedTable entry in entries)
            entry.Prepare(position: 0);
    }

    /// <summary>Plans a data-modifying CTE (INSERT, UPDATE or DELETE in WITH).</summary>
    public QueryPlan PlanChange(CommonTable table)
    {
        if (scope.Outer is not null)
        {
            throw new SqlException(SqlState.FeatureNotSupported,
                "WITH clause containing a data-modifying statement must be at the top level", table.Position);
        }

        QueryPlan change = table.Body switch
        {
            Insert insert => new InsertPlanner(plan).Plan(insert, scope),
            Update update => new ChangePlanner(plan).PlanUpdate(update, scope),
            Delete delete => new ChangePlanner(plan).PlanDelete(delete, scope),
            _ => throw SqlException.NotSupported($"{table.Body.GetType().Name} in WITH", table.Body.Position),
        };
        SharedRowsNode rows = new(change.Node, table.Name);
        plan.Changes.Add(rows);
        return change with { Node = rows };
    }
}
