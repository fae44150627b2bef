using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Planner.Sources;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>Binds subquery expressions: scalar subqueries, EXISTS, ARRAY, IN, ANY and ALL.</summary>
internal sealed class SubqueryBinder(PlanContext plan)
{
    /// <summary>The subqueries in all WHERE and ON clauses of the statement. <see cref="JoinPlanner"/> decides where they run.</summary>
    public SubquerySet ConditionSubqueries { get; } = new([]);

    /// <summary>Binds a subquery expression, or returns null if the expression is of another kind.</summary>
    public BoundExpression? TryBind(Expression expression, Scope scope, ExpressionBinder expressions)
    {
        string? forbidden = plan.RecursionForbiddenIn;
        plan.RecursionForbiddenIn = "a subquery";
        int firstReference = scope.InnerReferences.Count;
        BoundExpression? bound = BindQuery(expression, scope, expressions);
        if (bound is not null && scope.InnerReferences.Count > firstReference)
            scope.Subqueries[^1] = scope.Subqueries[^1] with { References = scope.InnerReferences[firstReference..] };
        if (bound is not null && plan.ChangesSettings && scope.Subqueries is [.., { Query: { HasSideEffects: true, IsCorrelated: true } }])
            OrderedCalls.NoteChange(plan, scope);
        plan.RecursionForbiddenIn = forbidden;
        return bound;
    }

    private BoundExpression? BindQuery(Expression expression, Scope scope, ExpressionBinder expressions)
    {
        switch (expression)
        {
            case ScalarQuery scalar:
                QueryPlan one = PlanSingle(scalar.Query, scope);
                return Add(scope, SubqueryKind.Scalar, scalar.Query, one, one.Columns[0].Value.DeclaredType, one.Columns[0].Value.Modifier);
            case ExistsQuery exists:
                return Add(scope, SubqueryKind.Exists, exists.Query, PlanExists(exists.Query, scope), SqlTypes.Boolean);
            case ArrayQuery array:
                QueryPlan elements = PlanSingle(array.Query, scope);
                BoundExpression element = elements.Columns[0].Value;
                SlotValue all =
                    Add(scope, SubqueryKind.Array, array.Query, elements, plan.Types.Domains.ConstructedFrom(element.DeclaredType, array));
                scope.Subqueries[^1] = scope.Subqueries[^1] with { Stacks = all.Type == element.Type };
                return all;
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

    /// <summary>Binds a subquery that returns one row, and returns its columns. They are all NULL if the subquery returns no row.</summary>
    public BoundExpression[] BindRow(Query query, Scope scope)
    {
        QueryPlan inner = plan.Queries.Plan(query, scope);
        SlotValue row = Add(scope, SubqueryKind.Row, query, inner, SqlTypes.Record);
        return [.. inner.Columns.Select((column, i) => new FieldValue(column.Value.DeclaredType, column.Value.Modifier, row, i))];
    }

    /// <summary>Plans an uncorrelated join under EXISTS for its first row. A correlated one is planned for repeated lookups.</summary>
    private QueryPlan PlanExists(Query query, Scope scope)
    {
        QueryPlan inner = plan.Queries.Plan(query, scope);
        if ((inner.Source as SelectSource)?.WithoutOutput() is { } bare && plan.TryReplan())
            inner = new QueryPlan(bare, [], inner.IsCorrelated) { HasSideEffects = inner.HasSideEffects };
        return inner is { IsCorrelated: false, HasSideEffects: false, Source: SelectSource { Items.Count: > 1 } }
            ? inner with { Node = inner.PushDown(plan, [], new RowGoal([], Rows: 1), static _ => null).Access.Node } : inner;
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
        BoundExpression[] operands =
            left is RowConstructor row ? new RowBinder(plan).BindFields(row, scope) : [expressions.Bind(left, scope)];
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
            // An untyped literal takes its type from the other operand, so it must not be moved into a slot.
            if (operands[i].Type == SqlTypes.Unknown)
                continue;
            outer.Add((operands[i], plan.Layout.Allocate()));
            operands[i] = new SlotValue(operands[i].Type, operands[i].Modifier, outer[^1].Slot);
        }

        BoundExpression comparison = operands is [var only] ? expressions.Operate(symbol, only, inner.Columns[0].Value)
            : new RowComparisons(plan).Compare(symbol, operands, [.. inner.Columns.Select(static column => column.Value)]);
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
        return new SlotValue(type.AsColumn, modifier, slot)
        {
            Subquery = new WrittenSubquery(scope, (kind, null), syntax, []) { HasSideEffects = query.HasSideEffects },
        };
    }

    /// <summary>Adds an operator that evaluates the scope's pending subqueries for each row of <paramref name="node"/>.</summary>
    public static PlanNode Apply(PlanNode node, Scope scope)
    {
        if (scope.Subqueries.Count == 0)
            return node;
        Subquery[] inner = [.. scope.Subqueries];
        scope.Subqueries.Clear();
        return new SubqueryNode(node, inner);
    }
}
