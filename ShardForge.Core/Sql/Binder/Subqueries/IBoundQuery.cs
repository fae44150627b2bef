using ShardForge.Sql.Binder.Expressions;

namespace ShardForge.Sql.Binder.Subqueries;

/// <summary>A result column: its name, and the expression that computes it from the plan's row.</summary>
internal sealed record OutputColumn(string Name, BoundExpression Value)
{
    /// <summary>The position of the select item that is this column, or 0.</summary>
    public int Position { get; init; }
}

/// <summary>What an expression has to know about a subquery that the planner has planned.</summary>
internal interface IBoundQuery
{
    IReadOnlyList<OutputColumn> Columns { get; }

    /// <summary>Whether the query reads columns of an outer query, and so runs again for each of its rows.</summary>
    bool IsCorrelated { get; }

    bool HasSideEffects { get; }

    /// <summary>Whether the query runs a routine's statements or waits. A bare call of a sequence function does not count.</summary>
    bool RunsStatementsOrWaits { get; }

    bool MayReadSettings { get; }
}
