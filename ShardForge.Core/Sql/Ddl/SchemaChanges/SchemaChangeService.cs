using System.Collections.Concurrent;
using Microsoft.Extensions.Logging;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Transactions;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>
/// The state and background loops that the schema changes of one node share. For the design, see docs/internals/schema-changes.md.
/// </summary>
/// <remarks><code>
/// a change     TableRebuild ─► RowConversion ─► EntryBuffer ─► BulkEntries;  ChangedRows
/// its state    TransactionDdl (of a transaction), SchemaJob ─► JobRows (durable), StorageIds, CatalogIds
/// a load       TableLoad ─► BulkEntries
/// its commit   CatalogMerge
/// afterwards   JobRecovery, DroppedRangeSweeper
/// </code></remarks>
internal sealed class SchemaChangeService
{
    private readonly PeerBroadcast _peers;

    public SchemaChangeService(StoreClient client, PeerBroadcast peers)
    {
        (Client, _peers) = (client, peers);
        Ids = new StorageIds(client);
        ObjectIds = new CatalogIds(Ids);
        Dropped = new DroppedRangeSweeper(this);
    }

    public StoreClient Client { get; }

    public CatalogIds ObjectIds { get; }

    public StorageIds Ids { get; }

    public DroppedRangeSweeper Dropped { get; }

    /// <summary>The progress of the schema changes that run on this node, by the process id of their session.</summary>
    public ConcurrentDictionary<int, RebuildProgress> Progress { get; } = new();

    /// <summary>The interval between a job's heartbeats, and between checks for jobs without a heartbeat.</summary>
    public TimeSpan Round { get; set; } = TimeSpan.FromSeconds(2);

    /// <summary>The row count above which a table is copied online, in bulk, instead of inside the transaction.</summary>
    public int SmallTableRowsMax { get; set; } = 1_000;

    /// <summary>A hook that is awaited at the start of each phase. Tests use it to stop a node at that point.</summary>
    public Func<RebuildPhase, Task>? OnPhase { get; set; }

    /// <summary>Whether this node runs the cluster's cleanup work, because it leads the catalog's shard.</summary>
    public bool LeadsCatalogShard => Client.Context.IsLocal(CatalogRows.VersionKey);

    /// <summary>Creates the watch with which a job that reads the system tables skips its rounds while those do not change.</summary>
    public ShardChanges WatchSystemTables() => new(Client.Context, CatalogRows.VersionKey);

    /// <summary>Deletes a job, and queues the ranges that it has not published for deletion.</summary>
    /// <returns>False if it had ended already.</returns>
    public async Task<bool> EndJobAsync(Guid job)
    {
        bool wasRunning = await Client.RunSystemTransactionAsync(
            (transaction, cancellation) =>
                JobRows.EndAsync(transaction, job, cancellation), SystemTransactions.ForDrops, Client.Context.Stopping)
            .ConfigureAwait(false);
        Dropped.Wake();
        return wasRunning;
    }

    /// <summary>Removes the rows of dropped tables and ends the jobs of dead nodes, until the node stops.</summary>
    public Task RunAsync(ILogger logger) => Task.WhenAll(Dropped.RunAsync(), new JobRecovery(this, logger).RunAsync());
}
