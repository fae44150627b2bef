using System.Runtime.CompilerServices;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// The array constructor <c>array[a, b]</c>. If the elements are arrays, the result has one more dimension than they have,
/// unless its type is an array of their domain.
/// </summary>
internal sealed class ArrayValue(SqlType type, IReadOnlyList<BoundExpression> elements) : BoundExpression(type)
{
    protected override IReadOnlyList<BoundExpression> Children => elements;

    public override bool IsConstant => elements.Count == 0 || base.IsConstant;

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        CheckStack();
        SqlValue[] values = new SqlValue[elements.Count];
        for (int i = 0; i < values.Length; i++)
            values[i] = elements[i].Evaluate(row, run);
        return values.Length > 0 && elements[0].Type.IsArray && (Type.ElementDomain is null || elements[0].Type == Type)
            ? Nest(values) : SqlValue.From(SqlArray.Of(Type.Element!, values));
    }

    private SqlValue Nest(SqlValue[] values)
    {
        int[]? lengths = null;
        List<SqlValue> all = [];
        foreach (SqlValue value in values)
        {
            int[] own = value.IsNull ? [] : value.Array.Lengths;
            if (lengths is not null && !lengths.AsSpan().SequenceEqual(own))
            {
                throw new SqlException(SqlState.ArraySubscriptError,
                    "multidimensional arrays must have array expressions with matching dimensions");
            }

            lengths = own;
            if (!value.IsNull)
                all.AddRange(value.Array.Elements);
            SizeLimits.CheckArray(all.Count, own.Length + 1);
        }

        if (all.Count == 0)
            return SqlValue.From(SqlArray.Empty(Type.Element!));
        int[] nested = [values.Length, .. lengths!];
        return SqlValue.From(new SqlArray(Type.Element!, nested, [.. nested.Select(static _ => 1)], [.. all]));
    }
}

/// <summary>Array subscripting, as in <c>a[1]</c> or <c>a[1][2]</c>. The result is NULL if a subscript is out of range.</summary>
internal sealed class ArrayElementValue(BoundExpression array, IReadOnlyList<BoundExpression> subscripts)
    : BoundExpression(array.DeclaredType.Underlying.Element ?? array.Type.Element!)
{
    protected override IReadOnlyList<BoundExpression> Children { get; } = [array, .. subscripts];

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        SqlValue value = Operands[0].Evaluate(row, run);
        if (value.IsNull || value.Array.Lengths.Length != Operands.Count - 1)
            return SqlValue.Null;
        SqlArray elements = value.Array;
        long at = 0;
        for (int i = 1; i < Operands.Count; i++)
        {
            SqlValue subscript = Operands[i].Evaluate(row, run);
            long place = subscript.Integer - elements.LowerBounds[i - 1];
            if (subscript.IsNull || place < 0 || place >= elements.Lengths[i - 1])
                return SqlValue.Null;
            at = (at * elements.Lengths[i - 1]) + place;
        }

        return elements.AsSpan()[(int)at];
    }
}

/// <summary>A comparison with the elements of an array, as in <c>a = any (array)</c> or <c>a &lt; all (array)</c>.</summary>
internal sealed class ArrayComparisonValue(BoundExpression left, BoundExpression array, ResolvedFunction comparison, bool isAll)
    : BoundExpression(SqlTypes.Boolean)
{
    // Building a hash set pays off only for a large array that is searched repeatedly.
    private const int HashedValuesMin = 32, SearchesBeforeHashing = 3;

    private readonly FunctionBody _compare = comparison.Bind();
    private readonly bool _isAll = isAll;
    private InListSet? _constants;

    // The constant, parameter or list of parameters that supplies the array, possibly through a cast. Null if the array may differ from
    // row to row, or if the comparison cannot use a hash set.
    private readonly BoundExpression? _fixed = comparison.Function.Name == (isAll ? "<>" : "=") && left.Type.Format.HasOrder
        && array.Type.Element is { IsRow: false } element && KeyTypes.HaveSameKeys(left.Type, element) && PureExpressions.Is(array)
        && (array is CastValue cast ? cast.Operand : array) is { Type.IsArray: true } source
        && source is ConstantValue or ParameterValue or ArrayValue { Operands.Count: >= HashedValuesMin }
        && HashedConditions.IsFixed(source) ? source : null;

    // Keyed weakly by array instance, because concurrent executions of a plan use different arrays, and the plan must not keep them alive.
    private ConditionalWeakTable<SqlArray, Searched> SearchedArrays => field ??= [];

    // A short list of constants, which is searched without a call of the operator for each element.
    private SqlValue[] FewConstants => field ??=
        _fixed == array && array is ConstantValue { Value: { IsNull: false, Array.Elements: { Length: < HashedValuesMin } few } }
        && !Array.Exists(few, static element => element.IsNull) ? few : [];

    public bool IsAll => _isAll;

    /// <summary>Whether this is <c>= any</c>, which is true exactly for the array's elements.</summary>
    public bool IsMembership => !_isAll && Comparison.Name == "=";

    public SqlFunction Comparison => Resolved.Function;

    public override bool IsConstant => Comparison.Volatility == Volatility.Immutable && base.IsConstant;

    public ResolvedFunction Resolved { get; } = comparison;

    public ArrayComparisonValue With(BoundExpression value, BoundExpression elements) => new(value, elements, Resolved, _isAll);

    protected override IReadOnlyList<BoundExpression> Children { get; } = [left, array];

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        CheckStack();
        SqlValue value = left.Evaluate(row, run);
        if (FewConstants is [_, ..] few && !value.IsNull)
        {
            TypeFormat format = left.Type.Format;
            foreach (SqlValue element in few)
            {
                if (format.Compare(value, element) == 0)
                    return SqlValue.From(!_isAll);
            }

            return SqlValue.From(_isAll);
        }

        if ((_constants ?? FindSet(row, run))?.Contains(value) is { } isIn)
            return isIn.IsNull ? isIn : SqlValue.From(isIn.Boolean != _isAll);
        SqlValue elements = Operands[1].Evaluate(row, run);
        return elements.IsNull ? SqlValue.Null : Compare(value, elements.Array.Elements, run);
    }

    private InListSet? FindSet(SqlValue[] row, EvaluationRun run)
    {
        SqlArray? source = _fixed is ArrayValue ? (SqlArray)(run.MemoOf(this).Value ??= _fixed.Evaluate(row, run).Array)
            : _fixed?.Evaluate(row, run).Reference as SqlArray;
        if (source is null || source.AsSpan().Length < HashedValuesMin)
            return null;
        Searched searched = SearchedArrays.GetValue(source, static _ => new Searched());
        if (searched.Set is null && ++searched.Times > SearchesBeforeHashing)
            searched.Set = new InListSet(Operands[0].Type.Format, Operands[1].Evaluate(row, run).Array.Elements);
        return _fixed is ConstantValue ? _constants = searched.Set : searched.Set;
    }

    /// <summary>Compares with each element. The result is NULL if no element decides it and at least one comparison is NULL.</summary>
    private SqlValue Compare(SqlValue left, SqlValue[] elements, EvaluationRun run)
    {
        using Interrupts.Scope interrupts = Interrupts.WatchCall(run.CallContext.GetCancellation());
        bool hasNull = false;
        foreach (SqlValue element in elements)
        {
            Interrupts.Spend(16);
            SqlValue holds = left.IsNull || element.IsNull ? SqlValue.Null : _compare([left, element], run.CallContext);
            if (holds.IsNull)
                hasNull = true;
            else if (holds.Boolean != _isAll)
                return holds;
        }

        return hasNull ? SqlValue.Null : SqlValue.From(_isAll);
    }

    protected override bool HasSameData(BoundExpression other) =>
        other is ArrayComparisonValue { Comparison: var theirs } any && (theirs.Template ?? theirs) == (Comparison.Template ?? Comparison)
        && any._isAll == _isAll;

    /// <summary>
    /// The search count and hash set of one array. A race between threads is harmless: it loses a count or builds the same set twice.
    /// </summary>
    private sealed class Searched
    {
        public int Times { get; set; }

        public InListSet? Set { get; set; }
    }
}
