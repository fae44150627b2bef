using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Rows.Transactions.Ids;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Rows;

/// <summary>The services that all sessions of a node share for rows: the store, the catalog, locks, leases and sequences.</summary>
internal class RowServices(StoreClient client, string databaseName, PeerBroadcast broadcast, CatalogVersions versions)
{
    private readonly PeerBroadcast _peers = broadcast;

    public StoreClient Client { get; } = client;

    /// <summary>When the engine started, in microseconds since 2000-01-01 UTC.</summary>
    public long StartedAt { get; } = Timestamps.ToMicroseconds(client.Context.TimeProvider.GetUtcNow());

    /// <summary>The name of the cluster, and so of the default database.</summary>
    public string ClusterName { get; } = databaseName;

    /// <summary>The number by which replication clients tell this cluster from others.</summary>
    public long SystemId => BitConverter.ToInt64(_peers.State.ClusterId.ToByteArray()) & long.MaxValue;

    public DatabaseId Database { get; private set; }

    /// <inheritdoc cref="DatabaseEntry.LockSlot"/>
    public Slot? LockSlot { get; private set; }

    /// <summary>The name under which the database was opened.</summary>
    public string DatabaseName { get; private set; } = databaseName;

    public CatalogReader Catalogs { get; private set; } = new(versions, default);

    public ClusterSequences Sequences { get; } = new(client, broadcast, versions.Version);

    public required Homes Homes { get; init; }

    /// <summary>This node's leases on tables, or null if it takes none. Set once, before the first statement.</summary>
    public TableLeases? TableLeases { get; set; }

    public VectorUpkeep Vectors { get; } = new(client, new CatalogReader(versions, default));

    public VectorListCache VectorLists { get; } = new(Math.Min(VectorListCache.BytesMax, client.Context.Memory.BytesMax / 8));

    public RowGuesses Guesses { get; } = new();

    public ShardLocality Locality { get; } = new(client.Context.Router.Maps, broadcast.NodeId);

    public AdvisoryLocks AdvisoryLocks => Locks.Advisory;

    public ClusterLocks Locks { get; } = new(client.Context, broadcast, new AdvisoryLocks(client, broadcast, versions));

    public TransactionIds TransactionIds => field ?? LazyInitializer.EnsureInitialized(ref field, () => new TransactionIds(Client, Locks));

    public SqlMonitor Monitor { get; } = new(client, broadcast);

    public NodeLeases Leases { get; } = new(client, broadcast.NodeId);

    /// <summary>Returns the same services, with the name and the catalog of another database.</summary>
    protected RowServices CopyFor(DatabaseId database, string name, Slot? lockSlot)
    {
        // The copy shares it, so it has to exist by now.
        _ = TransactionIds;
        RowServices copy = (RowServices)MemberwiseClone();
        (copy.Database, copy.DatabaseName, copy.Catalogs) = (database, name, new CatalogReader(Catalogs.Versions, database));
        copy.LockSlot = lockSlot;
        return copy;
    }
}
