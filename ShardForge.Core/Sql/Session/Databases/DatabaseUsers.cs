using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session.Databases;

/// <summary>Waits for the other sessions of a database to end, on all nodes. An unreachable node counts as having none.</summary>
internal sealed class DatabaseUsers(SqlSession session, CancellationToken cancellationToken)
{
    // PostgreSQL waits as long, because a client that has just disconnected may still have its session.
    private static readonly TimeSpan s_waitMax = TimeSpan.FromSeconds(5), s_pauseMax = TimeSpan.FromMilliseconds(100);

    /// <param name="isUser">Selects the sessions.</param>
    /// <param name="subject">How the error names the database.</param>
    /// <param name="terminates">Whether the sessions are terminated, as with FORCE.</param>
    /// <exception cref="SqlException">55006: some are left. 42501: the user may not terminate one of them.</exception>
    public async ValueTask WaitAsync(Predicate<ClientReport> isUser, string subject, bool terminates = false)
    {
        ClusterClients clients = session.Engine.Clients;
        List<ClientReport> users = [];
        if (await PollAsync(LookAsync).ConfigureAwait(false))
            return;
        throw new SqlException(SqlState.ObjectInUse, $"{subject} is being accessed by other users")
        {
            Detail = users.Count == 1 ? "There is 1 other session using the database."
                : $"There are {users.Count} other sessions using the database.",
        };

        async ValueTask<bool> LookAsync()
        {
            users = (await clients.ListAsync(cancellationToken).ConfigureAwait(false)).Clients
                .FindAll(client => isUser(client) && !(client.Node is null && client.ProcessId == session.ProcessId));
            if (terminates && !users.TrueForAll(client => ClusterClients.MaySignal(session.Context.Server!, client)))
                throw AccessErrors.Denied("permission denied to terminate process");
            foreach (ClientReport client in terminates ? users : [])
                await clients.SignalAsync(client, ClientSignal.Terminate, cancellationToken).ConfigureAwait(false);
            return users.Count == 0;
        }
    }

    /// <returns>False if the condition has not come true in time.</returns>
    public async ValueTask<bool> PollAsync(Func<ValueTask<bool>> condition)
    {
        for (TimeSpan waited = TimeSpan.Zero, pause = TimeSpan.FromMilliseconds(1); !await condition().ConfigureAwait(false);
            waited += pause)
        {
            if (waited >= s_waitMax)
                return false;
            pause = 2 * pause < s_pauseMax ? 2 * pause : s_pauseMax;
            await Task.Delay(pause, session.Engine.Client.Context.TimeProvider, cancellationToken).ConfigureAwait(false);
        }

        return true;
    }
}
