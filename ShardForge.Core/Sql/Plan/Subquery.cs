using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Plan.Joins;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan;

internal enum SubqueryKind
{
    Scalar,
    Exists,
    Array,

    /// <summary>Several columns of one row, for <c>set (a, b) = (select …)</c>.</summary>
    Row,

    /// <summary><c>a = any (select …)</c>, which is also what IN stands for.</summary>
    Any,
    All,
}

/// <summary>An inner query in an expression. Its value is computed before the expression, and has a place of the row.</summary>
internal sealed record Subquery(SubqueryKind Kind, QueryPlan Query, int Slot)
{
    /// <summary>Of ANY and ALL: computed for an inner row, into which the values of <see cref="Outer"/> were put.</summary>
    public BoundExpression? Comparison { get; init; }

    /// <summary>Columns of the query around it that it looks at.</summary>
    public IReadOnlyList<SlotValue> References { get; init; } = [];

    /// <summary>What is compared, and its places in an inner row.</summary>
    public IReadOnlyList<(BoundExpression Value, int Slot)> Outer { get; init; } = [];

    /// <summary>Of a function that is run as a step because it may wait; null: it is a query.</summary>
    public IReadOnlyList<BoundExpression>? Arguments { get; init; }

    /// <summary>It stands in a branch that is taken only where these hold, and does not run for other rows.</summary>
    public IReadOnlyList<BoundExpression> Guards { get; init; } = [];

    /// <summary>All that must be known of the row before it can run.</summary>
    public IEnumerable<BoundExpression> Inputs =>
        [.. Guards, .. References, .. Outer.Select(static each => each.Value), .. Arguments ?? []];

    /// <summary>All that is computed of its own rows.</summary>
    public IEnumerable<BoundExpression> Shown => Kind == SubqueryKind.Exists ? []
        : Comparison is null ? Query.Columns.Select(static column => column.Value) : [Comparison];

    /// <summary>A function that is called anew for each row.</summary>
    public bool IsCall => Arguments is not null && Query.IsCorrelated;

    public bool HasSideEffects => IsCall || Query.HasSideEffects;

    /// <summary>It has one value for all rows of the query that it stands in.</summary>
    public bool IsSingleValue => Kind is SubqueryKind.Scalar or SubqueryKind.Array && !(Query.IsCorrelated && HasSideEffects)
        && !SlotFinder.All(Inputs).Any();

    public double CostPerRow => Query.IsCorrelated ? Query.Access.Cost + CostModel.Rerun : CostModel.HashProbe;
}

/// <summary>Binds expressions that have a query inside.</summary>
internal sealed class SubqueryBinder(PlanContext plan)
{
    /// <summary>Those of WHERE and ON in the whole statement. <see cref="JoinPlanner"/> decides where they run.</summary>
    public SubquerySet OfConditions { get; } = new([]);

    /// <returns>Null: the expression is of another kind.</returns>
    public BoundExpression? TryBind(Expression expression, Scope scope, ExpressionBinder expressions)
    {
        string? forbidden = plan.NoRecursionIn;
        plan.NoRecursionIn = "a subquery";
        int firstReference = scope.InnerReferences.Count;
        BoundExpression? bound = BindQuery(expression, scope, expressions);
        if (bound is not null && scope.InnerReferences.Count > firstReference)
            scope.Subqueries[^1] = scope.Subqueries[^1] with { References = scope.InnerReferences[firstReference..] };
        plan.NoRecursionIn = forbidden;
        return bound;
    }

    private BoundExpression? BindQuery(Expression expression, Scope scope, ExpressionBinder expressions)
    {
        switch (expression)
        {
            case ScalarQuery scalar:
                QueryPlan one = PlanSingle(scalar.Query, scope);
                return Add(scope, SubqueryKind.Scalar, scalar.Query, one, one.Columns[0].Value.Type, one.Columns[0].Value.Modifier);
            case ExistsQuery exists:
                return Add(scope, SubqueryKind.Exists, exists.Query, plan.Queries.Plan(exists.Query, scope), SqlTypes.Boolean);
            case ArrayQuery array:
                QueryPlan elements = PlanSingle(array.Query, scope);
                SqlType element = elements.Columns[0].Value.Type;
                return Add(scope, SubqueryKind.Array, array.Query, elements, element.IsArray ? element : element.Array);
            case InQuery within:
                BoundExpression found = BindComparison(
                    within.Operand, new OperatorName(within.Position, null, "="), isAll: false, within.Query, scope, expressions);
                return within.IsNegated ? new NotValue(found) : found;
            case QueryComparison comparison:
                return BindComparison(comparison.Left, comparison.Operator, comparison.IsAll, comparison.Query, scope, expressions);
            default:
                return null;
        }
    }

    /// <summary>The columns of the one row that a query gives; all NULL where it gives none.</summary>
    public BoundExpression[] BindRow(Query query, Scope scope)
    {
        QueryPlan inner = plan.Queries.Plan(query, scope);
        SlotValue row = Add(scope, SubqueryKind.Row, query, inner, SqlTypes.Record);
        return [.. inner.Columns.Select((column, i) => new FieldValue(column.Value.Type, column.Value.Modifier, row, i))];
    }

    private QueryPlan PlanSingle(Query query, Scope scope)
    {
        QueryPlan inner = plan.Queries.Plan(query, scope);
        return inner.Columns.Count == 1
            ? inner
            : throw new SqlException(SqlState.SyntaxError, "subquery must return only one column", query.Position);
    }

    private SlotValue BindComparison(
        Expression left, OperatorName symbol, bool isAll, Query query, Scope scope, ExpressionBinder expressions)
    {
        BoundExpression[] operands = left is RowConstructor row ? expressions.BindAll(row.Fields, scope) : [expressions.Bind(left, scope)];
        QueryPlan inner = plan.Queries.Plan(query, scope);
        if (inner.Columns.Count != operands.Length)
        {
            throw new SqlException(SqlState.SyntaxError,
                inner.Columns.Count > operands.Length ? "subquery has too many columns" : "subquery has too few columns", symbol.Position);
        }

        SubqueryKind kind = isAll ? SubqueryKind.All : SubqueryKind.Any;
        WrittenSubquery written = new(scope, (kind, symbol.Symbol), query, [.. operands]) { HasSideEffects = inner.HasSideEffects };
        List<(BoundExpression Value, int Slot)> outer = [];
        for (int i = 0; i < operands.Length; i++)
        {
            // A literal gets its type from the other side, so it must stay one.
            if (operands[i].Type == SqlTypes.Unknown)
                continue;
            outer.Add((operands[i], plan.Layout.Allocate()));
            operands[i] = new SlotValue(operands[i].Type, operands[i].Modifier, outer[^1].Slot);
        }

        BoundExpression comparison = operands is [var only] ? expressions.Operate(symbol, only, inner.Columns[0].Value)
            : expressions.CompareRows(symbol, operands, [.. inner.Columns.Select(static column => column.Value)]);
        if (comparison.Type != SqlTypes.Boolean)
            throw new SqlException(SqlState.WrongObjectType, "operator must return boolean", symbol.Position);
        Subquery membership = new(kind, inner, plan.Layout.Allocate())
        {
            Comparison = comparison,
            Outer = outer
        };
        scope.Subqueries.Add(membership);
        return new SlotValue(SqlTypes.Boolean, TypeModifier.None, membership.Slot) { Subquery = written };
    }

    private SlotValue Add(Scope scope, SubqueryKind kind, Query syntax, QueryPlan query, SqlType type, int modifier = TypeModifier.None)
    {
        int slot = plan.Layout.Allocate();
        scope.Subqueries.Add(new Subquery(kind, query, slot));
        return new SlotValue(type, modifier, slot)
        {
            Subquery = new WrittenSubquery(scope, (kind, null), syntax, []) { HasSideEffects = query.HasSideEffects },
        };
    }

    /// <summary>Puts the inner queries that the last expressions have before the step that needs their values.</summary>
    public static PlanNode Apply(PlanNode node, Scope scope)
    {
        if (scope.Subqueries.Count == 0)
            return node;
        Subquery[] inner = [.. scope.Subqueries];
        scope.Subqueries.Clear();
        return new SubqueryNode(node, inner);
    }
}
