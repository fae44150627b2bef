using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Hstores;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>
/// Binds an assignment to part of a value (<c>a[2] = x</c>, <c>a[2:3] = x</c>, <c>j['k'] = x</c> or <c>c.f = x</c>) as an expression that
/// returns the whole value with that part replaced.
/// </summary>
internal sealed class SubfieldAssignment(BindContext plan, Scope scope)
{
    private readonly SubscriptBinder _subscripts = new(plan);

    private static Expression[] StepsOf(Expression path)
    {
        List<Expression> steps = [path];
        while (steps[0] is not ColumnReference)
        {
            steps.Insert(0, (steps[0] as FieldSelection)?.Operand ?? (steps[0] as ArrayElement)?.Operand
                ?? (steps[0] as ArraySlice)?.Operand
                ?? throw new SqlException(SqlState.FeatureNotSupported, "row expansion via \"*\" is not supported here", path.Position));
        }

        return [.. steps];
    }

    public BoundExpression Bind(Expression path, BoundExpression old, BoundExpression value) =>
        Bind(StepsOf(path)[1..], old, value, path.Position);

    private BoundExpression Bind(Expression[] steps, BoundExpression old, BoundExpression value, int position)
    {
        StackGuard.Check();
        if (steps.Length == 0)
            return plan.Types.Assign(value, old.DeclaredType, old.Modifier, position);

        // A domain constrains the whole value, and not the part that is assigned.
        if (old.DeclaredType.IsDomain)
            old = new DomainValue(old.DeclaredType.Underlying, old, check: null);
        if (steps[0] is FieldSelection { Field: var name })
        {
            BoundExpression field = BindPart(steps[1..], RowBinder.GetField(old, name, position), value, position);
            return new RowValue([.. RowBinder.Expand(old, position).Select(each => each.Name == name ? field : each.Value)], old.Type);
        }

        Expression[] subscripts = [.. steps.TakeWhile(static step => step is not FieldSelection)];
        Expression[] rest = steps[subscripts.Length..];
        if (old.Type == SqlTypes.Jsonb)
        {
            BoundExpression[] keys = [.. subscripts.Select(step => _subscripts.BindKey(step, scope))];
            bool[] areNumbers = Array.ConvertAll(keys, static key => key.Type == SqlTypes.Int4);
            return Call(old, Bind(rest, old, value, position), keys, (arguments, _) => SubscriptAssignment.SetJson(arguments, areNumbers));
        }

        if (old.Type.Format is HstoreFormat)
        {
            return Call(old, Bind(rest, new ConstantValue(SqlTypes.Text, SqlValue.Null), value, position),
                [_subscripts.BindHstoreKey(subscripts, scope)], static (arguments, _) => HstoreFunctions.Assign(arguments));
        }

        if (old.Type == SqlTypes.Point)
            throw SqlException.NotSupported("An assignment to a coordinate of a point", position);
        if (old.Type.Element is not { } element)
            throw new SqlException(SqlState.DatatypeMismatch, $"cannot subscript type {old.Type} because it does not support subscripting",
                position);
        bool isSlice = subscripts.Any(static step => step is ArraySlice);
        BoundExpression[] uppers =
            [.. subscripts.Select((step, i) =>
            BindBound(step is ArraySlice slice ? slice.Upper : ((ArrayElement)step).Index, old, "array_upper", i))];
        BoundExpression[] lowers = isSlice
            ? [.. subscripts.Select((step, i) =>
            BindBound(step is ArraySlice slice ? slice.Lower : new NumberLiteral(0, "1"), old, "array_lower", i))] : [];
        BoundExpression part = BindPart(rest, isSlice ? old : new ArrayElementValue(old, uppers), value, position);
        return Call(old, part, [.. lowers, .. uppers], (arguments, _) => SubscriptAssignment.SetArray(arguments, element, isSlice));
    }

    private BoundExpression BindPart(Expression[] steps, BoundExpression old, BoundExpression value, int position) =>
        plan.Types.Assign(steps.Length == 0 ? value : Bind(steps, old, value, position), old.DeclaredType, old.Modifier, position);

    /// <summary>Binds a slice bound. An omitted bound defaults to the array's own bound.</summary>
    private BoundExpression BindBound(Expression? bound, BoundExpression array, string function, int dimension) =>
        _subscripts.BindIndex(bound, scope)
        ?? plan.Expressions.Call(OverloadResolver.ResolveFunction(FunctionCatalog.BuiltIn, function, [array.Type, SqlTypes.Int4], 0),
            [array, new ConstantValue(SqlTypes.Int4, SqlValue.From(dimension + 1L))], 0);

    private static FunctionValue Call(BoundExpression old, BoundExpression part, BoundExpression[] subscripts, FunctionBody body)
    {
        SqlFunction function = new() { Name = "assign", Arguments = [], Result = old.Type, IsStrict = false, Bind = _ => body };
        return new FunctionValue(new ResolvedFunction(function, [], old.DeclaredType), [old, part, .. subscripts]);
    }
}
