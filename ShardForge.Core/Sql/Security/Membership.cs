using ShardForge.Sql.Catalog;
using ShardForge.Sql.SystemCatalog;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Security;

/// <summary>The options of a role grant. The numbers are stored.</summary>
[Flags]
internal enum MembershipOptions
{
    None = 0,

    /// <summary>The member may grant the role to others and, if it has CREATEROLE, alter and drop it.</summary>
    Admin = 1 << 0,

    /// <summary>The member has the privileges of the role without SET ROLE.</summary>
    Inherit = 1 << 1,

    /// <summary>The member may SET ROLE to it.</summary>
    Set = 1 << 2,
}

/// <summary>A row of <c>pg_auth_members</c>. Several grantors can each grant a role to the same member.</summary>
internal sealed record Membership(uint Role, uint Member, uint Grantor, MembershipOptions Options)
{
    public bool Has(MembershipOptions options) => (Options & options) == options;

    /// <summary>Returns the stored row for all grants of one role to one member.</summary>
    public static StoredEntry RowOf(uint role, uint member, IEnumerable<Membership> grants) => SecurityTables.Row(
        SecurityTables.Members, Cell.Number(role), Cell.Number(member),
        Cell.Flag(grants.Any(static grant => grant.Has(MembershipOptions.Admin))),
        StoredLists.Pack(grants, static grant => [Cell.Number(grant.Grantor), Cell.Number((long)grant.Options)]));

    /// <summary>
    /// Decodes a stored row. A row without a grant list is from an older version, where the member's INHERIT attribute decided inheritance.
    /// </summary>
    public static IEnumerable<Membership> FromRow(SqlValue[] row, Func<uint, bool> inherits)
    {
        (uint role, uint member) = ((uint)row[0].Integer, (uint)row[1].Integer);
        if (!row[3].IsNull)
        {
            return StoredLists.Unpack(
                row[3], grant => new Membership(role, member, (uint)grant[0].Integer, (MembershipOptions)grant[1].Integer));
        }

        MembershipOptions options = MembershipOptions.Set | (row[2].Boolean ? MembershipOptions.Admin : MembershipOptions.None)
            | (inherits(member) ? MembershipOptions.Inherit : MembershipOptions.None);
        return [new Membership(role, member, Security.Role.Administrator.Oid, options)];
    }
}
