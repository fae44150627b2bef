using ShardForge.Sql.Security;
using ShardForge.Sql.SystemCatalog;

namespace ShardForge.Sql.Session.Clients;

/// <summary>Checks a role's privileges to see other clients in <c>pg_stat_activity</c>, and to cancel or terminate them.</summary>
internal static class ClientRights
{
    /// <summary>Hides the query, state and address of another role's client, unless the user has the privilege to see them.</summary>
    public static ClientReport Restrict(ServerView server, ClientReport client) =>
        IsIn(server, RoleOf(server, client)) || IsIn(server, "pg_read_all_stats") || IsIn(server, "pg_monitor")
            ? client
            : new ClientReport(client.ProcessId, client.User, client.Database, client.Application)
            {
                UserOid = client.UserOid,
                Query = "<insufficient privilege>",
            };

    /// <returns>The client's login role, or null if the role was dropped.</returns>
    public static Role? RoleOf(ServerView server, ClientReport client) =>
        client.UserOid is { } oid ? server.Catalog.Security.Find(oid) : server.Catalog.Security.Find(client.User);

    public static async Task<bool> SignalAsync(ServerView server, int processId, ClientSignal signal, CancellationToken cancellationToken)
    {
        ClusterClients clients = server.Session.Engine.Clients;
        if (await clients.RunAsync(new ClientRequest(processId), cancellationToken).ConfigureAwait(false) is not [ClientReport client, ..])
        {
            server.Session.Notices.Add("WARNING", "01000", $"PID {processId} is not a PostgreSQL backend process");
            return false;
        }

        bool isAllowed = RoleOf(server, client) is { IsSuperuser: true }
            ? server.User.IsSuperuser : IsIn(server, RoleOf(server, client)) || IsIn(server, "pg_signal_backend");
        if (!isAllowed)
            throw SecurityRunner.Denied($"permission denied to {(signal == ClientSignal.Cancel ? "cancel query" : "terminate process")}");
        bool isSent = await clients.SignalAsync(client, signal, cancellationToken).ConfigureAwait(false);

        // The signal may have been for this session itself.
        cancellationToken.ThrowIfCancellationRequested();
        return isSent;
    }

    private static bool IsIn(ServerView server, string role) => IsIn(server, server.Catalog.Security.Find(role));

    private static bool IsIn(ServerView server, Role? role) =>
        server.User.IsSuperuser || (role is not null && server.Catalog.Security.HasPrivilegesOf(server.User, role.Oid));
}
