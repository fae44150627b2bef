using ShardForge.Replication.Protocol;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Transactions;
using ShardForge.Transactions.Staging;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Takes the rows of tables that the transaction has created or truncated, in place of its write buffer.</summary>
/// <remarks>
/// <see cref="TableWriter"/> checks and encodes them like all others. Only their sorted runs go to the shards as fills (R58).
/// Only keys that do not exist and that the transaction has not written are loaded this way, so a rollback to a savepoint just deletes what
/// was loaded after it. The rows become visible when the transaction's snapshot advances, before its next statement.
/// </remarks>
internal sealed class TableLoad(TransactionDdl work, TransactionStore store) : ITableLoad
{
    private const int RowsMin = 100, BufferedBytesMin = 256 * 1024, PendingBytesMax = 8 * 1024 * 1024;

    private readonly StoreClient _client = work.Service.Client;
    private readonly Dictionary<byte[], SlotRange> _homesByPrefix = new(ByteOrder.Instance);

    // Its savepoints are the numbers of the batches.
    private WriteJournal _pending = new();
    private int _batch;
    private Timestamp _writtenUpTo;
    private Timestamp? _undoAfter;
    private bool _isBroken;

    /// <summary>
    /// A position in the load. <paramref name="IsUnsettled"/> is true if some batches are not yet in the transaction's snapshot.
    /// </summary>
    internal readonly record struct Mark(long Batches, bool IsUnsettled);

    public Mark Position { get; private set; }

    private long PendingBytes => _pending.MemoryBytes / 2;

    private bool IsPendingFull => PendingBytes >= Math.Min(PendingBytesMax, _client.Context.Memory.BytesMax / 16);

    public async ValueTask InsertAsync(Table table, List<NewRow> rows, IWriteRun run)
    {
        // A pending rollback must run first, or it would delete these rows too.
        if (_undoAfter is not null)
            await SettleAsync(run.Cancellation).ConfigureAwait(false);
        try
        {
            await new TableWriter(table, run, this).InsertAsync(rows).ConfigureAwait(false);
            if (!IsBulk(rows.Count))
            {
                foreach (KeyWrite entry in _pending.Entries)
                    store.Put(entry.Key.ToArray(), entry.Value?.ToArray());
                return;
            }

            await work.Job.ClaimAsync(table.Storage.TablePrefix, run.Cancellation).ConfigureAwait(false);
            _homesByPrefix[table.Storage.TablePrefix] = table.Home;
            Position = new Mark(Position.Batches + 1, IsUnsettled: true);
            _batch++;
        }
        finally
        {
            _pending.RollbackTo(_batch);
        }

        store.Transaction.LoadBytes = Math.Min(PendingBytes, _client.Context.Memory.BytesMax / 8);
        store.Transaction.ReserveMemory(0);
        if (IsPendingFull || (_pending.Count > 0 && store.Transaction.IsShortOfMemory))
            await FlushAsync(deletes: false, run.Cancellation).ConfigureAwait(false);
    }

    public async ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken)
    {
        RowSnapshot snapshot = new(_client.Context.Reads, Timestamp.Later(_writtenUpTo, store.PrivateAt), store.Transaction.Writes.View);
        byte[]?[] values = await snapshot.GetManyAsync(keys, cancellationToken).ConfigureAwait(false);
        for (int i = 0; i < values.Length; i++)
        {
            if (_pending.TryGet(keys[i].Span, out PackedWrite pending))
                values[i] = pending.CopyValue();
        }

        return values;
    }

    public void Put(in PackedWrite write)
    {
        _client.Context.Limits.CheckKey(write.Key);
        _client.Context.Limits.CheckValue(write.Value.Length);
        if (store.Transaction.Writes.MayContain(write.Key))
            store.Put(write.Key.ToArray(), write.CopyValue());
        else
            _pending.Add(write, _batch);
    }

    /// <summary>Rolls back to a savepoint, at which the transaction's snapshot was <paramref name="snapshot"/>.</summary>
    public void RollBackTo(Mark mark, Timestamp snapshot)
    {
        if (mark.Batches == Position.Batches)
            return;

        // If the savepoint was set in the middle of a load, the rows before it cannot be told from those after it.
        _isBroken |= mark.IsUnsettled;
        _pending = new WriteJournal();
        _undoAfter = Timestamp.Earlier(_undoAfter ?? snapshot, snapshot);
        Position = Position with { IsUnsettled = true };
    }

    public async ValueTask SettleAsync(CancellationToken cancellationToken)
    {
        if (_isBroken)
            throw new TransactionConflictException("A bulk load could not be completed or rolled back. Nothing was written.");
        if (!Position.IsUnsettled)
            return;

        // The statement that loaded these rows has succeeded, so the cancellation of a later statement must not lose them.
        await FlushAsync(deletes: false, CancellationToken.None).ConfigureAwait(false);
        if (_undoAfter is { } after)
            await UndoAsync(after, cancellationToken).ConfigureAwait(false);
        _undoAfter = null;
        store.Advance(await _client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false));
        Position = Position with { IsUnsettled = false };
    }

    // A bulk write costs each statement an fsync, so statements with few rows use the write buffer as long as they can.
    // A small entry takes up to eight times its size in that buffer.
    private bool IsBulk(int rowCount)
    {
        long quarter = Math.Min(_client.Context.Limits.TransactionBytesMax, _client.Context.Memory.BytesMax / 8) / 4;
        return Position.IsUnsettled
            || store.Transaction.Writes.Bytes + _pending.Bytes > (rowCount < RowsMin ? 3 * quarter : Math.Min(BufferedBytesMin, quarter));
    }

    private async ValueTask UndoAsync(Timestamp after, CancellationToken cancellationToken)
    {
        try
        {
            foreach ((byte[] prefix, SlotRange home) in _homesByPrefix)
            {
                PlacedRange loaded = RowSnapshot.RangeOf(prefix) with { Slots = home };
                await foreach (byte[] key in _client.ExportAsync(loaded, after, _writtenUpTo, cancellationToken)
                    .Where(static entry => !entry.Version.IsDeleted).Select(static entry => entry.Key).ConfigureAwait(false))
                {
                    _pending.Add(new PackedWrite(key, []), savepoint: 0);
                    if (IsPendingFull)
                        await FlushAsync(deletes: true, cancellationToken).ConfigureAwait(false);
                }
            }

            await FlushAsync(deletes: true, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            _pending = new WriteJournal();
        }
    }

    private async ValueTask FlushAsync(bool deletes, CancellationToken cancellationToken)
    {
        Invariant.Require(_pending.KeyCount == _pending.Count);
        WriteRun entries = _pending.InKeyOrder(first: 0, withEarlier: false);
        _pending = new WriteJournal();
        try
        {
            await BulkEntries.WriteAsync(_client.Context, entries, deletes, cancellationToken).ConfigureAwait(false);
        }
        catch (ShardForgeException)
        {
            _isBroken = true;
            throw;
        }
        finally
        {
            store.Transaction.LoadBytes = 0;
            store.Transaction.ReleaseUnusedMemory();
        }

        _writtenUpTo = await _client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
    }
}
