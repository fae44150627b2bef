using ShardForge.Common;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Changes;
using ShardForge.Sql.Language;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>Inserts into tables that the transaction has created or truncated, past its buffer and its limit of bytes.</summary>
/// <remarks>Only keys that are absent and that the transaction has not written go this way. So going back to a savepoint means deleting
/// what was loaded since. Rows become visible to the transaction when its snapshot moves past them, before its next statement.</remarks>
internal sealed class TableLoad(SchemaWork work, TransactionStore store)
{
    private const int RowsMin = 100, BufferedBytesMin = 256 * 1024, PendingBytesMax = 8 * 1024 * 1024;

    private readonly StoreClient _client = work.Service.Client;
    private readonly HashSet<byte[]> _prefixes = new(ByteOrder.Instance);

    // Keys of unique indexes among the pending entries.
    private readonly HashSet<byte[]> _pendingKeys = new(ByteOrder.Instance);
    private EntryBuffer _pending = new();
    private Timestamp _writtenUpTo;
    private Timestamp? _undoAfter;
    private bool _isBroken;

    /// <summary><paramref name="IsUnsettled"/>: some of the batches are not in the transaction's snapshot.</summary>
    internal readonly record struct Mark(long Batches, bool IsUnsettled);

    public Mark Position { get; private set; }

    /// <returns>Null: others know the table, or the statement has to read the rows that it inserts.</returns>
    public static TableLoad? Find(TransactionStore store, Table table) =>
        store.Schema is { } work && work.IsPrivate(table)
        && !table.ForeignKeys.Any(key => key.ReferencedTable == table.Id) && !table.Indexes.Any(static index => index.IsDeferrable)
            ? work.Load : null;

    /// <summary><paramref name="shown"/>: for each row what the statement knows it by.</summary>
    public async ValueTask InsertAsync(Table table, List<SqlValue[]> rows, List<SqlValue[]> shown, StatementRun run)
    {
        // What is taken back goes first, or it would take these rows along.
        if (_undoAfter is not null)
            await SettleAsync(run.Cancellation).ConfigureAwait(false);
        TableStorage storage = table.Storage;
        List<(int Row, TableIndex Index, StoredEntry Entry)> entries = new(rows.Count * table.Indexes.Count);
        List<ReadOnlyMemory<byte>> unique = [];
        for (int i = 0; i < rows.Count; i++)
        {
            using Interrupts.Scope interrupts = Interrupts.Watch(run.Cancellation);
            run.InsertedRow = shown[i];
            run.References?.NoteInsert(table, rows[i]);
            for (int at = 0; at < table.Indexes.Count; at++)
            {
                if (RowConversion.EntryOf(storage, table.Indexes[at], rows[i], run.TransactionId) is not { } entry)
                    continue;
                entries.Add((i, table.Indexes[at], entry));
                if (MayCollide(table.Indexes[at]))
                    unique.Add(entry.Key);
            }
        }

        // A bulk write costs each statement a flush, so one with few rows uses the buffer for as long as it can.
        long quarter = _client.Context.Limits.TransactionBytesMax / 4;
        long bytes = store.Transaction.Writes.Bytes + entries.Sum(static each => (long)each.Entry.Key.Length + each.Entry.Value!.Length);
        bool isBulk = Position.IsUnsettled || bytes > (rows.Count < RowsMin ? 3 * quarter : Math.Min(BufferedBytesMin, quarter));
        if (isBulk)
        {
            await work.Job.ClaimAsync(storage.TablePrefix, run.Cancellation).ConfigureAwait(false);
            _prefixes.Add(storage.TablePrefix);
            Position = new Mark(Position.Batches + 1, IsUnsettled: true);
        }

        if (_pending.Count == 0)
            _pendingKeys.Clear();
        RowSnapshot snapshot = new(_client.Context.Reads, Timestamp.Later(_writtenUpTo, store.PrivateAt), store.Transaction.Writes.Current);
        byte[]?[] found = await snapshot.GetManyAsync(unique, run.Cancellation).ConfigureAwait(false);
        int next = 0;
        foreach ((int row, TableIndex index, StoredEntry entry) in entries)
        {
            run.InsertedRow = shown[row];
            if (MayCollide(index) && (found[next++] is not null || !_pendingKeys.Add(entry.Key)))
                throw DuplicateKey.OfNewRow(table, index, rows[row], run.Context);
            _client.Context.Limits.CheckKey(entry.Key);
            _client.Context.Limits.CheckValue(entry.Value!.Length);
            if (!isBulk || snapshot.Own.TryGet(entry.Key, out _))
                store.Put(entry.Key, entry.Value);
            else
                _pending.Add(entry.Key, entry.Value);
        }

        if (_pending.Bytes >= PendingBytesMax)
            await FlushAsync(deletes: false, run.Cancellation).ConfigureAwait(false);
    }

    /// <summary><paramref name="snapshot"/>: of the transaction at the savepoint.</summary>
    public void RollBackTo(Mark mark, Timestamp snapshot)
    {
        if (mark.Batches == Position.Batches)
            return;

        // The rows from before a savepoint in the middle of a load cannot be told from those behind it.
        _isBroken |= mark.IsUnsettled;
        _pending = new EntryBuffer();
        _undoAfter = Timestamp.Earlier(_undoAfter ?? snapshot, snapshot);
        Position = Position with { IsUnsettled = true };
    }

    public async ValueTask SettleAsync(CancellationToken cancellationToken)
    {
        if (_isBroken)
            throw new TransactionConflictException("Rows that the transaction had loaded could not be taken back. Nothing was written.");
        if (!Position.IsUnsettled)
            return;

        // The statement that loaded these has succeeded, so they must not be lost to the cancellation of a later one.
        await FlushAsync(deletes: false, CancellationToken.None).ConfigureAwait(false);
        if (_undoAfter is { } after)
            await UndoAsync(after, cancellationToken).ConfigureAwait(false);
        _undoAfter = null;
        store.Advance(await _client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false));
        Position = Position with { IsUnsettled = false };
    }

    private static bool MayCollide(TableIndex index) => index is { IsUnique: true, IsHidden: false };

    private async ValueTask UndoAsync(Timestamp after, CancellationToken cancellationToken)
    {
        try
        {
            foreach (byte[] prefix in _prefixes)
            {
                await foreach (byte[] key in _client.ExportAsync(RowSnapshot.RangeOf(prefix).Keys, after, _writtenUpTo, cancellationToken)
                    .Where(static entry => !entry.Version.IsDeleted).Select(static entry => entry.Key).ConfigureAwait(false))
                {
                    _pending.Add(key, []);
                    if (_pending.Bytes >= PendingBytesMax)
                        await FlushAsync(deletes: true, cancellationToken).ConfigureAwait(false);
                }
            }

            await FlushAsync(deletes: true, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            _pending = new EntryBuffer();
        }
    }

    private async ValueTask FlushAsync(bool deletes, CancellationToken cancellationToken)
    {
        EntryBuffer entries = _pending;
        _pending = new EntryBuffer();
        _pendingKeys.Clear();
        Invariant.Require(entries.Sort() is null);
        try
        {
            await BulkEntries.WriteAsync(_client.Context, entries, deletes, cancellationToken).ConfigureAwait(false);
        }
        catch (ShardForgeException)
        {
            _isBroken = true;
            throw;
        }

        _writtenUpTo = await _client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
    }
}
