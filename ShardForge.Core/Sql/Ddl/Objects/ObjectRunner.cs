using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.Rules;
using ShardForge.Sql.Ddl.Security;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>
/// Runs the DDL for types, routines, extensions, materialized views, ownership and comments, inside the session's transaction.
/// </summary>
/// <remarks><code>
/// ObjectFinder ─► EnumDefinitions, DomainDefinitions, CompositeDefinitions, RoutineDefinitions, CommentRunner ─► CatalogChange
///             └─► ObjectDrops ─► DependencyGraph
/// </code></remarks>
internal sealed class ObjectRunner(DdlContext context)
{
    public static bool CanRun(Statement statement) =>
        statement is ObjectStatement or CreateEnum or AddEnumLabel or RenameEnumLabel or CreateExtension or Comment
            or Alter { Actions: [SetOwner], Kind: not ObjectKind.Database } or CreateTableAs { IsMaterializedView: true }
            or Alter { Kind: ObjectKind.Schema, Actions: [RenameTo] } or CreateSchema { Elements.Count: > 0 }
            or Alter { Kind: ObjectKind.View, Actions: [RenameColumn or SetOptions] }
        || (statement is Alter { Kind: ObjectKind.View } view && view.Actions.All(static action => action is SetColumnDefault))
        || (statement is Alter alter && IsSchemaObject(alter.Kind)) || (statement is Drop drop && IsSchemaObject(drop.Kind));

    private static bool IsSchemaObject(ObjectKind kind) =>
        kind is ObjectKind.Type or ObjectKind.Domain or ObjectKind.Function or ObjectKind.Procedure or ObjectKind.Routine
            or ObjectKind.TextSearchConfiguration or ObjectKind.TextSearchDictionary
            or ObjectKind.Collation or ObjectKind.EventTrigger or ObjectKind.Publication
            or ObjectKind.Aggregate or ObjectKind.Operator or ObjectKind.Cast
            or ObjectKind.Extension;

    /// <returns>The command tag for the client.</returns>
    public async ValueTask<string> RunAsync(Statement statement)
    {
        string tag = await ApplyAsync(statement).ConfigureAwait(false);
        if (MayBreakIndexes(statement) && context.Catalog.Defined.Routines.Count > 0
            && context.Catalog.Links.With(CatalogMark.ComputedIndex).Any())
            StoredDefinitions.VerifyIndexes((await context.ReloadAsync().ConfigureAwait(false)).Catalog, context.Catalog);

        return tag;
    }

    // A routine with a new name takes no call from an existing text.
    private bool MayBreakIndexes(Statement statement) => statement is not (Comment or CreateEnum or CreateDomain or CreateComposite
        or AlterDefaultPrivileges or RefreshView or Alter { Actions: [SetOwner] }) && (statement is not CreateRoutine create
        || context.Catalog.Defined.OverloadsOf(create.Name.Name) is not null
            || FunctionCatalog.BuiltIn.GetFunctions(create.Name.Name).Count > 0);

    private async ValueTask<string> ApplyAsync(Statement statement)
    {
        switch (statement)
        {
            case Drop drop:
                await new ObjectDrops(context).RunAsync(drop).ConfigureAwait(false);
                return $"DROP {NamedObject.WordOf(drop.Kind).ToUpperInvariant()}";
            case RefreshView refresh:
                await new MaterializedViews(context).RefreshAsync(refresh).ConfigureAwait(false);
                return "REFRESH MATERIALIZED VIEW";
            case CreateTableAs create:
                return await new MaterializedViews(context).CreateAsync(create).ConfigureAwait(false);
            case CreateSchema create:
                await new SchemaDefinitions(context).CreateAsync(create).ConfigureAwait(false);
                return "CREATE SCHEMA";
            case DropOwned drop:
                await new Ownership(context).DropAsync(drop).ConfigureAwait(false);
                return "DROP OWNED";
            case Alter alter:
                await AlterAsync(alter).ConfigureAwait(false);
                return $"ALTER {NamedObject.WordOf(alter.Kind).ToUpperInvariant()}";
            case CreateRoutine create:
                await new RoutineDefinitions(context).CreateAsync(create).ConfigureAwait(false);
                return $"CREATE {(create.IsProcedure ? ObjectKind.Procedure : create.Kind)}".ToUpperInvariant();
            case CreateTextSearch create:
                await new TextSearchDefinitions(context).CreateAsync(create).ConfigureAwait(false);
                return $"CREATE {NamedObject.WordOf(create.Kind).ToUpperInvariant()}";
            case CreateEventTrigger create:
                await new EventTriggerDefinitions(context).CreateAsync(create).ConfigureAwait(false);
                return "CREATE EVENT TRIGGER";
            case CreatePublication create:
                new PublicationDefinitions(context).Create(create);
                return "CREATE PUBLICATION";
            case CreateRange create:
                RangeDefinitions.Create(context, Begin(create.Name, UserTypeKind.Range), create);
                context.Change.Finish();
                return "CREATE TYPE";
            case CreateExtension create:
                await new ExtensionDefinitions(context).CreateAsync(create).ConfigureAwait(false);
                context.Change.Finish();
                return "CREATE EXTENSION";
            default:
                if (statement is RenameEnumLabel label)
                    await context.ObjectLocks.TakeExclusiveAsync(context.Finder.GetOwn(ObjectKind.Type, label.Type)).ConfigureAwait(false);
                string tag = Define(statement);
                context.Change.Finish();
                return tag;
        }
    }

    private string Define(Statement statement)
    {
        switch (statement)
        {
            case CreateEnum create:
                new EnumDefinitions(context).Create(Begin(create.Name, UserTypeKind.Enum), create.Labels);
                return "CREATE TYPE";
            case CreateComposite create:
                new CompositeDefinitions(context).Create(Begin(create.Name, UserTypeKind.Composite), create.Fields);
                return "CREATE TYPE";
            case CreateDomain create:
                new DomainDefinitions(context).Create(Begin(create.Name, UserTypeKind.Domain), create.Value);
                return "CREATE DOMAIN";
            case CreateCollation create:
                new CollationDefinitions(context).Create(create);
                return "CREATE COLLATION";
            case AddEnumLabel add:
                new EnumDefinitions(context).Add(add);
                return "ALTER TYPE";
            case RenameEnumLabel rename:
                new EnumDefinitions(context).Rename(rename);
                return "ALTER TYPE";
            case Comment comment:
                new CommentRunner(context).Run(comment);
                return "COMMENT";
            case AlterDefaultPrivileges alter:
                new GrantRunner(context).Run(alter);
                return "ALTER DEFAULT PRIVILEGES";
            case ReassignOwned reassign:
                new Ownership(context).Reassign(reassign);
                return "REASSIGN OWNED";
            default:
                throw SqlException.NotSupported(statement.GetType().Name, statement.Position);
        }
    }

    private UserType Begin(ObjectName name, UserTypeKind kind)
    {
        UserType type = new(context.Change.TakeId(), context.SchemaOf(name), name.Name, kind);
        RequireFree(type);
        return type;
    }

    public void RequireFree(SchemaObject defined)
    {
        if (defined is Routine routine && RoutineDefinitions.FindSame(context.Catalog, routine) is not null)
            throw RoutineDefinitions.Duplicate(routine);
        if (defined is TextSearchObject item)
            new TextSearchDefinitions(context).RequireFree(item);
        if (defined is CollationDefinition
            && context.Catalog.Collations.Find(new(0, defined.Schema, defined.Name), [defined.Schema]) is not null)
            throw CollationDefinitions.Duplicate(defined.Name);
        if (defined is UserType && context.Catalog.Types.Find(defined.Schema, defined.Name) is not null)
            throw new SqlException(SqlState.DuplicateObject, $"type \"{defined.Name}\" already exists");
        if (defined is UserType { Kind: UserTypeKind.Composite } && context.Catalog.IsTaken(defined.Schema, defined.Name))
            throw new SqlException(SqlState.DuplicateTable, $"relation \"{defined.Name}\" already exists");
    }

    private async ValueTask AlterAsync(Alter alter)
    {
        if (alter.IfExists && context.Finder.Find(alter.Kind, alter.Name) is null)
            return;
        if (alter is { Kind: ObjectKind.Type, Actions: [AddColumn or RenameColumn or DropColumn or SetColumnType, ..] }
            && context.Finder.Find(alter.Kind, alter.Name) is null)
            throw context.Finder.Missing(ObjectKind.Table, alter.Name);
        NamedObject target = context.Finder.GetOwn(alter.Kind, alter.Name);
        await context.ObjectLocks.TakeExclusiveAsync(target).ConfigureAwait(false);
        switch (target.Definition, alter.Actions[0])
        {
            case (_, var action) when target.Kind == ObjectKind.Extension:
                await new ExtensionDefinitions(context).AlterAsync(target, action).ConfigureAwait(false);
                return;
            case (EventTrigger trigger, var action):
                new EventTriggerDefinitions(context).Alter(trigger, action);
                break;
            case (Publication publication, var action):
                new PublicationDefinitions(context).Alter(publication, action);
                break;
            case (TextSearchObject { IsBuiltIn: true } or TextSearchDictionary { Extension: not null }, _):
                throw SqlException.NotSupported($"Altering the built-in {target}", alter.Position);
            case (CollationDefinition { Rules.IsUserDefined: false }, RefreshVersion):
                context.Notice("version has not changed");
                return;
            case (CollationDefinition { Rules.IsUserDefined: false }, _):
                throw SqlException.NotSupported("A change of a predefined collation", alter.Position);
            case (CollationDefinition collation, RefreshVersion):
                new CollationDefinitions(context).Refresh(collation);
                break;
            case (Routine { IsCast: true }, _) or (Routine { IsOperator: true }, RenameTo):
                throw SqlException.NotSupported("This change of a cast or an operator", alter.Position);
            case (_, SetOwner set):
                new Ownership(context).Give(target, set.Owner);
                break;
            case ({ } old, RenameTo rename):
                Move(old with { Schema = context.SchemaOf(alter.Name with { Schema = old.Schema }), Name = rename.NewName });
                break;
            case ({ } old, SetSchema set):
                if (set.Schema != old.Schema)
                    Move(old with { Schema = context.SchemaOf(alter.Name with { Schema = set.Schema }) });
                break;
            case (null, RenameTo rename):
                new SchemaDefinitions(context).Rename(target.Name, rename.NewName);
                break;
            case (null, SetColumnDefault):
                await new ViewBuilder(context).SetDefaultsAsync(target.Relation!, alter.Actions.Cast<SetColumnDefault>())
                    .ConfigureAwait(false);
                break;
            case (null, var action):
                new ViewBuilder(context).Alter(target.Relation!, action);
                break;
            case (TextSearchObject, var action):
                new TextSearchDefinitions(context).Alter(target, action);
                break;
            case (Routine routine, SetOptions set):
                await new RoutineDefinitions(context).AlterAsync(routine, set.Options).ConfigureAwait(false);
                break;
            case (UserType { Kind: UserTypeKind.Domain } domain, var action) when alter.Kind == ObjectKind.Domain:
                await new DomainDefinitions(context).AlterAsync(domain, action).ConfigureAwait(false);
                return;
            case (UserType { Kind: UserTypeKind.Composite } composite, _):
                DdlContext next = await new ObjectDrops(context).DropUsersAsync(target, alter.Actions).ConfigureAwait(false);
                await new CompositeDefinitions(next).AlterAsync(composite, alter.Actions).ConfigureAwait(false);
                return;
            default:
                throw new SqlException(SqlState.WrongObjectType, $"{alter.Name} is not a composite type");
        }

        context.Change.Finish();
    }

    private void Move(SchemaObject moved)
    {
        if (moved is Routine { Extension: not null } member && context.Catalog.Defined.Routines[member.Oid].Name != member.Name)
            throw SqlException.NotSupported("A new name for a function of an extension");
        if (moved is UserType { Kind: UserTypeKind.Base })
            throw SqlException.NotSupported("A new name for a type of an extension");
        RequireFree(moved);
        if (moved is Routine)
            context.Change.OverloadedNames.Add((moved.Schema, moved.Name));
        context.Change.Put(moved);
    }
}
