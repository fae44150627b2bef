using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Session;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes.References;

/// <summary>A change of a row that a foreign key has something to say about.</summary>
/// <remarks><paramref name="Row"/>: the new row that refers to another, or the old one that was referred to.
/// <paramref name="Replacement"/>: what has taken the place of the latter; null: it was deleted.</remarks>
internal readonly record struct ReferenceEvent(ReferenceLink Link, bool IsOfTarget, SqlValue[] Row, SqlValue[]? Replacement);

/// <summary>Enforces foreign keys for one statement: it gathers what happens to rows, and looks at it when the statement has done
/// everything.</summary>
/// <remarks><code>
/// a row refers to another        the other one must be there, and stay until the commit
/// a row is gone, or its key      those that refer to it go as well, or change, or are in the way; and no new one may come until the commit
/// </code>
/// What cascades is a statement of its own with this queue, so its changes are the next round. Two transactions, one that refers to a row
/// and one that deletes it, have each read what the other writes: the later commit fails (R16).</remarks>
internal sealed class ReferenceQueue(CatalogImage catalog, DeferredReferences deferred)
{
    private List<ReferenceEvent> _events = [];
    private List<KeyEvent>? _keys;

    /// <summary>For a statement that begins and ends within this one.</summary>
    public ReferenceQueue CreateInner() => new(catalog, deferred);

    public void NoteInsert(Table table, SqlValue[] row)
    {
        foreach (TableIndex index in catalog.GetReferences(table).Deferrable)
            (_keys ??= []).Add(new KeyEvent(table, index, row));
        foreach (ReferenceLink link in catalog.GetReferences(table).Outgoing)
            _events.Add(new ReferenceEvent(link, IsOfTarget: false, row, null));
    }

    public void NoteDelete(Table table, SqlValue[] row, IRowStore store)
    {
        TableReferences references = catalog.GetReferences(table);
        foreach (TableIndex index in references.Guarded)
            store.Put(table.Storage.GuardKeyOf(index, row), null);
        foreach (ReferenceLink link in references.Incoming)
            _events.Add(new ReferenceEvent(link, IsOfTarget: true, row, null));
    }

    public void NoteUpdate(Table table, SqlValue[] old, SqlValue[] row, IRowStore store)
    {
        TableReferences references = catalog.GetReferences(table);
        foreach (TableIndex index in references.Deferrable)
        {
            if (!table.Storage.GuardKeyOf(index, old).AsSpan().SequenceEqual(table.Storage.GuardKeyOf(index, row)))
                (_keys ??= []).Add(new KeyEvent(table, index, row));
        }

        foreach (TableIndex index in references.Guarded)
        {
            byte[] guard = table.Storage.GuardKeyOf(index, old);
            if (!guard.AsSpan().SequenceEqual(table.Storage.GuardKeyOf(index, row)))
                store.Put(guard, null);
        }

        foreach (ReferenceLink link in references.Incoming)
        {
            if (!link.GuardKeyOf(old).AsSpan().SequenceEqual(link.GuardKeyOf(row)))
                _events.Add(new ReferenceEvent(link, IsOfTarget: true, old, row));
        }

        foreach (ReferenceLink link in references.Outgoing)
        {
            if (!link.HasSameValues(old, row))
                _events.Add(new ReferenceEvent(link, IsOfTarget: false, row, null));
        }
    }

    /// <summary>Looks at everything that has happened, and at what comes of it.</summary>
    /// <exception cref="Language.SqlException">23503: a row would refer to none.</exception>
    public async ValueTask CompleteAsync(StatementRun run)
    {
        while (_events.Count > 0)
        {
            List<ReferenceEvent> events = _events;
            _events = [];
            foreach (IGrouping<(ReferenceLink, bool), ReferenceEvent> group in events.GroupBy(static each => (each.Link, each.IsOfTarget)))
                await LookAtAsync(group.Key.Item1, [.. group], run).ConfigureAwait(false);
        }

        if (_keys is not { } keys)
            return;
        _keys = null;
        foreach (KeyEvent each in keys)
            await deferred.CheckOrDeferAsync(each, run).ConfigureAwait(false);
    }

    private ValueTask LookAtAsync(ReferenceLink link, IReadOnlyList<ReferenceEvent> events, StatementRun run)
    {
        if (!events[0].IsOfTarget)
        {
            if (!deferred.IsDeferred(link.Key, link.Table.Id))
                return RequireTargetsAsync(link, [.. events.Select(static each => each.Row)], run);
            deferred.Add(events);
            return default;
        }

        return FollowAsync(link, events, run);
    }

    // ---- rows that refer to others

    public static async ValueTask RequireTargetsAsync(ReferenceLink link, IReadOnlyList<SqlValue[]> rows, StatementRun run)
    {
        Dictionary<byte[], SqlValue[]> wanted = new(ByteOrder.Instance);
        List<ReadOnlyMemory<byte>> asked = [];
        List<byte[]> guards = [];
        foreach (SqlValue[] row in rows)
        {
            if (link.IsMixed(row))
                throw link.Mixed();
            if (link.ToTarget(row, run.Context) is not { } target)
                continue;
            byte[] key = link.EntryKeyOf(target);
            if (!wanted.TryAdd(key, row))
                continue;
            asked.Add(key);
            guards.Add(link.GuardKeyOf(target));

            // Who does not know of the foreign key yet deletes the row without its guard.
            if (run.Store is TransactionStore store && store.HasReplacedEpoch(link.Target))
                store.KeepUnchanged(key);
        }

        if (asked.Count == 0)
            return;
        link.CheckTargetOwner();
        await GuardLocks.TakeAsync(guards, isShared: true, run).ConfigureAwait(false);
        guards.ForEach(run.Store.KeepUnchanged);
        byte[]?[] found = await run.Store.GetManyAsync(asked, run.Cancellation).ConfigureAwait(false);
        int missing = Array.IndexOf(found, null);
        if (missing >= 0)
            throw link.Missing(wanted[asked[missing].ToArray()], run.Context);
    }

    /// <summary>Whether any row refers to what that of the event did.</summary>
    public static async ValueTask<bool> HasPeerAsync(ReferenceEvent each, StatementRun run) =>
        each.Link.PlanSearch(each.Row, run.Context) is var (plan, values) && await RunAsync(plan, values, run).ConfigureAwait(false) > 0;

    // ---- rows that are referred to

    private async ValueTask FollowAsync(ReferenceLink link, IReadOnlyList<ReferenceEvent> events, StatementRun run)
    {
        if (run.Store.LocksRows)
            await GuardLocks.TakeAsync([.. events.Select(each => link.GuardKeyOf(each.Row))], isShared: false, run).ConfigureAwait(false);
        List<ReferenceEvent> later = [];
        StatementRun? asOwner = null;
        foreach (ReferenceEvent each in events)
        {
            bool isDelete = each.Replacement is null;
            ReferentialAction action = isDelete ? link.Key.OnDelete : link.Key.OnUpdate;
            if (action == ReferentialAction.NoAction && deferred.IsDeferred(link.Key, link.Table.Id))
                later.Add(each);
            else if (action is ReferentialAction.NoAction or ReferentialAction.Restrict)
                await RequireNoneAsync(each, action, run).ConfigureAwait(false);
            else if (link.ValuesOf(each.Row) is { } values)
            {
                run.Store.KeepUnchanged(link.RangeOf(values));
                SqlValue[] after = isDelete ? [] : link.AllValuesOf(each.Replacement!);
                asOwner ??= run.With(link.AsOwner(run.Context));
                await RunAsync(link.PlanAction(action, isDelete, run.Context), [.. values, .. after], asOwner).ConfigureAwait(false);

                // The default may be the very value that is gone.
                if (action == ReferentialAction.SetDefault)
                    await RequireNoneAsync(each, ReferentialAction.NoAction, run).ConfigureAwait(false);
            }
        }

        deferred.Add(later);
    }

    /// <summary>Nothing may refer to the old row, unless another one has its values by now.</summary>
    public static async ValueTask RequireNoneAsync(ReferenceEvent each, ReferentialAction action, StatementRun run)
    {
        ReferenceLink link = each.Link;
        if (link.ValuesOf(each.Row) is not { } values)
            return;
        run.Store.KeepUnchanged(link.RangeOf(values));
        StatementPlan plan = link.PlanAction(action, isDelete: true, run.Context);
        if (await RunAsync(plan, values, run).ConfigureAwait(false) == 0)
            return;
        byte[]?[] others = action == ReferentialAction.Restrict
            ? [null] : await run.Store.GetManyAsync([link.EntryKeyOf(each.Row)], run.Cancellation).ConfigureAwait(false);
        if (others[0] is null)
            throw link.StillReferenced(each.Row, run.Context);
    }

    private static async ValueTask<int> RunAsync(StatementPlan plan, SqlValue[] parameters, StatementRun run)
    {
        if (plan.Targets.Count > 0 && run.Store is TransactionStore store)
            await store.Writer(run.Context.Server!.Session).EnterAsync(plan.Targets, run.Cancellation).ConfigureAwait(false);
        StatementRun inner = run.ForAnother(plan, parameters);
        await using ConfiguredAsyncDisposable ending = inner.ConfigureAwait(false);
        int count = 0;
        await foreach (List<SqlValue[]> rows in plan.Rows.Node.RunAsync(inner, new SqlValue[plan.Width]).ConfigureAwait(false))
            count += rows.Count;
        return count;
    }
}
