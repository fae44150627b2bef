using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Rows.Encodings;

namespace ShardForge.Sql.Binder;

/// <summary>A binary operator, commuted if necessary so that the operand which reads the columns of interest is on the left.</summary>
internal sealed record Comparison(BoundExpression Column, string Symbol, BoundExpression Value)
{
    /// <summary>
    /// Whether this is an equality that a hash table can evaluate: equal values hash equally, and neither side is volatile.
    /// </summary>
    public bool IsHashable => Symbol == "=" && KeyTypes.HaveSameKeys(Column.Type, Value.Type) && Column.Type.Format.HasOrder
        && !VolatilityCheck.IsVolatile(Column) && !VolatilityCheck.IsVolatile(Value);

    /// <summary>
    /// Puts the operand that reads a column on the left. Returns null if the condition is not a binary operator or cannot be commuted.
    /// </summary>
    public static Comparison? Of(BoundExpression condition, Func<int, bool> isColumn)
    {
        if (condition is not FunctionValue { Function.Name: var symbol, Operands: [var left, var right] })
            return null;
        if (SlotFinder.Any(left, isColumn))
            return new Comparison(left, symbol, right);
        string? turned = symbol switch { "=" or "<>" => symbol, "<" => ">", "<=" => ">=", ">" => "<", ">=" => "<=", _ => null };
        return turned is not null && SlotFinder.Any(right, isColumn) ? new Comparison(right, turned, left) : null;
    }
}
