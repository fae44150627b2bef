using ShardForge.Sql.Execution.Spilling;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;
using ShardForge.Sql.Types.Functions;

namespace ShardForge.Sql.Execution.Aggregates;

/// <summary>One group while its rows come in. Its own row, which the results are put into, is the first of them or a copy.</summary>
internal sealed class GroupState
{
    private readonly SqlValue[] _row;
    private readonly AggregateCall[] _calls;
    private readonly Accumulator[] _accumulators;
    private readonly GroupMemory? _memory;
    private readonly int _number;

    /// <summary><paramref name="memory"/>: may be null where all calls are plain.</summary>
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

    /// <summary>Its row, and behind it count and value of each aggregate so far.</summary>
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

    /// <summary>Takes a row of a width, or what <see cref="ToPartial"/> made of several.</summary>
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

    /// <summary>No group that is begun by now gets a row afterwards. <paramref name="packer"/>: has made its row, if one has.</summary>
    public SqlValue[] Finish(RowPacker? packer = null)
    {
        _memory?.Settle();
        SqlValue[] row = packer?.Unpack(_row) ?? _row;
        for (int i = 0; i < _calls.Length; i++)
            row[_calls[i].Slot] = _accumulators[i].GetResult();
        return row;
    }
}
