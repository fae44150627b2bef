using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Rules;

/// <summary>Checks CREATE TRIGGER, and builds the trigger's definition.</summary>
internal sealed class TriggerBuilder(DdlContext context, RelationEntry relation)
{
    public Trigger Build(CreateTrigger create, RowRules rules)
    {
        Trigger trigger = new(0, create.Name, create.Type) { Function = 0, Arguments = create.Arguments };
        CheckRelation(trigger);
        RelationEntry? referenced = create.Referenced is null ? null : context.Finder.Get(ObjectKind.Table, create.Referenced).Relation;
        foreach (RelationEntry each in referenced is null ? [relation] : (RelationEntry[])[relation, referenced])
        {
            Authorization.CheckSchema(context.Evaluation, each.Schema.Name, Privileges.Usage);
            Authorization.Check(context.Evaluation, NamedObject.Of(each), Privileges.Trigger);
            context.Change.UsedRelations.Add(Oids.IdOf(each.Oid));
        }

        foreach (Table each in trigger.IsForEachRow && relation.Table is { IsPartitioned: true } root ? context.Catalog.TreeOf(root) : [])
            Authorization.Check(context.Evaluation, each.Id, Privileges.Trigger);
        Refuse(trigger.IsForEachRow && trigger.Has(TriggerType.Truncate), "TRUNCATE FOR EACH ROW triggers are not supported");
        if (trigger.Has(TriggerType.InsteadOf))
        {
            Refuse(!trigger.IsForEachRow, "INSTEAD OF triggers must be FOR EACH ROW");
            Refuse(create.Condition is not null, "INSTEAD OF triggers cannot have WHEN conditions");
            Refuse(create.Columns.Count > 0, "INSTEAD OF triggers cannot have column lists");
        }

        trigger = WithTransitions(trigger, create);
        RuleCondition? when = create.Condition is null ? null : BindCondition(trigger, create.Condition);
        uint function = FindFunction(create.Function);
        Trigger? old = (Trigger?)rules.Find(ObjectKind.Trigger, create.Name);
        if (old is not null && (!create.IsReplaced || old.Constraint != 0))
            throw RowRuleRunner.Duplicate(ObjectKind.Trigger, create.Name, relation);
        if (create.Columns.CountBy(static name => name, StringComparer.Ordinal).FirstOrDefault(static each => each.Value > 1).Key
            is { } twice)
            throw new SqlException(SqlState.DuplicateColumn, $"column \"{twice}\" specified more than once");
        return trigger with
        {
            Id = old?.Id ?? context.Change.TakeId(),
            Function = function,
            When = when,
            Columns = [.. create.Columns.Select(name => relation.GetColumn(name).Id)],
            Constraint = create.IsConstraint ? context.Change.TakeId() : 0,
            Referenced = referenced is null ? 0 : Oids.IdOf(referenced.Oid),
            Timing = create.IsInitiallyDeferred ? ConstraintTiming.Deferred
                : create.IsDeferrable ? ConstraintTiming.Deferrable : ConstraintTiming.Immediate,
        };
    }

    private static void Refuse(bool isWrong, string message, string state = SqlState.FeatureNotSupported)
    {
        if (isWrong)
            throw new SqlException(state, message);
    }

    private void CheckRelation(Trigger trigger)
    {
        Refuse(relation.Kind is not ('r' or 'p' or 'v'), $"relation \"{relation.Name}\" cannot have triggers", SqlState.WrongObjectType);
        string? problem = relation.Kind != 'v' ? trigger.Has(TriggerType.InsteadOf) ? "Tables cannot have INSTEAD OF triggers." : null
            : trigger.IsForEachRow && !trigger.Has(TriggerType.InsteadOf) ? "Views cannot have row-level BEFORE or AFTER triggers."
            : trigger.Has(TriggerType.Truncate) ? "Views cannot have TRUNCATE triggers." : null;
        if (problem is not null)
            throw WrongRelation(problem);
    }

    private SqlException WrongRelation(string detail) =>
        new(SqlState.WrongObjectType, $"\"{relation.Name}\" is a {(relation.Kind == 'v' ? "view" : "table")}") { Detail = detail };

    private Trigger WithTransitions(Trigger trigger, CreateTrigger create)
    {
        foreach ((bool isNew, string name) in create.Transitions)
        {
            if (relation.Kind == 'v')
                throw WrongRelation("Triggers on views cannot have transition tables.");
            string word = isNew ? "NEW" : "OLD";
            Refuse(!trigger.IsAfter, "transition table name can only be specified for an AFTER trigger", SqlState.InvalidObjectDefinition);
            Refuse(trigger.Has(TriggerType.Truncate), "TRUNCATE triggers with transition tables are not supported");
            Refuse(trigger.Operations.Skip(1).Any(), "transition tables cannot be specified for triggers with more than one event");
            Refuse(create.Columns.Count > 0, "transition tables cannot be specified for triggers with column lists");
            Refuse(trigger.Has(isNew ? TriggerType.Delete : TriggerType.Insert),
                $"{word} TABLE can only be specified for {(isNew ? "an INSERT" : "a DELETE")} or UPDATE trigger",
                SqlState.InvalidObjectDefinition);
            Refuse((isNew ? trigger.NewTable : trigger.OldTable) is not null, $"{word} TABLE cannot be specified multiple times",
                SqlState.InvalidObjectDefinition);
            trigger = isNew ? trigger with { NewTable = name } : trigger with { OldTable = name };
        }

        Refuse(trigger.NewTable is not null && trigger.NewTable == trigger.OldTable, "OLD TABLE name and NEW TABLE name cannot be the same",
            SqlState.InvalidObjectDefinition);
        return trigger;
    }

    private RuleCondition BindCondition(Trigger trigger, string text)
    {
        Refuse(RuleBinder.HasSubquery(text), "cannot use subquery in trigger WHEN condition");
        RuleCondition condition = new RuleConditions(context).Store(new RuleCondition(text, Alias: ""), relation);
        foreach (UsedColumn used in context.Definitions.Bind(DefinitionSite.BinderOf(condition, relation), out _).Names!.Columns)
        {
            bool isNew = used.Table.Name == "new";
            string? problem = !trigger.IsForEachRow ? "statement trigger's WHEN condition cannot reference column values"
                : !isNew && trigger.Has(TriggerType.Insert) ? "INSERT trigger's WHEN condition cannot reference OLD values"
                : isNew && trigger.Has(TriggerType.Delete) ? "DELETE trigger's WHEN condition cannot reference NEW values"
                : isNew && trigger.Has(TriggerType.Before) && used.Column is { IsSystem: true }
                    ? throw SqlException.NotSupported("A system column of NEW in the WHEN condition of a BEFORE trigger")
                : isNew && trigger.Has(TriggerType.Before)
                    && relation.Columns.Any(each => each.Column?.Generated is not null && each.Name == (used.Column?.Name ?? each.Name))
                    ? "BEFORE trigger's WHEN condition cannot reference NEW generated columns" : null;
            Refuse(problem is not null, problem!, SqlState.InvalidObjectDefinition);
        }

        return condition;
    }

    private uint FindFunction(ObjectName name)
    {
        if (name.Schema is null or SystemRelation.PgCatalog
            && Trigger.BuiltInFunctions.FirstOrDefault(each => each.Value == name.Name).Key is > 0 and uint builtIn)
        {
            return builtIn;
        }

        Authorization.CheckQualifier(context.CreatePlan(), name.Schema);
        Routine routine = context.CreatePlan().FindRoutines(name).FirstOrDefault(static each => !each.InputTypes.Any())
            ?? throw new SqlException(SqlState.UndefinedFunction, $"function {name}() does not exist");
        Authorization.Check(context.Evaluation, NamedObject.Of(routine), Privileges.Execute);
        Refuse(routine.Result != SqlTypes.Trigger.Oid, $"function {name} must return type trigger", SqlState.InvalidObjectDefinition);
        context.Change.UsedObjects.Add(routine.Oid);
        return routine.Oid;
    }
}
