using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.SystemCatalog;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Catalog;

/// <summary>An expression of an index, bound so that it reads a row in the order of the table's columns.</summary>
/// <remarks>It is bound and evaluated without a session: every writer must compute the same entry for the same row.</remarks>
internal sealed class RowExpression
{
    private readonly int _width;
    private readonly StatementRun _run = StatementRun.ForConstants;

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
        Routines = plan.CalledRoutines;
        if (Routines.Count > 0)
        {
            string owner = plan.Catalog.Security.GetOwner(CatalogObjects.OidOf(table.Id)).Name;
            _run = StatementRun.For(plan.Evaluation with { UserName = owner });
        }

        if (scope.Subqueries.Count > 0 || plan.Types.HasReadClock || !IsImmutable(Value))
            throw NotImmutable(isCondition);
    }

    public BoundExpression Value { get; }

    /// <summary>The user-defined functions that it calls. To them, <c>current_user</c> is the owner of the table.</summary>
    public IReadOnlyList<Routine> Routines { get; }

    /// <summary>It calls a function that is not immutable by ANY or VARIADIC. A new index is refused. One that an older version has
    /// accepted is kept up, but never read.</summary>
    public bool DependsOnSession => HasMutableCall(Value);

    public static SqlException NotImmutable(bool isCondition) => new(RuntimeState.InvalidObjectDefinition,
        $"functions in index {(isCondition ? "predicate" : "expression")} must be marked IMMUTABLE");

    private static bool HasMutableCall(BoundExpression value) => value.Operands.Any(HasMutableCall)
        || value is ArrayComparisonValue { Comparison.Volatility: not Volatility.Immutable }
            or VariadicValue { Function.Volatility: not Volatility.Immutable };

    public SqlValue Evaluate(SqlValue[] row)
    {
        if (row.Length < _width)
            Array.Resize(ref row, _width);
        return Value.Evaluate(row, _run);
    }

    public static bool IsImmutable(BoundExpression value) => value.Operands.All(IsImmutable) && value switch
    {
        // These two are stable where they go through a value's text, for the sake of some types.
        CastValue { IsImmutable: false } or FunctionValue { Function: { Name: "||", Schema: null, Volatility: Volatility.Stable } } =>
            HasOneText(value.Type) && value.Operands.All(static operand => HasOneText(operand.Type)),
        _ => value is not (ContextValue or FunctionValue { Function.Volatility: not Volatility.Immutable }),
    };

    /// <summary>Its input and output are immutable in PostgreSQL: they know no time zone, no date style and no catalog.</summary>
    private static bool HasOneText(SqlType type) => !type.Base.Name.StartsWith("reg", StringComparison.Ordinal)
        && type.Base.Category is TypeCategory.Boolean or TypeCategory.Numeric or TypeCategory.String or TypeCategory.Network
            or TypeCategory.BitString or TypeCategory.User;
}
