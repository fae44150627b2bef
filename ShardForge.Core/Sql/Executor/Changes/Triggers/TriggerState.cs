using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Executor.Changes.Triggers;

/// <summary>The transition tables of a trigger function's call.</summary>
internal sealed record TransitionTables(BoundTrigger Trigger, TriggerState State);

/// <summary>
/// The statement triggers and the transition tables of one operation on one relation. All parts of a statement share it, such as its CTEs
/// and the cascades from each of its rows, so that the triggers fire once.
/// </summary>
internal sealed class TriggerState(long relation, TriggerType operation) : IDisposable
{
    private RowBuffer? _old, _new;
    private Dictionary<BoundTrigger, TriggerCall>? _calls;
    private bool _isBegun, _isDisposed;

    public long Relation => relation;

    public TriggerType Operation => operation;

    /// <summary>The number of parts that have ended. Only the AFTER STATEMENT triggers of the last one fire.</summary>
    public int EndCount { get; set; }

    /// <summary>Whether a trigger has seen the transition tables. Later changes count as another statement.</summary>
    public bool IsClosed => _calls is not null;

    /// <returns>False if an earlier part has fired the BEFORE STATEMENT triggers.</returns>
    public bool TryBegin() => !_isBegun && (_isBegun = true);

    public RowBuffer RowsOf(bool isNew, StatementRun run) =>
        _isDisposed ? throw new SqlException(SqlState.NotInRequiredState, "the trigger of this transition table has ended")
        : isNew ? _new ??= new RowBuffer(run) : _old ??= new RowBuffer(run);

    public TriggerCall CallOf(BoundTrigger trigger)
    {
        if (trigger.Definition is { OldTable: null, NewTable: null })
            return trigger.Call;
        return (_calls ??= []).TryGetValue(trigger, out TriggerCall? call) ? call
            : _calls[trigger] = trigger.Call with { Transitions = new TransitionTables(trigger, this) };
    }

    public void Dispose()
    {
        _isDisposed = true;
        _old?.Dispose();
        _new?.Dispose();
    }
}
