using System.Collections.Concurrent;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>Numbers for key ranges that are written outside of a transaction. One for a node; safe for concurrent use.</summary>
/// <remarks>They are drawn by a transaction of their own, so they are never given twice, even after a rollback (R43). They are apart from
/// the ids of objects: negative for tables, and above every id that CREATE TABLE gives for indexes.</remarks>
internal sealed class StorageIds(StoreClient client)
{
    private const int BlockIds = 16;
    private const long FirstIndexId = 1 << 15;

    private static readonly TableStorage s_counter =
        SystemTables.Define(23, "storage_ids", 1, ("only", SqlTypes.Int4), ("next", SqlTypes.Int8)).Storage;

    private readonly ConcurrentQueue<long> _taken = new();

    public async ValueTask<long> TakeForTableAsync(CancellationToken cancellationToken) =>
        -await TakeAsync(cancellationToken).ConfigureAwait(false);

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

    /// <summary>Draws a block for <see cref="CatalogIds"/> from a counter of its own, and gives its first id.</summary>
    public Task<long> DrawObjectIdsAsync(long lowest, int count, CancellationToken cancellationToken) =>
        DrawAsync(counter: 1, lowest, count, cancellationToken);

    private Task<long> DrawAsync(long counter, long lowest, int count, CancellationToken cancellationToken) => client.RunInTransactionAsync(
        async (transaction, cancellation) =>
        {
            byte[] key = s_counter.KeyOf([SqlValue.From(counter), default]);
            byte[]? stored = (await transaction.GetForUpdateAsync([key], cancellation).ConfigureAwait(false))[0];
            long first = Math.Max(lowest, stored is null ? 0 : s_counter.Read(key, stored)[1].Integer);
            transaction.Put(key, s_counter.ValueOf([default, SqlValue.From(first + count)], transaction: 0));
            return first;
        },
        JobRows.Options, cancellationToken);
}
