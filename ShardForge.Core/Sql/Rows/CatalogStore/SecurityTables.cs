using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>
/// The system tables that store roles and privileges. As with <see cref="SystemTables"/>, every change creates a new catalog version.
/// </summary>
/// <remarks><code>
/// 30 roles      (name)               oid, attributes, connection limit, password, password expiry
/// 31 members    (role, member)       has the admin option; list of grantor, options (null in rows of older versions)
/// 32 grants     (object, column)     list of grantee, grantor, privileges, grant options; without a row, the default applies
/// 33 owners     (object)             role; without a row, the administrator is the owner
/// 34 defaults   (role, schema, kind) the same list as in grants, for future objects
/// </code>
/// Objects and roles are identified by the oids that clients see.
/// </remarks>
internal static class SecurityTables
{
    private const int FirstId = 30;
    private const int LastId = 34;

    private static readonly SqlType s_grants = StoredLists.ListOf(SqlTypes.Oid, SqlTypes.Oid, SqlTypes.Int4, SqlTypes.Int4);

    public static readonly Table Roles = SystemTables.Define(
        FirstId, "roles", 1, ("name", SqlTypes.Text), ("oid", SqlTypes.Int8), ("attributes", SqlTypes.Int4),
            ("connection_limit", SqlTypes.Int4),
        ("password", SqlTypes.Text), ("valid_until", SqlTypes.Int8));

    public static readonly Table Members = SystemTables.Define(
        31, "members", 2, ("role", SqlTypes.Int8), ("member", SqlTypes.Int8), ("has_admin_option", SqlTypes.Boolean),
        ("grants", StoredLists.ListOf(SqlTypes.Oid, SqlTypes.Int4)));

    public static readonly Table Grants = SystemTables.Define(
        32, "grants", 2, ("object", SqlTypes.Int8), ("column", SqlTypes.Int4), ("grants", s_grants));

    public static readonly Table Owners = SystemTables.Define(33, "owners", 1, ("object", SqlTypes.Int8), ("role", SqlTypes.Int8));

    public static readonly Table Defaults = SystemTables.Define(
        LastId, "defaults", 3, ("role", SqlTypes.Int8), ("schema", SqlTypes.Int8), ("kind", SqlTypes.Int2), ("grants", s_grants));

    public static SqlValue Pack(IReadOnlyList<PrivilegeGrant> grants) => StoredLists.Pack(grants, static grant =>
        [Cell.Number(grant.Grantee), Cell.Number(grant.Grantor), Cell.Number((long)grant.Privileges), Cell.Number((long)grant.Grantable)]);

    public static IReadOnlyList<PrivilegeGrant> Unpack(SqlValue grants) => StoredLists.Unpack(grants, static grant =>
        new PrivilegeGrant((uint)grant[0].Integer, (uint)grant[1].Integer, (Privileges)grant[2].Integer, (Privileges)grant[3].Integer));

    public static PlacedRange Everything { get; } = SystemTables.RangeOf(FirstId, LastId);

    /// <summary>Encodes a row as a key and value. For a delete, the columns after the key may be left out.</summary>
    public static StoredEntry Row(Table table, params SqlValue[] values) =>
        new(table.Storage.KeyOf(values), table.Storage.ValueOf(values, transaction: 0));

    public static DefaultAccessKey ToKey(SqlValue[] row) =>
        new((uint)row[0].Integer, (uint)row[1].Integer, DefaultAccessKey.KindOf((char)row[2].Integer));

    public static Role ToRole(SqlValue[] row) => new((uint)row[1].Integer, row[0].Text)
    {
        Attributes = (RoleAttributes)row[2].Integer,
        ConnectionLimit = (int)row[3].Integer,
        Password = row[4].IsNull ? null : row[4].Text,
        ValidUntil = row[5].IsNull ? null : row[5].Integer,
    };

    /// <summary>Returns the stored row for all grants of one role to one member.</summary>
    public static StoredEntry RowOfMember(uint role, uint member, IEnumerable<Membership> grants) => Row(
        Members, Cell.Number(role), Cell.Number(member),
        Cell.Flag(grants.Any(static grant => grant.Has(MembershipOptions.Admin))),
        StoredLists.Pack(grants, static grant => [Cell.Number(grant.Grantor), Cell.Number((long)grant.Options)]));

    /// <summary>
    /// Decodes a stored row. A row without a grant list is from an older version, where the member's INHERIT attribute decided inheritance.
    /// </summary>
    public static IEnumerable<Membership> ToMemberships(SqlValue[] row, Func<uint, bool> inherits)
    {
        (uint role, uint member) = ((uint)row[0].Integer, (uint)row[1].Integer);
        if (!row[3].IsNull)
        {
            return StoredLists.Unpack(
                row[3], grant => new Membership(role, member, (uint)grant[0].Integer, (MembershipOptions)grant[1].Integer));
        }

        MembershipOptions options = MembershipOptions.Set | (row[2].Boolean ? MembershipOptions.Admin : MembershipOptions.None)
            | (inherits(member) ? MembershipOptions.Inherit : MembershipOptions.None);
        return [new Membership(role, member, Role.Administrator.Oid, options)];
    }
}
