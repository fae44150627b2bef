using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types.Collating;

namespace ShardForge.Sql.Binder;

internal static class SortKeyBinder
{
    /// <summary>Binds an ORDER BY item. By default NULLs sort last in ascending order and first in descending order.</summary>
    public static SortKey Bind(BindContext plan, SortItem item, BoundExpression value, IEnumerable<BoundExpression>? earlier = null)
    {
        RowMarks.RefuseOrder(plan, value, earlier ?? [], item.Value.Position);
        bool isDescending = item.IsDescending;
        if (item.Using is { } symbol)
        {
            isDescending = symbol.Symbol switch
            {
                "<" => false,
                ">" => true,
                _ => throw new SqlException(SqlState.WrongObjectType, $"operator {symbol.Symbol} is not a valid ordering operator",
                    symbol.Position),
            };
        }

        return CollationDerivation.RequireDeterminate(value.Type, item.Position).Format.HasOrder
            ? new SortKey(value, isDescending, item.IsNullsFirst ?? isDescending)
            : throw new SqlException(SqlState.UndefinedFunction, $"could not identify an ordering operator for type {value.Type}",
                item.Position)
            {
                Hint = "Use an explicit ordering operator or modify the query.",
            };
    }
}
