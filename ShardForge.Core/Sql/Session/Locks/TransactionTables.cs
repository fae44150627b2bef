using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Session.Temporary;

namespace ShardForge.Sql.Session.Locks;

/// <summary>The table locks of one transaction, and what its commit validates in case one of them was lost (R47).</summary>
/// <remarks>A statement is planned first and locks its tables afterwards. If a strong lock on one of them was released in between, the
/// table may have another definition, and the statement begins again.</remarks>
internal sealed class TransactionTables(TransactionStore store, SqlSession session, long beginClock)
{
    private Dictionary<long, (Table Table, Timestamp Since)>? _exclusive;
    private readonly long _beginClock = beginClock;
    private long _catalogClock = beginClock;
    private int _statementMark;
    private bool _wasOutdated;

    private SessionTableLocks Locks => session.TableLocks;

    /// <summary>The storages that it may write, each with the moment from which its epoch must not change.</summary>
    public List<(TableStorage Storage, Timestamp Moment)> Fences { get; } = new(2);

    public bool KeepsWritersOut => _exclusive is not null;

    /// <summary>The number of locks that were held before the current statement.</summary>
    public int StatementMark => _statementMark;

    /// <summary>Comes once before a statement that a client has sent, however often it begins again.</summary>
    public void BeginStatement() => (_statementMark, _wasOutdated) = (Locks.Mark, false);

    /// <summary>Comes before the timestamp at which definitions are read is taken.</summary>
    public void NoteCatalogRead(long? clock = null) => _catalogClock = clock ?? session.Engine.Locks.Local.Clock;

    /// <summary>The modes that it holds on a relation, as bits.</summary>
    public int ModesOn(long relation) => Locks.Shared.ModesOn(new TableLock(relation, TableLockMode.None));

    public bool KeepsWritersOutOf(long table) => TableLockMode.RowExclusive.ConflictsWithAny(ModesOn(table));

    // ---- statements that change or lock rows

    /// <summary>Takes the locks of a plan where that needs no wait and no new plan.</summary>
    public bool TryTake(StatementPlan plan)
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

    /// <exception cref="StatementOutdatedException">The catalog has to be read again.</exception>
    public async ValueTask TakeAsync(StatementPlan plan, CancellationToken cancellationToken)
    {
        session.Transaction.RequireWritable("a statement that locks or changes rows", plan.Catalog, plan.Targets);
        foreach (TableLock wanted in plan.TableLocks)
            await TakeAsync(wanted, waits: true, cancellationToken).ConfigureAwait(false);
        AddFences(plan);
    }

    /// <summary>Releases the locks that earlier plans of the statement took, when a name has come to mean another table.</summary>
    public void ReleaseAllBut(StatementPlan plan)
    {
        if (Locks.Mark == _statementMark || !_wasOutdated)
            return;
        Locks.ReleaseSince(_statementMark, held => Array.IndexOf(plan.TableLocks, held) >= 0);
        Fences.RemoveAll(fence => ModesOn(fence.Storage.Table.Id) == 0);
    }

    /// <returns>False if the lock is not to be had at once, and <paramref name="waits"/> is false.</returns>
    /// <exception cref="StatementOutdatedException">The lock is held, and the catalog has to be read again.</exception>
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

    /// <summary>A view or a privilege is added under a weak lock, whose release leaves no trace but the catalog's version.</summary>
    private async ValueTask<bool> MayHaveNewDependentsAsync(TableLock taken, CancellationToken cancellationToken)
    {
        if (taken is not { Kind: LockTargetKind.Relation, Mode: TableLockMode.AccessExclusive })
            return false;
        CatalogReader catalogs = session.Engine.Catalogs;
        Timestamp now = await store.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        return (await catalogs.ReadAsync(store.At(store.CatalogAt, seesOwnWrites: false), cancellationToken).ConfigureAwait(false)).Version
            != (await catalogs.ReadAsync(store.At(now, seesOwnWrites: false), cancellationToken).ConfigureAwait(false)).Version;
    }

    private bool IsOutdatedBy(TableLock taken) => session.Engine.Locks.Local.WasReleasedAfter(taken, _catalogClock);

    private void AddFences(StatementPlan plan)
    {
        foreach (TableLock taken in plan.TableLocks)
        {
            if (taken.Mode != TableLockMode.RowExclusive || plan.Catalog.FindTable(taken.Id) is not { } table || IndexOfFence(table) >= 0
                || IsOwn(table))
            {
                continue;
            }

            // The commit is cheapest if all its moments are the transaction's start, which will do unless the table was locked since.
            bool wasLocked = session.Engine.Locks.Local.WasReleasedAfter(taken, _beginClock);
            Fences.Add((table.Storage, wasLocked ? store.CatalogAt : Timestamp.Earlier(store.Transaction.Start, store.CatalogAt)));
        }
    }

    /// <summary>Whether no other session can use the table: it is temporary, or its storage is not committed yet.</summary>
    public bool IsOwn(Table table) => TemporarySchemas.IsOne(table.Schema) || store.Schema?.IsPrivate(table) == true;

    private int IndexOfFence(Table table)
    {
        int at = Fences.Count - 1;
        while (at >= 0 && Fences[at].Storage.Table.StorageId != table.StorageId)
            at--;
        return at;
    }

    /// <summary>Whether the statement that is about to write the table has taken its lock.</summary>
    public bool MayWrite(Table table) => IndexOfFence(table) >= 0 || IsOwn(table);

    /// <returns>Releases the locks that are taken from now on.</returns>
    public Action SetSavepoint()
    {
        (int mark, int fenceCount) = (Locks.Mark, Fences.Count);
        return () =>
        {
            Locks.ReleaseSince(mark);
            ForgetReleased();
            Fences.RemoveRange(fenceCount, Fences.Count - fenceCount);
        };
    }

    // ---- locks that keep writers out

    /// <summary>Comes after a lock on a table was taken. If it is the first that keeps writers out, the statement sees all that they wrote.
    /// </summary>
    public async ValueTask NoteLockedAsync(Table table, CancellationToken cancellationToken)
    {
        if (IsOwn(table) || !KeepsWritersOutOf(table.Id) || _exclusive?.ContainsKey(table.Id) == true)
            return;
        Timestamp now = await store.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        (_exclusive ??= [])[table.Id] = (table, now);
        store.Advance(now);
    }

    /// <summary>Comes after locks were released.</summary>
    public void ForgetReleased()
    {
        foreach (long table in _exclusive?.Keys.Where(table => !KeepsWritersOutOf(table)).ToArray() ?? [])
            _exclusive!.Remove(table);
    }

    /// <summary>The committed tables whose writers it keeps out, each with the moment since which it does.</summary>
    public List<(Table Table, Timestamp Since)> FindExclusive() => [.. _exclusive?.Values.AsEnumerable() ?? []];

    /// <summary>The transaction writes the table's epoch itself, which then needs no fence.</summary>
    /// <returns>The moment of the fence, or null if it has not written the table.</returns>
    public Timestamp? TakeFence(Table table)
    {
        if (IndexOfFence(table) is not (>= 0 and int at))
            return null;
        Timestamp moment = Fences[at].Moment;
        Fences.RemoveAt(at);
        return moment;
    }
}
