using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>
/// Drops objects of any kind together with their dependents. Relations and their parts are dropped by separate statements in sequence, so
/// that the catalog is consistent after each step.
/// </summary>
internal sealed class ObjectDrops(DdlContext context)
{
    /// <summary>
    /// Whether a DROP needs the dependency graph. If no stored text can be involved, <see cref="DropRunner"/> is enough.
    /// </summary>
    public static bool IsNeeded(Drop drop, DdlContext context) => !context.Evaluation.SkipsPrivilegeChecks
        && drop.Kind is ObjectKind.Table or ObjectKind.View or ObjectKind.MaterializedView or ObjectKind.Sequence or ObjectKind.Schema
        && (drop.Kind is ObjectKind.MaterializedView or ObjectKind.Sequence || context.Catalog.Defined.All.Any()
            || context.Catalog.Links.With(CatalogMark.MaterializedView).Any() || !context.Catalog.Contents.Rules.IsEmpty
            || context.Catalog.Links.Mentioning(SqlTypes.RegClass.Name)!.Any() || context.Catalog.Defined.Types.Rows.Count > 0
            || drop.Names.Any(name => context.Catalog.Links.Mentioning(name.Name)?.Any() != false));

    public async ValueTask RunAsync(Drop drop)
    {
        List<NamedObject> targets = [];
        foreach (ObjectName name in drop.Names)
        {
            if (context.Finder.FindImplicitType(drop.Kind, name) is { } type)
            {
                string user = !type.IsUserDefined ? "the database system" : type.IsArray ? $"type {type.Element}" : $"table {type}";
                throw new SqlException(SqlState.DependentObjectsStillExist, $"cannot drop type {type} because {user} requires it");
            }

            if (context.Finder.Find(drop.Kind, name) is not { } target)
            {
                SqlException missing = context.Finder.Missing(drop.Kind, name);
                if (missing.SqlState == SqlState.UndefinedTable)
                    missing = new SqlException(missing.SqlState, $"{NamedObject.WordOf(drop.Kind)} \"{name.Name}\" does not exist");
                context.Skip(missing, drop.IfExists);
                continue;
            }

            if (drop.Kind == ObjectKind.Table && target.Kind != ObjectKind.Table)
                throw ObjectFinder.WrongKind(drop.Kind, name);
            if (target is { Kind: ObjectKind.Extension, Definition: null })
                throw SqlException.NotSupported($"Dropping {target}", name.Position);
            if (drop.Kind == ObjectKind.Function && target.Definition is Routine { IsAggregate: true })
                throw RoutineDefinitions.IsAggregate(target.Name);
            if (target.Kind is not (ObjectKind.Cast or ObjectKind.EventTrigger or ObjectKind.Publication)
                && !context.Catalog.HasSchema(target.Schema ?? target.Name))
                throw AccessErrors.Denied($"permission denied: \"{name}\" is a system catalog");
            Authorization.CheckOwner(context.Evaluation, target, isDrop: true);
            if (target.Extension is { } extension)
                throw new SqlException(
                    SqlState.DependentObjectsStillExist, $"cannot drop {target} because extension {extension} requires it");
            targets.Add(target);
        }

        await DropAsync(targets, drop.IsCascade).ConfigureAwait(false);
    }

    /// <summary>Drops what uses the columns, fields or keys that some actions drop, and returns the context for those actions.</summary>
    public async ValueTask<DdlContext> DropUsersAsync(NamedObject owner, IEnumerable<AlterAction> actions)
    {
        (DdlContext current, Table? table) = (context, owner.Relation?.Table);
        foreach (AlterAction action in actions.Where(static each => each is DropColumn or DropConstraint))
        {
            (string? column, string? key) = ((action as DropColumn)?.Column, (action as DropConstraint)?.Constraint);
            string what = key is null ? $"column {column} of {(table is null ? "composite " : "")}{owner}" : $"constraint {key} on {owner}";
            Column? dropped = table?.Columns.FirstOrDefault(each => each.Name == column);
            TableIndex[] indexes = [.. (table?.Indexes ?? [])
                .Where(index => dropped is null ? index.IsConstraint && index.Name == key : index.DependsOn(dropped))];
            DependencyGraph graph = new(current);

            // A default that draws from the column's sequence may go in the same statement, so SequenceRunner checks those last.
            (Dependent, string)[] users =
            [
                .. graph.FindPartUsers(owner, column, [.. indexes.Where(static each => each.IsConstraint).Select(static each => each.Id)])
                    .Select(user => (user, what)),
                .. graph.UsersOf(current.Catalog.SequencesOf(Oids.IdOf(owner.Oid)).Where(each => each.OwnerColumn == dropped?.Id), indexes)
                    .Where(each => each.User.Removal is not Alter { Actions: [SetColumnDefault] }
                        && (each.User.Whole.Oid != owner.Oid || each.User.Removal is DropRowRule)),
            ];
            if (users.Length == 0)
                continue;
            bool isCascade = action is DropColumn { IsCascade: true } or DropConstraint { IsCascade: true };
            await new ObjectDrops(current).DropAsync([], isCascade, what, users).ConfigureAwait(false);
            current = await current.ReloadAsync(context.Evaluation.SkipsPrivilegeChecks).ConfigureAwait(false);
        }

        return current;
    }

    /// <summary>Drops what names the indexes of a DROP INDEX, as <c>'i'::regclass</c> does. Returns whether there was any.</summary>
    public async ValueTask<bool> DropUsersOfIndexesAsync(Drop drop)
    {
        (Dependent User, string Index)[] users = [.. new DependencyGraph(context).UsersOf([], drop.Names
            .Select(name => context.Finder.Find(ObjectKind.Table, name)?.Relation?.Index).OfType<TableIndex>())];
        await DropAsync([], drop.IsCascade, users.FirstOrDefault().Index, users).ConfigureAwait(false);
        return users.Length > 0;
    }

    public async ValueTask DropAsync(
        IReadOnlyList<NamedObject> targets, bool isCascade, string? dropsPart = null, params (Dependent User, string Part)[] ofParts)
    {
        if (targets.Count + ofParts.Length == 0)
            return;
        targets = [.. targets.SelectMany(each => each is { Kind: ObjectKind.Table, Relation.Table: { IsPartitioned: true } table }
            ? context.Catalog.TreeOf(table).Select(part => NamedObject.Of(context.Catalog.Objects.GetRelation(part.Id))) : [each])];
        foreach (NamedObject target in targets)
            await context.ObjectLocks.TakeExclusiveAsync(target).ConfigureAwait(false);
        DependencyGraph graph = new(context);
        List<(Dependent Item, string Source)> dependents = graph.FindDependents(targets, ofParts);

        // PostgreSQL would keep these objects, because it has stored their call of the cast's function.
        if (targets is [{ Kind: ObjectKind.Cast }] && dependents is [var user, ..])
            throw SqlException.NotSupported($"Dropping a cast that {user.Item.Description} uses");

        // A partition is a part of its table, and is not listed if both go.
        HashSet<uint> dropped = [.. dependents.Where(static each => each.Item.Removal is null).Select(static each => each.Item.Whole.Oid)];
        (Dependent Item, string Source)[] listed = [.. dependents.Where(each => each.Item.Whole.Extension is null
            && !(each.Item.Whole.Relation?.Table is { Parent: not 0 } partition && dropped.Contains(Oids.Of(partition.Parent))))];
        if (listed.Length > 0 && !isCascade)
        {
            throw Dependents.StillNeeded(
                dropsPart ?? (targets is [var only] ? graph.Describe(only) : "desired object(s)"),
                listed.Select(each => $"{each.Item.Description} depends on {each.Source}"));
        }

        Statement[] parts = [.. dependents.Select(static each => each.Item.Removal).OfType<Statement>()
            .OrderBy(static removal => removal is Alter { Actions: [DropColumn] })];
        foreach ((Dependent item, _) in dependents.Where(static each => each.Item.Removal is null))
            await context.ObjectLocks.TakeExclusiveAsync(item.Whole).ConfigureAwait(false);
        Dependents.NoteCascade(context, Array.ConvertAll(listed, static each => each.Item.Description));
        await RemoveAsync([.. targets.DistinctBy(static each => each.Oid), .. dependents.Where(static each => each.Item.Removal is null)
            .Select(static each => each.Item.Whole)], parts).ConfigureAwait(false);
    }

    private async ValueTask RemoveAsync(NamedObject[] wholes, Statement[] parts)
    {
        await RunAsync([.. DropsOf(ObjectKind.View), .. DropsOf(ObjectKind.MaterializedView), .. parts, .. DropsOf(ObjectKind.Table)])
            .ConfigureAwait(false);
        DdlContext current = await context.ReloadAsync().ConfigureAwait(false);
        foreach (SchemaObject defined in wholes.Select(static each => each.Definition).OfType<SchemaObject>())
            current.Change.Delete(defined);
        OperatorDefinitions.Unlink(
            current, [.. wholes.Where(static each => each.Kind == ObjectKind.Operator).Select(static each => (Routine)each.Definition!)]);
        current.Change.Finish();
        await new DefinitionUpdate(current).RunAsync().ConfigureAwait(false);
        await RunAsync([.. DropsOf(ObjectKind.Sequence), .. DropsOf(ObjectKind.Schema)]).ConfigureAwait(false);

        Drop[] DropsOf(ObjectKind kind) =>
            wholes.Where(each => each.Kind == kind).Select(static each => new ObjectName(0, each.Schema, each.Name))
                .ToArray() is [_, ..] names
                ? [new Drop(0, kind == ObjectKind.MaterializedView ? ObjectKind.Table : kind, names, IfExists: true, IsCascade: true)]
                : [];
    }

    private async ValueTask RunAsync(Statement[] steps)
    {
        foreach (Statement step in steps)
            await context.RunStepAsync(step).ConfigureAwait(false);
    }
}
