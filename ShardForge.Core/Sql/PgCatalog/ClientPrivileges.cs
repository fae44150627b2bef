using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;

namespace ShardForge.Sql.PgCatalog;

/// <summary>Checks a role's privileges to see other clients in <c>pg_stat_activity</c>, and to cancel or terminate them.</summary>
internal static class ClientPrivileges
{
    /// <summary>Hides the query, state and address of another role's client, unless the user has the privilege to see them.</summary>
    public static ClientReport Restrict(ServerView server, ClientReport client) =>
        IsIn(server, RoleOf(server, client)) || ReadsAllStatistics(server)
            ? client
            : new ClientReport(client.ProcessId, client.User, client.Database, client.Application)
            {
                DatabaseId = client.DatabaseId,
                UserOid = client.UserOid,
                HistoryFrom = client.HistoryFrom,
                Query = "<insufficient privilege>",
            };

    public static bool ReadsAllStatistics(ServerView server) => IsIn(server, "pg_read_all_stats") || IsIn(server, "pg_monitor");

    /// <returns>The client's login role, or null if the role was dropped.</returns>
    public static Role? RoleOf(ServerView server, ClientReport client) =>
        client.UserOid is { } oid ? server.Catalog.Security.Find(oid) : server.Catalog.Security.Find(client.User);

    public static bool IsIn(ServerView server, string role) => IsIn(server, server.Catalog.Security.Find(role));

    public static bool IsIn(ServerView server, Role? role) =>
        server.User.IsSuperuser || (role is not null && server.Catalog.Security.HasPrivilegesOf(server.User, role.Oid));
}
