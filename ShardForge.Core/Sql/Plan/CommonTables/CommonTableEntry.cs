using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Joins;

namespace ShardForge.Sql.Plan.CommonTables;

/// <summary>A name of WITH. Each use of it has places of its own in the row.</summary>
internal abstract class CommonTableEntry(CommonTable syntax)
{
    protected CommonTable Syntax { get; } = syntax;

    /// <summary>Its rows depend on a row outside of the WITH, so whoever uses it does, too.</summary>
    public abstract bool IsCorrelated { get; }

    /// <summary>Comes before everything else that is asked.</summary>
    public virtual void Prepare(int position)
    {
    }

    public abstract DerivedItem Refer(PlanContext plan, NamedTable source);

    protected DerivedItem Refer(PlanContext plan, NamedTable source, QueryPlan rows) =>
        new FromBinder(plan).CreateDerived(rows, source.Alias?.Name ?? Syntax.Name, source.Alias);

    /// <summary>The names behind that of the table count for the first columns.</summary>
    protected IReadOnlyList<OutputColumn> Rename(IReadOnlyList<OutputColumn> columns)
    {
        if (Syntax.Columns.Count > columns.Count)
        {
            throw new SqlException(RuntimeState.InvalidColumnReference,
                $"WITH query \"{Syntax.Name}\" has {columns.Count} columns available but {Syntax.Columns.Count} columns specified",
                Syntax.Position);
        }

        return [.. columns.Select((column, i) => i < Syntax.Columns.Count ? column with { Name = Syntax.Columns[i] } : column)];
    }
}
