using System.Buffers.Binary;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Changes;
using ShardForge.Sql.Execution.Changes.References;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Session.Locks;
using ShardForge.Sql.Session.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>A transaction of the store as SQL uses it, and the view of its current statement.</summary>
/// <remarks>All isolation levels lock and write in the same way. They differ in what a statement reads:
/// <code>
/// READ COMMITTED     a new snapshot for each statement
/// REPEATABLE READ    the snapshot of the first statement
/// SERIALIZABLE       the same, and the commit validates what was read
/// </code>
/// Definitions are those of the statement's own moment at every level (<see cref="SnapshotCatalog"/>).</remarks>
internal sealed class TransactionStore : StoreView
{
    private readonly OperationId _rowIds;
    private uint _rowCount;

    /// <summary>A transaction that takes no locks: it only reads, or it relies on validation alone.</summary>
    public TransactionStore(ClientTransaction transaction, StoreClient client)
        : base(owner: null)
    {
        (Transaction, Client, _rowIds) = (transaction, client, transaction.Id);
        CatalogAt = PrivateAt = ReadAt = transaction.Start;
    }

    /// <param name="transaction">It has just begun.</param>
    /// <param name="session">Whose locks it takes.</param>
    /// <param name="lockClock"><see cref="NodeTableLocks.Clock"/> from before the transaction began.</param>
    public TransactionStore(ClientTransaction transaction, SqlSession session, long lockClock)
        : this(transaction, session.Engine.Client)
    {
        Session = session;
        Tables = new TransactionTables(this, session, lockClock);
        session.TableLocks.Shared.Transaction = transaction;
        transaction.OnEnd += End;
    }

    public ClientTransaction Transaction { get; }

    public StoreClient Client { get; }

    /// <summary>Null for a transaction that takes no locks.</summary>
    public SqlSession? Session { get; }

    /// <summary>Its table locks. Null for a transaction that takes no locks.</summary>
    public TransactionTables? Tables { get; }

    public RowLocker Rows => field ??= new RowLocker(this);

    public SnapshotCatalog SnapshotCatalog => field ??= new SnapshotCatalog(this);

    /// <summary>32 bits for the rows that it writes.</summary>
    public uint Id => RowMarkOf(_rowIds);

    /// <summary>It may change until the first statement has taken its snapshot.</summary>
    public SqlIsolationLevel Level { get; set; } = SqlIsolationLevel.ReadCommitted;

    /// <summary>The snapshot of REPEATABLE READ and SERIALIZABLE. It is zero before their first statement, and at READ COMMITTED.</summary>
    public Timestamp Snapshot { get; private set; }

    /// <summary>The moment at which the current statement reads definitions.</summary>
    public Timestamp CatalogAt { get; private set; }

    /// <summary>The catalog that <see cref="ReadCatalogAsync"/> gave last.</summary>
    public CatalogImage? Catalog { get; set; }

    /// <summary>The transaction was begun for the next statement, so its own timestamp is as good as a new one.</summary>
    public bool IsFresh { get; set; }

    /// <summary>It reads an earlier moment, definitions too.</summary>
    public bool ReadsPast { get; init; }

    /// <summary>It is the first attempt of an autocommit statement, which may rely on validation alone if its plan allows (R52).</summary>
    public bool MaySkipLocks { get; init; }

    public bool SkipsLocks { get; private set; }

    /// <summary>Null: it has changed no definition.</summary>
    public SchemaWork? Schema { get; set; }

    /// <summary>What keys begin with that are of no use once it is committed: of a table, or of an index.</summary>
    public List<byte[]> DroppedKeys => field ??= [];

    /// <summary>Foreign keys that wait for the commit.</summary>
    public DeferredReferences Deferred { get; } = new();

    /// <summary>Ranges that must not change between the moment at which they were read and the commit.</summary>
    public List<(PlacedRange Range, Timestamp Moment)> UnchangedRanges => field ??= [];

    public bool HasChangedCatalog => Schema is not null && Transaction.Writes.Contains(CatalogRows.VersionKey);

    /// <summary>The low half of an id is a counter that every node has, so the random half is added.</summary>
    public static uint RowMarkOf(OperationId id) => unchecked((uint)(id.High + id.Low));

    /// <summary>See <see cref="SchemaWork"/>.</summary>
    public bool IsPrivate(ReadOnlySpan<byte> key) => Schema?.IsPrivate(key) == true;

    // ---- statements

    /// <summary>Comes before each statement. LOCK TABLE does not take the snapshot of REPEATABLE READ.</summary>
    public async ValueTask BeginStatementAsync(CancellationToken cancellationToken, bool takesSnapshot = true)
    {
        // A statement that begins again must not see what it had loaded.
        if (Schema is not null)
            await Schema.SettleAsync(cancellationToken).ConfigureAwait(false);
        if (!IsFresh && !ReadsPast)
            await RefreshCatalogAsync(cancellationToken).ConfigureAwait(false);
        IsFresh = false;
        if (takesSnapshot && Snapshot.IsZero && Level is SqlIsolationLevel.RepeatableRead or SqlIsolationLevel.Serializable)
        {
            Transaction.MoveTo(CatalogAt);
            Snapshot = Transaction.Start;
            if (Level == SqlIsolationLevel.Serializable)
                Transaction.PinSnapshot();
        }

        (ReadAt, PrivateAt) = (Snapshot.IsZero ? CatalogAt : Snapshot, CatalogAt);
        (ValidatesReads, HidesLaterStorages) = (Level == SqlIsolationLevel.Serializable && !Snapshot.IsZero, !Snapshot.IsZero);
    }

    /// <summary>Moves <see cref="CatalogAt"/> to now. The rows that the statement reads stay as they are.</summary>
    public async ValueTask RefreshCatalogAsync(CancellationToken cancellationToken)
    {
        Tables?.NoteCatalogRead();
        Timestamp before = CatalogAt;
        CatalogAt = await Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        if (HasChangedCatalog)
            await Schema!.Merge.RebaseAsync(before, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Begins a statement at READ COMMITTED without a wait, if this node knows that the plan's catalog is current.</summary>
    public bool TryBeginStatementNow(CatalogReader catalogs, CatalogImage planned)
    {
        long clock = Session!.Engine.Locks.Local.Clock;
        Timestamp now = IsFresh ? CatalogAt : Client.Context.Timestamps.NextAtOnce();
        if (now.IsZero || !catalogs.IsCurrent(planned, Client.Context, now))
            return false;
        if (!IsFresh)
            Tables!.NoteCatalogRead(clock);
        (CatalogAt, ReadAt, PrivateAt, IsFresh, Catalog) = (now, now, now, false, planned);
        return true;
    }

    /// <summary>Whether its statements are planned as autocommit statements are, with the committed catalog of their moment.</summary>
    public bool HasCommittedCatalog => Schema is null && Level is not (SqlIsolationLevel.RepeatableRead or SqlIsolationLevel.Serializable);

    /// <summary>The catalog with which the current statement is planned. <paramref name="onlyReads"/> is set for a plain SELECT.</summary>
    public async ValueTask<CatalogImage> ReadCatalogAsync(CatalogReader catalogs, bool onlyReads, CancellationToken cancellationToken)
    {
        CatalogImage present = await catalogs.ReadAsync(this, cancellationToken).ConfigureAwait(false);
        return Catalog = HidesLaterStorages
            ? await SnapshotCatalog.ChooseAsync(catalogs, present, onlyReads, cancellationToken).ConfigureAwait(false) : present;
    }

    /// <summary>Takes the table locks of a planned statement. A plain SELECT takes none.</summary>
    /// <exception cref="StatementOutdatedException">A table may have another definition than the statement was planned with.</exception>
    public async ValueTask LockTablesAsync(StatementPlan plan, CancellationToken cancellationToken)
    {
        if (plan.Writes)
            await Tables!.TakeAsync(plan, cancellationToken).ConfigureAwait(false);
        if (HidesLaterStorages)
            SnapshotCatalog.NoteRead(plan);
    }

    /// <summary>Decides for the plan of a client's statement whether its rows are locked.</summary>
    public void ChooseLocking(StatementPlan plan) => SkipsLocks = MaySkipLocks && plan.CanSkipLocks;

    /// <summary>A view of this moment at any isolation level, as the checks of constraints need it.</summary>
    public async ValueTask<StoreView> LatestAsync(CancellationToken cancellationToken) =>
        At(await Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false));

    /// <summary>Lets a user's keys be read as of a moment after the locks so far, so that a row can guard keys.</summary>
    public async ValueTask FollowLocksAsync(CancellationToken cancellationToken)
    {
        if (Snapshot.IsZero && !ReadsPast && !Transaction.Rows.IsEmpty)
            Transaction.MoveTo(await Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false));
    }

    /// <summary>The current statement is DDL, which works on the rows of now at any isolation level.</summary>
    public void LeaveSnapshot() => (ReadAt, ValidatesReads, HidesLaterStorages) = (CatalogAt, false, false);

    /// <summary>The statement reads a later moment from now on, and so sees what was written in bulk. A snapshot stays as it is.</summary>
    public void Advance(Timestamp later)
    {
        PrivateAt = Timestamp.Later(PrivateAt, later);
        if (!HidesLaterStorages)
            ReadAt = Timestamp.Later(ReadAt, later);
    }

    // ---- writes

    /// <summary>Writes a key. Unless it has a moment already, the commit validates it from the moment of the statement (R62).</summary>
    public void Write(byte[] key, byte[]? value)
    {
        // The version row is locked at the commit, and has the moment of that lock.
        if (!IsPrivate(key) && (Schema is null || !key.AsSpan().SequenceEqual(CatalogRows.VersionKey)))
            Transaction.Rows.ValidateFrom(key, CatalogAt, evenUnwritten: false);
        Transaction.PutOwned(key, value);
    }

    /// <summary>
    /// Writes a key that changes only together with a row that the transaction writes, such as an entry of a plain index.
    /// </summary>
    public void WriteDerived(byte[] key, byte[]? value) => Transaction.PutOwned(key, value);

    /// <remarks><code>| timestamp of the transaction 8 | its id 4 | number of the row 4 |</code></remarks>
    public Guid TakeRowId()
    {
        Span<byte> bytes = stackalloc byte[16];
        BinaryPrimitives.WriteUInt64BigEndian(bytes, Transaction.Start.Value);
        BinaryPrimitives.WriteUInt32BigEndian(bytes[8..], Id);
        BinaryPrimitives.WriteUInt32BigEndian(bytes[12..], _rowCount++);
        return new Guid(bytes, bigEndian: true);
    }

    /// <returns>Takes back everything that is written from now on, and the row locks that are taken (R53).</returns>
    public Action SetSavepoint()
    {
        TransactionWrites.Savepoint savepoint = Transaction.SetSavepoint();
        DeferredReferences.Mark deferred = Deferred.Position;
        (int, TableLoad.Mark) schema = Schema?.Mark ?? default;
        RowTraces traces = Rows.Traces;
        Timestamp loadedUpTo = PrivateAt;
        (int rows, int droppedCount, int rangeCount) = (Transaction.Rows.Mark(), DroppedKeys.Count, UnchangedRanges.Count);
        return () =>
        {
            Transaction.TryRollbackTo(savepoint);
            Transaction.Rows.RollbackTo(rows);
            (Deferred.Position, Rows.Traces) = (deferred, traces);
            Schema?.RollBackTo(schema, loadedUpTo);
            DroppedKeys.RemoveRange(droppedCount, DroppedKeys.Count - droppedCount);
            UnchangedRanges.RemoveRange(rangeCount, UnchangedRanges.Count - rangeCount);
        };
    }

    /// <summary>Comes right before the commit.</summary>
    /// <exception cref="TransactionConflictException">Something that the transaction relies on has changed.</exception>
    public ValueTask PrepareCommitAsync(CancellationToken cancellationToken) =>
        Transaction.Writes.Count == 0 ? default : new CommitChecks(this).PrepareAsync(cancellationToken);

    private void End()
    {
        Session!.NoteEnded(Transaction);
        Schema?.End();
    }
}
