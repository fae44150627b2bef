using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution.Spilling;
using ShardForge.Sql.Security;
using ShardForge.Sql.Session.Advisory;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Session.Leases;
using ShardForge.Sql.Session.Locks;
using ShardForge.Sql.Session.Notifications;
using ShardForge.Sql.Session.SchemaChanges;
using ShardForge.Sql.Session.Sequences;
using ShardForge.Sql.Session.Temporary;
using ShardForge.Sql.Statistics;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>The SQL engine of one node, with the caches and services that its sessions share. Thread-safe.</summary>
/// <remarks><code>
/// SqlSession ─► StatementCache (parsed) ─► CatalogReader (catalog) ─► StatementCache (planned)
///            ─► StatementRun ─► TransactionStore ─► StoreClient
/// </code></remarks>
internal sealed class SqlEngine(StoreClient client, string databaseName, ISqlPeers peers, PeerBroadcast broadcast)
{
    // Each node counts from a random offset, so that process ids are unlikely to collide between nodes.
    private int _lastProcessId = (int)(client.Context.NextRandom() * ClusterClients.FirstProcessId);

    public StoreClient Client { get; } = client;

    /// <summary>When the engine started, in microseconds since 2000-01-01 UTC.</summary>
    public long StartedAt { get; } = SqlSession.ToMicroseconds(client.Context.TimeProvider.GetUtcNow());

    public string DatabaseName { get; } = databaseName;

    public WorkSpace? WorkSpace { get; init; }

    public CatalogReader Catalogs { get; } = new();

    public ClusterSequences Sequences { get; } = new(client, broadcast);

    public SchemaChangeService SchemaChanges { get; } = new(client, broadcast);

    public AdvisoryLocks AdvisoryLocks => Locks.Advisory;

    public ClusterLocks Locks { get; } = new(client.Context, broadcast, new AdvisoryLocks(client, broadcast));

    public NodeLeases Leases { get; } = new(client, broadcast.NodeId);

    public TemporarySchemas TemporarySchemas => field ?? LazyInitializer.EnsureInitialized(ref field, () => new TemporarySchemas(this));

    public StatementCache Statements { get; } = new();

    public StatisticsCache Statistics { get; } = new();

    public NotificationFeed Notifications { get; } = new(client);

    public ClusterClients Clients { get; } = new(client, peers);

    public LoginRoles Roles => new(this);

    /// <summary>Ends the leases of dead nodes, until this node stops.</summary>
    public Task SweepLeasesAsync() => new LeaseSweep(this, broadcast).RunAsync();

    public int TakeProcessId() => Interlocked.Increment(ref _lastProcessId) & (ClusterClients.FirstProcessId - 1);
}
