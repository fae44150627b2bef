using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>Matches a statement's expressions against the key columns of an index, and against the predicate of a partial index.</summary>
/// <remarks>With <paramref name="values"/>, the proof of a predicate may rest on the values of parameters.</remarks>
internal sealed class IndexMatch(TableItem item, TableIndex index, KnownValues? values = null)
{
    private const int ExpandedElementsMax = 100;

    public IndexLayout Layout { get; } = item.Table.Storage.LayoutOf(index);

    /// <summary>Whether the entries are what the statement would compute from the rows (<see cref="IndexSettings"/>).</summary>
    public bool FitsSession(PlanContext plan)
    {
        if (Layout.DependsOnSession || Layout.Dependence.HasFlag(SettingDependence.Session))
            return false;
        if (Layout.Dependence != SettingDependence.None
            && (plan.ChangesSettings || !IndexSettings.AreSame(Layout.Dependence, Layout.Settings, plan.Evaluation)))
            return false;
        return Layout.Expressions.Append(Layout.Condition).SelectMany(static each => each?.Routines ?? [])
            .All(routine => SettingUse.FindsSameFunctions(routine, plan));
    }

    /// <summary>Whether an expression is the key column at a position. The two may have different collations.</summary>
    public bool IsColumn(int position, BoundExpression expression) => Layout.Expressions[position] is { } computed
        ? IsSame(ValueOf(computed), expression)
        : WithoutRelabelling(expression) is SlotValue slot && slot.Slot == SlotOf(Layout.Ordinals[position]);

    public bool IsNotNull(int position) => Layout.Ordinals[position] is >= 0 and int ordinal && item.Table.Columns[ordinal].IsNotNull;

    /// <summary>Whether the expressions are the key columns, in any order.</summary>
    public bool HasColumns(IReadOnlyList<BoundExpression> keys)
    {
        int[] positions = [.. Enumerable.Range(0, index.Columns.Count)];
        return positions.All(i => keys.Any(key => IsColumn(i, key))) && keys.All(key => positions.Any(i => IsColumn(i, key)));
    }

    /// <summary>
    /// Returns whether the conditions imply the index's predicate, so that every matching row has an entry. False if that cannot be proved.
    /// </summary>
    public bool HoldsAllRowsOf(IReadOnlyList<BoundExpression> conditions) =>
        Layout.Condition is not { } wanted || Implies(new LogicValue(isAnd: true, conditions), ValueOf(wanted));

    /// <summary>Returns whether a condition is a conjunct of the index's predicate, so that every entry satisfies it.</summary>
    public bool Guarantees(BoundExpression condition) =>
        Layout.Condition is { } own && Conjunction.Split(ValueOf(own)).Any(part => IsSame(part, condition));

    /// <summary>Returns the conjuncts of the predicate in the statement's slots, as far as they can be restated.</summary>
    public IEnumerable<BoundExpression> RestatePredicate() => Layout.Condition is not { } own ? [] : Conjunction.Split(ValueOf(own))
        .Where(part => !SlotFinder.Any(part, ordinal => SlotOf(ordinal) < 0))
        .Select(part => SlotFinder.Replace(part, ordinal => item.Names.Columns[ordinal].Read(table: null, isStored: true)))
        .OfType<BoundExpression>();

    private static BoundExpression ValueOf(RowExpression expression) => ((BoundRowExpression)expression).Value;

    private bool Implies(BoundExpression known, BoundExpression wanted) => (known, wanted) switch
    {
        _ when Expand(wanted) is { } parts => Implies(known, parts),
        _ when Expand(known) is { } parts => Implies(parts, wanted),
        (_, LogicValue { IsAnd: true }) => wanted.Operands.All(part => Implies(known, part)),
        (LogicValue { IsAnd: false }, _) => known.Operands.All(part => Implies(part, wanted)),
        (LogicValue, _) when known.Operands.Any(part => Implies(part, wanted)) => true,
        (not LogicValue, _) when ImpliesByValue(known, wanted) == true => true,
        (_, LogicValue) => wanted.Operands.Any(part => Implies(known, part)),
        (FunctionValue { Function.IsStrict: true }, NullTestValue { IsNegated: true, Operands: [var value] }) =>
            !value.Type.IsRow && known.Operands.Any(operand => IsSame(value, operand)),
        _ => IsSame(AsTest(wanted), AsTest(known)) || IsNarrower(known, wanted),
    };

    /// <summary>Rewrites a condition as AND or OR, or returns null.</summary>
    /// <remarks>A dump has <c>a &lt;&gt; all (array[1, 2])</c> where the application's statements say <c>a not in (1, 2)</c>.</remarks>
    private static LogicValue? Expand(BoundExpression condition) => condition switch
    {
        NotValue { Operands: [var inner] } when (inner as LogicValue ?? Expand(inner)) is { } logic =>
            new(!logic.IsAnd, [.. logic.Operands.Select(static part => new NotValue(part))]),
        ArrayComparisonValue { Operands: [{ Type.Collation: null } value, ConstantValue { Value.IsNull: false } list] } any
            when list is { Type.Collation: null, Value.Array.Elements: { Length: <= ExpandedElementsMax } elements } =>
            new(any.IsAll, [.. elements.Select(each =>
                new FunctionValue(any.Resolved, [value, new ConstantValue(list.Type.Element!, each)]))]),
        _ => null,
    };

    /// <summary>Reads a comparison with a constant, which may stand under NOT, or returns null.</summary>
    private static (BoundExpression Value, string Symbol, ConstantValue Limit)? AsComparison(BoundExpression condition) => condition switch
    {
        FunctionValue { Operands: [var value, ConstantValue { Value.IsNull: false } limit] } call => (value, call.Function.Name, limit),
        NotValue { Operands: [var inner] } when AsComparison(inner) is var (value, symbol, limit) =>
            (value, symbol switch { "=" => "<>", "<>" => "=", "<" => ">=", ">=" => "<", ">" => "<=", "<=" => ">", _ => "" }, limit),
        _ => null,
    };

    /// <summary>Normalizes <c>a = true</c> to <c>a</c>, and <c>a = false</c> to <c>not a</c>.</summary>
    private static BoundExpression AsTest(BoundExpression condition) =>
        condition is FunctionValue { Function.Name: "=", Operands: [var value, ConstantValue { Value.IsNull: false } constant] }
        && constant.Type == SqlTypes.Boolean ? constant.Value.Boolean ? value : new NotValue(value) : condition;

    /// <summary>Returns whether one comparison with a constant implies another, as <c>a &gt; 5</c> implies <c>a &gt;= 0</c>.</summary>
    private bool IsNarrower(BoundExpression known, BoundExpression wanted) =>
        AsComparison(known) is var (value, symbol, bound) && TestOf(value, symbol, bound.Type, wanted)?.Invoke(bound.Value) == true;

    /// <summary>
    /// Returns whether <c>a = $1</c>, <c>a &gt; now()</c> or <c>a = any ($1)</c> implies a condition for this execution's value. Returns
    /// null if the value does not tell.
    /// </summary>
    private bool? ImpliesByValue(BoundExpression known, BoundExpression wanted)
    {
        if (values is null)
            return null;
        if (known is ArrayComparisonValue { IsMembership: true, Operands: [var column, var array] }
            && TestOf(column, "=", array.Type.Element!, wanted) is { } each)
        {
            return values.Test(Ask(column, "any", wanted), array,
                list => !list.IsNull && Array.TrueForAll(list.Array.Elements, element => element.IsNull || each(element)));
        }

        return Comparison.Of(known, item.Owns) is { Value: not ConstantValue } comparison
            && TestOf(comparison.Column, comparison.Symbol, comparison.Value.Type, wanted) is { } test
            ? values.Test(Ask(comparison.Column, comparison.Symbol, wanted), comparison.Value, value => !value.IsNull && test(value))
            : null;
    }

    private Question Ask(BoundExpression column, string symbol, BoundExpression wanted) =>
        new(column, $"{symbol} {string.Join(' ', SlotFinder.All([wanted]).Select(SlotOf))}", wanted);

    /// <summary>Returns a test for the values with which a comparison of a column implies a condition, or null if none does.</summary>
    private Func<SqlValue, bool>? TestOf(BoundExpression column, string symbol, SqlType type, BoundExpression wanted)
    {
        if ((wanted as LogicValue ?? Expand(wanted)) is { } logic)
        {
            Func<SqlValue, bool>[] tests =
                [.. logic.Operands.Select(part => TestOf(column, symbol, type, part)).OfType<Func<SqlValue, bool>>()];
            return tests.Length == 0 || (logic.IsAnd && tests.Length < logic.Operands.Count) ? null : Combine(tests, logic.IsAnd);
        }

        return (AsComparison(wanted) ?? AsFlag(wanted)) is var (same, need, limit) && symbol is "=" or "<>" or "<" or "<=" or ">" or ">="
            && KeyTypes.HaveSameKeys(type, limit.Type) && type.Format.HasOrder && IsSame(same, column)
            ? Compare(symbol, need, limit) : null;
    }

    private static (BoundExpression Value, string Symbol, ConstantValue Limit)? AsFlag(BoundExpression condition) =>
        (condition is NotValue ? condition.Operands[0] : condition) is SlotValue flag
            ? (flag, "=", new ConstantValue(SqlTypes.Boolean, SqlValue.From(flag == condition))) : null;

    private static Func<SqlValue, bool> Combine(Func<SqlValue, bool>[] tests, bool isAnd) =>
        value => isAnd ? Array.TrueForAll(tests, test => test(value)) : Array.Exists(tests, test => test(value));

    private static Func<SqlValue, bool> Compare(string have, string need, ConstantValue limit) => value =>
    {
        int order = limit.Type.Format.Compare(value, limit.Value);
        return (have, need) switch
        {
            ("=", "=") or ("<>", "<>") => order == 0,
            ("=", "<>") => order != 0,
            ("=" or ">=", ">") or (">=", "<>") => order > 0,
            ("=" or ">=", ">=") or (">", ">" or ">=" or "<>") => order >= 0,
            ("=" or "<=", "<") or ("<=", "<>") => order < 0,
            ("=" or "<=", "<=") or ("<", "<" or "<=" or "<>") => order <= 0,
            _ => false,
        };
    };

    private bool IsSame(BoundExpression ofIndex, BoundExpression ofStatement) =>
        WithoutRelabelling(ofIndex).Matches(WithoutRelabelling(ofStatement), SlotOf);

    private int SlotOf(int ordinal) => ordinal < item.Table.Columns.Count ? item.Names.Columns[ordinal].UsedSlot : -1;

    private static BoundExpression WithoutRelabelling(BoundExpression expression)
    {
        while (expression is CastValue { KeepsValue: true } cast)
            expression = cast.Operand;
        return expression;
    }

    /// <summary>Identifies an implication. <paramref name="Form"/> has the operator, and the slots of the predicate's columns.</summary>
    private sealed record Question(BoundExpression Column, string Form, BoundExpression Wanted)
    {
        public bool Equals(Question? other) => Form == other?.Form && Column.Matches(other.Column) && Wanted.Matches(other.Wanted);

        public override int GetHashCode() => StringComparer.Ordinal.GetHashCode(Form);
    }
}
