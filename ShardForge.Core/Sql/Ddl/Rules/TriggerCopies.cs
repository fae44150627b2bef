using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Rules;

/// <summary>Keeps a copy of each row trigger of a partitioned table in all its partitions, where it fires.</summary>
internal sealed class TriggerCopies(DdlContext context)
{
    /// <summary>Refuses a statement that would change a copy without its original.</summary>
    public void Check(RowRuleStatement statement, RelationEntry relation, RowRules rules)
    {
        if (statement is CreateTrigger { Transitions.Count: > 0 } create && create.Type.HasFlag(TriggerType.Row)
            && relation.Table is { IsPartitioned: true } or { Parent: not 0 } or { Inherits: not [] })
        {
            throw new SqlException(
                SqlState.FeatureNotSupported, "ROW triggers with transition tables are not supported on partitions and child tables");
        }

        if (rules.Find(statement.Kind, statement.Name) is not Trigger { Parent: not 0 })
            return;
        string what = $"trigger {statement.Name} on table";
        throw statement switch
        {
            CreateTrigger => RowRuleRunner.Duplicate(ObjectKind.Trigger, statement.Name, relation),
            DropRowRule => new SqlException(SqlState.DependentObjectsStillExist,
                $"cannot drop {what} {relation.Name} because {what} {context.Catalog.GetTable(relation.Table!.Parent).Name} requires it"),
            _ => new SqlException(SqlState.FeatureNotSupported, $"cannot rename trigger \"{statement.Name}\" on table \"{relation.Name}\""),
        };
    }

    /// <summary>Brings the copies in some tables up to date. Each table must come after its parent.</summary>
    /// <param name="tables">The tables.</param>
    /// <param name="created">The statement that has made a trigger, whose copies also get its mode again.</param>
    public void Update(IEnumerable<Table> tables, CreateTrigger? created = null)
    {
        foreach (Table table in tables)
        {
            RowRules rules = context.Change.RulesOf(table.Id);
            if (table.Parent != 0 && rules.Triggers.Any(static each => each.IsForEachRow && (each.OldTable ?? each.NewTable) is not null))
                throw new SqlException(SqlState.FeatureNotSupported, "ROW triggers with transition tables are not supported on partitions");
            Trigger[] copies = table.Parent == 0 ? [] : [.. context.Change.RulesOf(table.Parent).Triggers
                .Where(static each => each.IsForEachRow)
                    .Select(each => Copy(each, table, rules, each.Name == created?.Name ? created : null))];
            if (copies.Length > 0 || rules.Triggers.Any(static each => each.Parent != 0))
            {
                context.Change.Put(rules.With(rules.All
                    .Where(rule => rule is not Trigger own || (own.Parent == 0 && !Array.Exists(copies, copy => copy.Id == own.Id)))
                    .Concat(copies)));
            }
        }
    }

    private Trigger Copy(Trigger original, Table table, RowRules rules, CreateTrigger? created)
    {
        Trigger? own = rules.Find(ObjectKind.Trigger, original.Name) is Trigger { Parent: 0 } found ? found : null;
        if (own is not null && (created is not { IsReplaced: true } || own.Constraint != 0))
            throw RowRuleRunner.Duplicate(ObjectKind.Trigger, original.Name, context.Catalog.Objects.GetRelation(table.Id));
        Trigger? old = own ?? rules.Triggers.FirstOrDefault(each => each.Parent == original.Id);
        return original with
        {
            Id = old?.Id ?? context.Change.TakeId(),
            Parent = original.Id,
            Mode = old is null || created is not null ? original.Mode : old.Mode,
            Columns = original.Columns.IdsIn(context.Catalog.GetTable(table.Parent), table),
            Constraint = original.Constraint == 0 ? 0 : old?.Constraint ?? context.Change.TakeId(),
        };
    }
}
