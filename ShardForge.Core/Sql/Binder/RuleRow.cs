using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Binder;

/// <summary>OLD or NEW in a rule. A reference to a column is replaced by an expression of the statement that is being rewritten.</summary>
/// <remarks>
/// Each reference is computed by itself. If <c>id</c> is a serial column that an INSERT leaves out, each <c>new.id</c> draws a number.
/// <paramref name="bind"/> gets the column's name, the scope of the reference, and the scope in whose FROM clause the rows are.
/// </remarks>
internal sealed class RuleRow(RelationEntry relation, Func<string, Scope, Scope, BoundExpression> bind)
{
    /// <summary>Binds <c>old.column</c> or <c>new.column</c>, or returns null if the name is anything else.</summary>
    public static BoundExpression? TryBind(BindContext plan, ColumnReference name, Scope scope)
    {
        if (name.Parts is not [("old" or "new") and var row, var column] || scope.FindOwner([row]) is not { } owner
            || owner.FindTable([row]) is not { Substitute: { } substitute } table || !substitute.Has(column))
        {
            return null;
        }

        plan.Names?.Columns.Add(new UsedColumn(name.Position, Qualifiers: 1, table, table.Columns.First(each => each.Name == column)));
        return substitute.Bind(column, scope, owner);
    }

    /// <summary>Notes a <c>new.*</c> that stands for a list of columns, and not for a row.</summary>
    public static void NoteStar(BindContext plan, Expression item, Scope scope)
    {
        if (plan.Names is { } names && item is AllColumns { Qualifier: [_] } all
            && scope.FindOwner(all.Qualifier)?.FindTable(all.Qualifier) is { Substitute: not null } table)
        {
            names.Stars[all.Position] = [.. table.Columns.Select(column => (table, column))];
        }
    }

    public RowValue BindWhole(BindContext plan, Scope scope, Scope owner) => new(
        [.. relation.Columns.Select(column => Bind(column.Name, scope, owner))], plan.Catalog.Types.Get(CatalogTypes.RowOidOf(relation)));

    private bool Has(string column) => relation.Columns.Any(each => each.Name == column);

    private BoundExpression Bind(string column, Scope scope, Scope owner) => bind(column, scope, owner);
}
