using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes.Triggers;

/// <summary>An AFTER trigger that is to fire once the first <paramref name="Position"/> foreign key events have been processed.</summary>
/// <remarks><paramref name="EndCount"/> is that of the state when a statement trigger was queued, and 0 for a row trigger.</remarks>
internal readonly record struct AfterEvent(
    BoundTrigger Trigger, TriggerState? State, long Position, SqlValue[]? Old, SqlValue[]? New, int EndCount = 0);

/// <summary>The AFTER triggers that one statement and its referential actions have queued. They fire at the end of the statement.</summary>
/// <remarks>
/// PostgreSQL has one queue for triggers and foreign keys. Here the foreign keys keep theirs, so that their checks run in batches, and each
/// trigger remembers its position in it. A delete of two parents, with a trigger on each table and a cascade, runs in this order:
/// <code>
/// first round     cascade 1, trigger of parent 1, cascade 2, trigger of parent 2, statement trigger of the parents
/// second round    the triggers of all children, then their statement trigger, once
/// </code>
/// Many events are moved out of memory as <c>| number of trigger and state | position | end count | old row | new row |</c>.
/// </remarks>
internal sealed class TriggerQueue : IDisposable
{
    private const int HeadValues = 3;

    private readonly List<long> _relations = [];
    private List<AfterEvent> _events = [];
    private RowBuffer? _spilled;
    private List<(BoundTrigger Trigger, TriggerState? State)>? _sources;
    private List<TriggerState>? _states;

    public bool HasEvents => _events.Count > 0 || _spilled is not null;

    /// <summary>While rows with triggers are written: for each, the position at which its foreign key events begin.</summary>
    public List<long>? RowStarts { get; set; }

    /// <summary>Returns what the parts of the statement that do the same operation on a relation share.</summary>
    public TriggerState StateOf(long relation, TriggerType operation)
    {
        if (_states?.FindLast(each => each.Relation == relation && each.Operation == operation) is { IsClosed: false } open)
            return open;
        (_states ??= []).Add(new TriggerState(relation, operation));
        return _states[^1];
    }

    public void Add(AfterEvent added, StatementRun run)
    {
        _events.Add(added);
        if (!_relations.Contains(added.Trigger.Relation))
            _relations.Add(added.Trigger.Relation);
        if (_events.Count < PlanNode.BatchRowsMax)
            return;
        (_spilled ??= new RowBuffer(run)).Add(_events.ConvertAll(ToRow));
        _events.Clear();
    }

    /// <summary>Fires the queued triggers, and processes the foreign key events between them. What these queue is left for later.</summary>
    /// <param name="checks">All foreign key events that were queued together with the triggers.</param>
    /// <param name="checking">The statement as those events see it, or null if there are none.</param>
    /// <param name="references">The queue that processes them.</param>
    /// <param name="run">The statement, with the snapshot that a stable function reads.</param>
    public async ValueTask FireAsync(
        IEnumerable<ForeignKeyEvent> checks, StatementRun? checking, ForeignKeyQueue references, StatementRun run)
    {
        using RowBuffer? spilled = _spilled;
        IEnumerable<AfterEvent> events = spilled is null ? _events : Read(spilled).Concat(_events);
        (_events, _spilled) = ([], null);
        using IEnumerator<ForeignKeyEvent> next = checks.GetEnumerator();
        long position = 0;
        InsertBatch? inserts = (run.Context.DisabledFastPaths & FastPaths.BatchedInsert) == FastPaths.None ? new() : null;

        // The queued rows have the present columns, so no trigger may alter their tables.
        List<Func<long, bool>> firing = run.Transaction.Deferred.Firing;
        firing.Add(_relations.Contains);
        try
        {
            foreach (AfterEvent each in events)
            {
                if (position < each.Position)
                    await ProcessAsync(each.Position).ConfigureAwait(false);
                await run.YieldIfDue();
                if (each.EndCount > 0 && each.EndCount != each.State!.EndCount)
                    continue;
                run.TriggerInserts = each.Trigger.SharesInserts ? inserts : null;
                if (inserts is not null && (inserts.IsFull || run.TriggerInserts is null))
                    await inserts.FlushAsync().ConfigureAwait(false);
                if (!run.Transaction.Deferred.TryDefer(each))
                    await each.Trigger.FireAsync(each.Old, each.New, run, each.State?.CallOf(each.Trigger)).ConfigureAwait(false);
            }

            await ProcessAsync(long.MaxValue).ConfigureAwait(false);
            if (inserts is not null)
                await inserts.FlushAsync().ConfigureAwait(false);
        }
        finally
        {
            run.TriggerInserts = null;
            firing.RemoveAt(firing.Count - 1);
        }

        async ValueTask ProcessAsync(long end)
        {
            while (position < end && next.MoveNext())
            {
                List<ForeignKeyEvent> some = [next.Current];
                for (position++; position < end && some.Count < SpilledEvents.ChunkMin && next.MoveNext(); position++)
                    some.Add(next.Current);
                if (inserts is { IsFull: false } && inserts.TryAdd(some, checking!))
                    continue;
                if (inserts is not null)
                    await inserts.FlushAsync().ConfigureAwait(false);
                await references.ProcessAsync(some, checking!).ConfigureAwait(false);
            }
        }
    }

    public void Dispose()
    {
        _spilled?.Dispose();
        _states?.ForEach(static state => state.Dispose());
    }

    private SqlValue[] ToRow(AfterEvent each)
    {
        int number = (_sources ??= []).LastIndexOf((each.Trigger, each.State));
        if (number < 0)
        {
            number = _sources.Count;
            _sources.Add((each.Trigger, each.State));
        }

        return [Cell.Number(number), Cell.Number(each.Position), Cell.Number(each.EndCount), .. each.Old ?? [], .. each.New ?? []];
    }

    private IEnumerable<AfterEvent> Read(RowBuffer spilled)
    {
        long at = 0;
        while (spilled.Read(ref at) is { } rows)
        {
            foreach (SqlValue[] row in rows)
            {
                (BoundTrigger trigger, TriggerState? state) = _sources![(int)row[0].Integer];
                (bool isOfRow, int width) = (trigger.Definition.IsForEachRow, trigger.Call.RowType.Fields!.Count);
                yield return new AfterEvent(trigger, state, row[1].Integer,
                    isOfRow && trigger.Operation != TriggerType.Insert ? row[HeadValues..(HeadValues + width)] : null,
                    isOfRow && trigger.Operation != TriggerType.Delete ? row[^width..] : null, (int)row[2].Integer);
            }
        }
    }
}
