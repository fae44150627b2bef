using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Planner;

/// <summary>Binds and evaluates an index expression or an index predicate.</summary>
internal sealed class BoundRowExpression : RowExpression
{
    private readonly Table _table;
    private readonly string _text;
    private readonly bool _isCondition;
    private readonly BoundExpression _computed;
    private readonly int _width;
    private readonly EvaluationContext _settings;
    private readonly EvaluationRun _run;

    /// <exception cref="SqlException">The expression is not valid for the table, or is not immutable.</exception>
    public BoundRowExpression(Table table, string text, bool isCondition, EvaluationContext settings)
        : this(table, text, isCondition, settings, keepsDomains: true)
    {
    }

    private BoundRowExpression(Table table, string text, bool isCondition, EvaluationContext settings, bool keepsDomains)
    {
        StackGuard.Check();
        (_table, _text, _isCondition, _settings, _run) = (table, text, isCondition, settings, EvaluationRun.Of(settings));
        PlanContext plan = new(table.Catalog ?? CatalogImage.Empty, settings, new ParameterTable([], names: null))
        {
            Names = new UsedNames(),
        };
        ScopeColumn[] columns = [.. table.Columns.Select(column => new ScopeColumn(
            plan.Layout, column.Name, keepsDomains ? column.DeclaredType : column.Type, column.Modifier) { IsHidden = column.IsHidden })];

        // Slots are allocated on first use, so touching the columns in order makes each slot equal to the column's ordinal.
        foreach (ScopeColumn column in columns)
            _ = column.Slot;
        Scope scope = new(outer: null);
        scope.Tables.Add(new ScopeTable(table.Name, columns));
        Value = _computed = isCondition ? plan.Expressions.BindCondition(StoredSpelling.Read(text), scope, "WHERE")
            : plan.Expressions.BindValue(StoredSpelling.Read(text), scope);
        _width = plan.Layout.Count;
        UsesRowType = plan.Names.Columns.Exists(static used => used.Column is null)
            || plan.Objects.Exists(static used => (used.Oid & CatalogTypes.RowBit) != 0);
        Routines = plan.CalledRoutines;
        HasCorrectedResults = plan.HasCorrectedResults || Routines.Any(routine => !SelfContainedRoutines.KnowAllCalls(routine, plan,
            static each => CorrectedResults.MayBeIn(each.Body) ? null : SelfContainedRoutines.CallsOf(each) ?? []));
        if (Routines.Count > 0 || plan.Catalog.Defined.TextSearch != TextSearchCatalog.BuiltIn)
        {
            string owner = plan.Catalog.Security.GetOwner(Oids.Of(table.Id)).Name;
            _run = EvaluationRun.Of(plan.Evaluation with { UserName = owner, TextSearch = plan.Catalog.Defined.TextSearch });
        }

        if (scope.Subqueries.Exists(static step => step.Query is QueryPlan { Node: RoutineCallNode })
            && Routines.All(static routine => routine.Volatility == Volatility.Immutable))
        {
            throw SqlException.NotSupported("A function with tables, EXECUTE, SECURITY DEFINER or settings, in an index,");
        }

        if (scope.Subqueries.Count > 0 || plan.Types.HasReadClock || !VolatilityCheck.IsImmutable(Value))
            throw NotImmutable(isCondition);
    }

    /// <summary>The expression that statements are matched against.</summary>
    public BoundExpression Value { get; private init; }

    public override SqlType DeclaredType => Value.DeclaredType;

    public override int Modifier => Value.Modifier;

    public override bool UsesRowType { get; }

    public override bool HasCorrectedResults { get; }

    public override IEnumerable<SqlFunction> Calls => CallsOf(Value);

    public override IEnumerable<SqlType> Types => TypesOf(Value);

    /// <summary>The user-defined functions that the expression calls. In them, <c>current_user</c> is the table's owner.</summary>
    public override IReadOnlyList<Routine> Routines { get; }

    /// <summary>
    /// Whether the expression calls a non-immutable function through ANY or VARIADIC. Such an index cannot be created. If an older version
    /// accepted it, it is maintained but never read.
    /// </summary>
    public override bool DependsOnSession => HasMutableCall(Value);

    private static bool HasMutableCall(BoundExpression value) => value.Operands.Any(HasMutableCall)
        || value is ArrayComparisonValue { Comparison.Volatility: not Volatility.Immutable }
            or VariadicValue { Function.Volatility: not Volatility.Immutable };

    public override SettingDependence Dependence => SettingUse.Of(Value);

    public override bool DependsOnDomains => PassesDomain(Value);

    public override bool PrintsFloats => PrintsFloat(Value);

    private static bool PrintsFloat(BoundExpression value) => value.Operands.Any(PrintsFloat)
        || (value.Operands.Any(static each => each.Type.Format is FloatFormat)
            && (value.Type.IsString || value.Type.Format is JsonFormat or JsonbFormat));

    public override bool MayCheckDomains => Routines.Any(static routine => routine.Extension is null) || EntersDomain(Value);

    private static bool EntersDomain(BoundExpression value) => value is DomainValue || value.Operands.Any(EntersDomain);

    // A user-defined function may be polymorphic, or call one that is. A built-in function only rounds its untyped arguments.
    private static bool PassesDomain(BoundExpression value) => value.Operands.Any(PassesDomain)
        || (value is FunctionValue { Function: var function } && (function is { Schema: not null, Extension: null }
            ? function.Arguments.Any(static type => type.Parent is not null)
            : function.Arguments.Any(PolymorphicTypes.IsArray)
                && value.Operands.Any(static each => each.DeclaredType.ParentModifier >= 0)));

    public override RowExpression AsBuilt(bool keepsDomains, bool keepsFormerResults) => new BoundRowExpression(
        _table, _text, _isCondition, _settings with { KeepsFormerResults = keepsFormerResults }, keepsDomains)
    { Value = Value };

    public override SqlValue Evaluate(SqlValue[] row)
    {
        if (row.Length < _width)
            Array.Resize(ref row, _width);
        return _computed.Evaluate(row, _run);
    }

    public override string Print(EvaluationContext context) => StoredExpression.WriteIndexKey(_table, _text, isPretty: true, context);

    private static IEnumerable<SqlType> TypesOf(BoundExpression value) => value.Operands.SelectMany(TypesOf).Append(value.Type);

    private static IEnumerable<SqlFunction> CallsOf(BoundExpression value) => value.Operands.SelectMany(CallsOf).Concat(value switch
    {
        FunctionValue call => [call.Function],
        ArrayComparisonValue any => [any.Comparison],
        _ => (SqlFunction[])[],
    });
}
