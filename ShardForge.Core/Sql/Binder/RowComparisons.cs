using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder;

/// <summary>Binds the comparisons of row constructors, as comparisons of their fields, so that an index can serve each field.</summary>
/// <remarks>
/// Constructors compare in three-valued logic: <c>(2, null) &lt; (2, 3)</c> is NULL. As soon as one side is any other composite value, the
/// ordinary operator applies, for which NULL equals NULL and is greater than every value.
/// </remarks>
internal sealed class RowComparisons(BindContext plan)
{
    private ExpressionBinder Expressions => plan.Expressions;

    /// <summary>Returns whether an operator compares the fields of its operands.</summary>
    public static bool AreRows(Expression left, Expression right) => left is RowConstructor && right is RowConstructor or ScalarQuery;

    public BoundExpression BindOperator(BinaryOperation operation, Scope scope) =>
        Compare(operation.Operator, BindFields(operation.Left, scope), BindFields(operation.Right, scope));

    /// <summary>Binds BETWEEN as its two comparisons, each of which is a row comparison or not. Returns null if none is.</summary>
    public BoundExpression? TryBindBetween(BetweenExpression between, Scope scope)
    {
        if (!(AreRows(between.Operand, between.Low) || AreRows(between.Operand, between.High)) || !UseCorrection())
            return null;
        Expression[] limits = [between.Low, between.High];
        BoundExpression[] fields = BindFields(between.Operand, scope);
        BoundExpression[][] bounds = Array.ConvertAll(limits,
            limit => AreRows(between.Operand, limit) ? BindFields(limit, scope) : [Expressions.Bind(limit, scope)]);
        return SharedOperand.Bind([.. fields, .. bounds[0], .. bounds[1]], all => Expressions.ExpandBetween(between, (symbol, isHigh) =>
        {
            BoundExpression[] row = all[..fields.Length];
            BoundExpression[] bound = isHigh ? all[^bounds[1].Length..] : all[fields.Length..^bounds[1].Length];
            OperatorName name = new(between.Position, null, symbol);
            return AreRows(between.Operand, limits[isHigh ? 1 : 0]) ? Compare(name, row, bound)
                : Expressions.Operate(name, ToRow(row, type: null), bound[0]);
        }));
    }

    /// <summary>Binds IN without its NOT, or returns null if the operand is no row constructor.</summary>
    public BoundExpression? TryBindInList(InList list, Scope scope)
    {
        if (!IsConstructor(list.Operand) || (list.Operand is not RowConstructor && !UseCorrection()))
            return null;
        OperatorName equal = new(list.Position, null, "=");
        ListItem operand = BindItem(list.Operand, scope);
        ListItem[] values = [.. list.Values.Select(value => BindItem(value, scope))];

        // PostgreSQL makes an array of the values without columns if they have the operand's named type, and compares those as a whole.
        bool hasArray = operand.Type is not null && values.Count(static each => each.IsFree) > 1
            && Array.TrueForAll(values, each => !each.IsFree || each.Type == operand.Type || each.Type == SqlTypes.Unknown);
        return SharedOperand.Bind(operand.Parts, parts => new LogicValue(isAnd: false, Array.ConvertAll(values,
            each => operand.HasFields && each.HasFields && !(hasArray && each.IsFree) ? Compare(equal, parts, each.Parts)
                : Expressions.Operate(equal, ToWhole(operand with { Parts = parts }), ToWhole(each)))));

        BoundExpression ToWhole(ListItem item) => item.HasFields ? ToRow(item.Parts, item.Type) : item.Parts[0];
    }

    public BoundExpression BindDistinct(DistinctTest test, Scope scope)
    {
        (BoundExpression[] lefts, BoundExpression[] rights) = (BindFields(test.Left, scope), BindFields(test.Right, scope));
        RequireSameCount(lefts, rights, test.Position);
        return new LogicValue(test.IsNegated, [.. lefts.Zip(rights, BindField)]);

        // Untyped literals in nested rows still take their types from each other.
        BoundExpression BindField(BoundExpression left, BoundExpression right) =>
            left is RowValue { Written: { } inner } && right is RowValue { Written: { } other } && inner.Count == other.Count
                ? new LogicValue(test.IsNegated, [.. StackGuard.Descend(inner).Zip(other, BindField)])
                : Expressions.Distinguish(test, left, right);
    }

    public BoundExpression Compare(OperatorName name, BoundExpression[] lefts, BoundExpression[] rights)
    {
        RequireSameCount(lefts, rights, name.Position);
        if (lefts.Length > SqlParser.NestingMax / 2)
            throw StackGuard.TooDeep();
        if (lefts.Length == 0)
            throw new SqlException(SqlState.FeatureNotSupported, "cannot compare rows of zero length", name.Position);
        return name.Symbol switch
        {
            "=" or "<>" => new LogicValue(name.Symbol == "=", [.. lefts.Select((field, i) => Expressions.Operate(name, field, rights[i]))]),
            "<" or "<=" or ">" or ">=" =>
                SharedOperand.Bind([.. lefts, .. rights], all => Order(name, all[..lefts.Length], all[lefts.Length..])),
            _ => throw SqlException.NotSupported($"Operator {name.Symbol} between rows", name.Position),
        };
    }

    // (a, b) < (c, d) means a < c or (a = c and b < d).
    private BoundExpression Order(OperatorName name, BoundExpression[] lefts, BoundExpression[] rights)
    {
        OperatorName strict = name with { Symbol = name.Symbol[..1] };
        BoundExpression result = Expressions.Operate(name, lefts[^1], rights[^1]);
        for (int i = lefts.Length - 2; i >= 0; i--)
        {
            result = new LogicValue(isAnd: false,
                [Expressions.Operate(strict, lefts[i], rights[i]),
                    new LogicValue(isAnd: true, [Expressions.Equal(lefts[i], rights[i], name.Position), result])]);
        }

        return result;
    }

    private BoundExpression[] BindFields(Expression row, Scope scope) => row is ScalarQuery query
        ? plan.BindRowSubquery(query.Query, scope) : new RowBinder(plan).BindFields((RowConstructor)row, scope);

    private RowValue ToRow(BoundExpression[] fields, SqlType? type) => new(Array.ConvertAll(fields, plan.Types.ResolveUnknown), type);

    private ListItem BindItem(Expression item, Scope scope)
    {
        int columnUses = scope.ColumnUses;
        if (item is RowConstructor)
            return new ListItem(BindFields(item, scope), HasFields: true, Type: null, IsFree: scope.ColumnUses == columnUses);
        BoundExpression value = Expressions.Bind(item, scope);
        bool hasFields = value is RowValue && IsConstructor(item) && UseCorrection();
        return new ListItem(hasFields ? [.. value.Operands] : [value], hasFields, value.Type, IsFree: scope.ColumnUses == columnUses);
    }

    // In an IN list, PostgreSQL takes row(1, 2)::pair for a constructor too.
    private bool IsConstructor(Expression value) => value is RowConstructor
        || (value is CastExpression { Operand: RowConstructor } cast && plan.Types.Find(cast.Type) is { IsRow: true, Parent: null });

    private bool UseCorrection()
    {
        plan.HasCorrectedResults = true;
        return !plan.Evaluation.KeepsFormerResults;
    }

    private static void RequireSameCount(BoundExpression[] lefts, BoundExpression[] rights, int position)
    {
        if (lefts.Length != rights.Length)
            throw new SqlException(SqlState.SyntaxError, "unequal number of entries in row expressions", position);
    }

    /// <summary>The fields of a constructor, or else one whole value. It is free if it reads no column.</summary>
    private sealed record ListItem(BoundExpression[] Parts, bool HasFields, SqlType? Type, bool IsFree);
}
