using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>The table locks of one transaction, and the table epochs that its commit validates in case a lock was lost (R47).</summary>
/// <remarks>
/// A statement is planned first and locks its tables afterwards. If a strong lock on one of them was released in between, the table's
/// definition may have changed, so the statement restarts.
/// </remarks>
internal sealed class TransactionTableLocks(TransactionStore store, IRowsSession session, long beginClock)
{
    // A cycle through a lock that the session keeps, such as an advisory one, forms again at every restart.
    private const int GivenWayMax = 3;

    private Dictionary<long, (Table Table, Timestamp Since)>? _exclusive;
    private readonly long _beginClock = beginClock;
    private long _catalogClock = beginClock;
    private int _statementMark, _givenWayCount;
    private bool _wasOutdated;
    private (Statement? Ddl, long[] Relations) _named;
    private CatalogImage? _lastCatalog;

    private SessionTableLocks Locks => session.TableLocks;

    /// <summary>
    /// The table storages that the transaction may write, each with the timestamp since which its epoch must be unchanged.
    /// </summary>
    public List<(TableStorage Storage, Timestamp Moment)> Fences { get; } = new(2);

    public bool KeepsWritersOut => _exclusive is not null;

    /// <summary>The number of locks that were held before the current statement.</summary>
    public int StatementMark => _statementMark;

    /// <summary>Called once for each statement that the client sends, and not again when the statement restarts.</summary>
    public void BeginStatement() => (_statementMark, _wasOutdated, _named) = (Locks.Mark, false, default);

    /// <summary>Records the lock clock. Must be called before the timestamp for reading the catalog is taken.</summary>
    public void NoteCatalogRead(long? clock = null) => _catalogClock = clock ?? session.Engine.Locks.Local.Clock;

    /// <summary>Returns a bit mask of the lock modes held on a relation.</summary>
    public int ModesOn(long relation) => Locks.ModesOn(new TableLock(relation, TableLockMode.None));

    public bool KeepsWritersOutOf(long table) => TableLockMode.RowExclusive.ConflictsWithAny(ModesOn(table));

    // ---- statements that change or lock rows

    /// <summary>Takes a plan's table locks if that is possible without waiting or replanning.</summary>
    public bool TryTake(IStatementAccess plan)
    {
        foreach (TableLock wanted in plan.TableLocks)
        {
            if (!Locks.Holds(wanted) && (!Locks.TryTake(wanted) || IsOutdatedBy(wanted)))
            {
                Locks.ReleaseSince(_statementMark);
                return false;
            }
        }

        AddFences(plan);
        return true;
    }

    /// <summary>Like <see cref="TryTake"/>, but succeeds only if earlier statements have taken all the locks.</summary>
    public bool TryReuse(IStatementAccess plan) => Array.TrueForAll(plan.TableLocks, Locks.Holds) && TryTake(plan);

    /// <summary>Takes a lock that will be needed soon, if that is possible without waiting or replanning.</summary>
    public bool TryTakeAhead(TableLock wanted)
    {
        int mark = Locks.Mark;
        if (Locks.Holds(wanted) || (Locks.TryTake(wanted) && !IsOutdatedBy(wanted)))
            return true;
        Locks.ReleaseSince(mark);
        return false;
    }

    /// <exception cref="StatementOutdatedException">The catalog has changed, so the statement must restart.</exception>
    public async ValueTask TakeAsync(IStatementAccess plan, CancellationToken cancellationToken)
    {
        session.Transaction.RequireWritable("a statement that locks or changes rows", plan.Catalog, plan.Targets);
        foreach (TableLock wanted in plan.TableLocks)
            await TakeAsync(wanted, waits: true, cancellationToken).ConfigureAwait(false);
        AddFences(plan);
    }

    /// <summary>
    /// Releases the locks that only earlier plans of a restarted statement needed, because a name now resolves to another table.
    /// </summary>
    public void ReleaseAllBut(IStatementAccess plan)
    {
        if (Locks.Mark == _statementMark || !_wasOutdated)
            return;
        Locks.ReleaseSince(_statementMark, held => Array.IndexOf(plan.TableLocks, held with { Database = default }) >= 0);
        Fences.RemoveAll(fence => ModesOn(fence.Storage.Table.Id) == 0);
    }

    /// <summary>The same for DDL: releases the relations that the statement named before its restart, and names no longer.</summary>
    public void ReleaseAllBut(Statement ddl, long[] relations)
    {
        long[] former = _wasOutdated && ReferenceEquals(_named.Ddl, ddl) ? [.. _named.Relations.Except(relations)] : [];
        _named = (ddl, relations);
        if (former.Length == 0)
            return;
        Locks.ReleaseSince(_statementMark,
            held => held.Kind is not (LockTargetKind.Relation or LockTargetKind.Definition) || Array.IndexOf(former, held.Id) < 0);
        ForgetReleased();
        Fences.RemoveAll(fence => ModesOn(fence.Storage.Table.Id) == 0);
    }

    /// <summary>Releases all locks of the transaction's first statement, which is a deadlock victim and will restart.</summary>
    /// <returns>False if an earlier statement has locks, or if giving way has not helped.</returns>
    public bool TryGiveWay()
    {
        if (_statementMark > 0 || ++_givenWayCount > GivenWayMax)
            return false;
        Locks.ReleaseSince(mark: 0);
        ForgetReleased();
        Fences.Clear();
        return true;
    }

    /// <returns>False if the lock is not available immediately, and <paramref name="waits"/> is false.</returns>
    /// <exception cref="StatementOutdatedException">The lock is held, but the catalog has changed, so the statement must
    /// restart.</exception>
    public async ValueTask<bool> TakeAsync(TableLock wanted, bool waits, CancellationToken cancellationToken)
    {
        if (Locks.Holds(wanted))
            return true;
        if (!await Locks.TakeAsync(wanted, waits, cancellationToken).ConfigureAwait(false))
            return false;
        if (!IsOutdatedBy(wanted) && !await MayHaveNewDependentsAsync(wanted, cancellationToken).ConfigureAwait(false))
            return true;
        _wasOutdated = true;
        throw new StatementOutdatedException();
    }

    /// <summary>
    /// Whether a dependent or privilege may have been added to the object. These take only a weak lock, whose release is not tracked, so
    /// the catalog version is compared instead.
    /// </summary>
    private async ValueTask<bool> MayHaveNewDependentsAsync(TableLock taken, CancellationToken cancellationToken)
    {
        if (taken.Mode != TableLockMode.AccessExclusive)
            return false;
        CatalogReader catalogs = session.Engine.Catalogs;
        Timestamp now = await store.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        return (await catalogs.ReadAsync(store.At(store.CatalogAt, seesOwnWrites: false), cancellationToken).ConfigureAwait(false)).Version
            != (await catalogs.ReadAsync(store.At(now, seesOwnWrites: false), cancellationToken).ConfigureAwait(false)).Version;
    }

    private bool IsOutdatedBy(TableLock taken) => session.Engine.Locks.Local.WasReleasedAfter(Locks.Qualify(taken), _catalogClock);

    private void AddFences(IStatementAccess plan)
    {
        foreach (TableLock taken in plan.TableLocks)
        {
            if (taken.Mode != TableLockMode.RowExclusive || plan.Catalog.FindTable(taken.Id) is not { } table || IndexOfFence(table) >= 0
                || IsOwn(table))
            {
                continue;
            }

            // Validating from the transaction's start is cheapest, and is enough unless a strong lock on the table was released since.
            bool wasLocked = session.Engine.Locks.Local.WasReleasedAfter(Locks.Qualify(taken), _beginClock);
            Fences.Add((table.Storage, wasLocked ? store.CatalogAt : Timestamp.Earlier(store.Transaction.Start, store.CatalogAt)));
        }
    }

    /// <summary>Fails if a table was rewritten or dropped under one of the transaction's locks, which must then have been lost.</summary>
    /// <remarks>A transaction-wide snapshot would see the new storage as empty, and no validation would notice that.</remarks>
    /// <param name="present">The catalog that was just read.</param>
    /// <param name="lockCount">The number of locks that were already held under the previous catalog.</param>
    public void RequireLocksKept(CatalogImage present, int lockCount)
    {
        if (_lastCatalog is { } before && before.Version != present.Version && !store.Snapshot.IsZero && store.Schema is null
            && Locks.Shared.Held.Take(lockCount).Any(held => held.Lock.Kind == LockTargetKind.Relation
                && before.FindTable(held.Lock.Id) is { } table && present.FindTable(table.Id)?.StorageId != table.StorageId))
        {
            throw new TransactionConflictException(
                "A table was rewritten or dropped after the transaction's lock on it was lost in a failure. Nothing was written.");
        }

        _lastCatalog = present;
    }

    /// <summary>Whether no other session can use the table: it is temporary, or its storage is not committed yet.</summary>
    public bool IsOwn(Table table) => SchemaNames.IsTemporary(table.Schema) || store.Schema?.IsPrivate(table) == true;

    private int IndexOfFence(Table table)
    {
        int at = Fences.Count - 1;
        while (at >= 0 && Fences[at].Storage.Table.StorageId != table.StorageId)
            at--;
        return at;
    }

    /// <summary>Whether the statement that is about to write the table has taken its lock.</summary>
    public bool MayWrite(Table table) => IndexOfFence(table) >= 0 || IsOwn(table);

    /// <returns>The rollback action, which releases the locks that were taken after this call.</returns>
    public Action SetSavepoint()
    {
        (int mark, int fenceCount) = (Locks.Mark, Fences.Count);

        // SERIALIZABLE validates even the reads that were rolled back.
        Action? forgetReads = store.Level == SqlIsolationLevel.RepeatableRead ? store.SnapshotCatalog.SetSavepoint() : null;
        return () =>
        {
            forgetReads?.Invoke();
            Locks.ReleaseSince(mark);
            ForgetReleased();
            Fences.RemoveRange(fenceCount, Fences.Count - fenceCount);
        };
    }

    // ---- locks that keep writers out

    /// <summary>
    /// Called after a table lock was taken. The first lock that blocks writers advances the snapshot, so that the statement sees all their
    /// commits.
    /// </summary>
    public async ValueTask NoteLockedAsync(Table table, CancellationToken cancellationToken)
    {
        if (IsOwn(table) || !KeepsWritersOutOf(table.Id) || _exclusive?.ContainsKey(table.Id) == true)
            return;
        Timestamp now = await store.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        (_exclusive ??= [])[table.Id] = (table, now);
        store.Advance(now);
    }

    /// <summary>Forgets the tables whose writers are no longer blocked. Called after locks were released.</summary>
    public void ForgetReleased()
    {
        foreach (long table in _exclusive?.Keys.Where(table => !KeepsWritersOutOf(table)).ToArray() ?? [])
            _exclusive!.Remove(table);
    }

    /// <summary>Returns the committed tables whose writers this transaction blocks, each with the timestamp since which it does.</summary>
    public List<(Table Table, Timestamp Since)> FindExclusive() => [.. _exclusive?.Values.AsEnumerable() ?? []];

    /// <summary>Removes the fence of a table whose epoch the transaction writes itself.</summary>
    /// <returns>The timestamp of the fence, or null if the transaction has not written the table.</returns>
    public Timestamp? TakeFence(Table table)
    {
        if (IndexOfFence(table) is not (>= 0 and int at))
            return null;
        Timestamp moment = Fences[at].Moment;
        Fences.RemoveAt(at);
        return moment;
    }
}
