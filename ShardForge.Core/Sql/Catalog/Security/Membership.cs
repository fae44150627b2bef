namespace ShardForge.Sql.Catalog.Security;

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
}
