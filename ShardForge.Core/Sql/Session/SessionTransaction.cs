using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Session.Temporary;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

internal enum TransactionStatus
{
    /// <summary>None is open: each statement commits by itself.</summary>
    Idle,
    Open,

    /// <summary>A statement has failed: everything but the end, or the way back to a savepoint, is refused.</summary>
    Failed,
}

/// <summary>The transaction of a session: from BEGIN to its end, or around the statements of one text.</summary>
internal sealed class SessionTransaction(StoreClient client, SqlSession session)
{
    private readonly List<(string Name, Action Undo)> _savepoints = [];
    private int _openParts;
    private Action? _restoreSession;

    public TransactionStatus Status { get; private set; }

    /// <summary>Null: none is open, or nobody has needed it yet.</summary>
    public TransactionStore? Store { get; private set; }

    /// <summary>Something was read or written in it, so its level stays.</summary>
    public bool IsUsed { get; set; }

    /// <summary>Nobody said BEGIN: it ends with the text that it is around.</summary>
    public bool IsImplicit { get; private set; }

    public bool IsReadOnly { get; private set; }

    /// <summary>It reads an earlier moment, so it cannot write even what <see cref="IsReadOnly"/> allows.</summary>
    public bool ReadsPast { get; private set; }

    public SqlIsolationLevel Level { get; private set; } = SqlIsolationLevel.ReadCommitted;

    /// <summary>When it was begun, for <c>now()</c>.</summary>
    public DateTimeOffset BegunAt { get; private set; }

    /// <summary><paramref name="timeout"/>: zero: the longest that there is.</summary>
    public static TransactionOptions OptionsFor(TimeSpan timeout) => new()
    {
        Isolation = IsolationLevel.Serializable,
        Timeout = timeout > TimeSpan.Zero && timeout < TransactionOptions.PatientTimeoutMax
            ? timeout : TransactionOptions.PatientTimeoutMax,
        IsPatient = true,
        MaxAttempts = 1_000,
    };

    public void Begin(TransactionModes? modes, bool isImplicit)
    {
        if (Status != TransactionStatus.Idle)
        {
            // BEGIN behind other statements of one text makes of their transaction one that stays open.
            if (isImplicit || !IsImplicit)
                return;
            IsImplicit = false;
        }
        else
        {
            Status = TransactionStatus.Open;
            IsImplicit = isImplicit;
            Level = session.Settings.View.DefaultLevel;
            IsReadOnly = session.Settings.View.IsReadOnlyByDefault;
            _restoreSession = session.Remember();
            BegunAt = client.Context.TimeProvider.GetUtcNow();
        }

        if (modes is not null)
            SetModes(modes);
    }

    public void SetModes(TransactionModes modes)
    {
        if (modes.Isolation is { } level && level != Level)
        {
            if (IsUsed)
                throw new SqlException(RuntimeState.ActiveTransaction, "SET TRANSACTION ISOLATION LEVEL must be called before any query");
            Level = level;
            Store?.Level = level;
        }

        if (IsReadOnly && modes.IsReadOnly == false && IsUsed)
            throw new SqlException(RuntimeState.ActiveTransaction, "transaction read-write mode must be set before any query");
        IsReadOnly = modes.IsReadOnly ?? IsReadOnly;
    }

    /// <summary>The store for the next statement. Only one that <paramref name="beginsNow"/> may read at the start of a new one.</summary>
    public async ValueTask<TransactionStore> GetStoreAsync(bool beginsNow, CancellationToken cancellationToken)
    {
        bool isNew = Store is null;
        TransactionStore store = await OpenAsync(cancellationToken).ConfigureAwait(false);
        if (isNew)
            store.IsFresh = beginsNow;
        if (store.Schema is { } schema)
            await schema.SettleAsync(cancellationToken).ConfigureAwait(false);
        IsUsed = true;
        return store;
    }

    /// <summary>Begins the transaction below, if it is not there yet.</summary>
    public async ValueTask<TransactionStore> OpenAsync(CancellationToken cancellationToken)
    {
        if (Store is null)
        {
            long lockClock = session.Engine.Locks.Local.Clock;
            ClientTransaction transaction = await client.BeginTransactionAsync(session.Settings.View.Transactions, cancellationToken)
                .ConfigureAwait(false);
            Store = new TransactionStore(transaction, session, lockClock) { Level = Level };
        }

        return Store;
    }

    /// <summary>The open transaction, which is unused, becomes one that reads an earlier moment.</summary>
    public void ReadPast(ClientTransaction past)
    {
        Store?.Transaction.Rollback();
        Store = new TransactionStore(past, session, lockClock: 0) { Level = SqlIsolationLevel.RepeatableRead, ReadsPast = true };
        (Level, IsReadOnly, ReadsPast, IsUsed) = (SqlIsolationLevel.RepeatableRead, true, true, true);
    }

    /// <summary>A read-only transaction writes to temporary tables and sequences only. <paramref name="what"/>: for the message.</summary>
    /// <exception cref="SqlException">25006.</exception>
    public void RequireWritable(string what, CatalogImage catalog, IReadOnlyList<long> relations)
    {
        if (IsReadOnly && (ReadsPast || !AreTemporary(catalog, relations)))
            throw ReadOnly(what);
    }

    private static bool AreTemporary(CatalogImage catalog, IReadOnlyList<long> relations) =>
        relations.All(id => TemporarySchemas.IsOne(catalog.Objects.GetRelation(id).Schema.Name));

    public static SqlException ReadOnly(string what) =>
        new(RuntimeState.ReadOnlyTransaction, $"cannot execute {what} in a read-only transaction");

    /// <summary>As in PostgreSQL, an error releases at once the locks that were taken since the last savepoint (R53).</summary>
    public void Fail()
    {
        if (Status == TransactionStatus.Idle || (IsImplicit && _openParts == 0))
        {
            session.Rollback();
            return;
        }

        Status = TransactionStatus.Failed;
        if (_openParts > 0)
            return;
        if (_savepoints is [.., var last])
        {
            last.Undo();
            return;
        }

        Store?.Transaction.Rollback();
        session.Locks.EndTransaction();
    }

    /// <returns>Takes back what is written, locked and set from now on.</returns>
    private Action Remember(TransactionStore store)
    {
        int advisory = session.Locks.Mark();
        return store.SetSavepoint() + store.Tables!.SetSavepoint() + (() => session.Locks.ReleaseSince(advisory)) + session.Remember();
    }

    /// <summary>Begins a part whose failure need not be that of the transaction, until <see cref="ClosePart"/>.</summary>
    /// <returns>Takes back what was done since, so that the transaction goes on.</returns>
    public async ValueTask<Action> OpenPartAsync(CancellationToken cancellationToken)
    {
        TransactionStore store = await GetStoreAsync(beginsNow: false, cancellationToken).ConfigureAwait(false);
        Action undo = Remember(store);
        _openParts++;
        return () =>
        {
            undo();
            Status = TransactionStatus.Open;
        };
    }

    public void ClosePart() => _openParts--;

    /// <returns>False: it had failed, so it was rolled back.</returns>
    public async ValueTask<bool> CommitAsync(CancellationToken cancellationToken)
    {
        TransactionStore? store = Store;
        bool isGood = Status != TransactionStatus.Failed;
        try
        {
            if (!isGood)
                return false;
            if (store is not null)
            {
                // "Cancelled" promises that nothing was written, so a commit that has begun is waited for.
                cancellationToken.ThrowIfCancellationRequested();
                await store.Transaction.CommitAsync(CancellationToken.None).ConfigureAwait(false);
            }

            _restoreSession = null;
            return true;
        }
        finally
        {
            Rollback();
        }
    }

    /// <summary>Keys of the user's, read and written in the same transaction.</summary>
    public ClientTransaction ShareWithKeys()
    {
        IsUsed = true;
        Store!.Transaction.BeforeFirstRead ??= Store.FollowLocksAsync;
        return Store.Transaction;
    }

    /// <summary>Ends it. What was committed stays.</summary>
    public void Rollback()
    {
        _restoreSession?.Invoke();
        _restoreSession = null;
        IsUsed = IsReadOnly = ReadsPast = false;
        Store?.Transaction.Rollback();
        Store = null;
        _savepoints.Clear();
        Status = TransactionStatus.Idle;
        IsImplicit = false;
    }

    // ---- savepoints: a name may come again, and means the last one

    public async ValueTask SetSavepointAsync(string name, CancellationToken cancellationToken)
    {
        RequireBlock("SAVEPOINT");
        TransactionStore store = await GetStoreAsync(beginsNow: false, cancellationToken).ConfigureAwait(false);
        bool wasReadOnly = IsReadOnly;
        _savepoints.Add((name, Remember(store) + session.Cursors.SetSavepoint() + (() => IsReadOnly = wasReadOnly)));
    }

    public void Release(string name)
    {
        RequireBlock("RELEASE SAVEPOINT");
        int index = Find(name);
        _savepoints.RemoveRange(index, _savepoints.Count - index);
    }

    /// <summary>The savepoint stays, and the transaction goes on, also where it had failed.</summary>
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
            throw new SqlException(RuntimeState.NoActiveTransaction, $"{statement} can only be used in transaction blocks");
    }

    private int Find(string name)
    {
        int index = _savepoints.FindLastIndex(savepoint => savepoint.Name == name);
        return index >= 0 ? index : throw new SqlException(RuntimeState.InvalidSavepoint, $"savepoint \"{name}\" does not exist");
    }
}
