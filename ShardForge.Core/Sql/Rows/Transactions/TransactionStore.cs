using System.Buffers.Binary;
using System.Collections.Immutable;
using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Exclusions;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Rows.Transactions.Ids;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Storage;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.History;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Rows.Transactions;

/// <summary>The SQL layer's wrapper around a key-value transaction, and the read view of its current statement.</summary>
/// <remarks>
/// All isolation levels lock and write in the same way. They differ in what a statement reads:
/// <code>
/// READ COMMITTED     a new snapshot for each statement
/// REPEATABLE READ    the snapshot of the first statement
/// SERIALIZABLE       the same, and the commit validates what was read
/// </code>
/// At every level, a statement uses the current catalog (<see cref="SnapshotCatalog"/>).
/// </remarks>
internal sealed class TransactionStore : StoreView
{
    private readonly OperationId _rowIds;
    private TransactionClaims? _claims;
    private SnapshotCatalog? _snapshotCatalog;
    private SlotRange _slots = SlotRange.All;
    private uint _rowCount;
    private int _openBatches;
    private Timestamp _rowVersion;
    private OpenSnapshots.Registration? _oldestLeased;

    /// <summary>Wraps a transaction that takes no locks, because it only reads or relies on validation alone.</summary>
    public TransactionStore(ClientTransaction transaction, StoreClient client)
        : base(owner: null)
    {
        (Transaction, Client, _rowIds) = (transaction, client, transaction.Id);
        CatalogAt = PrivateAt = ReadAt = transaction.Start;
    }

    /// <param name="transaction">A transaction that has just begun.</param>
    /// <param name="session">The session in whose name locks are taken.</param>
    /// <param name="lockClock">The value of <see cref="NodeTableLocks.Clock"/> from before the transaction began.</param>
    public TransactionStore(ClientTransaction transaction, IRowsSession session, long lockClock)
        : this(transaction, session.Engine.Client)
    {
        (Session, Database) = (session, session.Engine.Database);
        Tables = new TransactionTableLocks(this, session, lockClock);
        session.TableLocks.Shared.Transaction = transaction;
        transaction.OnEnd += End;
        transaction.AllowStaging();
    }

    public ClientTransaction Transaction { get; }

    public StoreClient Client { get; }

    /// <summary>The owning session, or null for a transaction that takes no locks.</summary>
    public IRowsSession? Session { get; }

    /// <summary>The transaction's table locks, or null for a transaction that takes no locks.</summary>
    public TransactionTableLocks? Tables { get; }

    /// <summary>The database to whose catalog the transaction writes.</summary>
    public DatabaseId Database { get; init; }

    /// <summary>The reads of the current statement, whose barriers go only to the leaders of its tables.</summary>
    public SnapshotReads StatementReads => field = (field ?? Client.Context.Reads).Within(_slots);

    /// <summary>The guess that reads without a known plan go to the same home as the last statement's.</summary>
    public ReadIntent LikelyIntent => new(_slots, NeedsBarrier: false);

    public RowLocker Rows => field ??= new RowLocker(this);

    /// <summary>What the transaction has taken from each pool of numbers, so that its keys rise (R291).</summary>
    public Dictionary<NumberPool, PoolUse> PoolUses => field ??= [];

    public TransactionClaims Claims => _claims ??= new TransactionClaims(this);

    public SnapshotCatalog SnapshotCatalog => _snapshotCatalog ??= new SnapshotCatalog(this);

    /// <summary>The 32-bit transaction id that is stored in the rows that it writes (<c>xmin</c>).</summary>
    public uint Id => RowMarkOf(_rowIds);

    /// <summary>The 64-bit id (<c>xid8</c>), or null if no statement has asked for it.</summary>
    public AssignedId? FullId { get; set; }

    /// <summary>The last value of <c>pg_current_snapshot()</c>. Nodes may answer differently next time, so it is kept.</summary>
    public (Timestamp At, SqlValue Value) ShownSnapshot { get; set; }

    /// <summary>The isolation level, which may change until the first statement has taken its snapshot.</summary>
    public SqlIsolationLevel Level { get; set; } = SqlIsolationLevel.ReadCommitted;

    /// <summary>The snapshot of REPEATABLE READ and SERIALIZABLE. It is zero before their first statement, and at READ COMMITTED.</summary>
    public Timestamp Snapshot { get; private set; }

    /// <summary>The timestamp at which the current statement reads the catalog.</summary>
    public Timestamp CatalogAt { get; private set; }

    /// <summary>The catalog that <see cref="ReadCatalogAsync"/> returned last.</summary>
    public CatalogImage? Catalog { get; set; }

    public StatementMode Mode { get; set; }

    /// <summary>Whether the current statement reads a single row, which is cheaper to fetch than to pass a read barrier for.</summary>
    public bool ReadsOneRow => Snapshot.IsZero && Mode.Paths.HasAny(FastPaths.PointRead | FastPaths.SingleRowWrite);

    /// <summary>The transaction's DDL state, or null if it has run no DDL.</summary>
    public ISchemaWork? Schema { get; set; }

    /// <summary>
    /// The key prefixes of the tables and indexes that the transaction has dropped. Their keys are deleted after the commit.
    /// </summary>
    public List<byte[]> DroppedKeys => field ??= [];

    /// <summary>
    /// The number of keys that the transaction had written after its last DROP or TRUNCATE, if it had written nothing else before. While
    /// it has no more than these, it may commit on a full disk.
    /// </summary>
    public int DropWriteCount { get; set; }

    /// <summary>The keys that were freed after the snapshot and that the transaction has asked for, or null if there are none.</summary>
    public FreedKeys? FreedKeys { get; set; }

    /// <summary>The number of notes that the transaction has added to vector indexes, by table id, or null if there are none.</summary>
    public Dictionary<long, long>? VectorNotes { get; private set; }

    /// <summary>The changes of published tables and the logical messages, or null before the first one.</summary>
    public TransactionJournal? Journal { get; set; }

    /// <summary>The constraint checks that wait for the commit, or null before the first statement that could defer one.</summary>
    public IDeferredChecks? DeferredChecks { get; set; }

    /// <summary>The ranges that must not change between the timestamp at which they were read and the commit.</summary>
    public List<(PlacedRange Range, Timestamp Moment)> UnchangedRanges => field ??= [];

    /// <summary>The transaction's own catalog, or null if it has written no catalog row.</summary>
    public UncommittedCatalog? Uncommitted { get; private set; }

    public bool HasChangedCatalog => Schema is not null && Transaction.Writes.Contains(CatalogRows.VersionKey);

    /// <summary>Derives a 32-bit id. The low half of an operation id is a per-node counter, so the random high half is mixed in.</summary>
    /// <remarks>It is a positive <c>integer</c>, because applications write <c>xmax::text::int > 0</c>.</remarks>
    public static uint RowMarkOf(OperationId id) => Math.Max(unchecked((uint)(id.High + id.Low)) & int.MaxValue, 1);

    /// <summary>Whether the key is in a range that only this transaction knows. See <c>TransactionDdl</c>.</summary>
    public bool IsPrivate(ReadOnlySpan<byte> key) => Schema?.IsPrivate(key) == true;

    /// <summary>Whether a committed version is newer than the transaction-wide snapshot, or is in a table rewritten since.</summary>
    public bool IsAfterSnapshot(byte[] key, Timestamp written) =>
        !Snapshot.IsZero && (written > Snapshot || (!written.IsZero && SnapshotCatalog.IsHidden(key)));

    // ---- statements

    /// <summary>Sets the timestamps for a new statement. LOCK TABLE asks not to take the transaction's snapshot.</summary>
    public async ValueTask BeginStatementAsync(CancellationToken cancellationToken, bool takesSnapshot = true, ReadIntent? intent = null)
    {
        // A restarted statement must not see the rows that it had bulk-loaded.
        if (Schema is not null)
            await Schema.SettleAsync(cancellationToken).ConfigureAwait(false);
        if (Mode is { IsFresh: false, ReadsPast: false })
            await RefreshCatalogAsync(cancellationToken, Snapshot.IsZero ? intent : null).ConfigureAwait(false);
        Mode = Mode.Begin();
        if (takesSnapshot && Snapshot.IsZero && Level is SqlIsolationLevel.RepeatableRead or SqlIsolationLevel.Serializable)
            TakeSnapshot();

        (ReadAt, PrivateAt) = (Snapshot.IsZero ? CatalogAt : Snapshot, CatalogAt);
        (ValidatesReads, HidesLaterStorages) = (Level == SqlIsolationLevel.Serializable && !Snapshot.IsZero, !Snapshot.IsZero);
    }

    /// <summary>Makes <see cref="CatalogAt"/> the snapshot of the whole transaction.</summary>
    public void TakeSnapshot()
    {
        Transaction.MoveTo(CatalogAt);
        Snapshot = Transaction.Start;
        if (Level == SqlIsolationLevel.Serializable)
            Transaction.PinSnapshot();
    }

    /// <summary>Advances <see cref="CatalogAt"/> to the present, without changing the snapshot at which rows are read.</summary>
    public async ValueTask RefreshCatalogAsync(CancellationToken cancellationToken, ReadIntent? intent = null)
    {
        Tables?.NoteCatalogRead();
        Timestamp before = CatalogAt;
        CatalogAt = await Client.TakeTimestampAsync(cancellationToken, intent).ConfigureAwait(false);
        if (Mode.Timestamp == TimestampState.LastKnown)
            Mode = Mode with { Timestamp = TimestampState.Used };
        if (HasChangedCatalog)
            await Schema!.RebaseAsync(before, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Begins a statement at READ COMMITTED without a wait, if this node knows that the plan's catalog is current.</summary>
    public bool TryBeginStatementNow(CatalogReader catalogs, CatalogImage planned)
    {
        long clock = Session!.Engine.Locks.Local.Clock;
        Timestamp now = Mode.IsFresh ? CatalogAt : Client.Context.Timestamps.NextAtOnce();
        if (now.IsZero || !catalogs.IsCurrent(planned, Client.Context, now))
            return false;
        if (!Mode.IsFresh)
            Tables!.NoteCatalogRead(clock);
        (CatalogAt, ReadAt, PrivateAt, Mode, Catalog) = (now, now, now, Mode.Begin(), planned);
        return true;
    }

    /// <summary>
    /// Begins a statement at READ COMMITTED without a timestamp (R82), if the catalog lease shows that the plan's catalog has been current
    /// since the transaction last read it.
    /// </summary>
    public bool TryBeginWithoutSnapshot(CatalogReader catalogs, CatalogImage planned)
    {
        if (catalogs.IsLeased(planned, CatalogAt))
            (Mode, Catalog, ReadAt) = (Mode.Begin() with { HasNoSnapshot = true }, planned, Timestamp.Later(ReadAt, CatalogAt));
        else
            EndWithoutSnapshot();
        return Mode.HasNoSnapshot;
    }

    /// <summary>Ends a routine's statement that began without a snapshot, so that the calling statement does not go on as one.</summary>
    public void EndWithoutSnapshot() => Mode = Mode with { HasNoSnapshot = false };

    /// <summary>Begins a query at READ COMMITTED at the snapshot of the leases on its tables (R96), if its catalog is current.</summary>
    public bool TryBeginAtLeased(CatalogReader catalogs, CatalogImage planned, Timestamp leased)
    {
        if (!TryBeginBeside(catalogs, planned, leased))
            return false;
        ReadAt = leased;
        return true;
    }

    /// <summary>The same for a routine's query, which gets a view of its own, because its caller's snapshot must not move back.</summary>
    public StoreView? TryViewLeased(CatalogReader catalogs, CatalogImage planned, Timestamp leased) =>
        TryBeginBeside(catalogs, planned, leased) ? At(leased) : null;

    private bool TryBeginBeside(CatalogReader catalogs, CatalogImage planned, Timestamp leased)
    {
        if (!catalogs.IsLeased(planned, CatalogAt))
            return false;
        if (leased < Transaction.First && !(_oldestLeased?.At <= leased))
        {
            using OpenSnapshots.Registration? later = _oldestLeased;
            _oldestLeased = Client.Context.Snapshots.Open(leased);
            _oldestLeased.Owner = Transaction.Registration.Owner;
            Transaction.OnEnd += _oldestLeased.Dispose;
        }

        Mode = Mode.Begin();
        return true;
    }

    /// <summary>Records the version of a row that was read without a lock or a snapshot. Its index entries are no newer.</summary>
    public void NoteRowVersion(Timestamp written) => _rowVersion = Timestamp.Later(_rowVersion, written);

    /// <summary>Whether statements are planned against the current committed catalog, like autocommit statements.</summary>
    public bool HasCommittedCatalog => Schema is null && Level is not (SqlIsolationLevel.RepeatableRead or SqlIsolationLevel.Serializable);

    /// <summary>The catalog with which the current statement is planned. <paramref name="onlyReads"/> is set for a plain SELECT.</summary>
    public async ValueTask<CatalogImage> ReadCatalogAsync(
        CatalogReader catalogs, bool onlyReads, CancellationToken cancellationToken, int? lockCount = null)
    {
        CatalogImage present = await catalogs.ReadAsync(this, cancellationToken).ConfigureAwait(false);
        Tables?.RequireLocksKept(present, lockCount ?? Tables.StatementMark);
        return Catalog = HidesLaterStorages
            ? await SnapshotCatalog.ChooseAsync(catalogs, present, onlyReads, cancellationToken).ConfigureAwait(false) : present;
    }

    /// <summary>Takes the table locks of a planned statement. A plain SELECT takes none.</summary>
    /// <exception cref="StatementOutdatedException">A table may have changed since the statement was planned.</exception>
    public async ValueTask LockTablesAsync(IStatementAccess plan, CancellationToken cancellationToken)
    {
        if (plan.Writes)
            await Tables!.TakeAsync(plan, cancellationToken).ConfigureAwait(false);
        NoteRead(plan);
    }

    /// <summary>Decides whether a client statement with this plan takes row locks, and how it reads.</summary>
    public void ChooseLocking(IStatementAccess plan)
    {
        if (Mode.MaySkipLocks)
            Mode = Mode with { Locking = plan.FastPaths.HasAny(FastPaths.OptimisticAutocommit) ? RowLocking.Skipped : RowLocking.Optional };
        Transaction.SkipsRowLocks = Mode.SkipsLocks;
        ChooseReading(plan);
    }

    /// <inheritdoc cref="CommitConditions.ReleasesEarly"/>
    public bool ReleasesEarly { get; private set; }

    public void ChooseReading(IStatementAccess plan)
    {
        (_slots, Mode) = (plan.Slots ?? _slots, Mode with { Paths = plan.FastPaths });
        ReleasesEarly = plan.FastPaths.HasAny(FastPaths.EarlyRelease);
    }

    /// <summary>Returns a view of the latest committed data at any isolation level, for constraint checks.</summary>
    public async ValueTask<StoreView> LatestAsync(CancellationToken cancellationToken) =>
        At(await Client.TakeTimestampAsync(cancellationToken, LikelyIntent).ConfigureAwait(false));

    /// <summary>Advances the key-value snapshot past the row locks taken so far, so that a locked row can protect user keys.</summary>
    public async ValueTask FollowLocksAsync(CancellationToken cancellationToken)
    {
        if (Snapshot.IsZero && !Mode.ReadsPast && !Transaction.Rows.IsEmpty)
            Transaction.MoveTo(await Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false));
    }

    /// <summary>Makes the current statement read the latest rows at any isolation level, as DDL must.</summary>
    public void LeaveSnapshot() => (ReadAt, ValidatesReads, HidesLaterStorages) = (CatalogAt, false, false);

    /// <summary>The timestamp of the current statement's first attempt, before it waited for a lock and restarted.</summary>
    public Timestamp FirstAttemptAt { get; set; }

    /// <summary>Makes a READ COMMITTED statement read the rows of an earlier timestamp with the current catalog.</summary>
    /// <returns>The action that ends this, or null if the transaction has one snapshot anyway.</returns>
    public Action? ReadRowsAt(Timestamp earlier)
    {
        if (!Snapshot.IsZero)
            return null;
        (ReadAt, HidesLaterStorages, _snapshotCatalog) = (earlier, true, new SnapshotCatalog(this, earlier));
        return () => (ReadAt, HidesLaterStorages, _snapshotCatalog) = (Timestamp.Later(CatalogAt, PrivateAt), false, null);
    }

    /// <summary>Advances the statement's read timestamp, so that it sees bulk writes. A transaction-wide snapshot is not changed.</summary>
    public void Advance(Timestamp later)
    {
        PrivateAt = Timestamp.Later(PrivateAt, later);
        if (!HidesLaterStorages)
            ReadAt = Timestamp.Later(ReadAt, later);
    }

    /// <inheritdoc cref="ClientTransaction.RefreshTo"/>
    public void RefreshTo(Timestamp later)
    {
        Transaction.RefreshTo(later);
        Advance(later);
        _oldestLeased?.Dispose();
        (CatalogAt, _oldestLeased) = (Timestamp.Later(CatalogAt, later), null);
    }

    // ---- writes

    /// <summary>
    /// Writes a key. The commit validates it from the statement's timestamp, unless one is already recorded for it (R62).
    /// </summary>
    /// <remarks>Nobody else can write a key that <paramref name="isNewHidden"/>, so it needs no timestamp of its own.</remarks>
    public void Write(byte[] key, byte[]? value, bool isNewHidden = false)
    {
        key = Place(key);

        // The catalog's version row is locked at commit, and is validated from the timestamp of that lock. A large statement that skips
        // locks has read all its keys at its snapshot, which is also the default.
        if (!IsPrivate(key) && !(Mode.SkipsLocks && Transaction.Writes.Staged is not null)
            && (Schema is null || !key.AsSpan().SequenceEqual(CatalogRows.VersionKey)))
        {
            if (isNewHidden)
                Transaction.Rows.NoteRead(Timestamp.Later(CatalogAt, _rowVersion));
            else
                Transaction.Rows.ValidateFrom(key, Timestamp.Later(CatalogAt, _rowVersion), evenUnwritten: false);
        }

        WriteDerived(key, value);
    }

    /// <summary>
    /// Writes a key that changes only together with a row that the transaction writes, such as an entry of a plain index.
    /// </summary>
    public void WriteDerived(byte[] key, byte[]? value)
    {
        key = Place(key);
        Transaction.PutOwned(key, value);
        if (CatalogRows.Contains(key))
            (Uncommitted ??= new UncommittedCatalog(this)).Put(key, value);
    }

    /// <inheritdoc cref="WriteDerived(byte[], byte[])"/>
    public void WriteDerived(in PackedWrite write)
    {
        if (CatalogRows.Contains(write.Key))
            WriteDerived(write.Key.ToArray(), write.CopyValue());
        else
            Transaction.Put(write);
    }

    /// <inheritdoc cref="DatabaseTables.Place"/>
    public byte[] Place(byte[] key) => Database.IsDefault ? key : DatabaseTables.Place(Database, key);

    /// <summary>Begins a batch of row changes, after staging the earlier ones if they take too much memory (R84).</summary>
    /// <remarks>A batch relies on what its locks have read back, so a function that it calls stages nothing.</remarks>
    public async ValueTask<OpenBatch> BeginBatchAsync(List<SqlValue[]> rows, CancellationToken cancellationToken, bool mayOverlap = true)
    {
        await MakeRoomAsync(rows, mayOverlap, cancellationToken).ConfigureAwait(false);
        _openBatches++;
        return new OpenBatch(this);
    }

    /// <summary>Stages the earlier rows if that is due, and waits until the node has memory for the writes of some more.</summary>
    private async ValueTask MakeRoomAsync(List<SqlValue[]> rows, bool mayOverlap, CancellationToken cancellationToken)
    {
        // A round that overlaps the statement holds a copy of the rows, so it would free nothing yet.
        bool isShort = Transaction.IsShortOfMemory;
        if (isShort || Transaction.IsStagingDue)
            await TryStageAsync(mayOverlap && !isShort, cancellationToken).ConfigureAwait(false);
        if (_openBatches > 0 || Client.Context.Memory.BytesMax == long.MaxValue)
            return;
        long bytes = 0;
        foreach (SqlValue[] row in rows)
        {
            foreach (SqlValue value in row)
                bytes += sizeof(long) + value.HeapBytes;
        }

        bytes = TransactionMemory.OfWrites(rows.Count, bytes) + TransactionMemory.OfLocks(rows.Count, keyBytes: 0);
        if (Transaction.NeedsMemoryFor(bytes))
            await Transaction.WaitForMemoryAsync(bytes, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Stages the rows after a batch if the node's memory is short, because the client may now be silent for long.</summary>
    public async ValueTask EndBatchAsync(CancellationToken cancellationToken)
    {
        if (_openBatches > 0)
            return;
        Transaction.EndBatch();
        if (Transaction.IsShortOfMemory)
            await TryStageAsync(mayOverlap: false, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Stages all buffered rows now. Returns false if that is not possible.</summary>
    public ValueTask<bool> TryStageAsync(CancellationToken cancellationToken) => TryStageAsync(mayOverlap: false, cancellationToken);

    private async ValueTask<bool> TryStageAsync(bool mayOverlap, CancellationToken cancellationToken)
    {
        if (_openBatches > 0 || Transaction.Writes.Journal is null)
            return false;

        Transaction.Rows.NoteRead(PrivateAt);
        Rows.Traces = Rows.Traces.Spill(Transaction);
        await Transaction.Staging.StageAsync(mayOverlap, cancellationToken).ConfigureAwait(false);
        return true;
    }

    /// <remarks><code>| a timestamp of the transaction 8 | its id 4 | number of the row 4 |</code></remarks>
    public Guid TakeRowId()
    {
        Span<byte> bytes = stackalloc byte[16];
        BinaryPrimitives.WriteUInt64BigEndian(bytes, Timestamp.Later(Transaction.Start, CatalogAt).Value);
        BinaryPrimitives.WriteUInt32BigEndian(bytes[8..], Id);
        BinaryPrimitives.WriteUInt32BigEndian(bytes[12..], _rowCount++);
        return new Guid(bytes, bigEndian: true);
    }

    public void CountVectorNotes(Table table, long count) =>
        (VectorNotes ??= [])[table.Id] = VectorNotes.GetValueOrDefault(table.Id) + count;

    /// <summary>Returns the key with which this transaction tells a vector index that a row has changed.</summary>
    public byte[] TakeNoteKey(VectorLayout index, byte[] rowKey)
    {
        CountVectorNotes(index.Table, 1);
        return index.NoteKeyOf(rowKey, TakeRowId());
    }

    /// <returns>The rollback action, which undoes all writes and releases all row locks after this call (R53).</returns>
    public Action SetSavepoint() => new Savepoint(this).RollBack;

    /// <summary>The DDL whose events the transaction stores, newest first. The audit log gets it with the commit.</summary>
    public ImmutableStack<(AuditActor Actor, string Text)> AuditedDdl { get; set; } = [];

    /// <returns>The action that restores the state which follows from the writes, for whoever rolls those back.</returns>
    public Action SaveState() => new SavedState(this).Restore;

    private void End()
    {
        Session!.NoteEnded(Transaction, Session.Engine.TransactionIds.End(this, hasWritten: Session.TableLocks.Shared.Held.Count > 0));
        Schema?.End();
        _claims?.RollBackTo(0);
    }

    /// <summary>The same as <see cref="SetSavepoint"/>, for a caller that keeps it on its stack.</summary>
    public readonly struct Savepoint(TransactionStore store)
    {
        private readonly TransactionWrites.Savepoint _writes = store.Transaction.SetSavepoint();
        private readonly int _rows = store.Transaction.Rows.Mark();
        private readonly SavedState _state = new(store);

        public void RollBack()
        {
            bool isUndone = store.Transaction.TryRollbackTo(_writes);
            store.Transaction.Rows.RollbackTo(_rows);
            if (isUndone)
                _state.Restore();
        }
    }

    private readonly struct SavedState
    {
        private readonly TransactionStore _store;
        private readonly Action? _undoDeferred;
        private readonly object? _schema;
        private readonly SortedMap _catalogRows;
        private readonly RowTraces _traces;
        private readonly (MovedRows Cursor, MovedRows.Notes State)[] _moved;
        private readonly ImmutableStack<(AuditActor, string)> _audited;
        private readonly TransactionJournal.Progress _journal;
        private readonly Timestamp _loadedUpTo;
        private readonly int _droppedCount, _rangeCount, _claimCount;

        public SavedState(TransactionStore store)
        {
            store.Journal?.Order?.Abandon();
            (_store, _undoDeferred, _schema) = (store, store.DeferredChecks?.SetSavepoint(), store.Schema?.Mark);
            (_catalogRows, _traces, _audited) = (store.Uncommitted?.Writes ?? SortedMap.Empty, store.Rows.Traces, store.AuditedDdl);
            _moved = store.Rows.Cursors is [] ? [] : Array.ConvertAll(store.Rows.Cursors, static each => (each, each.State));
            (_journal, _loadedUpTo) = (store.Journal?.State ?? default, store.PrivateAt);
            (_droppedCount, _rangeCount, _claimCount) = (store.DroppedKeys.Count, store.UnchangedRanges.Count, store._claims?.Count ?? 0);
        }

        public void Restore()
        {
            TransactionStore store = _store;
            store.Rows.Traces = _traces;
            Array.ForEach(_moved, static each => each.Cursor.State = each.State);
            store.AuditedDdl = _audited;
            store.Journal?.State = _journal;
            store._claims?.RollBackTo(_claimCount);
            store.Uncommitted?.Writes = _catalogRows;
            if (_undoDeferred is null)
                store.DeferredChecks = null;
            _undoDeferred?.Invoke();
            store.Schema?.RollBackTo(_schema, _loadedUpTo);
            store.DroppedKeys.RemoveRange(_droppedCount, store.DroppedKeys.Count - _droppedCount);
            store.UnchangedRanges.RemoveRange(_rangeCount, store.UnchangedRanges.Count - _rangeCount);
        }
    }

    /// <summary>A batch of row changes, which lasts until it is disposed.</summary>
    public readonly struct OpenBatch(TransactionStore store) : IDisposable
    {
        public void Dispose()
        {
            if (--store._openBatches == 0)
                store.Transaction.EndBatch();
        }
    }
}
