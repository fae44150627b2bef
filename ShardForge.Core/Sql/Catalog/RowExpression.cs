using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Catalog;

/// <summary>An expression of an index, bound so that it reads a row in the order of the table's columns.</summary>
/// <remarks>It is bound and evaluated without a session: every writer must compute the same entry for the same row.</remarks>
internal sealed class RowExpression
{
    private readonly int _width;

    /// <exception cref="SqlException">The text makes no sense for the table, or its value depends on more than the row.</exception>
    public RowExpression(Table table, string text, bool isCondition)
    {
        PlanContext plan = new(table.Catalog ?? CatalogImage.Empty, EvaluationContext.Default, new ParameterTable([], names: null));
        ScopeColumn[] columns = [.. table.Columns.Select(
            column => new ScopeColumn(plan.Layout, column.Name, column.Type, column.Modifier) { IsHidden = column.IsHidden })];

        // Slots are given out at first use, so this makes the slot of each column its ordinal.
        foreach (ScopeColumn column in columns)
            _ = column.Slot;
        Scope scope = new(outer: null);
        scope.Tables.Add(new ScopeTable(table.Name, columns));
        Value = isCondition ? plan.Expressions.BindCondition(SqlParser.ParseExpression(text), scope, "WHERE")
            : plan.Expressions.BindValue(SqlParser.ParseExpression(text), scope);
        _width = plan.Layout.Count;
        if (scope.Subqueries.Count > 0 || plan.Types.HasReadClock || !IsImmutable(Value))
        {
            throw new SqlException(RuntimeState.InvalidObjectDefinition,
                $"functions in index {(isCondition ? "predicate" : "expression")} must be marked IMMUTABLE");
        }
    }

    public BoundExpression Value { get; }

    public SqlValue Evaluate(SqlValue[] row)
    {
        if (row.Length < _width)
            Array.Resize(ref row, _width);
        return Value.Evaluate(row, StatementRun.ForConstants);
    }

    private static bool IsImmutable(BoundExpression value) =>
        value is not (ContextValue or FunctionValue { Function.Volatility: not Volatility.Immutable } or CastValue { IsImmutable: false })
        && value.Operands.All(IsImmutable);
}
