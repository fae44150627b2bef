using System.Collections.Concurrent;
using Microsoft.Extensions.Logging;
using ShardForge.Metadata;
using ShardForge.Sql.Catalog;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>What the schema changes of one node share. How they work: docs/internals/schema-changes.md.</summary>
/// <remarks><code>
/// a change     TableRebuild ─► RowConversion ─► EntryBuffer ─► BulkEntries;  ChangedRows
/// its state    SchemaWork (of a transaction), SchemaJob ─► JobRows (durable), StorageIds, CatalogIds
/// a load       TableLoad ─► BulkEntries
/// its commit   CatalogMerge
/// afterwards   JobRecovery, DroppedRows
/// </code></remarks>
internal sealed class SchemaChangeService
{
    private readonly PeerBroadcast _peers;

    public SchemaChangeService(StoreClient client, PeerBroadcast peers)
    {
        (Client, _peers) = (client, peers);
        Ids = new StorageIds(client);
        ObjectIds = new CatalogIds(Ids);
        Dropped = new DroppedRows(this);
    }

    public StoreClient Client { get; }

    public CatalogIds ObjectIds { get; }

    public StorageIds Ids { get; }

    public DroppedRows Dropped { get; }

    /// <summary>The changes that run on this node, by the process ids of their sessions.</summary>
    public ConcurrentDictionary<int, RebuildProgress> Progress { get; } = new();

    /// <summary>Between two heartbeats of a job, and between two looks for silent ones.</summary>
    public TimeSpan Round { get; set; } = TimeSpan.FromSeconds(2);

    /// <summary>A table with more rows is copied in bulk, while its writers go on.</summary>
    public int SmallTableRowsMax { get; set; } = 1_000;

    /// <summary>Awaited as a change enters each phase: where tests stop a node.</summary>
    public Func<RebuildPhase, Task>? OnPhase { get; set; }

    /// <summary>This node cleans up after others: it leads the shard of the catalog, in a cluster that may have tables.</summary>
    public bool IsOnDuty => _peers.State.FeatureLevel >= FeatureLevels.Namespaces && Client.Context.IsLocal(CatalogRows.VersionKey);

    /// <summary>The store does not answer, or the node stops.</summary>
    public static bool IsOfOutage(Exception error) => error is ShardForgeException or OperationCanceledException or ObjectDisposedException;

    /// <summary>Deletes a job, and has the ranges swept that it has not published.</summary>
    /// <returns>False if it had ended already.</returns>
    public async Task<bool> EndJobAsync(Guid job)
    {
        bool wasRunning = await Client.RunInTransactionAsync(
            (transaction, cancellation) => JobRows.EndAsync(transaction, job, cancellation), JobRows.Options, Client.Context.Stopping)
            .ConfigureAwait(false);
        Dropped.Wake();
        return wasRunning;
    }

    /// <summary>Ends with the node.</summary>
    public Task RunAsync(SqlEngine engine, ILogger logger) =>
        Task.WhenAll(Dropped.RunAsync(), new JobRecovery(this, logger).RunAsync(), new OutdatedIndexes(engine, logger).RunAsync());
}
