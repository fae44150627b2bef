using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Executor.Changes.ForeignKeys;

/// <summary>Checks that the parent rows referenced by new child rows exist, and keeps them in place until the commit.</summary>
/// <remarks>The parent is locked FOR KEY SHARE (R50).</remarks>
internal static class ParentRows
{
    private static readonly RowLockLevel s_keyShare = new(RowLockMode.KeyShare);

    private sealed record Parent(byte[] Key, byte[] Guard, SqlValue[] Child);

    /// <summary>Locks the table at the other end of a foreign key, which may have been changed since the statement was planned.</summary>
    /// <returns>The foreign key as it is now, or null if it is gone.</returns>
    public static async ValueTask<ForeignKeyLink?> LockOtherTableAsync(ForeignKeyLink link, TableLock wanted, StatementRun run)
    {
        TransactionStore store = run.Transaction;
        int lockCount = store.Session!.TableLocks.Mark;
        try
        {
            await store.Tables!.TakeAsync(wanted, waits: true, run.Cancellation).ConfigureAwait(false);
        }
        catch (StatementOutdatedException)
        {
            await store.RefreshCatalogAsync(run.Cancellation).ConfigureAwait(false);
            await store.ReadCatalogAsync(store.Session.Engine.Catalogs, onlyReads: false, run.Cancellation, lockCount)
                .ConfigureAwait(false);
        }

        return store.Catalog is not { } catalog || catalog == link.Catalog
            || (link.Table.Id == link.Target.Id && !link.Target.IsPartitioned) ? link
            : Renew(link, catalog, isOfChildren: wanted.Id == link.Table.Id);
    }

    // The event rows have the columns of this side's table, which is locked and can change only through the transaction's own DDL.
    private static ForeignKeyLink? Renew(ForeignKeyLink link, CatalogImage catalog, bool isOfChildren) =>
        catalog.FindTable(link.Table.Id) is not { } children || catalog.FindTable(link.Target.Id) is not { } parents
            || children.ForeignKeys.FirstOrDefault(key => key.Id == link.Key.Id) is not { } current ? null
        : (isOfChildren ? children : parents) is { IsPartitioned: false } other
            && CatalogRows.AreEqual(isOfChildren ? link.Table : link.Target, other) ? link
        : new ForeignKeyLink(catalog, new Reference(isOfChildren ? children : link.Table, current.ToPartition(catalog, parents)),
            isOfChildren ? link.Target : parents);

    /// <summary>Lists the locks that the checks of a new row will take at the end of its statement.</summary>
    /// <returns>False if the checks may wait for something that is not listed.</returns>
    public static bool TryListLocks(LocksAhead locks, Table table, SqlValue[] row, EvaluationContext context)
    {
        TableForeignKeys references = locks.Store.Catalog!.GetReferences(table);
        foreach (ForeignKeyLink link in references.Outgoing)
        {
            if (!locks.Store.Deferred.IsDeferred(link.Key, table.Id) && !TryListLock(locks, link, row, context))
                return false;
        }

        return references.Deferrable.Length == 0;
    }

    public static bool TryListLock(LocksAhead locks, ForeignKeyLink link, SqlValue[] row, EvaluationContext context) =>
        link.ToTarget(row, context) is not { } target
        || (link.IsToPrimaryKey && locks.TryAdd(new TableLock(link.Target.Id, TableLockMode.RowShare))
            && locks.TryAdd(link.Target, link.LockOf(link.EntryKeyOf(target))));

    /// <summary>Checks and locks the parents of the child rows.</summary>
    /// <exception cref="SqlException">23503: a row references a parent that does not exist.</exception>
    public static async ValueTask RequireAsync(ForeignKeyLink planned, IReadOnlyList<SqlValue[]> rows, StatementRun run)
    {
        bool needsParents = false;
        for (int i = 0; i < rows.Count; i++)
            needsParents |= planned.IsMixed(rows[i]) ? throw planned.Mixed() : !planned.NeedsNoParent(rows[i]);
        if (rows.Count == 0)
            return;

        // As in PostgreSQL, rows that reference nothing wait for the lock on the parent table, but do not keep it.
        TransactionStore store = run.Transaction;
        Action? release = needsParents ? null : store.Tables!.SetSavepoint();
        ForeignKeyLink? link =
            await LockOtherTableAsync(planned, new TableLock(planned.Target.Id, TableLockMode.RowShare), run).ConfigureAwait(false);
        release?.Invoke();
        if (link is null || release is not null)
            return;
        link.CheckTargetOwner();
        if (link.Target.IsPartitioned)
        {
            foreach (IGrouping<ForeignKeyLink?, SqlValue[]> group in ByLeaf(link, rows, run.Context))
                await RequireAsync(group.Key ?? throw link.Missing(group.First(), run.Context), [.. group], run).ConfigureAwait(false);
            return;
        }

        HashSet<byte[]>? listed = rows.Count > 1 ? new(ByteOrder.Instance) : null;
        for (int next = 0; ListUnchecked(link, rows, ref next, listed, run) is { } some;)
        {
            List<Parent> missing = store.Tables!.IsOwn(link.Target)
                || (store.Snapshot.IsZero && store.Tables.KeepsWritersOutOf(link.Target.Id))
                ? await ReadAsync(some, run).ConfigureAwait(false)
                : link.IsToPrimaryKey && store.Snapshot.IsZero ? await LockNewestAsync(link, some, run).ConfigureAwait(false)
                : await LockVisibleAsync(link, some, run).ConfigureAwait(false);

            // At READ COMMITTED, a parent that was committed after the statement began also satisfies the constraint.
            if (missing.Count > 0 && !link.IsToPrimaryKey && store.Snapshot.IsZero && !store.Tables.IsOwn(link.Target))
            {
                missing = await LockVisibleAsync(link, missing, run.With(await store.LatestAsync(run.Cancellation).ConfigureAwait(false)))
                    .ConfigureAwait(false);
            }

            if (missing.Count > 0 && !store.Snapshot.IsZero)
                store.SnapshotCatalog.RequireRowsKept(link.Target);
            if (missing.Count > 0)
                throw link.Missing(missing[0].Child, run.Context);
        }
    }

    private static IEnumerable<IGrouping<ForeignKeyLink?, SqlValue[]>> ByLeaf(
        ForeignKeyLink link, IReadOnlyList<SqlValue[]> rows, EvaluationContext context) =>
        rows.Where(row => !link.NeedsNoParent(row)).GroupBy(row => link.FindLeaf(link.ToTarget(row, context)!));

    /// <summary>Lists the next batch of distinct parents that the transaction does not keep in place yet, or null at the end.</summary>
    private static List<Parent>? ListUnchecked(
        ForeignKeyLink link, IReadOnlyList<SqlValue[]> rows, ref int next, HashSet<byte[]>? listed, StatementRun run)
    {
        ClientTransaction transaction = run.Transaction.Transaction;
        List<Parent>? batch = null;

        // The transaction learns from its own write of the guard key that it has removed a parent. That write is made only while a
        // foreign key exists, so after its own DDL it relies on nothing that it has found earlier.
        bool remembers = run.Transaction.Schema is null;
        for (; next < rows.Count && batch?.Count != PlanNode.BatchRowsMax; next++)
        {
            if (link.ToTarget(rows[next], run.Context) is { } target && link.GuardKeyOf(target) is var guard
                && (!remembers || transaction.Rows.Find(guard).Moment.IsZero || transaction.Writes.MayContain(guard))
                && link.EntryKeyOf(target) is var key && listed?.Add(key) != false)
            {
                (batch ??= new(capacity: 1)).Add(new Parent(key, guard, rows[next]));
            }
        }

        return batch;
    }

    /// <summary>Returns the missing parents without locking, for a table that no other transaction can change.</summary>
    private static async ValueTask<List<Parent>> ReadAsync(List<Parent> parents, StatementRun run)
    {
        StoreView now = run.Transaction.At(run.Transaction.PrivateAt);
        byte[]?[] found = await now.GetManyAsync(KeysOf(parents), run.Cancellation).ConfigureAwait(false);
        return [.. parents.Where((_, i) => found[i] is null)];
    }

    private static async ValueTask<List<Parent>> LockNewestAsync(ForeignKeyLink link, List<Parent> parents, StatementRun run)
    {
        KeyToLock[] keys = new KeyToLock[parents.Count];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = new KeyToLock(link.Target, link.LockOf(parents[i].Key));
        RowLockResult[] results = await run.Transaction.Rows
            .LockAsync(keys, Timestamp.Max, knowsValues: true, stopsAtDuplicate: false, run.Cancellation).ConfigureAwait(false);
        List<Parent> missing = [];
        for (int i = 0; i < keys.Length; i++)
        {
            if (results[i].IsPresent)
                Keep(parents[i], parents[i].Key, results[i].Written, run.Transaction);
            else
                missing.Add(parents[i]);
        }

        return missing;
    }

    private static async ValueTask<List<Parent>> LockVisibleAsync(ForeignKeyLink link, IReadOnlyList<Parent> parents, StatementRun run)
    {
        // An index built after the snapshot has entries for later rows too. Those rows fail the check below.
        bool isYounger = link.IsIndexUnreadable && !run.Transaction.Snapshot.IsZero;
        StoreView source = isYounger ? await run.Transaction.LatestAsync(run.Cancellation).ConfigureAwait(false) : run.View;

        // SERIALIZABLE depends only on the existence of a parent, which its guard key stands for. A missing parent is an ordinary read.
        byte[]?[] entries = await source.WithoutValidation().GetManyAsync(KeysOf(parents), run.Cancellation).ConfigureAwait(false);
        if (source.ValidatesReads && Array.IndexOf(entries, null) >= 0)
            await source.GetManyAsync(KeysOf(parents.Where((_, i) => entries[i] is null)), run.Cancellation).ConfigureAwait(false);
        (Parent Parent, byte[]? Entry)[] found = [.. parents.Zip(entries).Where(static each => each.Second is not null)];
        byte[][] keys = Array.ConvertAll(found, each => link.RowKeyOf(each.Parent.Key, each.Entry!));

        // A transaction-wide snapshot fails after any update of the parent's keys, which only a comparison with its own version shows.
        byte[]?[] read = run.Transaction.Snapshot.IsZero ? new byte[]?[keys.Length]
            : link.IsToPrimaryKey ? Array.ConvertAll(found, static each => each.Entry)
            : await run.Transaction.At(run.View.ReadAt)
                .GetManyAsync(Array.ConvertAll(keys, static key => (ReadOnlyMemory<byte>)key), run.Cancellation).ConfigureAwait(false);
        LockedRow[] rows = await RowVersions
            .LockAsync([.. keys.Select((key, i) => new RowToLock(link.Target, key, read[i], s_keyShare))], run).ConfigureAwait(false);
        HashSet<Parent> kept = [];
        foreach (((Parent parent, _), LockedRow row) in found.Zip(rows))
        {
            if (isYounger && row.Written > run.Transaction.Snapshot)
                throw RowVersions.Conflict();
            if (row.Value is { } value && await new LargeValueReader(run, row.Written)
                .ReadAsync(link.Target, row.Key, value, link.Target.Storage.LargeValues.IsKey).ConfigureAwait(false) is var columns
                && link.ValuesOf(columns) is not null && UniqueKeys.IsSame(link.EntryKeyOf(columns), parent.Key))
            {
                Keep(parent, row.Key, row.Written, run.Transaction);
                kept.Add(parent);

                // Unlike the lock, this read outlasts a rollback to a savepoint.
                if (source.ValidatesReads)
                    run.Transaction.Transaction.KeepUnchanged(parent.Guard);
            }
            else if (!run.Transaction.Snapshot.IsZero)
            {
                throw RowVersions.Conflict();
            }
        }

        return [.. parents.Where(parent => !kept.Contains(parent))];
    }

    private static ReadOnlyMemory<byte>[] KeysOf(IEnumerable<Parent> parents) => [.. parents.Select(static parent => parent.Key)];

    private static void Keep(Parent parent, byte[] rowKey, Timestamp written, TransactionStore store)
    {
        // A parent that this transaction has written is validated anyway, so a concurrent delete already conflicts.
        if (store.Transaction.Writes.Contains(rowKey))
            return;
        store.Transaction.Rows.NoteReference(rowKey);

        // The claim on the guard key tells later statements that this parent is locked already.
        store.Transaction.Rows.ValidateFrom(parent.Guard, Timestamp.Later(written, store.Transaction.Start), evenUnwritten: false);
    }
}
