using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The views of <c>information_schema</c> about functions, roles and the database itself.</summary>
internal static class InformationOthers
{
    private static readonly Privileges[] s_ofTables =
    [
        Privileges.Insert, Privileges.Select, Privileges.Update, Privileges.Delete, Privileges.Truncate, Privileges.References,
            Privileges.Trigger,
    ];

    private sealed record TableRight(RelationEntry Relation, string Owner, string Grantee, Privileges Privilege, bool IsGrantable)
        : IRelationPart;

    private sealed record Parameter(BuiltInFunction Function, int Position, string Type);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["information_schema.information_schema_catalog_name"] = new SystemRows<object>(static server => [server]).InDatabase(
            "catalog_name"),
        ["information_schema.character_sets"] = new SystemRows<object>(static server => [server])
        {
            ["character_set_name"] = static _ => Text("UTF8"),
            ["character_repertoire"] = static _ => Text("UCS"),
            ["form_of_use"] = static _ => Text("UTF8"),
        }.InDatabase("default_collate_catalog"),
        ["information_schema.enabled_roles"] = new SystemRows<Role>(
            static server => server.Catalog.Security.Roles.Where(role => server.Catalog.Security.HasPrivilegesOf(server.User, role.Oid)))
        {
            ["role_name"] = static role => Text(role.Name),
        },
        ["information_schema.table_privileges"] = TablePrivileges(),
        ["information_schema.role_table_grants"] = TablePrivileges(),
        ["information_schema.routines"] = new SystemRows<BuiltInFunction>(static _ => BuiltInFunction.All)
        {
            IsCached = true,
            ["specific_schema"] = static _ => Text(SystemRelation.PgCatalog),
            ["specific_name"] = static function => Text($"{function.Name}_{function.Oid}"),
            ["routine_schema"] = static _ => Text(SystemRelation.PgCatalog),
            ["routine_name"] = static function => Text(function.Name),
            ["routine_type"] = static function => Text(function.Kind == 'f' ? "FUNCTION" : null),
            ["data_type"] = static function => DataTypeOf(function.Result),
            ["type_udt_schema"] = static _ => Text(SystemRelation.PgCatalog),
            ["type_udt_name"] = static function => Text(function.Result),
            ["dtd_identifier"] = static _ => Text("0"),
            ["routine_body"] = static _ => Text("EXTERNAL"),
            ["routine_definition"] = static function => Text(function.Name),
            ["external_language"] = static _ => Text("INTERNAL"),
            ["parameter_style"] = static _ => Text("GENERAL"),
            ["is_deterministic"] = static function => Word(function.Volatility == 'i'),
            ["sql_data_access"] = static _ => Text("MODIFIES"),
            ["is_null_call"] = static function => Word(function.IsStrict),
            ["schema_level_routine"] = static _ => Word(true),
            ["max_dynamic_result_sets"] = static _ => Number(0),
            ["security_type"] = static _ => Text("INVOKER"),
            ["as_locator"] = static _ => Word(false),
            ["is_udt_dependent"] = static _ => Word(false),
        }.InDatabase("specific_catalog", "routine_catalog", "type_udt_catalog"),
        ["information_schema.parameters"] = new SystemRows<Parameter>(static _ => BuiltInFunction.All.SelectMany(static function =>
            function.Arguments.Select((type, i) => new Parameter(function, i + 1, type))))
        {
            IsCached = true,
            ["specific_schema"] = static _ => Text(SystemRelation.PgCatalog),
            ["specific_name"] = static parameter => Text($"{parameter.Function.Name}_{parameter.Function.Oid}"),
            ["ordinal_position"] = static parameter => Number(parameter.Position),
            ["parameter_mode"] = static _ => Text("IN"),
            ["is_result"] = static _ => Word(false),
            ["as_locator"] = static _ => Word(false),
            ["data_type"] = static parameter => DataTypeOf(parameter.Type),
            ["udt_schema"] = static _ => Text(SystemRelation.PgCatalog),
            ["udt_name"] = static parameter => Text(parameter.Type),
            ["dtd_identifier"] = static parameter => Text($"{parameter.Position}"),
        }.InDatabase("specific_catalog", "udt_catalog"),
    };

    private static SystemRows<TableRight> TablePrivileges() => new SystemRows<TableRight>(ListPrivileges)
    {
        IsCached = true,
        ["grantor"] = static right => Text(right.Owner),
        ["grantee"] = static right => Text(right.Grantee),
        ["table_schema"] = static right => Text(right.Relation.Schema.Name),
        ["table_name"] = static right => Text(right.Relation.Name),
        ["privilege_type"] = static right => Text(right.Privilege.ToString().ToUpperInvariant()),
        ["is_grantable"] = static right => Word(right.IsGrantable),
        ["with_hierarchy"] = static right => Word(right.Privilege == Privileges.Select),
    }.InDatabase("table_catalog");

    /// <summary>Lists the table privileges, including those that an owner has by default.</summary>
    private static IEnumerable<TableRight> ListPrivileges(ServerView server)
    {
        SecurityImage security = server.Catalog.Security;
        foreach (RelationEntry table in server.Objects.Relations.Where(InformationTables.HasRows))
        {
            foreach (PrivilegeGrant grant in security.GrantsOn(table.Oid) ?? AccessList.DefaultOf(NamedObject.Of(table), table.Role))
            {
                string grantor = security.Find(grant.Grantor)?.Name ?? "";
                string grantee = grant.Grantee == Role.Public ? "PUBLIC" : security.Find(grant.Grantee)?.Name ?? "";
                foreach (Privileges privilege in s_ofTables.Where(one => grant.Privileges.HasFlag(one)))
                    yield return new TableRight(table, grantor, grantee, privilege,
                        grant.Grantee == table.Role || grant.Grantable.HasFlag(privilege));
            }
        }
    }

    private static SqlValue DataTypeOf(string name) => SqlTypes.TryGet(name, out SqlType? type) ? TypeFacts.NameOf(type) : Text(name);
}
