using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>Binds the conditions of triggers and policies.</summary>
internal static class RuleBinder
{
    /// <summary>Returns a scope with the rows that a condition can refer to: OLD and NEW, or a policy's table.</summary>
    /// <remarks><paramref name="row"/> has the slots of the table's columns. If it is null, they get new ones.</remarks>
    public static Scope CreateScope(PlanContext plan, RelationEntry relation, string alias, ScopeTable? row = null)
    {
        Scope scope = new(outer: null);
        foreach (string name in alias.Length > 0 ? [alias] : (string[])["old", "new"])
        {
            ScopeColumn[] columns = [.. relation.Columns.Select((column, i) =>
                new ScopeColumn(plan.Layout, column.Name, column.Type, column.Modifier) { Original = row?.Columns[i] })];
            columns = alias.Length > 0 ? columns : [.. columns, ScopeColumn.OfSystem(plan.Layout, "tableoid", SqlTypes.Oid)];
            scope.Tables.Add(new ScopeTable(name, columns) { RelationOid = relation.Oid, IsOfCondition = true });
        }

        return scope;
    }

    /// <summary>Binds a stored condition. As in a view, the search path does not apply, so no user can change its meaning.</summary>
    public static BoundExpression Bind(PlanContext plan, RelationEntry relation, RuleCondition condition, Scope scope)
    {
        View inside = new()
        {
            Id = HasSubquery(condition.Text) ? Oids.IdOf(relation.Oid) : -1,
            Schema = relation.Schema.Name,
            Name = relation.Name,
            Text = condition.Text,
            Columns = [],
            Sources = [],
            Reads = [],
            IsCondition = true,
            Around = plan.View is { IsCondition: true } outer ? outer.Around : plan.View,
        };
        return plan.BindInside(inside, () => BindText(plan, condition, scope));
    }

    public static BoundExpression BindText(PlanContext plan, RuleCondition condition, Scope scope) =>
        plan.Expressions.BindCondition(StoredSpelling.Read(condition.Text), scope, condition.Alias.Length > 0 ? "POLICY" : "WHEN");

    public static bool HasSubquery(string text) => Lexer.Read(text, null, out _)
        .Exists(static token => token.Kind == TokenKind.Keyword && token.Text is "select" or "values" or "table");
}
