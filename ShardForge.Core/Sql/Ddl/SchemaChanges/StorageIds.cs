using System.Collections.Concurrent;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Allocates ids for key ranges that are written outside a transaction. There is one per node. Thread-safe.</summary>
/// <remarks>
/// The ids are allocated in a separate transaction, so none is reused, even after a rollback (R43). They cannot collide with object ids:
/// those of tables are negative, and those of indexes are above any index id that CREATE TABLE assigns. DROP and TRUNCATE need ids
/// too, so a block of them can be allocated on a full disk.
/// </remarks>
internal sealed class StorageIds(StoreClient client)
{
    private const int BlockIds = 16;
    private const long FirstIndexId = 1 << 15;

    private static readonly TableStorage s_counter =
        SystemTables.Define(23, "storage_ids", 1, ("only", SqlTypes.Int4), ("next", SqlTypes.Int8)).Storage;

    private readonly ConcurrentQueue<long> _taken = new();

    public async ValueTask<long> TakeForTableAsync(CancellationToken cancellationToken) =>
        -await TakeAsync(cancellationToken).ConfigureAwait(false);

    /// <summary>Allocates the ids of many tables and sequence states, in at most one transaction.</summary>
    public async ValueTask<Queue<long>> TakeForTablesAsync(int count, CancellationToken cancellationToken)
    {
        long first = count == 0 ? 0 : await DrawAsync(counter: 0, lowest: 1, count, cancellationToken).ConfigureAwait(false);
        return new Queue<long>(Enumerable.Range(0, count).Select(i => -(first + i)));
    }

    public async ValueTask<long> TakeForIndexAsync(CancellationToken cancellationToken) =>
        FirstIndexId + await TakeAsync(cancellationToken).ConfigureAwait(false);

    private async ValueTask<long> TakeAsync(CancellationToken cancellationToken)
    {
        if (_taken.TryDequeue(out long id))
            return id;
        id = await DrawAsync(counter: 0, lowest: 1, BlockIds, cancellationToken).ConfigureAwait(false);
        for (int i = 1; i < BlockIds; i++)
            _taken.Enqueue(id + i);
        return id;
    }

    /// <summary>Allocates a block of ids for <see cref="CatalogIds"/> from a separate counter, and returns the first.</summary>
    public Task<long> DrawObjectIdsAsync(long lowest, int count, CancellationToken cancellationToken) =>
        DrawAsync(counter: 1, lowest, count, cancellationToken);

    private Task<long> DrawAsync(long counter, long lowest, int count, CancellationToken cancellationToken) =>
        client.RunSystemTransactionAsync(
        async (transaction, cancellation) =>
        {
            byte[] key = s_counter.KeyOf([SqlValue.From(counter), default]);
            byte[]? stored = (await transaction.GetForUpdateAsync([key], cancellation).ConfigureAwait(false))[0];
            long first = Math.Max(lowest, stored is null ? 0 : s_counter.Read(key, stored)[1].Integer);
            transaction.Put(key, s_counter.ValueOf([default, SqlValue.From(first + count)], transaction: 0));
            return first;
        },
        SystemTransactions.ForDrops, cancellationToken);
}
