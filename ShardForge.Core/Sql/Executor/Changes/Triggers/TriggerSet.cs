using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes.Triggers;

/// <summary>A row before and after its change. One of them is null for an insert or a delete.</summary>
internal readonly record struct RowPair(SqlValue[]? Old, SqlValue[]? New);

/// <summary>The triggers that one operation of a statement fires on one relation, each kind in the order of their names.</summary>
/// <remarks><paramref name="width"/> is the number of the relation's columns, without a hidden key.</remarks>
internal sealed class TriggerSet(long relation, TriggerType operation, int width, IReadOnlyList<BoundTrigger> triggers)
{
    // PostgreSQL checks foreign keys in triggers of this name, so a trigger that sorts before it fires before the checks of its row.
    private const string ForeignKeyTriggers = "RI_ConstraintTrigger_";

    private readonly BoundTrigger[] _beforeStatement = Choose(triggers, isAfter: false, isForEachRow: false);
    private readonly BoundTrigger[] _beforeRow = Choose(triggers, isAfter: false, isForEachRow: true);
    private readonly BoundTrigger[] _afterRow = Choose(triggers, isAfter: true, isForEachRow: true);
    private readonly BoundTrigger[] _afterStatement = Choose(triggers, isAfter: true, isForEachRow: false);

    private readonly bool _keepsOld = triggers.Any(static each => each.Definition.OldTable is not null);
    private readonly bool _keepsNew = triggers.Any(static each => each.Definition.NewTable is not null);

    /// <summary>Whether a BEFORE ROW or INSTEAD OF trigger may fire.</summary>
    public bool HasBeforeRow => _beforeRow.Length > 0;

    /// <summary>Whether a BEFORE ROW trigger may use tables or send notices, so that each row is written before the next is begun.</summary>
    public bool IsRowByRow => Array.Exists(_beforeRow, static each => !each.IsSilent || each.Condition?.Steps.Count > 0);

    public bool HasAfterRow => _afterRow.Length > 0 || _keepsOld || _keepsNew || Whole is not null;

    /// <summary>
    /// For a partition, the triggers of the partitioned table that the statement names, if they have transition tables. The ordinals are
    /// those of that table's columns in the partition.
    /// </summary>
    private (TriggerSet Set, int[] Ordinals)? Whole { get; init; }

    public bool HasStatementTriggers => _beforeStatement.Length + _afterStatement.Length > 0;

    public bool NeedsSnapshot { get; } = triggers.Any(static each => each.NeedsSnapshot);

    /// <summary>
    /// Returns what a partition fires for a statement on a partitioned table: the row triggers among <paramref name="own"/>, whose rows
    /// also go into the transition tables of <paramref name="whole"/>.
    /// </summary>
    public static TriggerSet? OfPartition(Table partition, TriggerSet? own, Table table, TriggerSet? whole, bool firesBefore = true)
    {
        BoundTrigger[] kept = own is null ? [] : [.. firesBefore ? own._beforeRow : [], .. own._afterRow];
        whole = whole is { _keepsOld: true } or { _keepsNew: true } ? whole : null;
        return kept.Length == 0 && whole is null ? null
            : new TriggerSet(partition.Id, TriggerType.None, partition.Columns.Count(static column => !column.IsHidden), kept)
            {
                Whole = whole is null ? null
                    : (whole, [.. table.Columns.Where(static column => !column.IsHidden).Select(column => column.OrdinalIn(partition))]),
            };
    }

    /// <inheritdoc cref="BoundTrigger.Uses"/>
    public bool Uses(int ordinal) => Whole is not null || triggers.Any(each => each.Uses(ordinal));

    /// <summary>Fires the BEFORE STATEMENT triggers, unless another part of the statement has.</summary>
    public async ValueTask BeginStatementAsync(StatementRun run)
    {
        if (_beforeStatement.Length == 0 || !run.References!.Triggers.StateOf(relation, operation).TryBegin())
            return;
        foreach (BoundTrigger trigger in _beforeStatement)
        {
            if (await trigger.AppliesAsync(old: null, row: null, run).ConfigureAwait(false))
                await trigger.FireAsync(old: null, row: null, run).ConfigureAwait(false);
        }
    }

    /// <summary>Queues the AFTER STATEMENT triggers, in place of those that another part of the statement has queued.</summary>
    public async ValueTask EndStatementAsync(StatementRun run)
    {
        TriggerQueue queue = run.References!.Triggers;
        TriggerState state = queue.StateOf(relation, operation);
        state.EndCount++;
        foreach (BoundTrigger trigger in _afterStatement)
        {
            if (await trigger.AppliesAsync(old: null, row: null, run).ConfigureAwait(false))
                queue.Add(new AfterEvent(trigger, state, run.References.Position, Old: null, New: null, state.EndCount), run);
        }
    }

    /// <summary>Fires the BEFORE ROW or INSTEAD OF triggers. Each gets the row that the one before it has returned.</summary>
    /// <returns>The new row, the old one for a delete, or null if a trigger has skipped the change.</returns>
    /// <remarks><paramref name="partition"/> has the bounds within which a parent's trigger must keep an inserted row.</remarks>
    public async ValueTask<SqlValue[]?> BeforeRowAsync(
        SqlValue[]? old, SqlValue[]? row, StatementRun run, PartitionConstraint? partition = null)
    {
        (SqlValue[]? shownOld, SqlValue[]? shown) = (Show(old), Show(row));
        foreach (BoundTrigger trigger in _beforeRow)
        {
            if (!await trigger.AppliesAsync(shownOld, shown, run).ConfigureAwait(false))
                continue;
            if (await trigger.FireAsync(shownOld, shown, run).ConfigureAwait(false) is not { } result)
                return null;
            if (trigger.Definition.Parent != 0 && result != shown && partition?.Holds(result) == false)
            {
                throw new SqlException(SqlState.FeatureNotSupported,
                    "moving row to another partition during a BEFORE FOR EACH ROW trigger is not supported")
                {
                    Detail = $"Before executing trigger \"{trigger.Definition.Name}\", the row was to be in partition "
                        + $"\"{trigger.Call.TableSchema}.{trigger.Call.TableName}\".",
                };
            }

            shown = shown is null ? null : result;
        }

        // The result is copied, because a function may return a row that something else still refers to.
        shown?.CopyTo(row!, 0);
        return row ?? old;
    }

    /// <summary>Must be called before the rows are written that <see cref="AfterRowsAsync"/> gets.</summary>
    public void Watch(StatementRun run) => run.References!.Triggers.RowStarts = HasAfterRow ? [] : null;

    /// <summary>Queues the AFTER ROW triggers of rows that were just written, and adds the rows to the transition tables.</summary>
    public async ValueTask AfterRowsAsync(List<RowPair> changes, StatementRun run)
    {
        if (!HasAfterRow)
            return;
        TriggerQueue queue = run.References!.Triggers;
        List<long> starts = queue.RowStarts!;
        queue.RowStarts = null;
        starts.Add(run.References.Position);
        Invariant.Check(starts.Count == changes.Count + 1);
        TriggerState? state = Keep(changes, row => Show(row)!, run);
        if (Whole is var (set, ordinals))
            set.Keep(changes, row => Array.ConvertAll(ordinals, ordinal => row[ordinal]), run);
        for (int i = 0; i < changes.Count && _afterRow.Length > 0; i++)
        {
            (SqlValue[]? old, SqlValue[]? row) = (Show(changes[i].Old), Show(changes[i].New));
            foreach (BoundTrigger trigger in _afterRow)
            {
                long position = starts[string.CompareOrdinal(trigger.Definition.Name, ForeignKeyTriggers) < 0 ? i : i + 1];
                if (await trigger.AppliesAsync(old, row, run).ConfigureAwait(false))
                    queue.Add(new AfterEvent(trigger, state, position, old, row), run);
            }
        }
    }

    /// <summary>Adds rows to the transition tables. A row that moves between partitions arrives in two halves.</summary>
    private TriggerState? Keep(List<RowPair> changes, Func<SqlValue[], SqlValue[]> show, StatementRun run)
    {
        TriggerState? state = _keepsOld || _keepsNew ? run.References!.Triggers.StateOf(relation, operation) : null;
        if (_keepsOld)
            state!.RowsOf(isNew: false, run).Add([.. changes.Select(static change => change.Old).OfType<SqlValue[]>().Select(show)]);
        if (_keepsNew)
            state!.RowsOf(isNew: true, run).Add([.. changes.Select(static change => change.New).OfType<SqlValue[]>().Select(show)]);
        return state;
    }

    private SqlValue[]? Show(SqlValue[]? row) => row?.Length > width ? row[..width] : row;

    private static BoundTrigger[] Choose(IReadOnlyList<BoundTrigger> all, bool isAfter, bool isForEachRow) =>
        [.. all.Where(each => each.Definition.IsAfter == isAfter && each.Definition.IsForEachRow == isForEachRow)];
}
