using System.Globalization;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Refuses the uses of <c>xmin</c> that take it for a transaction id. It is a random mark, and only equals other marks.</summary>
/// <remarks>A view that a released version has stored is exempt, so that it can still be read and dumped.</remarks>
internal static class RowMarks
{
    private const string Comparing = "Comparing xmin with a transaction id";

    /// <summary>Returns whether a value is the <c>xmin</c> of a table, perhaps through casts and subqueries.</summary>
    public static bool Is(BoundExpression value)
    {
        while (value is CastValue cast)
            value = cast.Operand;
        return value is SlotValue { IsRowMark: true };
    }

    /// <summary>Refuses to order by <c>xmin</c> as a number. Its text has no meaningful order in PostgreSQL either.</summary>
    public static void RefuseOrder(BindContext plan, BoundExpression value, int position)
    {
        if (IsChecked(plan, value) && !value.Type.IsString && value.Type != SqlTypes.Xid)
            throw SqlException.NotSupported("The order of xmin values", position);
    }

    public static void CheckCall(BindContext plan, FunctionCall call, BoundExpression[] arguments)
    {
        if (arguments is not [var first, ..] || !IsChecked(plan, first))
            return;
        if (call.Name.Name is "min" or "max")
            RefuseOrder(plan, first, call.Position);
        else if (call.Name.Name is "txid_status" or "pg_xact_status" or "txid_visible_in_snapshot" or "pg_visible_in_snapshot")
            throw SqlException.NotSupported("Using xmin as a transaction id", call.Position);
    }

    /// <summary>Returns <paramref name="other"/>. If it is compared with <c>xmin</c>, it fails when it holds a transaction id.</summary>
    public static BoundExpression Guard(BindContext plan, BoundExpression mark, OperatorName name, BoundExpression other)
    {
        if (!IsChecked(plan, mark) || name.Symbol is not ("=" or "<>" or "<" or "<=" or ">" or ">="))
            return other;
        if (IsRemainder(other) || (plan.TransactionIdSlots is { } ids && SlotFinder.Any(other, ids.Contains)))
            throw SqlException.NotSupported(Comparing, name.Position);

        // The ids below 3 are special in PostgreSQL, and applications test for them.
        if (name.Symbol is not ("=" or "<>") && !(other is ConstantValue { Value: var bound }
            && (other.Type == SqlTypes.Int4 || other.Type == SqlTypes.Int8) && (bound.IsNull || bound.Integer <= 3)))
            RefuseOrder(plan, mark, name.Position);

        // This is the concurrency check of an ORM, which keeps its fast path.
        if (Is(other) || (mark.Type == SqlTypes.Xid && other is ParameterValue or ConstantValue && plan.Parameters.Variables is null))
            return other;
        other = other.Type == SqlTypes.Unknown ? plan.Types.CastImplicitly(other, mark.Type, name.Position) : other;
        SqlType type = other.Type;
        SqlFunction check = new()
        {
            Name = "row_mark",
            Arguments = [type],
            Result = type,
            Volatility = Volatility.Stable,
            Bind = _ => (values, context) => IsId(values[0], type, context) ? throw SqlException.NotSupported(Comparing) : values[0],
        };
        return new FunctionValue(new ResolvedFunction(check, check.Arguments, type), [other]);
    }

    private static bool IsChecked(BindContext plan, BoundExpression value) => Is(value) && plan is { View: null, Written: null };

    private static bool IsRemainder(BoundExpression value) => value is CastValue cast ? IsRemainder(StackGuard.Descend(cast.Operand))
        : value is FunctionValue { Function.Name: "%" or "&" or "mod" };

    /// <summary>Returns whether a value is a whole transaction id, or the low 32 bits of the one that the session got last.</summary>
    private static bool IsId(SqlValue value, SqlType type, EvaluationContext context) => !value.IsNull && (type.Element is { } element
        ? Array.Exists(value.Array.Elements, each => IsId(each, element, context))
        : ulong.TryParse(type.Format.Format(value, context), CultureInfo.InvariantCulture, out ulong number)
            && (number >> 60 is > 0 and < 7 || number == (context.Server?.Session.LastTransactionId & uint.MaxValue)));
}
