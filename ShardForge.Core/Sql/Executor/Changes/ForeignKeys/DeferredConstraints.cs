using System.Collections.Immutable;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Changes.Triggers;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes.ForeignKeys;

/// <summary>A transaction's deferred foreign key and unique checks and constraint triggers, and its SET CONSTRAINTS state.</summary>
internal sealed class DeferredConstraints : IDeferredChecks
{
    private const int RereadRowsMax = 256;

    private ImmutableDictionary<(long Table, int Key), bool> _chosen = [];
    private ImmutableList<Pending> _events = [];
    private ImmutableList<KeyEvent> _keys = [];

    // The events of exclusion constraints, which the commit checks once more.
    private ImmutableList<KeyEvent> _guarded = [];
    private bool? _allChosen;
    private (State State, Action Undo) _saved;

    private readonly record struct State(ImmutableList<Pending> Events, ImmutableList<KeyEvent> Keys, ImmutableList<KeyEvent> Guarded,
        ImmutableDictionary<(long Table, int Key), bool> Chosen, bool? AllChosen);

    /// <summary>A foreign key check, or a constraint trigger if <paramref name="Trigger"/> is set.</summary>
    private readonly record struct Pending(
        ForeignKeyEvent Check, BoundTrigger? Trigger = null, SqlValue[]? Old = null, SqlValue[]? New = null)
    {
        public long Table => Trigger?.Relation ?? (Check.IsParentEvent ? Check.Link.Target : Check.Link.Table).Id;
    }

    public int Count => _events.Count + _keys.Count + _guarded.Count + Firing.Count;

    /// <summary>For each queue whose triggers are firing, the test whether it still has events of a table.</summary>
    public List<Func<long, bool>> Firing { get; } = [];

    // Most statements set a savepoint and defer nothing, so they share one action.
    public Action SetSavepoint()
    {
        State now = new(_events, _keys, _guarded, _chosen, _allChosen);
        if (_saved.State != now)
            _saved = (now, RestoreTo(now));
        return _saved.Undo;
    }

    private Action RestoreTo(State earlier) => () => (_events, _keys, _guarded, _chosen, _allChosen) = earlier;

    public void Add(IEnumerable<ForeignKeyEvent> events) => _events = _events.AddRange(events.Select(static each => new Pending(each)));

    /// <returns>False if the trigger has to fire now.</returns>
    public bool TryDefer(AfterEvent each)
    {
        if (!IsDeferred(each.Trigger))
            return false;
        _events = _events.Add(new Pending(default, each.Trigger, each.Old, each.New));
        return true;
    }

    public async ValueTask CheckOrDeferAsync(List<KeyEvent> events, StatementRun run)
    {
        await ExclusionChecks.ClaimAsync(events, run).ConfigureAwait(false);
        List<KeyEvent> later = events.FindAll(IsDeferred);
        _keys = _keys.AddRange(later);
        _guarded = _guarded.AddRange(events.Where(static each => each.Index.IsExclusion));
        await DeferredKeys.LockAsync(later, LockWait.SkipLocked, run).ConfigureAwait(false);
        await DeferredKeys.CheckAsync(events.FindAll(each => !IsDeferred(each)), run).ConfigureAwait(false);
    }

    /// <summary>Returns whether a change to the table's own rows has a pending check, which keeps DDL off the table.</summary>
    /// <remarks>PostgreSQL queues a unique check only for a duplicate, so the other unique checks are completed here.</remarks>
    public async ValueTask<bool> HasEventsOfAsync(long table, CatalogImage catalog, StatementRun run)
    {
        if (_events.Exists(each => each.Table == table) || Firing.Exists(hasEvents => hasEvents(table)))
            return true;
        try
        {
            await DeferredKeys.CheckAsync([.. Refresh(_keys.Where(each => each.Table.Id == table), catalog)], run).ConfigureAwait(false);
            await ExclusionChecks.GuardAsync(Refresh(_guarded.Where(each => each.Table.Id == table), catalog), run).ConfigureAwait(false);
        }
        catch (SqlException error) when (error.SqlState is SqlState.UniqueViolation or SqlState.ExclusionViolation)
        {
            return true;
        }

        _keys = _keys.RemoveAll(each => each.Table.Id == table);
        _guarded = _guarded.RemoveAll(each => each.Table.Id == table);
        return false;
    }

    /// <summary>Leaves out the checks of dropped constraints, and points the others at their index, which REINDEX may have moved.</summary>
    private static IEnumerable<KeyEvent> Refresh(IEnumerable<KeyEvent> events, CatalogImage catalog)
    {
        foreach (KeyEvent each in events)
        {
            if (catalog.FindTable(each.Table.Id) is { } now && now.Indexes.FirstOrDefault(index => index.Id == each.Index.Id) is { } kept)
                yield return HasSameColumns(each.Table, now) ? each with { Table = now, Index = kept } : each;
        }
    }

    /// <returns>The foreign key as it is after the transaction's own DDL, or null if it was dropped.</returns>
    private static ForeignKeyLink? Refresh(ForeignKeyLink link, bool isParentEvent, CatalogImage catalog, StatementRun run) =>
        catalog.FindTable(link.Table.Id) is not { } children
            || Array.Find(catalog.GetReferences(children).Outgoing, each => each.Key.Id == link.Key.Id) is not { } now ? null
        : run.Transaction.Schema is not null && link.Target.Id == now.Target.Id
            && HasSameColumns(isParentEvent ? link.Target : link.Table, isParentEvent ? now.Target : now.Table) ? now : link;

    private static bool HasSameColumns(Table then, Table now) => ReferenceEquals(then, now)
        || then.Columns.Select(static column => column.Id).SequenceEqual(now.Columns.Select(static column => column.Id));

    public bool IsDeferred(ForeignKey key, long table) => IsDeferred(table, key.Id, key.Timing);

    private bool IsDeferred(Pending each) =>
        each.Trigger is { } trigger ? IsDeferred(trigger) : IsDeferred(each.Check.Link.Key, each.Check.Link.Table.Id);

    private bool IsDeferred(BoundTrigger trigger) => IsDeferred(trigger.Relation, NumberOf(trigger.Definition), trigger.Definition.Timing);

    // The ids of a table's own constraints are positive.
    private static int NumberOf(Trigger trigger) => -(int)trigger.Id;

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
            // Only the first schema of the search path that has the name counts.
            (long, int, ConstraintTiming)[] found = (name.Schema is { } schema ? [schema] : run.Context.CurrentPath)
                .Select(each => Find(name, each, catalog).ToArray()).FirstOrDefault(static some => some.Length > 0)
                ?? throw new SqlException(SqlState.UndefinedObject, $"constraint \"{name.Name}\" does not exist");
            foreach ((long table, int id, ConstraintTiming timing) in found)
            {
                if (timing == ConstraintTiming.Immediate && set.AreDeferred)
                    throw new SqlException(SqlState.WrongObjectType, $"constraint \"{name.Name}\" is not deferrable");
                _chosen = _chosen.SetItems(WithCopies(catalog, table, id).Select(each => KeyValuePair.Create(each, set.AreDeferred)));
            }
        }

        return set.AreDeferred ? default : CompleteAsync(catalog, run, isCommit: false);
    }

    /// <summary>Returns a constraint with its copies in the table's partitions, which may have other names.</summary>
    private static IEnumerable<(long Table, int Key)> WithCopies(CatalogImage catalog, long root, int id)
    {
        yield return (root, id);
        HashSet<long> oids = [];
        foreach (Table table in catalog.TreeOf(catalog.GetTable(root)))
        {
            foreach ((int own, long oid, long parent) in table.ForeignKeys.Select(static key => (key.Id, key.Oid, key.Parent))
                .Concat(table.Indexes.Select(static index => (index.Id, index.Oid, index.Parent)))
                .Concat((catalog.FindRules(table.Id)?.Triggers ?? []).Select(static each => (NumberOf(each), -each.Id, -each.Parent))))
            {
                if ((table.Id == root ? own == id : oids.Contains(parent)) && oids.Add(oid))
                    yield return (table.Id, own);
            }
        }
    }

    private static IEnumerable<(long, int, ConstraintTiming)> Find(ObjectName name, string schema, CatalogImage catalog) =>
        catalog.Links.Named(name.Name).Select(catalog.FindTable).OfType<Table>().Where(table => table.Schema == schema)
            .SelectMany(table => table.ForeignKeys.Where(key => key.Name == name.Name).Select(key => (table.Id, key.Id, key.Timing))
                .Concat(table.Indexes.Where(index => index.IsConstraint && index.Name == name.Name)
                    .Select(index => (table.Id, index.Id, index.Timing)))
                .Concat((catalog.FindRules(table.Id)?.Triggers ?? []).Where(trigger => trigger.Constraint > 0 && trigger.Name == name.Name)
                    .Select(trigger => (table.Id, NumberOf(trigger), trigger.Timing))));

    /// <summary>Runs the pending checks and triggers that are due, in their order, and then those that the triggers add.</summary>
    public async ValueTask CompleteAsync(CatalogImage catalog, StatementRun run, bool isCommit)
    {
        for (bool hasFired = true; hasFired;)
        {
            ImmutableList<Pending> due = isCommit ? _events : _events.RemoveAll(IsDeferred);
            _events = isCommit ? [] : _events.FindAll(IsDeferred);
            KeyEvent[] keys = [.. Refresh(_keys.Where(each => isCommit || !IsDeferred(each)), catalog)];
            _keys = isCommit ? [] : _keys.FindAll(IsDeferred);
            await DeferredKeys.CheckAsync(keys, run).ConfigureAwait(false);
            hasFired = await RunAsync(due, catalog, run).ConfigureAwait(false);
            catalog = run.Transaction.Catalog ?? catalog;
        }

        // This comes last, so that no check or trigger waits while the guards are locked.
        if (!isCommit || _guarded.IsEmpty)
            return;
        await ExclusionChecks.GuardAsync(Refresh(_guarded, catalog), run).ConfigureAwait(false);
        _guarded = [];
    }

    /// <returns>Whether there was a trigger, which may have added events.</returns>
    private async ValueTask<bool> RunAsync(ImmutableList<Pending> due, CatalogImage catalog, StatementRun run)
    {
        Dictionary<BoundTrigger, BoundTrigger?> current = [];
        List<ForeignKeyEvent> checks = [];
        int position = 0;
        Firing.Add(table => due.Skip(position).Any(each => each.Table == table));
        try
        {
            foreach ((int index, Pending each) in due.Index())
            {
                position = index;
                if (each.Trigger is not { } queued)
                {
                    checks.Add(each.Check);
                    continue;
                }

                await CheckAsync(checks, catalog, run).ConfigureAwait(false);
                checks.Clear();
                await run.YieldIfDue();
                if ((current.TryGetValue(queued, out BoundTrigger? known) ? known : current[queued] = queued.In(catalog)) is { } trigger)
                    await trigger.FireAsync(each.Old, each.New, run).ConfigureAwait(false);
            }
        }
        finally
        {
            Firing.RemoveAt(Firing.Count - 1);
        }

        await CheckAsync(checks, catalog, run).ConfigureAwait(false);
        return current.Count > 0;
    }

    private static async ValueTask CheckAsync(List<ForeignKeyEvent> events, CatalogImage catalog, StatementRun run)
    {
        foreach (IGrouping<(ForeignKeyLink Link, bool IsOfTarget), ForeignKeyEvent> group
            in events.GroupBy(static each => (each.Link, each.IsParentEvent)))
        {
            if (Refresh(group.Key.Link, group.Key.IsOfTarget, catalog, run) is not { } link)
                continue;
            if (group.Key.IsOfTarget)
                await ForeignKeyQueue.RequireNoneAsync(link, group, run).ConfigureAwait(false);
            else
                await RequireParentsAsync(link, group, run).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Checks child rows that may have changed since their events. If a row's reference has changed, a later event covers it. If only its
    /// primary key has changed there is no later event, so the row is searched for by its referencing values.
    /// </summary>
    public static async ValueTask RequireParentsAsync(ForeignKeyLink link, IEnumerable<ForeignKeyEvent> events, StatementRun run)
    {
        List<SqlValue[]> rows = [];
        foreach (ForeignKeyEvent[] batch in events.Chunk(RereadRowsMax))
        {
            byte[][] keys = Array.ConvertAll(batch, static each => each.Link.Table.Storage.KeyOf(each.Row));
            byte[]?[] found = await run.Store.GetManyAsync([.. keys.Select(static key => (ReadOnlyMemory<byte>)key)], run.Cancellation)
                .ConfigureAwait(false);
            foreach ((int i, ForeignKeyEvent each) in batch.Index())
            {
                if (await IsUnchangedAsync(each, keys[i], found[i], run).ConfigureAwait(false)
                    || await ForeignKeyQueue.HasPeerAsync(each with { Link = link }, run).ConfigureAwait(false))
                {
                    rows.Add(each.Row);
                }
            }
        }

        await ParentRows.RequireAsync(link, rows, run).ConfigureAwait(false);
    }

    private static async ValueTask<bool> IsUnchangedAsync(ForeignKeyEvent each, byte[] key, byte[]? value, StatementRun run)
    {
        TableStorage storage = each.Link.Table.Storage;
        return value is not null && each.Link.HasSameValues(
            await run.LargeValues.ReadAsync(storage.Table, key, value, storage.LargeValues.IsKey).ConfigureAwait(false), each.Row);
    }
}
