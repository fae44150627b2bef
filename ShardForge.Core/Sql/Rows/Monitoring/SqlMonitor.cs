using System.Text.Json;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Network;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>Holds what this node has measured of its SQL statements, and gives it to the nodes that ask. Thread-safe.</summary>
/// <remarks><code>
/// StatementMeasure ─► StatementTable, NodeUsage, slow statements ─┐
/// storage engines ──► SizeSurvey ─────────────────────────────────┴► SqlMonitor of each node ─► ClusterMonitor ─► views, IClusterAdmin
/// </code></remarks>
internal sealed partial class SqlMonitor : IPeerRequestHandler
{
    /// <summary>A statement that takes this long is kept among the slow ones, even if it is not logged.</summary>
    public const double SlowMilliseconds = 1_000;

    private readonly StoreClient _client;
    private readonly SizeSurvey _sizes;
    private readonly SlowStatements _slow = new();
    private readonly Lock _gate = new();
    private ulong _stateVersion;

    public SqlMonitor(StoreClient client, PeerBroadcast peers)
    {
        (_client, NodeId) = (client, peers.NodeId);
        _sizes = new SizeSurvey(client.Context);
        Usage = new NodeUsage(client.Context.TimeProvider);
        Changes = new TableChanges(Usage);
        Statements = new StatementTable(Usage, client.Context.TimeProvider);
        Cluster = new ClusterMonitor(this, client, peers);
        peers.Register(PeerService.SqlMonitor, this);
    }

    public string NodeId { get; }

    public NodeUsage Usage { get; }

    public TableChanges Changes { get; }

    public StatementTable Statements { get; }

    public ClusterMonitor Cluster { get; }

    public ILogger Logger { get; set; } = NullLogger.Instance;

    /// <summary>Whether the cluster has other nodes. Without them, there are no round trips to count.</summary>
    public bool HasPeers { get; private set; }

    /// <summary>The cluster's setting <c>sql.log-min-duration</c> in milliseconds, or -1 if it is off.</summary>
    public long LogMinDuration { get; private set; } = -1;

    /// <summary>The cluster's setting <c>sql.log-statement</c>, below which no session can go.</summary>
    public StatementLogLevel LogStatement { get; private set; }

    public bool LogsConnections { get; private set; }

    public bool LogsDisconnections { get; private set; }

    /// <summary>Takes over a cluster state. States may arrive out of order; older ones are ignored.</summary>
    public void Apply(ClusterState state)
    {
        lock (_gate)
        {
            if (state.Version <= _stateVersion)
                return;
            (_stateVersion, HasPeers) = (state.Version, state.Nodes.Count > 1 || state.FindNode(NodeId) is null);
            LogMinDuration = (long?)state.ChangedSettings.Get(ClusterSetting.LogMinDuration, null)?.TotalMilliseconds ?? -1;
            LogStatement = Enum.Parse<StatementLogLevel>(state.ChangedSettings.Get(ClusterSetting.LogStatement, "none"), ignoreCase: true);
            LogsConnections = state.ChangedSettings.Get(ClusterSetting.LogConnections, false);
            LogsDisconnections = state.ChangedSettings.Get(ClusterSetting.LogDisconnections, false);
        }
    }

    public void AddSlow(SlowExecution slow, bool isLogged)
    {
        _slow.Add(slow);
        if (isLogged)
        {
            LogSlow(Logger, NodeId, Math.Round(slow.Milliseconds, 3), LogText.Escape(slow.User), slow.ProcessId, slow.SqlState ?? "00000",
                LogText.Escape(slow.Query), slow.Parameters is null ? "" : $"; parameters: {LogText.Escape(slow.Parameters)}");
        }
    }

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        // Only members are answered, because the answers contain statements.
        if (request.Peer.Purpose != HandshakePurpose.Link)
            return PeerReply.Empty;
        MonitorRequest asked = JsonSerializer.Deserialize(request.Payload.Span, MonitorJson.Default.MonitorRequest)!;
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        return await AnswerAsync(asked, cancellationToken).ConfigureAwait(false) is { } answer
            ? PeerReply.Copy(JsonSerializer.SerializeToUtf8Bytes(answer, MonitorJson.Default.MonitorAnswer)) : PeerReply.Empty;
    }

    /// <returns>Null if this node cannot answer.</returns>
    public async Task<MonitorAnswer?> AnswerAsync(MonitorRequest request, CancellationToken cancellationToken)
    {
        switch (request.Question)
        {
            case MonitorQuestion.Statements:
                (long evictions, DateTimeOffset resetAt) = Statements.Info;
                return new MonitorAnswer { Statements = Statements.Read(), Evictions = evictions, ResetAt = resetAt };
            case MonitorQuestion.ResetStatements:
                Statements.Reset(request.UserOid, request.DatabaseOid, request.QueryId);
                return new MonitorAnswer();
            case MonitorQuestion.SlowStatements:
                return _slow.Read(_client.Context.TimeProvider.GetUtcNow());
            case MonitorQuestion.Usage:
                // Reading the statements adds their untimed calls to the usage.
                Statements.Read();
                return new MonitorAnswer { Usage = Usage.Read() };
            case MonitorQuestion.Sizes:
                return await _sizes.GetAsync(request.Shards ?? [], cancellationToken).ConfigureAwait(false) is { } sizes
                    ? new MonitorAnswer { Sizes = sizes } : null;
            case MonitorQuestion.Cells when request.Cells is { } cells:
                return new MonitorAnswer { Cells = BlockSample.Answer(_client.Context, cells) };
            case MonitorQuestion.TableNews:
                Changes.Apply(request.News ?? []);
                return new MonitorAnswer();
            case MonitorQuestion.Events:
                return new MonitorAnswer { Events = _client.Events.GetNoted() };
            default:
                return null;
        }
    }

    [LoggerMessage(EventId = 10201, Level = LogLevel.Information,
        Message = "Node {Node}: duration: {Milliseconds} ms, role {Role}, process {ProcessId}, SQLSTATE {State}, "
            + "statement: {Statement}{Parameters}")]
    private static partial void LogSlow(
        ILogger logger, string node, double milliseconds, string role, int processId, string state, string statement, string parameters);
}
