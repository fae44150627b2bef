using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;

namespace ShardForge.Tests.Sql.RoundTrips;

internal static class TripCalls
{
    /// <summary>Counts the sequential round trips for which this node waits during some work.</summary>
    public static async Task<int> CountAsync(Func<Task> work)
    {
        RoundTripCounter counter = new();
        counter.Enter();
        await work();
        return counter.Sequential;
    }

    /// <summary>Runs one text once for each id as a batch, and returns the number of changed rows.</summary>
    public static async Task<int> RunBatchAsync(this ShardForgeConnection connection, string text, IEnumerable<int> ids)
    {
        await using ShardForgeBatch batch = connection.CreateBatch();
        batch.Timeout = (int)SqlCalls.Limit.TotalSeconds;
        foreach (int id in ids)
        {
            ShardForgeBatchCommand command = new(text);
            command.Parameters.AddWithValue("id", id);
            batch.BatchCommands.Add(command);
        }

        return await batch.ExecuteNonQueryAsync();
    }

    /// <summary>Starts a commit of some keys whose owner then dies. Whoever meets a lock ends it after two seconds.</summary>
    /// <returns>A function that prewrites one of the keys with a value, or a tombstone.</returns>
    public static async Task<Func<byte[], byte[]?, Task>> BeginCommitAsync(this ShardForgeCluster node, params byte[][] keys)
    {
        TransactionContext context = node.Node.Client.Context;
        (Timestamp now, OperationId id) = (await context.Timestamps.NextAsync(default), context.NextId());
        return async (key, value) =>
        {
            using Deadline deadline = context.StartBackground();
            WriteRequest request = new()
            {
                Step = WriteStep.Prewrite,
                Prewrite = new PrewriteSpec { Primary = keys[0], SecondaryKeys = key == keys[0] ? keys[1..] : [] },
                Id = id,
                Age = now,
                KnownTimestamp = now,
                Start = now,
                Writes = [value is null ? new KeyWrite(key, Value: null) : new KeyWrite(key, value)],
            };
            await context.Router.WriteAsync(request, SingleShard.Find, deadline);
        };
    }

    /// <summary>Returns the node's replica of a key's shard, or null if it does not lead that shard.</summary>
    public static ShardReplica? FindLeading(this ShardForgeCluster node, byte[] key) =>
        node.Node.Client.Context.Local!.FindLeader(node.Node.Router.Maps.Current!.Find(key).Shard);

    /// <summary>Waits until the node holds a lease on the current catalog, and returns that catalog.</summary>
    public static async Task<CatalogImage> UntilLeasedAsync(this ShardForgeCluster node)
    {
        CatalogReader catalogs = node.Node.Sql.Catalogs;
        CatalogImage catalog = CatalogImage.Empty;
        await SqlCalls.UntilAsync(
            async () => catalogs.IsLeased(catalog = await catalogs.ReadLatestAsync(node.Node.Client, default), Timestamp.Max), "the lease");
        return catalog;
    }
}
