using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Partitions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Rules;

/// <summary>Runs the DDL for triggers, rules and row-level security.</summary>
internal sealed class RowRuleRunner(DdlContext context)
{
    /// <returns>The command tag for the client.</returns>
    public async ValueTask<string> RunAsync(RowRuleStatement statement)
    {
        string word = NamedObject.WordOf(statement.Kind);
        if (context.Finder.Find(ObjectKind.Table, statement.Table) is not { Relation: { } relation } target)
        {
            context.Skip(context.Finder.Missing(ObjectKind.Table, statement.Table), statement is DropRowRule { IfExists: true });
            return $"DROP {word.ToUpperInvariant()}";
        }

        RowRules rules = context.Change.RulesOf(Oids.IdOf(relation.Oid));
        if (statement is { Kind: ObjectKind.Rule, Name: RewriteRuleBuilder.OfView } and not CreateRule && relation.View is not null)
        {
            throw statement is DropRowRule
                ? new SqlException(SqlState.DependentObjectsStillExist,
                    $"cannot drop rule _RETURN on {target} because {target} requires it")
                : new SqlException(SqlState.InvalidObjectDefinition, "renaming an ON SELECT rule is not allowed");
        }

        if (statement is DropRowRule drop && rules.Find(drop.Kind, drop.Name) is null)
        {
            context.Notice(drop.IfExists ? $"{word} \"{drop.Name}\" for relation \"{drop.Table}\" does not exist, skipping"
                : throw Missing(drop.Kind, drop.Name, relation));
            return $"DROP {word.ToUpperInvariant()}";
        }

        if (statement is not CreateTrigger)
            Authorization.CheckOwner(context.Evaluation, target);
        if (CatalogObjects.IsSystem(relation.Schema))
            throw AccessErrors.Denied($"permission denied: \"{relation.Name}\" is a system catalog");
        if (statement is CreateRule { Event: TriggerType.None } ofView)
        {
            new RewriteRuleBuilder(context, relation, ofView).ReplaceView();
            return "CREATE RULE";
        }

        new TriggerCopies(context).Check(statement, relation, rules);
        context.Change.Put(statement switch
        {
            CreateTrigger create => rules.With(new TriggerBuilder(context, relation).Build(create, rules)),
            CreateRule create => rules.With(new RewriteRuleBuilder(context, relation, create).Build(rules)),
            DefinePolicy define => rules.With(Define(define, relation, rules)),
            RenameRowRule rename => rules.With(Rename(Get(rules, rename.Kind, rename.Name, relation), rename.NewName, relation, rules)),
            _ => rules.Without(Get(rules, statement.Kind, statement.Name, relation)),
        });
        if (relation.Table is { IsPartitioned: true } table && DdlReach.Reaches(statement, table, context.Catalog))
            new TriggerCopies(context).Update(context.Catalog.TreeOf(table).Skip(1), statement as CreateTrigger);
        context.Change.Finish();
        string verb = statement is DropRowRule ? "DROP"
            : statement is CreateTrigger or CreateRule or DefinePolicy { IsNew: true } ? "CREATE" : "ALTER";
        return $"{verb} {word.ToUpperInvariant()}";
    }

    /// <summary>Runs an action of ALTER TABLE.</summary>
    public void Alter(Table table, AlterAction action)
    {
        if (context.Catalog.FindMaterialized(table.Id) is not null)
            throw new SqlException(SqlState.WrongObjectType, $"\"{table.Name}\" is not a table");
        RowRules rules = context.Change.RulesOf(table.Id);
        context.Change.Put(action switch
        {
            SetRowSecurity { IsForce: true } set => rules with { ForcesRowSecurity = set.IsOn },
            SetRowSecurity set => rules with { HasRowSecurity = set.IsOn },
            SetRuleMode set => rules.With(
                (RewriteRule)Get(rules, ObjectKind.Rule, set.Name, context.Catalog.Objects.GetRelation(table.Id)) with { Mode = set.Mode }),
            _ => SetMode(table, rules, (SetTriggerMode)action),
        });
    }

    public static RowRule Get(RowRules? rules, ObjectKind kind, string name, RelationEntry relation) =>
        rules?.Find(kind, name) ?? throw Missing(kind, name, relation);

    public static SqlException Duplicate(ObjectKind kind, string name, RelationEntry relation) => new(SqlState.DuplicateObject,
        $"{NamedObject.WordOf(kind)} \"{name}\" for {(kind == ObjectKind.Policy ? "table" : "relation")} \"{relation.Name}\""
        + " already exists");

    /// <summary>Takes roles out of all policies, for DROP OWNED. A policy that has no other role is dropped.</summary>
    public void RemoveRoles(uint[] roles)
    {
        foreach (RowRules rules in context.Catalog.Contents.Rules.Values)
        {
            if (rules.Policies.Any(policy => policy.Roles.Any(roles.Contains)))
            {
                context.Change.Put(rules with
                {
                    Policies = [.. rules.Policies.Select(policy => policy with { Roles = [.. policy.Roles.Except(roles)] })
                        .Where(static policy => policy.Roles.Count > 0)],
                });
            }
        }
    }

    private static SqlException Missing(ObjectKind kind, string name, RelationEntry relation) =>
        kind == ObjectKind.Trigger && name.Contains("_ConstraintTrigger_", StringComparison.Ordinal)
            ? SqlException.NotSupported("Changing a single internal trigger")
            : new(SqlState.UndefinedObject,
                $"{NamedObject.WordOf(kind)} \"{name}\" for {(kind == ObjectKind.Rule ? "relation" : "table")} \"{relation.Name}\""
                + " does not exist");

    private static RowRule Rename(RowRule rule, string name, RelationEntry relation, RowRules rules) =>
        (rules.Find(rule.Kind, name) is { } other && (other != rule || rule is not Trigger))
            || (rule is RewriteRule && name == RewriteRuleBuilder.OfView && relation.View is not null)
            ? throw Duplicate(rule.Kind, name, relation) : rule with { Name = name };

    private RowRules SetMode(Table table, RowRules rules, SetTriggerMode set)
    {
        if (set.Name is not null)
            Get(rules, ObjectKind.Trigger, set.Name, context.Catalog.Objects.GetRelation(table.Id));
        long[] constraints = !set.IsAll ? [] :
        [
            .. table.ForeignKeys.Concat(context.Change.GetReferences(table.Id)
                .Concat(table.Parent == 0 ? [] : context.Catalog.ReferencesTo(table.Id)).Select(static each => each.Key))
                .Select(static key => key.Oid).Distinct(),
            .. table.Indexes.Where(static index => index.IsDeferrable).Select(static index => index.Oid),
        ];
        if (constraints.Length > 0 && !context.Evaluation.Server!.User.IsSuperuser)
            throw AccessErrors.Denied($"permission denied: the constraints of \"{table.Name}\" are checked by system triggers");
        return rules with
        {
            Triggers = [.. rules.Triggers.Select(each => (set.Name ?? each.Name) == each.Name ? each with { Mode = set.Mode } : each)],
            DisabledConstraints = !set.IsAll ? rules.DisabledConstraints : set.Mode == TriggerMode.Disabled ? constraints : [],
        };
    }

    private Policy Define(DefinePolicy define, RelationEntry relation, RowRules rules)
    {
        if (relation is { Table: null } or { View: not null } or { Index: not null })
            throw new SqlException(SqlState.WrongObjectType, $"\"{relation.Name}\" is not a table");
        Policy policy = !define.IsNew ? (Policy)Get(rules, ObjectKind.Policy, define.Name, relation)
            : new Policy(context.Change.TakeId(), define.Name, define.Command, define.IsRestrictive) { Roles = [Role.Public] };
        if (define.Check is not null && policy.Command is PolicyCommand.Select or PolicyCommand.Delete)
            throw new SqlException(SqlState.SyntaxError, "WITH CHECK cannot be applied to SELECT or DELETE");
        if (define.Using is not null && policy.Command == PolicyCommand.Insert)
            throw new SqlException(SqlState.SyntaxError, "only WITH CHECK expression allowed for INSERT");

        RuleConditions conditions = new(context);
        policy = policy with
        {
            Roles = define.Roles is null ? policy.Roles : GetRoles(define.Roles),
            Using = define.Using is null ? policy.Using : conditions.Store(new RuleCondition(define.Using, relation.Name), relation),
            Check = define.Check is null ? policy.Check : conditions.Store(new RuleCondition(define.Check, relation.Name), relation),
        };
        context.Change.UsedRoles.UnionWith(policy.Roles);
        return define.IsNew && rules.Find(ObjectKind.Policy, define.Name) is not null
            ? throw Duplicate(ObjectKind.Policy, define.Name, relation) : policy;
    }

    private uint[] GetRoles(IReadOnlyList<string> names)
    {
        if (!names.Contains("public", StringComparer.Ordinal))
            return [.. names.Select(name => context.Evaluation.Server!.GetRole(name).Oid)];
        if (names.Count > 1)
        {
            context.Evaluation.Server!.Session.Notices
                .Add("WARNING", SqlState.InvalidParameterValue, "ignoring specified roles other than PUBLIC");
        }

        return [Role.Public];
    }
}
