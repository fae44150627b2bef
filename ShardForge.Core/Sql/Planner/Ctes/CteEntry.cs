using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Ctes;

/// <summary>A CTE name that is in scope. Each reference to the CTE gets its own slots in the row.</summary>
internal abstract class CteEntry(CommonTableExpression syntax) : ICteName
{
    protected CommonTableExpression Syntax { get; } = syntax;

    /// <summary>Whether the CTE depends on a row of an outer query. A query that references such a CTE is correlated too.</summary>
    public abstract bool IsCorrelated { get; }

    /// <summary>Plans the CTE if that has not happened yet. Must be called before any other member.</summary>
    public virtual void Prepare(int position)
    {
    }

    public abstract DerivedItem Refer(PlanContext plan, NamedTable source);

    protected DerivedItem Refer(PlanContext plan, NamedTable source, QueryPlan rows)
    {
        DerivedItem item = new FromBinder(plan).CreateDerived(rows, source.Alias?.Name ?? Syntax.Name, source.Alias);
        item.IsShared = true;
        return item;
    }

    /// <summary>Applies the CTE's column list, as in <c>with t(a, b)</c>, to the leading columns.</summary>
    protected IReadOnlyList<OutputColumn> Rename(IReadOnlyList<OutputColumn> columns)
    {
        if (Syntax.Columns.Count > columns.Count)
        {
            throw new SqlException(SqlState.InvalidColumnReference,
                $"WITH query \"{Syntax.Name}\" has {columns.Count} columns available but {Syntax.Columns.Count} columns specified",
                Syntax.Position);
        }

        return [.. columns.Select((column, i) => i < Syntax.Columns.Count ? column with { Name = Syntax.Columns[i] } : column)];
    }
}
