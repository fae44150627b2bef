using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Planner.Rules;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Rules;

/// <summary>Keeps the actions of rules right that name a constraint of a table in <c>on conflict on constraint</c>.</summary>
internal sealed class RuleArbiters(DdlContext context, Table table)
{
    public void Follow(AlterAction action)
    {
        if (action is RenameConstraint rename)
        {
            Rename(rename.Constraint, rename.NewName);
        }
        else if (action is DropConstraint drop)
        {
            Drop(drop.Constraint, drop.IsCascade);
        }
        else if (action is DropColumn column && table.FindColumn(column.Column) is >= 0 and int ordinal)
        {
            foreach (TableIndex index in table.Indexes.Where(index => index.IsConstraint && index.DependsOn(table.Columns[ordinal])))
                Drop(index.Name, column.IsCascade);
        }
    }

    public void Rename(string constraint, string name)
    {
        foreach ((long id, RewriteRule rule) in FindUsers(constraint))
            context.Change.Put(context.Change.RulesOf(id).With(rule.WithTexts(text => Names(text, constraint) ? Edit(text) : text.Text)));

        string Edit(RuleCondition action)
        {
            TokenEdits edits = new(action.Text);
            edits.ReplaceArbiter(((Insert)RuleRows.Parse(action)).OnConflict!.Position, name);
            return edits.ToString();
        }
    }

    private void Drop(string constraint, bool isCascade)
    {
        string what = $"constraint {constraint} on table {table.Name}";
        foreach ((long id, RewriteRule rule) in FindUsers(constraint))
        {
            string user = $"rule {rule.Name} on table {context.Catalog.Objects.GetRelation(id).Name}";
            context.Notice(isCascade ? $"drop cascades to {user}" : throw Dependents.StillNeeded(what, [$"{user} depends on {what}"]));
            context.Change.Put(context.Change.RulesOf(id).Without(rule));
        }
    }

    private (long Relation, RewriteRule Rule)[] FindUsers(string constraint) => context.Catalog.Contents.Rules.IsEmpty ? [] :
    [
        .. TextUsers.Of(context.Catalog, table.Id, table.Name).SelectMany(id => context.Change.RulesOf(id).Rewrites
            .Where(rule => rule.Actions.Any(action => Names(action, constraint))).Select(rule => (id, rule))),
    ];

    private bool Names(RuleCondition text, string constraint) => text.IsAction
        && RuleRows.Parse(text) is Insert { OnConflict.Constraint: var named, Table.Name: var target }
        && named == constraint && target.Name == table.Name && target.Schema == table.Schema;
}
