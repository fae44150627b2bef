using ShardForge.Sql.Catalog.Security;

namespace ShardForge.Sql.Catalog.Sessions;

/// <summary>
/// The roles of a session. Privileges are checked by oid, so a rename changes nothing, and the session gains nothing from a new role that
/// reuses a dropped role's name.
/// </summary>
/// <remarks>Names and attributes are as of when the role was set. As in PostgreSQL, SHOW keeps reporting those.</remarks>
/// <param name="SessionUser">The role that logged in, or the one set by SET SESSION AUTHORIZATION.</param>
/// <param name="SetRole">The role set by SET ROLE, or null for NONE.</param>
internal sealed record SessionIdentity(Role SessionUser, Role? SetRole = null)
{
    public static SessionIdentity Administrator { get; } = new(Role.Administrator);

    public Role CurrentUser => SetRole ?? SessionUser;
}
