using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Types.Times;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Rows;

/// <summary>The services that all sessions of a node share for rows: the store, the catalog, locks, leases and sequences.</summary>
internal class RowServices(StoreClient client, string databaseName, PeerBroadcast broadcast)
{
    public StoreClient Client { get; } = client;

    /// <summary>When the engine started, in microseconds since 2000-01-01 UTC.</summary>
    public long StartedAt { get; } = Timestamps.ToMicroseconds(client.Context.TimeProvider.GetUtcNow());

    public string DatabaseName { get; } = databaseName;

    public CatalogReader Catalogs { get; } = new();

    public ClusterSequences Sequences { get; } = new(client, broadcast);

    /// <summary>This node's leases on tables, or null if it takes none. Set once, before the first statement.</summary>
    public TableLeases? TableLeases { get; set; }

    public RowGuesses Guesses { get; } = new();

    public ShardLocality Locality { get; } = new(client.Context.Router.Maps, broadcast.NodeId);

    public AdvisoryLocks AdvisoryLocks => Locks.Advisory;

    public ClusterLocks Locks { get; } = new(client.Context, broadcast, new AdvisoryLocks(client, broadcast));

    public SqlMonitor Monitor { get; } = new(client, broadcast);

    public NodeLeases Leases { get; } = new(client, broadcast.NodeId);
}
