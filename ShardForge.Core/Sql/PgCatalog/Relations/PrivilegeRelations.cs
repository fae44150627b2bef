using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>
/// The relations for column, routine and default privileges, and the filter on the <c>information_schema</c> rows that a user sees.
/// </summary>
internal static class PrivilegeRelations
{
    private sealed record Right(NamedObject Item, string? Column, string Grantor, string Grantee, Privileges Privilege, bool IsGrantable);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_default_acl"] = new SystemRows<DefaultAccessKey>(static server => server.Catalog.Security.Defaults.Keys)
        {
            ["oid"] = static key => Number((((key.Owner * 65_599) + key.Schema) * 128) + key.Letter),
            ["defaclrole"] = static key => Number(key.Owner),
            ["defaclnamespace"] = static key => Number(key.Schema),
            ["defaclobjtype"] = static key => Letter(key.Letter),
        }.With("defaclacl",
            static (key, context) => AccessList.ToValue(context.Server!.Catalog.Security.Defaults[key], context.Server!.Catalog.Security)),
        ["information_schema.column_privileges"] = ColumnRights(),
        ["information_schema.role_column_grants"] = ColumnRights(),
        ["information_schema.routine_privileges"] = RoutineRights(),
        ["information_schema.role_routine_grants"] = RoutineRights(),
    };

    private static SystemRows<Right> ColumnRights() => CreateRows("table", static server => NamedObject.AllOf(server.Catalog)
        .Where(static item => item.Kind is ObjectKind.Table or ObjectKind.View)
        .SelectMany(item => item.Relation!.Columns.SelectMany(column => RightsOn(item, column, server))))
        .With("column_name", static (right, _) => Text(right.Column));

    private static SystemRows<Right> RoutineRights() => CreateRows("routine", static server => server.Catalog.Defined.Routines.Values
        .Where(static routine => routine.IsCallable)
        .SelectMany(routine => RightsOn(NamedObject.Of(routine), column: null, server)))
        .InDatabase("specific_catalog").With("specific_schema", static (right, _) => Text(right.Item.Schema))
        .With("specific_name", static (right, _) => Text($"{right.Item.Name}_{right.Item.Oid}"));

    private static SystemRows<Right> CreateRows(string kind, Func<ServerView, IEnumerable<Right>> read) => new SystemRows<Right>(read)
    {
        ["grantor"] = static right => Text(right.Grantor),
        ["grantee"] = static right => Text(right.Grantee),
        [kind + "_schema"] = static right => Text(right.Item.Schema),
        [kind + "_name"] = static right => Text(right.Item.Name),
        ["privilege_type"] = static right => Text(right.Privilege.ToString().ToUpperInvariant()),
        ["is_grantable"] = static right => Word(right.IsGrantable),
    }.InDatabase(kind + "_catalog");

    private static IEnumerable<Right> RightsOn(NamedObject item, ColumnEntry? column, ServerView server)
    {
        SecurityImage security = server.Catalog.Security;
        uint owner = security.OwnerOf(item.Oid);
        Privileges[] kinds = [Privileges.Insert, Privileges.Select, Privileges.Update, Privileges.References, Privileges.Execute];
        return AccessList.Merge(
            [.. security.GrantsOn(item.Oid) ?? AccessList.DefaultOf(item, owner), .. security.GrantsOn(item.Oid, column?.Id ?? 0) ?? []])
            .Where(grant => server.User.IsSuperuser || security.IdentitiesOf(server.User).Overlaps([grant.Grantee, grant.Grantor]))
            .SelectMany(grant => kinds.Where(one => grant.Privileges.HasFlag(one)), (grant, one) =>
                new Right(item, column?.Name, NameOf(grant.Grantor), NameOf(grant.Grantee), one,
                    grant.Grantee == owner || grant.Grantable.HasFlag(one)));

        string NameOf(uint role) => security.Find(role)?.Name ?? "PUBLIC";
    }

    /// <summary>
    /// Whether the user may see an <c>information_schema</c> row, which requires ownership or some privilege. <c>pg_catalog</c> shows all.
    /// </summary>
    public static bool IsShown(object row, EvaluationContext context)
    {
        SecurityImage security = context.Server!.Catalog.Security;
        Role user = context.Server!.User;
        if (row is SchemaEntry schema)
            return security.May(user, NamedObject.Of(schema), Privileges.OfSchema);
        if ((row as RelationEntry ?? (row as IRelationPart)?.Relation) is not { Kind: not 'c' } relation)
            return true;
        if (SchemaNames.IsTemporary(relation.Schema.Name) && relation.Schema.Name != context.TemporarySchema)
            return false;
        return security.Owns(user, relation.Oid) || (row is ColumnEntry column
            ? security.May(user, NamedObject.Of(relation), AccessList.AllOf(ObjectKind.Column), column.Id)
            : security.MayAnyColumn(user, NamedObject.Of(relation), Privileges.OfTable | Privileges.Usage));
    }
}
