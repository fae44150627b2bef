using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The relations of <c>pg_catalog</c> that describe the server: databases, roles, settings.</summary>
internal static class ServerRelations
{
    /// <summary>PostgreSQL's encoding number for UTF-8.</summary>
    public const int Utf8 = 6;

    public const uint DefaultTablespace = 1_663, GlobalTablespace = 1_664;

    private sealed record Tablespace(uint Oid, string Name);

    private static readonly Tablespace[] s_tablespaces = [new(DefaultTablespace, "pg_default"), new(GlobalTablespace, "pg_global")];

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_database"] = DatabaseRelations.Databases,
        ["pg_db_role_setting"] = DatabaseRelations.Settings,
        ["pg_tablespace"] = new SystemRows<Tablespace>(static _ => s_tablespaces)
        {
            IsCached = true,
            ["oid"] = static space => Number(space.Oid),
            ["spcname"] = static space => Text(space.Name),
            ["spcowner"] = static _ => Number(Role.Administrator.Oid),
        },
        ["pg_timezone_names"] = Zones(static _ => SqlTimeZone.Regions)
            .With("name", static (zone, _) => Text(zone.Name))
            .With("abbrev", static (zone, context) => Text(zone.AbbreviationAt(context.TransactionStart))),
        ["pg_timezone_abbrevs"] = Zones(static _ => ZoneAbbreviations.All).With("abbrev", static (zone, _) => Text(zone.Name)),
        ["pg_authid"] = Roles(static role => role.Password),
        ["pg_auth_members"] = new SystemRows<Membership>(static server => server.Catalog.Security.Members)
        {
            IsCached = true,
            ["oid"] = static membership => Number((membership.Role * 961) ^ (membership.Member * 31) ^ membership.Grantor),
            ["roleid"] = static membership => Number(membership.Role),
            ["member"] = static membership => Number(membership.Member),
            ["grantor"] = static membership => Number(membership.Grantor),
            ["admin_option"] = static membership => Flag(membership.Has(MembershipOptions.Admin)),
            ["inherit_option"] = static membership => Flag(membership.Has(MembershipOptions.Inherit)),
            ["set_option"] = static membership => Flag(membership.Has(MembershipOptions.Set)),
        },
        ["pg_roles"] = Roles(static _ => "********").With("rolconfig", DatabaseRelations.SettingsOf),
        ["pg_user"] = Users().With("useconfig", DatabaseRelations.SettingsOf),
        ["pg_shadow"] = Users().With("useconfig", DatabaseRelations.SettingsOf),
        ["pg_settings"] = SettingRows.Create(),
    };

    private static SystemRows<Role> Roles(Func<Role, string?> showPassword) => new(static server => server.Catalog.Security.Roles)
    {
        IsCached = true,
        ["oid"] = static role => Number(role.Oid),
        ["rolname"] = static role => Text(role.Name),
        ["rolsuper"] = static role => Flag(role.Has(RoleAttributes.Superuser)),
        ["rolinherit"] = static role => Flag(role.Has(RoleAttributes.Inherit)),
        ["rolcreaterole"] = static role => Flag(role.Has(RoleAttributes.CreateRole)),
        ["rolcreatedb"] = static role => Flag(role.Has(RoleAttributes.CreateDatabase)),
        ["rolcanlogin"] = static role => Flag(role.Has(RoleAttributes.Login)),
        ["rolreplication"] = static role => Flag(role.Has(RoleAttributes.Replication)),
        ["rolconnlimit"] = static role => Number(role.ConnectionLimit),
        ["rolvaliduntil"] = static role => Until(role),
        ["rolpassword"] = role => Text(showPassword(role)),
        ["rolbypassrls"] = static role => Flag(role.Has(RoleAttributes.BypassRowSecurity)),
    };

    private static SystemRows<Role> Users() =>
        new(static server => server.Catalog.Security.Roles.Where(static role => role.Has(RoleAttributes.Login)))
        {
            IsCached = true,
            ["usename"] = static role => Text(role.Name),
            ["usesysid"] = static role => Number(role.Oid),
            ["usecreatedb"] = static role => Flag(role.Has(RoleAttributes.CreateDatabase)),
            ["usesuper"] = static role => Flag(role.Has(RoleAttributes.Superuser)),
            ["userepl"] = static role => Flag(role.Has(RoleAttributes.Replication)),
            ["usebypassrls"] = static role => Flag(role.Has(RoleAttributes.BypassRowSecurity)),
            ["passwd"] = static _ => Text("********"),
            ["valuntil"] = static role => Until(role),
        };

    private static SqlValue Until(Role role) => role.ValidUntil is { } until ? Number(until) : SqlValue.Null;

    private static SystemRows<SqlTimeZone> Zones(Func<ServerView, IEnumerable<SqlTimeZone>> zones) => new SystemRows<SqlTimeZone>(zones)
        .With("utc_offset", static (zone, context) =>
            SqlValue.From(new SqlInterval(zone.OffsetAt(context.TransactionStart) * TimeSpan.MicrosecondsPerSecond, 0, 0)))
        .With("is_dst", static (zone, context) => Flag(zone.At(context.TransactionStart).IsDaylightTime));
}
