using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Aggregates;

/// <summary>The accumulators of one group, and its output row, which is the group's first input row or a copy of that row.</summary>
internal sealed class GroupState
{
    private readonly SqlValue[] _row;
    private readonly AggregateCall[] _calls;
    private readonly Accumulator[] _accumulators;
    private readonly GroupMemory? _memory;
    private readonly int _number;

    /// <summary>Creates the accumulators. <paramref name="memory"/> may be null if all calls are plain aggregates.</summary>
    public GroupState(SqlValue[] row, AggregateCall[] calls, GroupMemory? memory)
    {
        (_row, _calls, _memory) = (row, calls, memory);
        _accumulators = Array.ConvertAll(calls, static call => call.Create());
        _number = memory?.Begin(_accumulators) ?? 0;
    }

    public void Add(SqlValue[] row, StatementRun run)
    {
        (AggregateCall[] calls, Accumulator[] accumulators, EvaluationContext context) = (_calls, _accumulators, run.Context);
        for (int i = 0; i < calls.Length; i++)
        {
            AggregateCall call = calls[i];
            if (call.Filter is { } filter && filter.Evaluate(row, run) is not { IsNull: false, Boolean: true })
                continue;
            if (_memory is not null && !call.IsPlain)
                _memory.Add(i, _number, row);
            else if (call.OnlyArgument is { } only)
                accumulators[i].Add(only.Evaluate(row, run), context);
            else
                accumulators[i].Add([], context);
        }
    }

    /// <summary>Adds a number of rows to a group whose calls are all <c>count(*)</c>.</summary>
    public void AddCount(int count)
    {
        foreach (Accumulator each in _accumulators)
            ((CountAccumulator)each).Merge(count, SqlValue.Null);
    }

    /// <summary>Returns the partial state: the group's row, followed by the count and value of each aggregate so far.</summary>
    public SqlValue[] ToPartial()
    {
        SqlValue[] partial = new SqlValue[_row.Length + (2 * _calls.Length)];
        _row.CopyTo(partial, 0);
        for (int i = 0, at = _row.Length; i < _calls.Length; i++, at += 2)
        {
            PartialAccumulator accumulator = (PartialAccumulator)_accumulators[i];
            (partial[at], partial[at + 1]) = (SqlValue.From(accumulator.Count), accumulator.Partial);
        }

        return partial;
    }

    /// <summary>Adds an input row of <paramref name="width"/> slots, or merges a partial state from <see cref="ToPartial"/>.</summary>
    public void AddOrMerge(SqlValue[] row, int width, StatementRun run)
    {
        if (row.Length == width || row[width].IsNull)
        {
            Add(row, run);
            return;
        }

        for (int i = 0, at = width; i < _calls.Length; i++, at += 2)
            ((PartialAccumulator)_accumulators[i]).Merge(row[at].Integer, row[at + 1]);
    }

    /// <summary>
    /// Returns the output row. No existing group may receive rows afterwards. Pass <paramref name="packer"/> if the group's row was packed.
    /// </summary>
    public SqlValue[] Finish(EvaluationContext context, RowPacker? packer = null)
    {
        _memory?.FlushBuffered();
        SqlValue[] row = packer?.Unpack(_row) ?? _row;
        for (int i = 0; i < _calls.Length; i++)
            row[_calls[i].Slot] = _accumulators[i].GetResult(context);
        return row;
    }
}
