using System.Collections.Concurrent;
using System.Data.Common;
using System.Text.Json;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.PgCatalog;
using ShardForge.Sql.Syntax;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Clients;

/// <summary>Sends requests about SQL clients to the other nodes that support them.</summary>
internal interface ISqlPeers
{
    IEnumerable<string> Nodes { get; }

    /// <summary>Calls <see cref="ClusterClients.Answer"/> on a node. The result is empty if the node did not answer in time.</summary>
    Task<byte[]> AskAsync(string node, byte[] request, CancellationToken cancellationToken);
}

/// <summary>
/// Lists and signals the SQL sessions of the whole cluster. Each node tracks its own and asks the other nodes for theirs.
/// An unreachable node counts as having none. Thread-safe.
/// </summary>
/// <remarks>
/// Process ids of wire clients have bit 30 set, and those of in-process sessions do not. Each node counts from a random offset, so two
/// nodes rarely use the same id at once. To be safe, a signal also names the cancel key, or the node and role.
/// </remarks>
internal sealed class ClusterClients(StoreClient store, ISqlPeers peers)
{
    public const int FirstProcessId = 1 << 30;

    // A connection that is never disposed stays listed. Beyond this number, the half that was used least recently is therefore dropped.
    // Such a session is listed again with its next statement.
    private const int InProcessMax = 10_000;

    private readonly ConcurrentDictionary<ConnectedClient, bool> _local = new();
    private readonly ConcurrentDictionary<int, InProcessActivity> _inProcess = new();
    private readonly Lazy<int> _offset = new(() => (int)(store.Context.NextRandom() * FirstProcessId));
    private int _count, _inProcessCount;

    public static bool IsInProcess(int processId) => processId < FirstProcessId;

    public int TakeProcessId() => FirstProcessId | ((_offset.Value + Interlocked.Increment(ref _count)) & (FirstProcessId - 1));

    public void Add(ConnectedClient client)
    {
        _local[client] = true;
        store.Context.Instruments.CountSqlConnections(1);
    }

    public void Remove(ConnectedClient client)
    {
        _local.TryRemove(client, out _);
        store.Context.Instruments.CountSqlConnections(-1);
    }

    public void Add(InProcessActivity session)
    {
        session.IsListed = true;
        if (!_inProcess.TryAdd(session.ProcessId, session) || Interlocked.Increment(ref _inProcessCount) != InProcessMax)
            return;
        foreach (InProcessActivity old in _inProcess.Values.OrderBy(static each => each.LastBegun).Take(InProcessMax / 2))
            Remove(old);
    }

    public void Remove(InProcessActivity session)
    {
        if (!session.IsListed || !_inProcess.TryRemove(session.ProcessId, out _))
            return;
        session.IsListed = false;
        Interlocked.Decrement(ref _inProcessCount);
    }

    /// <summary>Returns the session of a driver's transaction, or null if the driver is not connected to this node.</summary>
    public async Task<SqlSession?> FindSessionAsync(DbTransaction transaction, CancellationToken cancellationToken)
    {
        if (transaction.Connection?.CreateCommand() is not { } command)
            return null;
        await using (command.ConfigureAwait(false))
        {
            (command.CommandText, command.Transaction) = ("select pg_catalog.pg_backend_pid()", transaction);
            object? processId = await command.ExecuteScalarAsync(cancellationToken).ConfigureAwait(false);
            return _local.Keys.FirstOrDefault(client => client.ProcessId.Equals(processId))?.Session;
        }
    }

    /// <summary>Runs a request on this node.</summary>
    public List<ClientReport> RunHere(ClientRequest request)
    {
        List<ClientReport> reports = [];
        foreach (ConnectedClient client in _local.Keys.Where(client => client.Matches(request)))
        {
            reports.Add(client.Report());
            if (request.Signal is ClientSignal.Cancel or ClientSignal.Terminate)
                client.Signal(request.Signal);
        }

        foreach ((int processId, InProcessActivity session) in request.IncludesInProcess ? _inProcess.ToArray() : [])
        {
            if ((request.ProcessId ?? processId) != processId)
                continue;
            reports.Add(session.Report(store.Context.TimeProvider));
            if (request.Signal == ClientSignal.Cancel)
                session.Cancel();
            if (request.Signal != ClientSignal.Terminate)
                continue;
            session.Terminate();
            Remove(session);
        }

        ILookup<int, long?> held = store.Context.Snapshots.FindOwners(Timestamp.Max).Where(static each => each.Owner.HoldsHistory)
            .ToLookup(static each => each.Owner.ProcessId, static each => (long?)each.At.Time.ToUnixTimeSeconds());
        return reports.ConvertAll(report => report with { HistoryFrom = held[report.ProcessId].Min() });
    }

    /// <summary>Lists all sessions of the cluster, and the other nodes that have answered.</summary>
    public async Task<(List<ClientReport> Clients, HashSet<string> Answered)> ListAsync(CancellationToken cancellationToken)
    {
        ClientRequest request = new(IncludesInProcess: true);
        string[] nodes = [.. peers.Nodes];
        List<ClientReport>?[] others =
            await Task.WhenAll(nodes.Select(node => AskAsync(node, request, cancellationToken))).ConfigureAwait(false);
        return ([.. RunHere(request), .. others.SelectMany(static some => some ?? [])], [.. nodes.Where((_, i) => others[i] is not null)]);
    }

    /// <summary>Runs a request on every node. A request for one process id is not forwarded if that client is on this node.</summary>
    public async Task<List<ClientReport>> RunAsync(ClientRequest request, CancellationToken cancellationToken)
    {
        List<ClientReport> reports = RunHere(request);
        if (request.ProcessId is not null && reports.Count > 0)
            return reports;
        List<ClientReport>?[] others =
            await Task.WhenAll(peers.Nodes.Select(node => AskAsync(node, request, cancellationToken))).ConfigureAwait(false);
        return [.. reports, .. others.SelectMany(static some => some ?? [])];
    }

    /// <returns>False if the client has disconnected or its node did not answer.</returns>
    public async Task<bool> SignalAsync(ClientReport client, ClientSignal signal, CancellationToken cancellationToken)
    {
        ClientRequest request = new(client.ProcessId, User: client.User, Signal: signal, UserOid: client.UserOid,
            IncludesInProcess: IsInProcess(client.ProcessId));
        return (client.Node is null ? RunHere(request) : await AskAsync(client.Node, request, cancellationToken).ConfigureAwait(false))
            is [_, ..];
    }

    /// <returns>Null if the node did not answer.</returns>
    private async Task<List<ClientReport>?> AskAsync(string node, ClientRequest request, CancellationToken cancellationToken)
    {
        byte[] question = JsonSerializer.SerializeToUtf8Bytes(request, ClientJson.Default.ClientRequest);
        byte[] answer = await peers.AskAsync(node, question, cancellationToken).ConfigureAwait(false);
        return answer.Length == 0 ? null
            : JsonSerializer.Deserialize(answer, ClientJson.Default.ListClientReport)!.ConvertAll(each => each with { Node = node });
    }

    public byte[] Answer(ReadOnlySpan<byte> request) => JsonSerializer.SerializeToUtf8Bytes(
        RunHere(JsonSerializer.Deserialize(request, ClientJson.Default.ClientRequest)!), ClientJson.Default.ListClientReport);

    public static bool MaySignal(ServerView server, ClientReport client) =>
        ClientPrivileges.RoleOf(server, client) is { IsSuperuser: true } ? server.User.IsSuperuser
        : ClientPrivileges.IsIn(server, ClientPrivileges.RoleOf(server, client)) || ClientPrivileges.IsIn(server, "pg_signal_backend");

    public async Task<bool> SignalAsync(ServerView server, int processId, ClientSignal signal, CancellationToken cancellationToken)
    {
        // A session in a node's process has no connection that could be closed.
        ClientRequest request = new(processId, IncludesInProcess: signal == ClientSignal.Cancel);
        if (await RunAsync(request, cancellationToken).ConfigureAwait(false) is not [ClientReport client, ..])
        {
            server.Session.Notices.Add("WARNING", SqlState.Warning, $"PID {processId} is not a PostgreSQL backend process");
            return false;
        }

        if (!MaySignal(server, client))
            throw AccessErrors.Denied($"permission denied to {(signal == ClientSignal.Cancel ? "cancel query" : "terminate process")}");
        bool isSent = await SignalAsync(client, signal, cancellationToken).ConfigureAwait(false);

        // The signal may have been for this session itself.
        cancellationToken.ThrowIfCancellationRequested();
        return isSent;
    }
}
