using System.Globalization;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder;

/// <summary>Binds <c>ctid between '(0,0)' and '(1000,0)'</c> and the like, by which DuckDB and pgcopydb read a table in parts.</summary>
/// <remarks>
/// Rows have no address, so in such a range all of them count as being at <c>(0,1)</c>. One of the parts then has every row, and the
/// others read nothing. Equality with an address stays refused, because it would select all rows too.
/// </remarks>
internal static class PageRanges
{
    private static readonly (uint Page, uint Item) s_everyRow = (0, 1);

    /// <returns>Null for any other expression.</returns>
    public static BoundExpression? TryBind(Expression condition, Scope scope, ExpressionBinder binder)
    {
        (Expression? operand, bool? holds) = condition switch
        {
            BetweenExpression { Operand: ColumnReference { Parts: [.., "ctid"] }, IsSymmetric: false } range
                when Compare(range.Low) is { } low && Compare(range.High) is { } high =>
                (range.Operand, (low >= 0 && high <= 0) != range.IsNegated),
            BinaryOperation { Left: ColumnReference { Parts: [.., "ctid"] } } operation when Compare(operation.Right) is { } order =>
                (operation.Left, operation.Operator.Symbol switch
                {
                    "<" => order < 0,
                    "<=" => order <= 0,
                    ">" => order > 0,
                    ">=" => order >= 0,
                    _ => (bool?)null,
                }),
            _ => (null, null),
        };

        // The last part of a ctid is the row's xmin, which is NULL where an outer join has found no row.
        return holds is null || binder.Bind(operand!, scope) is not FunctionValue { Operands: [.., var xmin] } ctid
            || ctid.Type != SqlTypes.Tid
            ? null : holds.Value ? new NullTestValue(xmin, isNegated: true) : new ConstantValue(SqlTypes.Boolean, SqlValue.From(false));
    }

    /// <summary>Compares the address of every row with a literal. The result is null if that is no address.</summary>
    private static int? Compare(Expression address) =>
        (address is CastExpression { Type.Name.Name: "tid" } cast ? cast.Operand : address)
            is StringLiteral { Value: ['(', .. var both, ')'] }
        && both.Split(',') is [var first, var second] && uint.TryParse(first, CultureInfo.InvariantCulture, out uint page)
        && uint.TryParse(second, CultureInfo.InvariantCulture, out uint item) ? s_everyRow.CompareTo((page, item)) : null;
}
