using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Windows;

/// <summary>Computes an aggregate over the frames of a partition's rows, one after the other.</summary>
internal sealed class WindowAggregate
{
    private readonly WindowCall _call;
    private readonly WindowRows _rows;
    private readonly StatementRun _run;
    private readonly StatementMemory.Share? _values;

    // The rows before the gap that EXCLUDE leaves, and those after it.
    private readonly FrameAggregate _before;
    private FrameAggregate? _after;
    private (FrameRows Frame, SqlValue Result)? _last;

    /// <summary>Creates the state for one partition. <paramref name="memory"/> counts the values that the aggregate collects.</summary>
    public WindowAggregate(WindowCall call, WindowRows rows, StatementMemory.Share memory, StatementRun run)
    {
        (_call, _rows, _run) = (call, rows, run);
        _values = AggregateCall.CollectsValues(call.Function) ? memory : null;
        _before = new(Create, Add);
    }

    /// <summary>The first row that the aggregate may read again.</summary>
    public long NeededFrom => _last is not { Frame: var frame } ? 0
        : _call.Frame.Start == FrameBoundKind.UnboundedPreceding && (_before.CanAppend || !HasGap) ? _before.End : frame.First;

    private bool HasGap => _call.Frame.Exclusion != FrameExclusion.None;

    /// <summary>Accumulates the rows that have arrived if every frame is the whole partition, which saves reading them once more.</summary>
    public void ReadAhead()
    {
        if (_call.Frame is { Start: FrameBoundKind.UnboundedPreceding, End: var end } && !HasGap
            && (end == FrameBoundKind.UnboundedFollowing
                || (end == FrameBoundKind.CurrentRow && _call.Frame.Unit != FrameUnit.Rows && _call.OrderBy.Count == 0)))
        {
            _before.Over(0, _rows.Count);
        }
    }

    public SqlValue Over(FrameRows frame)
    {
        if (_last?.Frame != frame)
            _last = (frame, (HasGap ? AroundGap(frame) : _before.Over(frame.First, frame.End)).GetResult(_run.Context));
        return _last!.Value.Result;
    }

    private Accumulator AroundGap(FrameRows frame)
    {
        Accumulator all = Create();
        if (!all.CanAppend)
        {
            for (long number = 0, count = frame.Count; number < count; number++)
                Add(all, frame[number]);
            return all;
        }

        all.Append(_before.Over(frame.First, frame.GapFirst));
        if (frame.Kept is { } kept)
            Add(all, kept);
        all.Append((_after ??= new(Create, Add)).Over(frame.GapEnd, frame.End));
        return all;
    }

    // An aggregate that collects values cannot be appended to, so only its newest accumulator is in use.
    private Accumulator Create()
    {
        _values?.Clear();
        return _call.Create!();
    }

    private void Add(Accumulator accumulator, long index)
    {
        _run.Cancellation.ThrowIfCancellationRequested();
        SqlValue[] row = _rows[index];
        if (_call.Filter is { } filter && filter.Evaluate(row, _run) is not { IsNull: false, Boolean: true })
            return;
        if (_values is null && _call.Arguments is [var only])
        {
            accumulator.Add(only.Evaluate(row, _run), _run.Context);
            return;
        }

        SqlValue[] arguments = _call.Arguments.Count == 0 ? [] : RowComparer.KeyOf(_call.Arguments, row, _run);
        _values?.Add(ValueRows.SizeOf(arguments));
        accumulator.Add(arguments, _run.Context);
    }
}
