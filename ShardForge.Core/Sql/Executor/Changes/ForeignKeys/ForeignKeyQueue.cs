using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Changes.Triggers;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes.ForeignKeys;

/// <summary>A row change that needs a foreign key check or a referential action.</summary>
/// <remarks>
/// <paramref name="Row"/> is the new child row or the old parent row. <paramref name="Replacement"/> is the parent's new version, or null
/// if the parent was deleted.
/// </remarks>
internal readonly record struct ForeignKeyEvent(ForeignKeyLink Link, bool IsParentEvent, SqlValue[] Row, SqlValue[]? Replacement);

/// <summary>Enforces foreign keys for one statement. Collects the row changes, and processes them at the end of the statement.</summary>
/// <remarks><code>
/// a child is written                      the parent must exist, and remain until the commit
/// a parent is deleted or its key changes  its children are deleted or updated, or cause an error; no new child may appear before commit
/// </code>
/// A cascade runs as its own statement with this queue, so its changes form the next round. A child locks its parent FOR KEY SHARE, which
/// blocks a delete of the parent. Nothing else is needed, because a transaction that has lost a lock cannot commit (R50).
/// </remarks>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Design", "CA1001", Justification = "The statement's run calls Discard when it ends.")]
internal sealed class ForeignKeyQueue(CatalogImage catalog, DeferredConstraints deferred) : IRowObserver
{
    private CatalogImage _catalog = catalog;
    private List<ForeignKeyEvent> _events = [];
    private List<KeyEvent>? _keys;
    private SpilledEvents? _spilled;
    private long _spilledCount;
    private TriggerQueue? _triggers;
    private bool _hasChangedRows;       // by a referential action of the present round
    private HashSet<ForeignKeyLink>? _actors;       // the keys whose actions have changed rows in any round

    /// <summary>The AFTER triggers, which fire between the foreign key events.</summary>
    public TriggerQueue Triggers => _triggers ??= new TriggerQueue();

    public bool HasTriggers => _triggers is not null;

    /// <summary>The number of events that wait for the next round.</summary>
    public long Position => _spilledCount + _events.Count;

    /// <summary>Creates the queue for a statement that runs inside this statement, as in a function body.</summary>
    public ForeignKeyQueue CreateInner(CatalogImage planned) => new(planned, deferred);

    /// <summary>
    /// The new versions of the rows that are being deleted because they move to another partition, by their old keys. For a foreign key
    /// that references the partitioned table, that is an update.
    /// </summary>
    public IReadOnlyDictionary<byte[], SqlValue[]>? MovedRows { get; set; }

    public void NoteInsert(Table table, SqlValue[] row, TransactionStore store)
    {
        bool isChecked = BeginRow(store);
        foreach (TableIndex index in _catalog.GetReferences(table).KeysToCheck(isChecked))
            (_keys ??= []).Add(new KeyEvent(table, index, row));
        foreach (ForeignKeyLink link in isChecked ? _catalog.GetReferences(table).Outgoing : [])
            Add(new ForeignKeyEvent(link, IsParentEvent: false, row, null));
    }

    public void NoteDelete(Table table, SqlValue[] row, TransactionStore store)
    {
        TableForeignKeys references = _catalog.GetReferences(table);
        foreach (TableIndex index in references.Guarded)
        {
            if (MayBeReferenced(table, index, row))
                store.WriteDerived(table.Storage.GuardKeyOf(index, row), null);
        }
        foreach (ForeignKeyLink link in BeginRow(store) ? references.Incoming : [])
        {
            SqlValue[]? moved = link.Key.ReferencedTable == table.Id ? null : MovedRows?.GetValueOrDefault(table.Storage.KeyOf(row));
            Add(new ForeignKeyEvent(link, IsParentEvent: true, row, moved));
        }
    }

    public void NoteUpdate(Table table, SqlValue[] old, SqlValue[] row, TransactionStore store)
    {
        TableForeignKeys references = _catalog.GetReferences(table);
        bool isChecked = BeginRow(store);
        foreach (TableIndex index in references.KeysToCheck(isChecked))
        {
            bool isKept = index.IsExclusion
                ? table.Storage.InvertedOf(index)!.IsUntouched(old, row)
                    && UniqueKeys.IsSame(table.Storage.KeyOf(old), table.Storage.KeyOf(row))
                : table.Storage.LayoutOf(index).HasSameColumns(old, row);
            if (!isKept)
                (_keys ??= []).Add(new KeyEvent(table, index, row));
        }

        foreach (TableIndex index in references.Guarded)
        {
            if (!table.Storage.LayoutOf(index).HasSameColumns(old, row) && MayBeReferenced(table, index, old))
                store.WriteDerived(table.Storage.GuardKeyOf(index, old), null);
        }

        if (!isChecked)
            return;
        foreach (ForeignKeyLink link in references.Incoming)
        {
            // 1.0 is the same key as 1.00, but the action still runs, so that a cascade gives the children the new form.
            if (link.Key.OnUpdate == ReferentialAction.NoAction
                ? !link.HasSameTargetValues(old, row) : !link.HasIdenticalTargetValues(old, row))
                Add(new ForeignKeyEvent(link, IsParentEvent: true, old, row));
        }

        foreach (ForeignKeyLink link in references.Outgoing)
        {
            if (!link.HasSameValues(old, row) && !link.NeedsNoParent(row))
                Add(new ForeignKeyEvent(link, IsParentEvent: false, row, null));
        }
    }

    /// <returns>Whether the session checks constraints.</returns>
    private bool BeginRow(TransactionStore store)
    {
        _triggers?.RowStarts?.Add(Position);
        return store.Session?.Settings.View.IsReplica != true;
    }

    private void Add(ForeignKeyEvent added)
    {
        if (added.IsParentEvent ? added.Link.ChecksParents : added.Link.ChecksChildren)
            _events.Add(added);
    }

    // All rows with a NULL there would share one guard key, and their writers would get in each other's way.
    private static bool MayBeReferenced(Table table, TableIndex index, SqlValue[] row) =>
        !Array.Exists(table.Storage.LayoutOf(index).Ordinals, ordinal => row[ordinal].IsNull);

    /// <summary>Frees the spilled changes of a statement that has failed.</summary>
    public void Discard()
    {
        _triggers?.Dispose();
        _spilled?.Dispose();
        _spilled = null;
    }

    /// <summary>Moves the queued changes out of memory if they are many. Call this between two batches.</summary>
    public void SpillIfLarge(StatementRun run)
    {
        if (_events.Count < SpilledEvents.ChunkMin)
            return;
        (_spilled ??= new SpilledEvents(run)).Add(_events);
        _spilledCount += _events.Count;
        _events = [];
    }

    /// <summary>Processes all queued changes, and the changes that their referential actions cause.</summary>
    /// <exception cref="SqlException">23503: a row would reference a parent that does not exist.</exception>
    public async ValueTask CompleteAsync(StatementRun run)
    {
        StatementRun? checking = null;
        while (Position > 0 || _triggers?.HasEvents == true)
        {
            // The checks see all that the statement has written.
            checking ??= Position == 0 ? null : run.View.IsFrozen ? run.With(run.View.Thaw()) : run;
            using SpilledEvents? spilled = _spilled;
            List<ForeignKeyEvent> last = _events;
            (_events, _spilled, _spilledCount, _hasChangedRows) = ([], null, 0, false);
            if (_triggers?.HasEvents == true)
            {
                await _triggers.FireAsync(spilled?.Read().SelectMany(static some => some).Concat(last) ?? last, checking, this, run)
                    .ConfigureAwait(false);
                continue;
            }

            foreach (List<ForeignKeyEvent> events in spilled?.Read() ?? [])
                await ProcessAsync(events, checking!).ConfigureAwait(false);
            await ProcessAsync(last, checking!).ConfigureAwait(false);
        }

        if (_keys is not { } keys)
            return;
        _keys = null;
        await deferred.CheckOrDeferAsync(keys, checking ?? run).ConfigureAwait(false);
    }

    public async ValueTask ProcessAsync(List<ForeignKeyEvent> events, StatementRun run)
    {
        // Referential actions may write many rows.
        if (run.Transaction.Transaction is { IsStagingDue: true } or { IsShortOfMemory: true })
            await run.Transaction.TryStageAsync(run.Cancellation).ConfigureAwait(false);

        // Slots show the order of the actions: all those of one parent come before those of the next.
        if (_catalog.Defined.Publications.Count > 0 && events.Where(ChangesChildren).Select(static each => each.Link).Distinct()
            .Where(link => TransactionJournal.IsPublished(_catalog, link.Table)).Skip(1).Any())
        {
            foreach (ForeignKeyEvent each in events.Where(static each => each.IsParentEvent))
                await ProcessAsync(each.Link, [each], run).ConfigureAwait(false);
            events = events.FindAll(static each => !each.IsParentEvent);
        }

        // The actions come first, because they may correct the references that are checked.
        if (!AreGrouped(events))
        {
            events = [.. events.GroupBy(static each => (each.Link, each.IsParentEvent)).OrderBy(static group => !group.Key.IsParentEvent)
                .SelectMany(static group => group)];
        }

        for (int first = 0, end = 1; first < events.Count; first = end++)
        {
            while (end < events.Count && AreOfOneGroup(events[first], events[end]))
                end++;
            await ProcessAsync(events[first].Link, events.Count == end - first ? events : events[first..end], run).ConfigureAwait(false);
        }
    }

    private static bool AreOfOneGroup(ForeignKeyEvent left, ForeignKeyEvent right) =>
        left.Link == right.Link && left.IsParentEvent == right.IsParentEvent;

    // The events of one row are in their order already, and so are those of one foreign key.
    private static bool AreGrouped(List<ForeignKeyEvent> events)
    {
        for (int i = 1; i < events.Count; i++)
        {
            for (int earlier = AreOfOneGroup(events[i - 1], events[i]) ? i : 0; earlier < i; earlier++)
            {
                if (AreOfOneGroup(events[earlier], events[i]) || (events[i].IsParentEvent && !events[earlier].IsParentEvent))
                    return false;
            }
        }

        return true;
    }

    private ValueTask ProcessAsync(ForeignKeyLink link, List<ForeignKeyEvent> events, StatementRun run)
    {
        if (!events[0].IsParentEvent)
        {
            if (!deferred.IsDeferred(link.Key, link.Table.Id))
            {
                // A trigger or a referential action may have changed or deleted the rows since. Of two actions on one table, the
                // second may have replaced what the first has written.
                return _triggers is not null || _hasChangedRows || CountActorsOn(link.Table) > 1
                    ? DeferredConstraints.RequireParentsAsync(link, events, run)
                    : ParentRows.RequireAsync(link, events.ConvertAll(static each => each.Row), run);
            }

            deferred.Add(events);
            return default;
        }

        return ApplyActionsAsync(link, events, run);
    }

    // ---- children

    private int CountActorsOn(Table table) => _actors?.Count(each => each.Table.Id == table.Id) ?? 0;

    /// <summary>Returns whether any child row has the same referencing values as the event's row.</summary>
    public static async ValueTask<bool> HasPeerAsync(ForeignKeyEvent each, StatementRun run) =>
        each.Link.PlanSearch(each.Row, run.Context) is var (plan, values) && await RunAsync(plan, values, run).ConfigureAwait(false) > 0;

    // ---- parents

    private static bool ChangesChildren(ForeignKeyEvent each) =>
        each.IsParentEvent && (each.Replacement is null ? each.Link.Key.OnDelete : each.Link.Key.OnUpdate) >= ReferentialAction.Cascade;

    private async ValueTask ApplyActionsAsync(ForeignKeyLink planned, IReadOnlyList<ForeignKeyEvent> events, StatementRun run)
    {
        ReferentialAction ActionOf(ForeignKeyEvent each) => each.Replacement is null ? planned.Key.OnDelete : planned.Key.OnUpdate;
        ILookup<bool, ForeignKeyEvent> byTime = events.Where(each => planned.ValuesOf(each.Row) is not null)
            .ToLookup(each => ActionOf(each) == ReferentialAction.NoAction && deferred.IsDeferred(planned.Key, planned.Table.Id));
        deferred.Add(byTime[true]);
        bool changesRows = byTime[false].Any(each => ActionOf(each) >= ReferentialAction.Cascade);
        if (!byTime[false].Any() || await BeginAsync(planned, changesRows, run).ConfigureAwait(false) is not var (link, latest))
            return;

        // While the statement waited for the table lock, DDL may have added foreign keys that reference the child table.
        _catalog = run.Transaction.Catalog ?? _catalog;
        _hasChangedRows |= changesRows;
        if (changesRows)
            (_actors ??= []).Add(planned);
        foreach (ForeignKeyEvent each in byTime[false])
        {
            ReferentialAction action = ActionOf(each);
            if (action >= ReferentialAction.Cascade)
            {
                SqlValue[] after = each.Replacement is null ? [] : link.AllValuesOf(each.Replacement);
                await RunAsync(link.PlanAction(action, isDelete: each.Replacement is null, run.Context),
                    [.. link.AllValuesOf(each.Row), .. after], latest).ConfigureAwait(false);
            }

            // SET DEFAULT needs the check too, because the default may be the very value that was removed.
            if (action is ReferentialAction.NoAction or ReferentialAction.Restrict or ReferentialAction.SetDefault)
                await RequireNoneAsync(link, each.Row, action == ReferentialAction.Restrict, latest).ConfigureAwait(false);
        }
    }

    /// <summary>Runs a deferred NO ACTION check.</summary>
    public static async ValueTask RequireNoneAsync(ForeignKeyLink planned, IEnumerable<ForeignKeyEvent> events, StatementRun run)
    {
        if (await BeginAsync(planned, changesRows: false, run).ConfigureAwait(false) is not var (link, latest))
            return;
        foreach (ForeignKeyEvent each in events)
            await RequireNoneAsync(link, each.Row, isRestrict: false, latest).ConfigureAwait(false);
    }

    /// <summary>
    /// Locks the child table, and takes a new snapshot that includes every transaction which locked the parents before this transaction
    /// did.
    /// </summary>
    private static async ValueTask<(ForeignKeyLink Link, StatementRun Latest)?> BeginAsync(
        ForeignKeyLink planned, bool changesRows, StatementRun run)
    {
        TableLock wanted = new(planned.Table.Id, changesRows ? TableLockMode.RowExclusive : TableLockMode.RowShare);
        return await ParentRows.LockOtherTableAsync(planned, wanted, run).ConfigureAwait(false) is not { } link ? null
            : (link, run.With(await run.Transaction.LatestAsync(run.Cancellation).ConfigureAwait(false))
                .With(link.AsOwner(run.Context) with { IsReferentialAction = true }));
    }

    /// <summary>
    /// Fails if any child references the old parent. Except with RESTRICT, children are allowed if another parent now has the same values.
    /// </summary>
    private static async ValueTask RequireNoneAsync(ForeignKeyLink link, SqlValue[] parent, bool isRestrict, StatementRun latest)
    {
        bool isReplaced = !isRestrict
            && (await latest.Store.GetManyAsync([link.EntryKeyOf(parent)], latest.Cancellation).ConfigureAwait(false))[0] is not null;
        if (!isReplaced && await RunAsync(link.PlanAction(ReferentialAction.NoAction, isDelete: true, latest.Context),
            link.AllValuesOf(parent), latest).ConfigureAwait(false) > 0)
        {
            throw link.StillReferenced(parent, latest.Context);
        }
    }

    private static async ValueTask<int> RunAsync(IRunnablePlan plan, SqlValue[] parameters, StatementRun run)
    {
        if (plan.Writes)
            await run.Transaction.Tables!.TakeAsync(plan, run.Cancellation).ConfigureAwait(false);
        StatementRun inner = run.ForAnother(plan, parameters);
        await using ConfiguredAsyncDisposable ending = inner.ConfigureAwait(false);
        int count = 0;
        await foreach (List<SqlValue[]> rows in plan.Node.RunAsync(inner, new SqlValue[plan.Width]).ConfigureAwait(false))
            count += rows.Count;
        return count;
    }
}
