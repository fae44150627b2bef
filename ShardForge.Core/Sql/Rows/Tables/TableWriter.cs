using System.Runtime.ExceptionServices;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Exclusions;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions.Locks;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>The old and new values of an updated row. The key and <paramref name="Stored"/> belong to the old row.</summary>
internal readonly record struct ChangedRow(byte[] Key, byte[] Stored, SqlValue[] Old, SqlValue[] New);

/// <summary>A row that is about to be inserted. <paramref name="StatementRow"/> is the statement's row, which expressions read.</summary>
internal readonly record struct NewRow(byte[] Key, SqlValue[] Values, SqlValue[] StatementRow);

/// <summary>
/// Writes one batch of a table's rows, with their index entries. Every row change that other transactions can see goes through this class.
/// </summary>
/// <remarks>
/// The caller must have locked the rows that it updates or deletes. This class locks the unique keys that rows take or give up.
/// </remarks>
internal sealed class TableWriter
{
    private const int StackEntryBytes = 256;

    private readonly Table _table;
    private readonly IWriteRun _run;
    private readonly TransactionStore _store;
    private readonly bool _leavesTraces;
    private readonly MovedValues _moved;
    private readonly JournalMode _journal;
    private readonly ITableLoad? _load;
    private UniqueKeys? _keys;

    /// <summary>Creates a writer. With a <paramref name="load"/>, which takes the place of the write buffer, it can only insert.</summary>
    public TableWriter(Table table, IWriteRun run, ITableLoad? load = null)
    {
        (_table, _run, _store, _load) = (table, run, run.Transaction, load);
        Invariant.Require(_store.Tables!.MayWrite(table));
        _store.Schema?.NoteWrite(table);
        Exclusions = table.Storage.Exclusions is [_, ..] rules ? new ExclusionRound(table, rules, run) : null;
        _moved = new MovedValues(LargeValueRule.Of(_store.Client.Context));
        _leavesTraces = !table.PrimaryKey.IsHidden && !_store.Tables.IsOwn(table);
        _journal = TransactionJournal.ModeOf(_store, run.Context.Server?.Catalog, table, isLoad: load is not null);
    }

    public UniqueKeys Keys => _keys ??= new UniqueKeys(_table, _run, _load);

    /// <summary>Checks the exclusion constraints that cannot be deferred, or is null if the table has none.</summary>
    public ExclusionRound? Exclusions { get; }

    private TableStorage Storage => _table.Storage;

    private RelationUsage? Usage => _store.Session?.Tally.Of(UsageKey.Of(_table));

    /// <exception cref="SqlException">23505: a row violates a unique constraint. 23P01: an exclusion constraint.</exception>
    public async ValueTask InsertAsync(List<NewRow> rows)
    {
        // Locking stops at a duplicate key. If its holder turns out to give that key up, the remaining rows are locked again.
        for (int next = 0; next < rows.Count;)
        {
            List<KeyToLock> keys = Keys.ListNew(rows, next, out (int Row, ExceptionDispatchInfo Error)? failure);
            Action? releaseRest = Exclusions is null ? null : PrepareRelease(keys);
            try
            {
                await Keys.LockListedAsync(keys, stopsAtDuplicate: true).ConfigureAwait(false);
            }
            catch (Exception error) when (error is SqlException or OperationCanceledException && _store.Rows.Awaited is { } awaited)
            {
                _run.InsertedRow = FindRowOf(awaited, rows[next..]).StatementRow;
                throw;
            }

            for (; next < rows.Count; next++)
            {
                _run.InsertedRow = rows[next].StatementRow;
                if (Keys.FindConflict(rows[next].Key, rows[next].Values, ownKey: null) is { } conflict)
                {
                    await RequireReleasedAsync(conflict, rows[next].Values, ownKey: null).ConfigureAwait(false);
                    break;
                }

                if (failure?.Row == next)
                    failure.Value.Error.Throw();
                Insert(rows[next]);
                if (Exclusions is not null && await Exclusions.CheckAsync(rows[next].Key, rows[next].Values,
                    rows.Skip(next + 1).Select(static row => row.Values), releaseRest).ConfigureAwait(false))
                {
                    next++;
                    break;
                }
            }
        }

        Exclusions?.End();
        _keys?.End();
        _keys = null;
    }

    private NewRow FindRowOf(byte[] awaited, List<NewRow> rows) =>
        rows.FirstOrDefault(row => Keys.KeysOfNew(row.Key, row.Values).Any(key => UniqueKeys.IsSame(key, awaited)), rows[^1]);

    /// <summary>Returns the action that unlocks the keys of the rows that are still unwritten, which a waiting row must not hold.</summary>
    private Action PrepareRelease(List<KeyToLock> keys)
    {
        TransactionRowLocks locks = _store.Transaction.Rows;
        (byte[] Key, KeyClaim Claim)[] before = [.. keys.Select(key => (key.Item.Key, locks.Find(key.Item.Key)))];
        return () => locks.Restore(before.Where(each => !_store.Transaction.Writes.Contains(each.Key)));
    }

    /// <summary>Raises the first violation of a row that has a duplicate, unless a concurrent transaction frees the value.</summary>
    /// <remarks>
    /// Constraints are checked in the order in which they were created. So an exclusion constraint may come before the duplicate, and a
    /// unique constraint before the primary key.
    /// </remarks>
    public async ValueTask RequireReleasedAsync(RowConflict duplicate, SqlValue[] row, byte[]? ownKey)
    {
        Exclusions?.End();
        TableIndex[] older = duplicate.Index.IsPrimary ? Array.FindAll(Storage.UniqueIndexes, each => each.Oid < duplicate.Index.Oid) : [];
        RowConflict first = Keys.FindConflict(duplicate.Key, row, ownKey, older) ?? duplicate;
        foreach (ExclusionRule rule in Storage.Exclusions.Where(each => each.Index.Oid < first.Index.Oid))
            await ExclusionRound.SettleAsync(rule, ownKey, row, earlier: [], _run).ConfigureAwait(false);
        await Keys.RequireReleasedAsync(first, row).ConfigureAwait(false);
    }

    /// <summary>Writes a row whose keys are locked and free. The caller then has <see cref="Exclusions"/> check it.</summary>
    public void Insert(NewRow row)
    {
        Usage?.Inserted += 1;
        _run.Observer?.NoteInsert(_table, row.Values, _store);
        if (_leavesTraces)
            RowTraces.Enter(_store.Transaction, row.Key);
        TellCursors(from: null, row.Key);
        _keys?.NoteWriterKeys(old: null, row.Values);
        JournalRecord? record = BeginRecord(JournalAction.Insert, row.Key, row.Key, old: null);
        EndRecord(record, row.Values, PutRow(row.Key, old: null, row.Values));
        NoteVectors(row.Key, row.Values);
        for (int i = 0; i < _table.Indexes.Count; i++)
        {
            if (Storage.InvertedOf(_table.Indexes[i]) is { } inverted)
                PutEntries(inverted, row.Key, row.Values, deletes: false);
            else if (!_table.Indexes[i].IsPrimary)
                PutEntry(_table.Indexes[i], row.Key, row.Values, deletes: false);
        }
    }

    public async ValueTask DeleteAsync(List<(byte[] Key, byte[] Stored, SqlValue[] Row)> rows)
    {
        if (Storage.UniqueIndexes.Length > 0 && _store.Rows.LocksRowsOf(_table))
        {
            await Keys.LockAsync(rows.SelectMany(row => Keys.KeysOfChange(row.Key, row.Row, row: null)), stopsAtDuplicate: false)
                .ConfigureAwait(false);
        }

        for (int i = 0; _journal != JournalMode.None && i < rows.Count; i++)
        {
            byte[]? old = await ReadOldAsync(rows[i].Key, rows[i].Stored).ConfigureAwait(false);
            EndRecord(BeginRecord(JournalAction.Delete, rows[i].Key, rows[i].Key, old), row: null, stored: null);
        }

        Delete(rows);
    }

    private void Delete(List<(byte[] Key, byte[] Stored, SqlValue[] Row)> rows)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(_run.Cancellation);
        if (rows.Count > 0)
            Publication.RequireIdentity(_run.Context.Server?.Catalog, _table, PublishedActions.Delete);
        Usage?.Deleted += rows.Count;
        foreach ((byte[] key, byte[] stored, SqlValue[] row) in rows)
        {
            Invariant.Check(KeepsChildrenOut(key));
            _run.Observer?.NoteDelete(_table, row, _store);
            if (_leavesTraces)
                _store.Rows.Traces = _store.Rows.Traces.Leave(_store.Transaction, key, to: null);
            PutRow(key, stored, row: null);
            NoteVectors(key, row);
            for (int i = 0; i < _table.Indexes.Count; i++)
            {
                if (Storage.InvertedOf(_table.Indexes[i]) is { } inverted)
                    PutEntries(inverted, key, row, deletes: true);
                else if (!_table.Indexes[i].IsPrimary)
                    PutEntry(_table.Indexes[i], key, row, deletes: true);
            }
        }
    }

    /// <summary>Updates rows. Index entries that do not change are not rewritten.</summary>
    /// <exception cref="SqlException">23505: a row violates a unique constraint. 23P01: an exclusion constraint.</exception>
    public async ValueTask UpdateAsync(List<ChangedRow> rows, bool keepsUniqueKeys)
    {
        if (rows.Count > 0)
            Publication.RequireIdentity(_run.Context.Server?.Catalog, _table, PublishedActions.Update);
        if (!keepsUniqueKeys)
        {
            await Keys.LockAsync(rows.SelectMany(row => Keys.KeysOfChange(row.Key, row.Old, row.New)), stopsAtDuplicate: false)
                .ConfigureAwait(false);
        }

        for (int at = 0; at < rows.Count; at++)
        {
            ChangedRow row = rows[at];
            if (Storage.SettingsChecks.Length > 0)
                Keys.CheckSettings(row.New, row.Old);
            byte[] key = keepsUniqueKeys ? row.Key : Storage.KeyOf(row.New);
            while (!keepsUniqueKeys && Keys.FindConflict(key, row.New, row.Key) is { } conflict)
                await RequireReleasedAsync(conflict, row.New, row.Key).ConfigureAwait(false);

            bool updatesKeys = _store.Mode.SkipsLocks ? !keepsUniqueKeys && !RowVersions.KeepsKeys(_table, row.Old, row.New)
                : _store.Transaction.Rows.Find(row.Key).Level.Mode == RowLockMode.Update;
            byte[]? old = _journal == JournalMode.None ? null : await ReadOldAsync(row.Key, row.Stored).ConfigureAwait(false);
            Update(key, row, new RowReader(row.Stored).KeyUpdates + (updatesKeys ? 1 : 0),
                BeginRecord(JournalAction.Update, key, row.Key, old));
            if (Exclusions is not null && (!UniqueKeys.IsSame(key, row.Key) || TouchesExclusion(row)))
                await Exclusions.CheckAsync(key, row.New, rows.Skip(at + 1).Select(static each => each.New)).ConfigureAwait(false);
        }

        Exclusions?.End();
    }

    // Only FOR UPDATE stops a concurrent insert of a child while its parent gives up a key (R50). A new row has no mode, and needs none.
    private bool KeepsChildrenOut(byte[] key) => !_store.Rows.LocksRowsOf(_table) || _store.Transaction.Writes.Contains(key)
        || _store.Transaction.Rows.Find(key).Level.Mode is RowLockMode.Update or RowLockMode.None;

    private bool TouchesExclusion(ChangedRow row) => !Array.TrueForAll(Storage.Exclusions, rule => rule.IsUntouched(row.Old, row.New));

    private void Update(byte[] key, ChangedRow row, long keyUpdates, JournalRecord? record)
    {
        Invariant.Check(KeepsChildrenOut(row.Key) || RowVersions.KeepsKeys(_table, row.Old, row.New));
        Usage?.Updated += 1;
        _run.Observer?.NoteUpdate(_table, row.Old, row.New, _store);
        if (!UniqueKeys.IsSame(key, row.Key))
        {
            if (_leavesTraces)
            {
                _store.Rows.Traces = _store.Rows.Traces.Leave(_store.Transaction, row.Key, key);
                RowTraces.Enter(_store.Transaction, key);
            }

            TellCursors(row.Key, key);
            PutRow(row.Key, row.Stored, row: null);
        }

        _keys?.NoteWriterKeys(row.Old, row.New);
        byte[]? replaced = UniqueKeys.IsSame(key, row.Key) ? row.Stored : null;
        SqlValue[] values = RowEncoding.HasLargeValues(replaced) ? Storage.LargeValues.WithKeptPointers(row) : row.New;
        EndRecord(record, values, PutRow(key, replaced, values, keyUpdates));
        using Interrupts.Scope interrupts = Interrupts.Watch(_run.Cancellation);
        for (int i = 0; i < _table.Indexes.Count; i++)
        {
            TableIndex index = _table.Indexes[i];
            if (Storage.InvertedOf(index) is { } inverted)
            {
                if (Storage.LayoutOf(index).Vectors is { } vectors
                    && (replaced is null || (!inverted.IsUntouched(row.Old, row.New) && !vectors.HaveSameVector(row.Old, row.New))))
                {
                    // One note tells of both the old vector and the new one, unless the row has moved.
                    if (!NoteVector(vectors, key, row.New) || replaced is null)
                        NoteVector(vectors, row.Key, row.Old);
                }

                foreach (StoredEntry change in inverted.ChangesOf(row, key))
                    PutDerived(change.Key, change.Value);
                continue;
            }

            if (!index.IsPrimary && !Storage.LayoutOf(index).IsUntouched(row.Old, row.New))
                ChangeEntry(index, key, row);
        }
    }

    private void ChangeEntry(TableIndex index, byte[] rowKey, ChangedRow row)
    {
        IndexLayout layout = Storage.LayoutOf(index);
        bool had = layout.TryMakeEntry(row.Old, row.Key, out ReadOnlySpan<byte> key, out ReadOnlySpan<byte> value);

        // The next entry overwrites this one.
        int bytes = key.Length + value.Length;
        Span<byte> copy = bytes <= StackEntryBytes ? stackalloc byte[bytes] : new byte[bytes];
        key.CopyTo(copy);
        value.CopyTo(copy[key.Length..]);
        ReadOnlySpan<byte> oldKey = copy[..key.Length], oldValue = copy[key.Length..];
        bool has = layout.TryMakeEntry(row.New, rowKey, out key, out value), keepsKey = had && has && key.SequenceEqual(oldKey);
        if (had && !keepsKey)
            PutEntry(index, new PackedWrite(oldKey, [], isDelete: true));
        if (has && !(keepsKey && value.SequenceEqual(oldValue)))
            PutEntry(index, new PackedWrite(key, value));
    }

    /// <summary>Call before a row takes a key. If the transaction has written that key, the row that had it is gone.</summary>
    private void TellCursors(byte[]? from, byte[] to)
    {
        foreach (MovedRows cursor in _store.Rows.Cursors)
        {
            if (cursor.TableId == _table.Id && _store.Transaction.Writes.Contains(to))
                cursor.Leave(to, to: null);
            if (cursor.TableId == _table.Id && from is not null)
                cursor.Leave(from, to);
        }
    }

    private void NoteVectors(byte[] rowKey, SqlValue[] row)
    {
        foreach (VectorLayout index in Storage.VectorIndexes)
            NoteVector(index, rowKey, row);
    }

    /// <returns>False if the index excludes the row, which then needs no note.</returns>
    private bool NoteVector(VectorLayout index, byte[] rowKey, SqlValue[] row)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(_run.Cancellation);
        if (index.VectorOf(row).IsNull)
            return false;
        PutDerived(_store.TakeNoteKey(index, rowKey), []);
        return true;
    }

    private void PutEntries(InvertedLayout index, byte[] rowKey, SqlValue[] row, bool deletes)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(_run.Cancellation);
        index.AddEntries(row, rowKey, (key, value) => PutDerived(new PackedWrite(key, deletes ? [] : value, deletes)));
    }

    private void PutEntry(TableIndex index, byte[] rowKey, SqlValue[] row, bool deletes)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(_run.Cancellation);
        if (Storage.LayoutOf(index).TryMakeEntry(row, rowKey, out ReadOnlySpan<byte> key, out ReadOnlySpan<byte> value))
            PutEntry(index, new PackedWrite(key, deletes ? [] : value, deletes));
    }

    // An entry that needs no lock goes from the encoder straight into the write buffer.
    private void PutEntry(TableIndex index, in PackedWrite entry)
    {
        if (!index.IsUnique)
        {
            PutDerived(entry);
        }
        else if (index.IsSuspended && _load is null && Storage.LayoutOf(index).HasNodeKeys)
        {
            _store.Write(entry.Key.ToArray(), value: null);
            _keys?.NoteWritten(entry.Key.ToArray(), entry.CopyValue());
        }
        else
        {
            PutUnique(entry.Key.ToArray(), entry.CopyValue());
        }
    }

    // A later statement may delete the chunks of a large value, so the journal has the value itself.
    private async ValueTask<byte[]?> ReadOldAsync(byte[] key, byte[] stored) =>
        _journal != JournalMode.OldRows ? null : !RowEncoding.HasLargeValues(stored) ? stored
        : Storage.ValueOf(
            await new LargeValueReader(_run.View, _run.Cancellation).ReadAsync(_table, key, stored).ConfigureAwait(false), transaction: 0);

    /// <summary>Call before a row is written. The result is null if the table's changes are not recorded.</summary>
    private JournalRecord? BeginRecord(JournalAction action, byte[] key, byte[] oldKey, byte[]? old) => _journal == JournalMode.None ? null
        : new JournalRecord(action, key, New: null)
        {
            OldKey = UniqueKeys.IsSame(key, oldKey) ? null : oldKey,
            Old = old,
            IsFirstOfKey = _load is null && !_store.Transaction.Writes.Contains(key),
            IsFirstOfOldKey = !UniqueKeys.IsSame(key, oldKey) && !_store.Transaction.Writes.Contains(oldKey),
        };

    private void EndRecord(JournalRecord? begun, SqlValue[]? row, byte[]? stored)
    {
        if (begun is { } record)
            _store.Journal!.Add(record with { New = RowEncoding.HasLargeValues(stored) ? Storage.ValueOf(row, transaction: 0) : stored });
    }

    private byte[]? PutRow(byte[] key, byte[]? old, SqlValue[]? row, long keyUpdates = 0)
    {
        byte[]? value = row is null ? null : Storage.ValueOf(row, _run.TransactionId, keyUpdates, _moved.For(key));
        if (RowEncoding.HasLargeValues(old) || RowEncoding.HasLargeValues(value))
        {
            foreach (StoredEntry chunk in LargeValueLayout.ChangesOf(key, old, value, _moved))
                PutDerived(chunk.Key, chunk.Value);
            _moved.Clear();
        }

        _run.View.NoteWritten(key, value);
        PutUnique(key, value, isNewHidden: old is null && _table.PrimaryKey.IsHidden && Storage.UniqueIndexes is [] && Exclusions is null);
        return value;
    }

    private void PutUnique(byte[] key, byte[]? value, bool isNewHidden = false)
    {
        if (_load is null)
            _store.Write(key, value, isNewHidden);
        else
            PutDerived(key, value);
        if (!isNewHidden)
            _keys?.NoteWritten(key, value);
    }

    private void PutDerived(byte[] key, byte[]? value) => PutDerived(new PackedWrite(key, value, isDelete: value is null));

    private void PutDerived(in PackedWrite write)
    {
        if (_load is null)
            _store.WriteDerived(write);
        else
            _load.Put(write);
    }
}
