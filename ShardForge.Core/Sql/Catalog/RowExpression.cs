using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.SystemCatalog;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Catalog;

/// <summary>An index expression or predicate, bound so that it reads a row in table column order.</summary>
/// <remarks>
/// The expression is bound and evaluated without a session, because every writer must compute the same entry for the same row.
/// </remarks>
internal sealed class RowExpression
{
    private readonly int _width;
    private readonly StatementRun _run = StatementRun.ForConstants;

    /// <exception cref="SqlException">The expression is not valid for the table, or is not immutable.</exception>
    public RowExpression(Table table, string text, bool isCondition)
    {
        PlanContext plan = new(table.Catalog ?? CatalogImage.Empty, EvaluationContext.Default, new ParameterTable([], names: null));
        ScopeColumn[] columns = [.. table.Columns.Select(
            column => new ScopeColumn(plan.Layout, column.Name, column.Type, column.Modifier) { IsHidden = column.IsHidden })];

        // Slots are allocated on first use, so touching the columns in order makes each slot equal to the column's ordinal.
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

    /// <summary>The user-defined functions that the expression calls. In them, <c>current_user</c> is the table's owner.</summary>
    public IReadOnlyList<Routine> Routines { get; }

    /// <summary>
    /// Whether the expression calls a non-immutable function through ANY or VARIADIC. Such an index cannot be created. If an older version
    /// accepted it, it is maintained but never read.
    /// </summary>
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
        // I/O casts and || are marked stable because the text form of some types depends on settings. For other types they are immutable.
        CastValue { IsImmutable: false } or FunctionValue { Function: { Name: "||", Schema: null, Volatility: Volatility.Stable } } =>
            HasOneText(value.Type) && value.Operands.All(static operand => HasOneText(operand.Type)),
        _ => value is not (ContextValue or FunctionValue { Function.Volatility: not Volatility.Immutable }),
    };

    /// <summary>
    /// Returns whether a type's input and output functions are immutable in PostgreSQL: they depend on no time zone, date style or catalog.
    /// </summary>
    private static bool HasOneText(SqlType type) => !type.Base.Name.StartsWith("reg", StringComparison.Ordinal)
        && type.Base.Category is TypeCategory.Boolean or TypeCategory.Numeric or TypeCategory.String or TypeCategory.Network
            or TypeCategory.BitString or TypeCategory.User;
}
