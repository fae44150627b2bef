using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Bulk-inserts into tables that the transaction has created or truncated, bypassing its write buffer and size limit.</summary>
/// <remarks>
/// Only keys that do not exist and that the transaction has not written are loaded this way, so a rollback to a savepoint just deletes what
/// was loaded after it. The rows become visible when the transaction's snapshot advances, before its next statement.
/// </remarks>
internal sealed class TableLoad(TransactionDdl work, TransactionStore store) : ITableLoad
{
    private const int RowsMin = 100, BufferedBytesMin = 256 * 1024, PendingBytesMax = 8 * 1024 * 1024;

    private readonly StoreClient _client = work.Service.Client;
    private readonly Dictionary<byte[], SlotRange> _homesByPrefix = new(ByteOrder.Instance);

    // The keys of unique indexes among the pending entries.
    private readonly HashSet<byte[]> _pendingKeys = new(ByteOrder.Instance);
    private EntryBuffer _pending = new();
    private Timestamp _writtenUpTo;
    private Timestamp? _undoAfter;
    private bool _isBroken;

    /// <summary>
    /// A position in the load. <paramref name="IsUnsettled"/> is true if some batches are not yet in the transaction's snapshot.
    /// </summary>
    internal readonly record struct Mark(long Batches, bool IsUnsettled);

    public Mark Position { get; private set; }

    private bool IsPendingFull => _pending.Bytes >= Math.Min(PendingBytesMax, _client.Context.Memory.BytesMax / 16);

    /// <summary>Inserts rows. <paramref name="shown"/> holds the plan's row for each, which identifies the source row in errors.</summary>
    public async ValueTask InsertAsync(Table table, List<SqlValue[]> rows, List<SqlValue[]> shown, IWriteRun run)
    {
        // A pending rollback must run first, or it would delete these rows too.
        if (_undoAfter is not null)
            await SettleAsync(run.Cancellation).ConfigureAwait(false);
        work.NoteWrite(table);
        bool isRecorded = TransactionJournal.ModeOf(store, run.Context.Server?.Catalog, table, isLoad: true) != JournalMode.None;
        TableStorage storage = table.Storage;
        LargeValueRule largeValues = LargeValueRule.Of(_client.Context);

        // The chunks of large values and the notes of vector indexes are listed without an index.
        List<(int Row, TableIndex? Index, StoredEntry Entry)> entries = new(rows.Count * table.Indexes.Count);
        List<ReadOnlyMemory<byte>> unique = [];
        for (int i = 0; i < rows.Count; i++)
        {
            using Interrupts.Scope interrupts = Interrupts.Watch(run.Cancellation);
            run.InsertedRow = shown[i];
            foreach (KeySettingsCheck check in storage.SettingsChecks)
                check.Run(rows[i], old: null, run.Context);
            run.Observer?.NoteInsert(table, rows[i], run.Transaction);
            (StoredEntry stored, IEnumerable<StoredEntry> chunks) =
                storage.LargeValues.EntriesOf(rows[i], run.TransactionId, largeValues);
            if (isRecorded)
            {
                store.Journal!.Add(new JournalRecord(JournalAction.Insert, stored.Key,
                    RowEncoding.HasLargeValues(stored.Value) ? storage.ValueOf(rows[i], transaction: 0) : stored.Value));
            }

            for (int at = 0; at < table.Indexes.Count; at++)
            {
                if (storage.InvertedOf(table.Indexes[at]) is { } inverted)
                {
                    foreach (StoredEntry token in inverted.EntriesOf(rows[i]))
                        entries.Add((i, table.Indexes[at], token));
                    continue;
                }

                if ((table.Indexes[at].IsPrimary ? stored : storage.EntryOf(table.Indexes[at], rows[i])) is not { } entry)
                    continue;
                entries.Add((i, table.Indexes[at], entry));
                if (MayCollide(table.Indexes[at]))
                    unique.Add(entry.Key);
            }

            foreach (VectorLayout index in storage.VectorIndexes)
            {
                if (!index.VectorOf(rows[i]).IsNull)
                    entries.Add((i, null, new StoredEntry(store.TakeNoteKey(index, stored.Key), [])));
            }

            foreach (StoredEntry chunk in chunks)
                entries.Add((i, null, chunk));
        }

        // A bulk write costs each statement an fsync, so statements with few rows use the write buffer as long as they can.
        // A small entry takes up to eight times its size in that buffer.
        long quarter = Math.Min(_client.Context.Limits.TransactionBytesMax, _client.Context.Memory.BytesMax / 8) / 4;
        long bytes = store.Transaction.Writes.Bytes + entries.Sum(static each => (long)each.Entry.Key.Length + each.Entry.Value!.Length);
        bool isBulk = Position.IsUnsettled || bytes > (rows.Count < RowsMin ? 3 * quarter : Math.Min(BufferedBytesMin, quarter));
        if (isBulk)
        {
            await work.Job.ClaimAsync(storage.TablePrefix, run.Cancellation).ConfigureAwait(false);
            _homesByPrefix[storage.TablePrefix] = table.Home;
            Position = new Mark(Position.Batches + 1, IsUnsettled: true);
        }

        if (_pending.Count == 0)
            _pendingKeys.Clear();
        RowSnapshot snapshot = new(_client.Context.Reads, Timestamp.Later(_writtenUpTo, store.PrivateAt), store.Transaction.Writes.View);
        byte[]?[] found = await snapshot.GetManyAsync(unique, run.Cancellation).ConfigureAwait(false);
        int next = 0;
        foreach ((int row, TableIndex? index, StoredEntry entry) in entries)
        {
            run.InsertedRow = shown[row];
            if (index is not null && MayCollide(index) && (found[next++] is not null || !_pendingKeys.Add(entry.Key)))
                throw DuplicateKey.OfNewRow(table, index, rows[row], run.Context);
            _client.Context.Limits.CheckKey(entry.Key);
            _client.Context.Limits.CheckValue(entry.Value!.Length);
            if (!isBulk || snapshot.Own.MayHave(entry.Key))
                store.Put(entry.Key, entry.Value);
            else
                _pending.Add(entry.Key, entry.Value);
        }

        store.Transaction.LoadBytes = Math.Min(_pending.Bytes, _client.Context.Memory.BytesMax / 8);
        store.Transaction.ReserveMemory(0);
        if (IsPendingFull || (_pending.Count > 0 && store.Transaction.IsShortOfMemory))
            await FlushAsync(deletes: false, run.Cancellation).ConfigureAwait(false);
    }

    /// <summary>Rolls back to a savepoint, at which the transaction's snapshot was <paramref name="snapshot"/>.</summary>
    public void RollBackTo(Mark mark, Timestamp snapshot)
    {
        if (mark.Batches == Position.Batches)
            return;

        // If the savepoint was set in the middle of a load, the rows before it cannot be told from those after it.
        _isBroken |= mark.IsUnsettled;
        _pending = new EntryBuffer();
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

    private static bool MayCollide(TableIndex index) => index is { IsUnique: true, IsHidden: false };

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
                    _pending.Add(key, []);
                    if (IsPendingFull)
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
        finally
        {
            store.Transaction.LoadBytes = 0;
            store.Transaction.ReleaseUnusedMemory();
        }

        _writtenUpTo = await _client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
    }
}
