using ShardForge.Sql.PgCatalog;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Admin;

/// <summary>The part of <see cref="IClusterAdmin"/> that shows SQL statements, sessions and events.</summary>
internal static class ActivityAdmin
{
    // This exceeds the nodes' timeout for each other, so that one unresponsive node does not lose the whole wait-for graph.
    private static readonly TimeSpan s_waitsLimit = TimeSpan.FromSeconds(3);

    public static async Task<ClusterListing<StatementOverview>> GetStatementsAsync(
        SqlEngine sql, int limit, CancellationToken cancellationToken)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(limit);
        (ClusterStatements all, List<string> warnings) =
            await sql.Monitor.Cluster.GetStatementsAsync(cancellationToken).ConfigureAwait(false);
        return ToListing(warnings, all.Totals.Take(limit).Select(static each => new StatementOverview
        {
            QueryId = each.QueryId,
            Query = each.Query,
            User = each.User,
            Database = each.DatabaseName,
            Calls = each.Calls,
            TotalMilliseconds = each.Time,
            MeanMilliseconds = each.GetMean(),
            MaxMilliseconds = each.Max,
            Rows = each.Rows,
            RowsRead = each.RowsRead,
            RoundTrips = each.RoundTrips,
            Retries = each.Retries,
        }));
    }

    public static async Task<AdminAction> ResetStatementsAsync(SqlEngine sql, CancellationToken cancellationToken)
    {
        (int count, List<string> warnings) =
            await sql.Monitor.Cluster.ResetStatementsAsync(user: 0, database: 0, queryId: 0, cancellationToken).ConfigureAwait(false);
        string done = $"The statement statistics were reset on {count} of {count + warnings.Count} nodes.";
        return new AdminAction { IsDone = true, Text = string.Join(' ', warnings.Prepend(done)) };
    }

    public static async Task<ClusterListing<SlowStatement>> GetSlowAsync(SqlEngine sql, CancellationToken cancellationToken)
    {
        ((List<SlowExecution> slow, long total), List<string> warnings) =
            await sql.Monitor.Cluster.GetSlowAsync(cancellationToken).ConfigureAwait(false);
        ClusterListing<SlowStatement> listing = ToListing(warnings, slow.Select(static each => new SlowStatement
        {
            At = each.At,
            Node = each.Node,
            ProcessId = each.ProcessId,
            User = each.User,
            QueryId = each.QueryId,
            Query = each.Query,
            Parameters = each.Parameters,
            Milliseconds = each.Milliseconds,
            Rows = each.Rows,
            RowsRead = each.RowsRead,
            SqlState = each.SqlState,
            Database = each.Database,
        }));
        return listing with { Total = total };
    }

    public static async Task<ClusterListing<ClusterEvent>> GetEventsAsync(SqlEngine sql, int limit, CancellationToken cancellationToken)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(limit);
        (List<ClusterEvent> events, List<string> warnings) =
            await sql.Monitor.Cluster.GetEventsAsync(cancellationToken).ConfigureAwait(false);
        return ToListing(warnings, events.Take(limit));
    }

    public static async Task<ClusterListing<SessionOverview>> GetSessionsAsync(IAdminHost host, CancellationToken cancellationToken)
    {
        string self = host.Sql.Monitor.NodeId;
        Task<WaitForGraph?> collecting = TryCollectWaitsAsync(host.Sql, cancellationToken);
        (List<ClientReport> clients, HashSet<string> answered) = await host.Sql.Clients.ListAsync(cancellationToken).ConfigureAwait(false);
        WaitForGraph? waits = await collecting.ConfigureAwait(false);
        List<string> warnings = [.. (host.State?.NodesExcept(self) ?? []).Where(node => !answered.Contains(node.NodeId))
            .Select(static node => ClusterMonitor.DescribeSilent(node.NodeId))];
        if (waits is null)
            warnings.Add("The cluster did not tell in time which sessions block each other.");
        return ToListing(warnings, clients.OrderBy(static client => client.ProcessId).Select(client => new SessionOverview
        {
            ProcessId = client.ProcessId,
            Node = client.Node ?? self,
            User = client.User,
            Database = client.Database,
            Application = client.Application,
            Address = client.Address,
            IsInProcess = ClusterClients.IsInProcess(client.ProcessId),
            State = client.State ?? "",
            Query = client.Query ?? "",
            QueryStart = client.QueryAt is { } query ? Timestamps.ToTime(query) : null,
            TransactionStart = client.TransactionAt is { } transaction ? Timestamps.ToTime(transaction) : null,
            WaitEvent = client.IsQueued ? "Admission" : waits is null ? null : LockRelations.WaitEventOf(waits, client.ProcessId),
            BlockedBy = waits?.BlockersOf(client.ProcessId) ?? [],
        }));
    }

    public static async Task<AdminAction> CancelAsync(
        SqlEngine sql, int processId, bool terminates, bool dryRun, CancellationToken cancellationToken)
    {
        ClientReport? client = (await sql.Clients.RunAsync(new ClientRequest(processId, IncludesInProcess: true), cancellationToken)
            .ConfigureAwait(false)).FirstOrDefault();
        string session = $"session {processId} of {client?.User} on node {client?.Node ?? sql.Monitor.NodeId}";
        string? obstacle = client is null ? $"No node that answers has a session {processId}."
            : terminates && ClusterClients.IsInProcess(processId)
                ? $"The {session} belongs to code in that node's process, and cannot be terminated. Its statement can be cancelled, "
                    + "and its transaction ends at transaction_timeout."
            : !terminates && client.State != "active" ? $"The {session} is {client.State}, so it has no statement to cancel." : null;
        if (dryRun)
        {
            return new AdminAction
            {
                IsPossible = obstacle is null,
                Text = obstacle ?? (terminates ? $"The {session} would be closed, and its transaction rolled back."
                    : $"The statement of {session} would be cancelled."),
            };
        }

        if (obstacle is not null)
            throw new InvalidOperationException($"{obstacle} Nothing was changed.");
        if (!await sql.Clients.SignalAsync(client!, terminates ? ClientSignal.Terminate : ClientSignal.Cancel, cancellationToken)
            .ConfigureAwait(false))
            throw new OutcomeUnknownException($"The {session} has ended, or its node did not answer. It may have got the signal.");
        return new AdminAction
        {
            IsDone = true,
            Text = terminates ? $"The {session} was terminated." : $"The statement of {session} was cancelled.",
        };
    }

    private static ClusterListing<T> ToListing<T>(List<string> warnings, IEnumerable<T> items) =>
        new() { Items = [.. items], Warnings = warnings };

    private static async Task<WaitForGraph?> TryCollectWaitsAsync(SqlEngine sql, CancellationToken cancellationToken)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(s_waitsLimit);
        try
        {
            return await sql.Locks.CollectAsync(limit.Token).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException)
        {
            cancellationToken.ThrowIfCancellationRequested();
            return null;
        }
    }
}
