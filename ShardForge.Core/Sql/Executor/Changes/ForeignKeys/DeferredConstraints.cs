using System.Collections.Immutable;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes.ForeignKeys;

/// <summary>A transaction's deferred foreign key and unique checks, and its SET CONSTRAINTS state.</summary>
internal sealed class DeferredConstraints : IDeferredChecks
{
    private ImmutableDictionary<(long Table, int Key), bool> _chosen = [];
    private ImmutableList<ForeignKeyEvent> _events = [];
    private ImmutableList<KeyEvent> _keys = [];
    private bool? _allChosen;

    public int Count => _events.Count + _keys.Count;

    public Action SetSavepoint()
    {
        (ImmutableList<ForeignKeyEvent> events, ImmutableList<KeyEvent> keys) = (_events, _keys);
        (ImmutableDictionary<(long, int), bool> chosen, bool? allChosen) = (_chosen, _allChosen);
        return () => (_events, _keys, _chosen, _allChosen) = (events, keys, chosen, allChosen);
    }

    public void Add(IEnumerable<ForeignKeyEvent> events) => _events = _events.AddRange(events);

    public async ValueTask CheckOrDeferAsync(List<KeyEvent> events, StatementRun run)
    {
        List<KeyEvent> later = events.FindAll(IsDeferred);
        _keys = _keys.AddRange(later);
        await DeferredKeys.LockAsync(later, LockWait.SkipLocked, run).ConfigureAwait(false);
        await DeferredKeys.CheckAsync(events.FindAll(each => !IsDeferred(each)), run).ConfigureAwait(false);
    }

    /// <summary>Returns whether a pending check will read the table.</summary>
    public bool Concerns(long table) =>
        _events.Exists(each => each.Link.Table.Id == table || each.Link.Target.Id == table) || _keys.Exists(each => each.Table.Id == table);

    /// <summary>Returns whether a change to the table's own rows has a pending foreign key check.</summary>
    public bool HasEventsOf(long table) => _events.Exists(each => (each.IsParentEvent ? each.Link.Target : each.Link.Table).Id == table);

    public bool IsDeferred(ForeignKey key, long table) => IsDeferred(table, key.Id, key.Timing);

    private bool IsDeferred(KeyEvent each) => IsDeferred(each.Table.Id, each.Index.Id, each.Index.Timing);

    private bool IsDeferred(long table, int id, ConstraintTiming timing) => timing != ConstraintTiming.Immediate
        && (_chosen.TryGetValue((table, id), out bool chosen) ? chosen : _allChosen ?? timing == ConstraintTiming.Deferred);

    /// <summary>Runs SET CONSTRAINTS. Pending checks of constraints that become immediate run now.</summary>
    public ValueTask SetAsync(SetConstraints set, CatalogImage catalog, StatementRun run)
    {
        if (set.Names.Count == 0)
        {
            _chosen = [];
            _allChosen = set.AreDeferred;
        }

        foreach (ObjectName name in set.Names)
        {
            (long, int, ConstraintTiming)[] found = [.. Find(name, catalog, run.Context)];
            if (found.Length == 0)
                throw new SqlException(SqlState.UndefinedObject, $"constraint \"{name.Name}\" does not exist");
            foreach ((long table, int id, ConstraintTiming timing) in found)
            {
                if (timing == ConstraintTiming.Immediate && set.AreDeferred)
                    throw new SqlException(SqlState.WrongObjectType, $"constraint \"{name.Name}\" is not deferrable");
                _chosen = _chosen.SetItem((table, id), set.AreDeferred);
            }
        }

        return set.AreDeferred ? default : CompleteAsync(catalog, run, isCommit: false);
    }

    private static IEnumerable<(long, int, ConstraintTiming)> Find(ObjectName name, CatalogImage catalog, EvaluationContext context) =>
        catalog.Tables.Where(table => name.Schema is { } schema ? table.Schema == schema : context.SearchPath.Contains(table.Schema))
            .SelectMany(table => table.ForeignKeys.Where(key => key.Name == name.Name).Select(key => (table.Id, key.Id, key.Timing))
                .Concat(table.Indexes.Where(index => index.IsConstraint && index.Name == name.Name)
                    .Select(index => (table.Id, index.Id, index.Timing))));

    /// <summary>
    /// Runs the pending checks that are due. If a child row's reference has changed since its event, a later event covers it. If only its
    /// primary key has changed there is no later event, so the row is searched for by its referencing values.
    /// </summary>
    public async ValueTask CompleteAsync(CatalogImage catalog, StatementRun run, bool isCommit)
    {
        ForeignKeyEvent[] due = [.. _events.Where(each => isCommit || !IsDeferred(each.Link.Key, each.Link.Table.Id))];
        _events = isCommit ? [] : _events.FindAll(each => IsDeferred(each.Link.Key, each.Link.Table.Id));
        await DeferredKeys.CheckAsync([.. _keys.Where(each => (isCommit || !IsDeferred(each))
            && catalog.FindTable(each.Table.Id)?.Indexes.Any(index => index.Id == each.Index.Id) == true)], run).ConfigureAwait(false);
        _keys = isCommit ? [] : _keys.FindAll(IsDeferred);
        foreach (IGrouping<(ForeignKeyLink Link, bool IsOfTarget), ForeignKeyEvent> group
            in due.GroupBy(static each => (each.Link, each.IsParentEvent)))
        {
            // The constraint, or its table, may have been dropped in the same transaction.
            if (catalog.FindTable(group.Key.Link.Table.Id)?.ForeignKeys.Any(key => key.Id == group.Key.Link.Key.Id) != true)
                continue;
            if (group.Key.IsOfTarget)
            {
                await ForeignKeyQueue.RequireNoneAsync(group.Key.Link, group, run).ConfigureAwait(false);
                continue;
            }

            List<SqlValue[]> rows = [];
            foreach (ForeignKeyEvent each in group)
            {
                if (await IsThereAsync(each, run).ConfigureAwait(false)
                    || await ForeignKeyQueue.HasPeerAsync(each, run).ConfigureAwait(false))
                {
                    rows.Add(each.Row);
                }
            }

            await ParentRows.RequireAsync(group.Key.Link, rows, run).ConfigureAwait(false);
        }
    }

    private static async ValueTask<bool> IsThereAsync(ForeignKeyEvent each, StatementRun run)
    {
        TableStorage storage = each.Link.Table.Storage;
        byte[] key = storage.KeyOf(each.Row);
        byte[]?[] found = await run.Store.GetManyAsync([key], run.Cancellation).ConfigureAwait(false);
        return found[0] is { } value && each.Link.HasSameValues(storage.Read(key, value), each.Row);
    }
}
