using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Ctes;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Planner.Sources;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner;

/// <summary>Plans a query: first WITH, then the body (SELECT, VALUES or a set operation), and then its ORDER BY and LIMIT.</summary>
internal sealed class QueryPlanner(PlanContext plan)
{
    // The branches of a union that is at least this long share their slots; see BranchSlots.
    private const int SharingBranchesMin = 8;

    private readonly SelectPlanner _select = new(plan);

    /// <summary>Plans a query. <paramref name="outer"/> is the scope of the enclosing query, or null at the top level.</summary>
    /// <remarks>
    /// If <paramref name="keepsLiterals"/> is true, a string literal or a parameter in the select list stays untyped, so that it can take
    /// the type of the column that it is stored in. Otherwise it becomes text.
    /// </remarks>
    public QueryPlan Plan(Query query, Scope? outer, bool keepsLiterals = false)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(plan.Evaluation.GetCancellation());
        StackGuard.Check();

        // CTEs get a scope of their own, which the whole query can see.
        Scope around = new(outer);
        int sideEffects = plan.SideEffects;
        if (query.With is { } with)
            BindCtes(with, around);
        QueryPlan planned = query.Body is SelectBody select
            ? _select.Plan(select, query, around, keepsLiterals)
            : AddOrderAndLimit(PlanBody(query.Body, around), query, around);
        planned.Source?.HasWith |= query.With is not null;
        return planned with { IsCorrelated = planned.IsCorrelated || around.IsCorrelated, HasSideEffects = plan.SideEffects > sideEffects };
    }

    public void BindCtes(WithClause with, Scope scope) => new CteBinder(plan, scope).Bind(with);

    public QueryPlan PlanBody(QueryBody body, Scope around) => body switch
    {
        SelectBody select => _select.Plan(select, new Query(select.Position, select), around, keepsLiterals: true),
        ValuesBody values => PlanValues(values, around),
        NestedQuery nested => Plan(nested.Query, around, keepsLiterals: true),
        SetOperation operation => PlanSetOperation(operation, around),
        _ => throw SqlException.NotSupported(body.GetType().Name, body.Position),
    };

    private QueryPlan PlanValues(ValuesBody values, Scope around)
    {
        Scope scope = new(around);
        BoundExpression[][] rows = new BoundExpression[values.Rows.Count][];
        Subquery[][] inner = new Subquery[rows.Length][];
        for (int i = 0; i < rows.Length; i++)
        {
            IReadOnlyList<Expression> row = values.Rows[i];
            rows[i] = OrderedCalls.Bind(plan, scope, row,
                () => RowBinder.HasStar(row) ? new RowBinder(plan).BindList(row, scope) : plan.Expressions.BindAll(row, scope));
            if (rows[i].Length != rows[0].Length)
                throw new SqlException(SqlState.SyntaxError, "VALUES lists must all be the same length", row[0].Position);
            inner[i] = [.. scope.Subqueries];
            scope.Subqueries.Clear();
        }

        SizeLimits.CheckEntries(rows[0].Length, "target lists", values.Position);
        OutputColumn[] columns = new OutputColumn[rows[0].Length];
        int[] slots = new int[rows[0].Length];
        for (int i = 0; i < rows[0].Length; i++)
        {
            SqlType type = CommonType.Require("VALUES", Array.ConvertAll(rows, row => row[i].Type),
                (values.Rows[0].ElementAtOrDefault(i) ?? values.Rows[0][0]).Position);
            foreach (BoundExpression[] row in rows)
                row[i] = plan.Types.CastImplicitly(row[i], type);
            type = DomainBinder.CommonTypeOf(type, Array.ConvertAll(rows, row => row[i]));
            slots[i] = plan.Layout.Allocate();
            int modifier = rows.Select(row => row[i].Modifier).Distinct().Count() == 1 ? rows[0][i].Modifier : TypeModifier.None;
            columns[i] = new OutputColumn($"column{i + 1}", new SlotValue(type.AsColumn, modifier, slots[i]));
        }

        PlanNode node = Array.TrueForAll(inner, static queries => queries.Length == 0)
            ? new ValuesNode(rows, slots)
            : new AppendNode([.. rows.Select((row, i) => new ProjectNode(new SubqueryNode(new SingleRowNode(), inner[i]), row, slots))]);
        return new QueryPlan(node.Expect(rows.Length, rows.Length), columns, scope.IsCorrelated);
    }

    // ---- UNION, INTERSECT and EXCEPT

    private QueryPlan PlanSetOperation(SetOperation operation, Scope around)
    {
        StackGuard.Check();
        if (operation.Kind == SetOperationKind.Union)
            return PlanUnion(operation, around);

        // A recursive CTE reference is forbidden where one row can cancel another.
        string? forbidden = plan.RecursionForbiddenIn;
        if (operation.Kind == SetOperationKind.Intersect && operation.IsAll)
            plan.RecursionForbiddenIn = "INTERSECT";
        else if (operation.Kind == SetOperationKind.Except && operation.IsAll)
            plan.RecursionForbiddenIn = "EXCEPT";
        QueryPlan left = PlanBody(operation.Left, around);
        if (operation.Kind == SetOperationKind.Except)
            plan.RecursionForbiddenIn = "EXCEPT";
        QueryPlan right = PlanBody(operation.Right, around);
        plan.RecursionForbiddenIn = forbidden;
        return Combine(operation, left, right);
    }

    /// <summary>Plans a chain of UNION or of UNION ALL as one operation with many branches, so that a row passes one operator.</summary>
    private QueryPlan PlanUnion(SetOperation last, Scope around)
    {
        Stack<SetOperation> chain = new();
        for (QueryBody at = last; at is SetOperation { Kind: SetOperationKind.Union } link && link.IsAll == last.IsAll; at = link.Left)
        {
            foreach (SetOperation operation in link.Between.Append(link).Reverse())
                chain.Push(operation);
        }

        List<int>? shared = chain.Count + 1 >= SharingBranchesMin ? [] : null;
        SetBuilder union = new(plan, PlanBranch(chain.Peek().Left));
        foreach (SetOperation operation in chain)
            union.Add(operation, PlanBranch(operation.Right));
        return union.Build(last);

        QueryPlan PlanBranch(QueryBody body) => shared is not null && body is SelectBody select
            ? _select.Plan(select, new Query(select.Position, select), around, keepsLiterals: true, new BranchSlots(plan.Layout, shared))
            : PlanBody(body, around);
    }

    public static void CheckCounts(SetOperation operation, QueryPlan left, QueryPlan right)
    {
        if (left.Columns.Count != right.Columns.Count)
        {
            throw new SqlException(SqlState.SyntaxError,
                $"each {operation.Kind.ToString().ToUpperInvariant()} query must have the same number of columns",
                operation.Right.Position);
        }
    }

    public QueryPlan Combine(SetOperation operation, QueryPlan left, QueryPlan right)
    {
        SetBuilder both = new(plan, left);
        both.Add(operation, right);
        return both.Build(operation);
    }

    /// <summary>
    /// Adds ORDER BY and LIMIT to a set operation or VALUES, which can be ordered only by output column names and numbers.
    /// </summary>
    public QueryPlan AddOrderAndLimit(QueryPlan query, Query syntax, Scope around)
    {
        if (syntax.Locks.Count > 0)
        {
            throw new SqlException(SqlState.FeatureNotSupported, "FOR UPDATE is not allowed with UNION/INTERSECT/EXCEPT",
                syntax.Locks[0].Position);
        }

        List<SortKey> keys = [];
        foreach (SortItem item in syntax.OrderBy)
        {
            BoundExpression value = OutputNames.Find(item.Value, query.Columns, "ORDER BY")
                ?? throw new SqlException(SqlState.FeatureNotSupported, "invalid UNION/INTERSECT/EXCEPT ORDER BY clause", item.Position)
                {
                    Detail = "Only result column names can be used, not expressions or functions.",
                };
            keys.Add(SortKeyBinder.Bind(plan, item, value));
        }

        RowLimit? limit = BindLimit(syntax, around);
        RowGoal goal = limit is null || keys.Count == 0 ? RowGoal.All : new RowGoal(keys, limit.Rows);
        AccessPath sorted = keys.Count == 0 ? query.Access
            : query.PushDown(plan, [], goal, static _ => null).Access is { IsOrdered: true } first ? first
            : query.Access.Then(new SortNode(query.Node, keys));
        return query with { Node = (limit?.Apply(sorted, keys) ?? sorted).Node };
    }

    public RowLimit? BindLimit(Query syntax, Scope around)
    {
        if (syntax.Limit is null && syntax.Offset is null)
            return null;
        Scope scope = new(around);
        BoundExpression? offset = BindCount(syntax.Offset, scope);
        BoundExpression? limit = BindCount(syntax.Limit, scope);
        return new RowLimit(limit, offset, syntax.WithTies, scope.Subqueries) { Rows = RowLimit.EstimateRows(plan.Values, limit, offset) };
    }

    private BoundExpression? BindCount(Expression? count, Scope scope)
    {
        if (count is null)
            return null;
        BoundExpression bound = plan.Expressions.Bind(count, scope);
        return plan.Types.Convert(bound, SqlTypes.Int8, TypeModifier.None, CastContext.Assignment, count.Position)
            ?? throw new SqlException(SqlState.DatatypeMismatch, $"argument of LIMIT must be type bigint, not type {bound.Type}",
                count.Position);
    }
}

/// <summary>Resolves an output column number or a bare output column name in ORDER BY, GROUP BY or DISTINCT ON.</summary>
internal static class OutputNames
{
    /// <summary>Returns the output column's expression, or null if the item is neither a column number nor an output name.</summary>
    public static BoundExpression? Find(Expression item, IReadOnlyList<OutputColumn> columns, string clause)
    {
        if (item is NumberLiteral number)
        {
            if (!int.TryParse(number.Text, System.Globalization.CultureInfo.InvariantCulture, out int place))
                throw new SqlException(SqlState.SyntaxError, $"non-integer constant in {clause}", item.Position);
            return place >= 1 && place <= columns.Count
                ? columns[place - 1].Value
                : throw new SqlException(SqlState.InvalidColumnReference, $"{clause} position {place} is not in select list",
                    item.Position);
        }

        if (item is StringLiteral or NullLiteral or BooleanLiteral)
            throw new SqlException(SqlState.SyntaxError, $"non-integer constant in {clause}", item.Position);
        if (item is not ColumnReference { Parts: [var name] })
            return null;
        OutputColumn[] found = [.. columns.Where(column => column.Name == name)];
        for (int i = 1; i < found.Length; i++)
        {
            if (!found[i].Value.Matches(found[0].Value))
                throw new SqlException(SqlState.AmbiguousColumn, $"{clause} \"{name}\" is ambiguous", item.Position);
        }

        return found.Length == 0 ? null : found[0].Value;
    }

    /// <summary>
    /// Binds a key that is an expression. If the select list or <paramref name="keys"/> has the same expression, it is computed once.
    /// </summary>
    public static BoundExpression BindExpression(
        PlanContext plan, Expression key, Scope scope, IReadOnlyList<OutputColumn> columns, IEnumerable<BoundExpression> keys)
    {
        if (key.RepeatedItem == 0 || columns.FirstOrDefault(column => column.Position == key.RepeatedItem)?.Value
            is not { Type.Category: not TypeCategory.Unknown } same)
        {
            return plan.Expressions.BindOnce(
                key, scope, value => columns.Select(static column => column.Value).Concat(keys).FirstOrDefault(value.Matches));
        }

        // A text that is being stored is bound throughout, because the positions of its names are needed.
        if (plan.OnlyBinds)
        {
            int firstSubquery = scope.Subqueries.Count;
            plan.Expressions.BindValue(key, scope);
            scope.Subqueries.RemoveRange(firstSubquery, scope.Subqueries.Count - firstSubquery);
        }

        return same;
    }
}
