namespace ShardForge.Sql.Security;

/// <summary>The roles of a session. Only their oids decide what it may do, so a rename changes nothing, and a new role that takes the name
/// of a dropped one passes nothing on to it.</summary>
/// <remarks>Names and attributes are those from when the role was set. As in PostgreSQL, SHOW goes on reporting them.</remarks>
/// <param name="SessionUser">The role that logged in, or that of SET SESSION AUTHORIZATION.</param>
/// <param name="SetRole">The role of SET ROLE, or null for NONE.</param>
internal sealed record SessionIdentity(Role SessionUser, Role? SetRole = null)
{
    public static SessionIdentity Administrator { get; } = new(Role.Administrator);

    public Role CurrentUser => SetRole ?? SessionUser;
}
