using System.Collections.Immutable;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Security;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Runs CREATE and ALTER PUBLICATION. Only a superuser may publish tables that do not exist yet.</summary>
internal sealed class PublicationDefinitions(DdlContext context)
{
    private CatalogImage Catalog => context.Catalog;

    private ServerView Server => context.Evaluation.Server!;

    public void Create(CreatePublication create)
    {
        Authorization.CheckDatabase(context.Evaluation, Privileges.Create);
        if (create.IsOfAllTables && !Server.User.IsSuperuser)
            throw AccessErrors.Denied("must be superuser to create FOR ALL TABLES publication");
        if (HasSchemas(create.Targets) && !Server.User.IsSuperuser)
            throw AccessErrors.Denied("must be superuser to create FOR TABLES IN SCHEMA publication");
        RequireFree(create.Name);
        Publication publication = With(new(context.Change.TakeId(), create.Name) { IsOfAllTables = create.IsOfAllTables }, create.Options);
        publication = With(publication, new ChangeTargets(create.Position, "add", create.Targets));
        context.Change.Put(publication);
        context.Change.Finish();
    }

    public void Alter(Publication publication, AlterAction action)
    {
        switch (action)
        {
            case SetOptions set:
                context.Change.Put(With(publication, set.Options));
                break;
            case ChangeTargets change:
                if (change.Verb != "drop" && HasSchemas(change.Targets) && !Server.User.IsSuperuser)
                    throw AccessErrors.Denied("must be superuser to add or set schemas");
                context.Change.Put(!publication.IsOfAllTables ? With(publication, change)
                    : throw new SqlException(
                        SqlState.NotInRequiredState, $"publication \"{publication.Name}\" is defined as FOR ALL TABLES")
                    {
                        Detail = "Tables cannot be added to or dropped from FOR ALL TABLES publications.",
                    });
                break;
            case RenameTo rename:
                Authorization.CheckDatabase(context.Evaluation, Privileges.Create);
                RequireFree(rename.NewName);
                context.Change.Put(publication with { Name = rename.NewName });
                break;
            case SetOwner set:
                CheckOwner(publication, Server.GetRole(set.Owner));
                new Ownership(context).Give(NamedObject.Of(publication), set.Owner);
                break;
            default:
                throw new SqlException(SqlState.SyntaxError, "a publication has no schema", action.Position);
        }
    }

    private static bool HasSchemas(IReadOnlyList<PublicationTarget> targets) => targets.Any(static target => target.IsSchema);

    private void CheckOwner(Publication publication, Role owner)
    {
        if (Server.User.IsSuperuser || owner.Oid == Catalog.Security.OwnerOf(publication.Oid))
            return;
        Authorization.CheckDatabase(context.Evaluation.As(owner), Privileges.Create);
        if ((publication.IsOfAllTables || !publication.Schemas.IsEmpty) && !owner.IsSuperuser)
            throw AccessErrors.Denied($"permission denied to change owner of publication \"{publication.Name}\"");
    }

    private void RequireFree(string name)
    {
        if (Catalog.Defined.Publications.Any(each => each.Name == name))
            throw new SqlException(SqlState.DuplicateObject, $"publication \"{name}\" already exists");
    }

    private static Publication With(Publication publication, IReadOnlyList<OptionItem> options)
    {
        if (options.DistinctBy(static option => option.Name).Count() < options.Count)
            throw new SqlException(SqlState.SyntaxError, "conflicting or redundant options");
        return options.Aggregate(publication, static (changed, option) => option.Name switch
        {
            "publish" => changed with { Actions = ParseActions(option) },
            "publish_via_partition_root" => changed with { IsViaRoot = option.ToBoolean() },
            "publish_generated_columns" => throw SqlException.NotSupported("The publication parameter publish_generated_columns"),
            _ => throw new SqlException(SqlState.SyntaxError, $"unrecognized publication parameter: \"{option.Name}\""),
        });
    }

    private static PublishedActions ParseActions(OptionItem option) => SettingParser
        .SplitNames(option.Value ?? throw new SqlException(SqlState.SyntaxError, "publish requires a parameter"))
        .Aggregate(PublishedActions.None, static (all, word) => all | word switch
        {
            "insert" => PublishedActions.Insert,
            "update" => PublishedActions.Update,
            "delete" => PublishedActions.Delete,
            "truncate" => PublishedActions.Truncate,
            _ => throw new SqlException(SqlState.SyntaxError, $"unrecognized value for publication option \"publish\": \"{word}\""),
        });

    private Publication With(Publication publication, ChangeTargets change)
    {
        Dictionary<long, string> tables = [], schemas = [];
        foreach (PublicationTarget target in change.Targets)
        {
            foreach (Table table in target.IsSchema ? [] : FindTables(target))
            {
                if (change.Verb != "drop" && !(change.Verb == "set" && publication.Tables.ContainsKey(table.Id)))
                    CheckTable(table);
                tables[table.Id] = $"relation \"{table.Name}\"";
            }

            if (target.IsSchema && FindSchema(target) is var schema)
                schemas[schema.Oid] = $"schema \"{schema.Name}\"";
        }

        HashSet<long> existing = [.. Catalog.Objects.Schemas.Select(static schema => (long)schema.Oid)];
        return publication with
        {
            Tables = Apply(publication.Tables.RemoveRange(publication.Tables.Keys.Where(id => Catalog.FindTable(id) is null)), tables, ""),
            Schemas = Apply(publication.Schemas.RemoveRange(publication.Schemas.Keys.Except(existing)), schemas, "tables from "),
        };

        ImmutableSortedDictionary<long, long> Apply(
            ImmutableSortedDictionary<long, long> members, Dictionary<long, string> named, string of)
        {
            foreach ((long id, string name) in named)
            {
                if (change.Verb == "add" && members.ContainsKey(id))
                    throw new SqlException(SqlState.DuplicateObject, $"{name} is already member of publication \"{publication.Name}\"");
                if (change.Verb == "drop" && !members.ContainsKey(id))
                    throw new SqlException(
                        SqlState.UndefinedObject, $"{of}{name} {(of.Length == 0 ? "is" : "are")} not part of the publication");
                members = change.Verb == "drop" ? members.Remove(id)
                    : members.ContainsKey(id) ? members : members.Add(id, context.Change.TakeId());
            }

            return change.Verb == "set" ? members.RemoveRange(members.Keys.Except(named.Keys)) : members;
        }
    }

    // Inheriting tables are listed one by one, as they are now. Partitions are not, and belong to whatever has their ancestor.
    private List<Table> FindTables(PublicationTarget target)
    {
        NamedObject found = context.Finder.Get(ObjectKind.Table, target.Name!);
        return found is not { Kind: ObjectKind.Table, Relation.Table: { IsSystemTable: false } table }
            ? throw CannotAdd("relation", found.Name, "This operation is not supported for "
                + (found.Kind == ObjectKind.Table ? "system tables." : $"{NamedObject.WordOf(found.Kind)}s."))
            : target.IsOnly || table.IsPartitioned ? [table] : Catalog.FamilyOf(table);
    }

    private void CheckTable(Table table)
    {
        Authorization.CheckOwner(context.Evaluation, NamedObject.Of(Catalog.Objects.GetRelation(table.Id)));
        if (!Publication.MayHave(Catalog, table))
        {
            throw CannotAdd(
                "relation", table.Name, $"This operation is not supported for {(table.IsUnlogged ? "unlogged" : "temporary")} tables.");
        }
    }

    private NamedObject FindSchema(PublicationTarget target)
    {
        NamedObject schema = context.Finder.Get(ObjectKind.Schema, target.Name ?? new ObjectName(target.Position, null,
            context.Evaluation.CurrentSchema
                ?? throw new SqlException(SqlState.UndefinedSchema, "no schema has been selected for CURRENT_SCHEMA")));
        return Catalog.HasSchema(schema.Name) && !SchemaNames.IsTemporary(schema.Name) ? schema
            : throw CannotAdd("schema", schema.Name, SchemaNames.IsTemporary(schema.Name) ? "Temporary schemas cannot be replicated."
                : "This operation is not supported for system schemas.");
    }

    private static SqlException CannotAdd(string kind, string name, string detail) =>
        new(SqlState.InvalidParameterValue, $"cannot add {kind} \"{name}\" to publication") { Detail = detail };
}
