using ShardForge.Routing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Ambient;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types.Times;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>
/// A session's transaction: an explicit block that starts with BEGIN, or the implicit one around several statements of one text.
/// </summary>
internal sealed class SessionTransaction(StoreClient client, SqlSession session) : ITransactionBlock
{
    private readonly List<SavedState> _savepoints = [];
    private Action? _restoreSession;

    public TransactionStatus Status
    {
        get;
        private set
        {
            if (field != value)
                field = session.Activity.Status = value;
        }
    }

    /// <summary>The underlying transaction, or null if none is open or no statement has needed it yet.</summary>
    public TransactionStore? Store
    {
        get;
        private set
        {
            field = value;
            value?.Transaction.Registration.Owner = session.Refresh;
            session.Outcome.Clock?.Watch(value?.Transaction);
        }
    }

    /// <summary>A number that changes whenever a transaction ends.</summary>
    public long EndCount { get; private set; }

    /// <summary>Set while other threads may use the transaction.</summary>
    public SharedTransaction? Shared { get; set; }

    /// <summary>Whether the transaction has read or written anything, after which its isolation level cannot change.</summary>
    public bool IsUsed { get; set; }

    /// <summary>Whether the transaction was started without BEGIN, and so ends with the current text or batch.</summary>
    public bool IsImplicit { get; private set; }

    /// <summary>Whether the running statement is alone in its text, so that a procedure may end an implicit transaction.</summary>
    public bool HasOneStatement { get; set; }

    public bool IsReadOnly { get; private set; }

    /// <summary>Whether DEFERRABLE was asked for. Every read-only transaction keeps its promise, because none is ever aborted.</summary>
    public bool IsDeferrable { get; private set; }

    /// <summary>The modes that AND CHAIN gives to the next transaction.</summary>
    public TransactionModes Modes => new(0, Level, IsReadOnly, IsDeferrable);

    public bool IsInSubtransaction => _savepoints.Count > 0;

    /// <summary>
    /// Whether the transaction uses AS OF SYSTEM TIME. It then cannot even write the temporary tables that <see cref="IsReadOnly"/> allows.
    /// </summary>
    public bool ReadsPast { get; private set; }

    /// <summary>Whether that clause was one query's, so that the rest of its batch must not run in this transaction.</summary>
    public bool IsOfPastQuery { get; private set; }

    public SqlIsolationLevel Level { get; private set; } = SqlIsolationLevel.ReadCommitted;

    /// <summary>The start time of the transaction, which <c>now()</c> returns.</summary>
    public DateTimeOffset BegunAt { get; private set; }

    public void Begin(TransactionModes? modes, bool isImplicit)
    {
        if (Status != TransactionStatus.Idle)
        {
            // BEGIN after other statements of the same text turns their implicit transaction into an explicit one.
            if (isImplicit)
                return;
            IsImplicit = false;
        }
        else
        {
            Status = TransactionStatus.Open;
            IsImplicit = isImplicit;
            Level = session.Settings.View.DefaultLevel;
            IsReadOnly = session.Settings.View.IsReadOnlyByDefault;
            IsDeferrable = session.Settings.View.IsDeferrableByDefault;
            _restoreSession = session.Remember();
            BegunAt = session.Activity.TransactionAt = client.Context.TimeProvider.GetUtcNow();
            session.Clock.BeginTransaction();
        }

        if (modes is not null)
            SetModes(modes);
    }

    public void SetModes(TransactionModes modes)
    {
        if (modes.Isolation is { } level && level != Level)
        {
            if (IsUsed)
                throw new SqlException(SqlState.ActiveTransaction, "SET TRANSACTION ISOLATION LEVEL must be called before any query");
            Level = level;
            Store?.Level = level;
        }

        if (IsReadOnly && modes.IsReadOnly == false && IsUsed)
            throw new SqlException(SqlState.ActiveTransaction, "transaction read-write mode must be set before any query");
        IsReadOnly = modes.IsReadOnly ?? IsReadOnly;
        IsDeferrable = modes.IsDeferrable ?? IsDeferrable;
    }

    /// <summary>
    /// Returns the store for the next statement. If the statement <paramref name="beginsNow"/>, it may use a new transaction's start
    /// timestamp as its snapshot. If it <paramref name="mayNeedNoTimestamp"/>, a new transaction does not ask for one (R82).
    /// </summary>
    public async ValueTask<TransactionStore> GetStoreAsync(
        bool beginsNow, CancellationToken cancellationToken, bool mayNeedNoTimestamp = false, ReadIntent? intent = null)
    {
        if (Store is null && mayNeedNoTimestamp)
            OpenAtLastKnown();
        bool isNew = Store is null;
        TransactionStore store = await OpenAsync(cancellationToken, intent).ConfigureAwait(false);
        if (isNew && beginsNow)
            store.Mode = new(TimestampState.Fresh);
        if (store.Schema is { } schema)
            await schema.SettleAsync(cancellationToken).ConfigureAwait(false);
        IsUsed = true;
        return store;
    }

    /// <summary>Begins the underlying key-value transaction, unless it has already begun.</summary>
    public async ValueTask<TransactionStore> OpenAsync(CancellationToken cancellationToken, ReadIntent? intent = null)
    {
        if (Store is null)
        {
            long lockClock = session.Engine.Locks.Local.Clock;
            ClientTransaction transaction = await client
                .BeginTransactionAsync(SettingsView.Transactions, cancellationToken, intent).ConfigureAwait(false);
            Store = new TransactionStore(transaction, session, lockClock) { Level = Level };
            if (session.Engine.Monitor.HasPeers)
                session.Engine.RecentStart.Note(lockClock);
        }

        return Store;
    }

    // This is like a transaction that began up to a second ago and has been idle since. A temporary table is read without a lock, and must
    // show what the session has written in that second.
    private void OpenAtLastKnown()
    {
        long lockClock = session.Engine.Locks.Local.Clock;
        if (Level is SqlIsolationLevel.RepeatableRead or SqlIsolationLevel.Serializable || session.HasTemporarySchema
            || !session.Engine.RecentStart.IsValid(lockClock) || session.Locks.HoldsAny)
        {
            return;
        }

        ClientTransaction transaction =
            client.BeginAtLastKnown(SettingsView.Transactions, client.Context.TimeProvider.GetTimestamp());
        Store = new TransactionStore(transaction, session, lockClock) { Level = Level, Mode = new(TimestampState.LastKnown) };
    }

    /// <summary>Makes the open transaction, which must be unused, continue one that the key-value API has begun.</summary>
    public void Adopt(ClientTransaction begun, long lockClock)
    {
        using TransactionRefresh.Call call = session.Refresh.Enter();
        Store = new TransactionStore(begun, session, lockClock) { Level = Level };
        ShareWithKeys();
    }

    /// <summary>Turns the open transaction, which must be unused, into an AS OF SYSTEM TIME transaction.</summary>
    public void ReadPast(ClientTransaction past, bool isOfQuery)
    {
        IsOfPastQuery = isOfQuery;
        Store?.Transaction.Rollback();
        Store = new(past, session, lockClock: 0) { Level = SqlIsolationLevel.RepeatableRead, Mode = new(TimestampState.Past) };
        (Level, IsReadOnly, ReadsPast, IsUsed) = (SqlIsolationLevel.RepeatableRead, true, true, true);
    }

    /// <summary>Makes the open transaction, which must be unused, read at the start of another one (SET TRANSACTION SNAPSHOT).</summary>
    public void UseSnapshot(ClientTransaction imported)
    {
        if (session.TableLocks.Mark > 0)
        {
            imported.Rollback();
            throw SqlException.NotSupported("SET TRANSACTION SNAPSHOT after LOCK TABLE");
        }

        Store?.Transaction.Rollback();
        Store = new TransactionStore(imported, session, lockClock: 0) { Level = Level };
        Store.TakeSnapshot();
        IsUsed = true;
    }

    /// <summary>
    /// Checks that a read-only transaction writes only temporary relations. <paramref name="what"/> names the command in the error.
    /// </summary>
    /// <exception cref="SqlException">25006: the transaction is read-only.</exception>
    public void RequireWritable(string what, CatalogImage catalog, IReadOnlyList<long> relations)
    {
        if (IsReadOnly && (ReadsPast || !AreTemporary(catalog, relations)))
            throw ITransactionBlock.ReadOnly(what);
    }

    private static bool AreTemporary(CatalogImage catalog, IReadOnlyList<long> relations) =>
        relations.All(id => SchemaNames.IsTemporary(catalog.Objects.GetRelation(id).Schema.Name));

    /// <summary>
    /// Aborts the transaction after an error. As in PostgreSQL, the locks taken since the last savepoint are released at once (R53).
    /// </summary>
    public void Fail()
    {
        using TransactionRefresh.Call call = session.Refresh.Enter();
        session.Sequences.DropAhead();
        if (Status == TransactionStatus.Idle || IsImplicit)
        {
            session.Rollback();
            return;
        }

        Status = TransactionStatus.Failed;
        if (_savepoints is [.., var last])
        {
            last.Undo();
            return;
        }

        Store?.Transaction.Rollback();
        session.Locks.EndTransaction();
    }

    /// <returns>The rollback action for advisory locks, settings, notifications, cursors and the read-only mode.</returns>
    public Action RememberSession()
    {
        (int advisory, bool wasReadOnly) = (session.Locks.Mark(), IsReadOnly);
        return session.Remember() + session.Cursors.SetSavepoint() + (() =>
        {
            session.Locks.ReleaseSince(advisory);
            IsReadOnly = wasReadOnly;
        });
    }

    /// <summary>
    /// Makes the transaction of an autocommit statement the session's until it ends, because a routine runs DDL or the like in it.
    /// </summary>
    public void Join(TransactionStore store, long begunAt)
    {
        if (Status != TransactionStatus.Idle)
            return;
        (Status, Store, Level, IsImplicit, IsUsed, HasOneStatement) = (TransactionStatus.Open, store, store.Level, true, true, false);
        BegunAt = session.Activity.TransactionAt = DateTimeOffset.UnixEpoch.AddTicks(
            (begunAt - Timestamps.ToMicroseconds(DateTimeOffset.UnixEpoch)) * TimeSpan.TicksPerMicrosecond);
        if (store.Mode.Locking == RowLocking.Optional)
            store.Mode = store.Mode with { Locking = RowLocking.Required };
        store.Transaction.OnEnd += () =>
            (Status, Store, IsImplicit, IsUsed, IsReadOnly) = (TransactionStatus.Idle, null, false, false, false);
    }

    /// <returns>False if the transaction had failed, and was rolled back instead.</returns>
    public async ValueTask<bool> CommitAsync(CancellationToken cancellationToken)
    {
        TransactionStore? store = Store;
        bool isGood = Status != TransactionStatus.Failed;
        try
        {
            if (!isGood)
                return false;
            session.Outcome.Clock?.ThrowIfExpired();
            if (Shared is { RefusesCommit: true })
                throw new SqlException(SqlState.InvalidTransactionTermination, "only its TransactionScope can commit this transaction");
            if (store is not null)
            {
                // A cancellation error promises that nothing was written, so a commit that has begun is not cancelled.
                cancellationToken.ThrowIfCancellationRequested();
                await store.Transaction.CommitAsync(CancellationToken.None).ConfigureAwait(false);
                session.Outcome.NoteCommit(store.Transaction, isResultPending: false);
            }

            _restoreSession = null;
            return true;
        }
        finally
        {
            session.Outcome.NoteEnd(store?.Transaction);
            Rollback();
            session.Audit.NoteEnd(store);
        }
    }

    /// <summary>Returns the underlying transaction, so that the key-value API can read and write in it.</summary>
    public ClientTransaction ShareWithKeys()
    {
        using TransactionRefresh.Call call = session.Refresh.Enter();
        IsUsed = true;
        Store!.Transaction.BeforeFirstRead ??= Store.FollowLocksAsync;
        return Store.Transaction;
    }

    /// <summary>Ends the transaction, and rolls it back unless it has committed.</summary>
    public void Rollback()
    {
        using TransactionRefresh.Call call = session.Refresh.Enter();
        session.Sequences.DropAhead();
        Shared?.NoteEnded();
        Shared = null;
        EndCount++;
        _restoreSession?.Invoke();
        _restoreSession = null;
        IsUsed = IsReadOnly = IsDeferrable = ReadsPast = IsOfPastQuery = false;
        Store?.Transaction.Rollback();
        Store = null;
        session.Tally.EndTransaction();
        _savepoints.Clear();
        Status = TransactionStatus.Idle;
        IsImplicit = false;
        session.Outcome.Clock?.Dispose();
    }

    // ---- savepoints (a name may be reused, and then refers to the latest savepoint)

    public async ValueTask SetSavepointAsync(string name, CancellationToken cancellationToken)
    {
        RequireBlock("SAVEPOINT");
        TransactionStore store = await GetStoreAsync(beginsNow: false, cancellationToken).ConfigureAwait(false);
        _savepoints.Add(new SavedState(name, store.SetSavepoint() + store.Tables!.SetSavepoint() + RememberSession(), IsReadOnly));
    }

    /// <returns>What a rollback to a savepoint of the key-value view does beside undoing writes. It removes later savepoints.</returns>
    public Action SaveForKeys()
    {
        SavedState[] earlier = [.. _savepoints];
        return Store!.SaveState() + (() => _savepoints.RemoveAll(savepoint => !earlier.Contains(savepoint)));
    }

    public void Release(string name)
    {
        RequireBlock("RELEASE SAVEPOINT");
        int index = Find(name);
        IsReadOnly = _savepoints[index].WasReadOnly;
        _savepoints.RemoveRange(index, _savepoints.Count - index);
    }

    /// <summary>Rolls back to a savepoint, which remains defined. A failed transaction becomes usable again.</summary>
    public void RollbackTo(string name)
    {
        RequireBlock("ROLLBACK TO SAVEPOINT");
        int index = Find(name);
        _savepoints[index].Undo();
        _savepoints.RemoveRange(index + 1, _savepoints.Count - index - 1);
        Status = TransactionStatus.Open;
    }

    private void RequireBlock(string statement)
    {
        if (Status == TransactionStatus.Idle || IsImplicit)
            throw new SqlException(SqlState.NoActiveTransaction, $"{statement} can only be used in transaction blocks");
    }

    private int Find(string name)
    {
        int index = _savepoints.FindLastIndex(savepoint => savepoint.Name == name);
        return index >= 0 ? index : throw new SqlException(SqlState.InvalidSavepoint, $"savepoint \"{name}\" does not exist");
    }

    private readonly record struct SavedState(string Name, Action Undo, bool WasReadOnly);
}
