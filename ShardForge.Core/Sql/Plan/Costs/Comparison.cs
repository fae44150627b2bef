using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Plan.Joins;

namespace ShardForge.Sql.Plan.Costs;

/// <summary>A binary operator, turned so that the side which reads certain columns is on the left.</summary>
internal sealed record Comparison(BoundExpression Column, string Symbol, BoundExpression Value)
{
    /// <summary>Equal values of the two sides have equal hashes, and each side may be computed once for many pairs.</summary>
    public bool IsHashable => Symbol == "=" && ColumnCondition.HaveSameKeys(Column.Type, Value.Type) && Column.Type.Format.HasOrder
        && !VolatilityCheck.IsVolatile(Column) && !VolatilityCheck.IsVolatile(Value);

    /// <returns>Null: it is no such operator, or cannot be turned.</returns>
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
