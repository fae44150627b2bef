using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Hstores;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Binds subscripts and slices: <c>a[1][2]</c>, <c>a[2:3]</c> and <c>json['key']</c>.</summary>
internal sealed class SubscriptBinder(BindContext plan)
{
    // A value of type name can be subscripted as a zero-based array of "char".
    private static readonly SqlCast s_lettersOfName = new(SqlTypes.Name, SqlTypes.InternalChar.Array, CastContext.Explicit,
        static (arguments, _) => Cell.Vector(SqlTypes.InternalChar, arguments[0].Text.Select(Cell.Letter)));

    private static readonly SqlCast s_coordinates = new(SqlTypes.Point, SqlTypes.Float8.Array, CastContext.Explicit,
        static (arguments, _) => arguments[0]);

    public BoundExpression Bind(Expression expression, Scope scope)
    {
        Stack<Subscript> written = [];
        Expression operand = expression;
        for (; operand is Subscript subscript; operand = subscript.Operand)
            written.Push(subscript);
        BoundExpression whole = plan.Expressions.Bind(operand, scope);
        List<Expression> steps = [];
        while (written.TryPop(out Subscript? step))
        {
            steps.Add(step);

            // If the result is a scalar, PostgreSQL refuses another subscript. Here it is the next dimension.
            if (written.Count > 0 && step.IsClosed && whole.Type.Element is { } element
                && (element.IsArray || element == SqlTypes.Jsonb || element == SqlTypes.Point || element == SqlTypes.Name
                    || element.Format is HstoreFormat || steps.Exists(static each => each is ArraySlice)))
            {
                (whole, steps) = (Bind(whole, steps, step, scope), []);
                plan.Names?.NestsArrays = true;
            }
        }

        return Bind(whole, steps, expression, scope);
    }

    private BoundExpression Bind(BoundExpression whole, List<Expression> steps, Expression expression, Scope scope)
    {
        if (whole.Type == SqlTypes.Jsonb)
        {
            BoundExpression[] keys = [.. steps.Select(step => BindKey(step, scope))];
            plan.HasCorrectedResults |= plan.OnlyBinds && Array.Exists(keys, CorrectedResults.MayHaveSpacedStep);
            return plan.Types.Fold(new JsonElementValue(whole, keys));
        }

        if (whole.Type.Format is HstoreFormat)
            return plan.Expressions.Operate(new OperatorName(0, null, "->"), whole, BindHstoreKey(steps, scope));
        if (whole.Type == SqlTypes.Name)
            whole = new CastValue(whole, s_lettersOfName, TypeModifier.None, isExplicit: true);
        if (whole.Type == SqlTypes.Point)
        {
            whole = steps is [ArrayElement] ? new CastValue(whole, s_coordinates, TypeModifier.None, isExplicit: true)
                : throw SqlException.NotSupported("A slice of a point", expression.Position);
        }

        if (whole.Type.Category == TypeCategory.Geometric)
            throw SqlException.NotSupported($"A subscript of type {whole.Type}", expression.Position);
        if (!whole.Type.IsArray)
        {
            throw new SqlException(SqlState.DatatypeMismatch,
                $"cannot subscript type {whole.Type} because it does not support subscripting", expression.Position);
        }

        if (!steps.Exists(static step => step is ArraySlice))
            return plan.Types.Fold(new ArrayElementValue(whole, [.. steps.Select(step => BindIndex(((ArrayElement)step).Index, scope)!)]));

        // If any subscript is a slice, a plain subscript n means the slice 1:n.
        return plan.Types.Fold(new ArraySliceValue(whole, [.. steps.Select(step => step is ArraySlice slice
            ? new ArrayBounds(BindIndex(slice.Lower, scope), BindIndex(slice.Upper, scope))
            : new ArrayBounds(new ConstantValue(SqlTypes.Int4, SqlValue.From(1L)), BindIndex(((ArrayElement)step).Index, scope)))]));
    }

    public BoundExpression? BindIndex(Expression? index, Scope scope)
    {
        if (index is null)
            return null;
        BoundExpression bound = plan.Expressions.Bind(index, scope);
        return plan.Types.Convert(bound, SqlTypes.Int4, TypeModifier.None, CastContext.Assignment, index.Position)
            ?? throw new SqlException(SqlState.DatatypeMismatch, "array subscript must have type integer", index.Position);
    }

    public BoundExpression BindHstoreKey(IReadOnlyList<Expression> steps, Scope scope) => steps is [ArrayElement { Index: var key }]
        ? plan.Types.Convert(plan.Expressions.Bind(key, scope), SqlTypes.Text, TypeModifier.None, CastContext.Assignment, key.Position)
            ?? throw new SqlException(SqlState.DatatypeMismatch, "hstore subscript must have type text", key.Position)
        : throw new SqlException(SqlState.FeatureNotSupported, "hstore allows only one subscript", steps[0].Position);

    public BoundExpression BindKey(Expression step, Scope scope)
    {
        if (step is not ArrayElement element)
            throw new SqlException(SqlState.DatatypeMismatch, "jsonb subscript does not support slices", step.Position);
        BoundExpression key = plan.Expressions.Bind(element.Index, scope);
        return key.Type == SqlTypes.Int4 ? key : plan.Types.Convert(
            key, SqlTypes.Text, TypeModifier.None, CastContext.Implicit, step.Position)
            ?? throw new SqlException(SqlState.DatatypeMismatch, $"subscript type {key.Type} is not supported", step.Position);
    }
}
