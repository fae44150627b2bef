using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;

namespace ShardForge.Sql.Execution.Aggregates;

/// <summary>One group while its rows come in. Its own row, which the results are put into, is the first of them or a copy.</summary>
internal sealed class GroupState
{
    private readonly SqlValue[] _row;
    private readonly AggregateState[] _states;

    public GroupState(SqlValue[] row, IReadOnlyList<AggregateCall> calls)
    {
        _row = row;
        _states = new AggregateState[calls.Count];
        for (int i = 0; i < _states.Length; i++)
            _states[i] = new AggregateState(calls[i]);
    }

    public void Add(SqlValue[] row, StatementRun run)
    {
        foreach (AggregateState state in _states)
            state.Add(row, run);
    }

    /// <summary>Its row, and behind it count and value of each aggregate so far.</summary>
    public SqlValue[] ToPartial()
    {
        SqlValue[] partial = new SqlValue[_row.Length + (2 * _states.Length)];
        _row.CopyTo(partial, 0);
        for (int i = 0, at = _row.Length; i < _states.Length; i++, at += 2)
        {
            PartialAccumulator accumulator = (PartialAccumulator)_states[i].Accumulator;
            (partial[at], partial[at + 1]) = (SqlValue.From(accumulator.Count), accumulator.Partial);
        }

        return partial;
    }

    /// <summary>Takes a row, or what <see cref="ToPartial"/> made of several.</summary>
    public void AddOrMerge(SqlValue[] row, StatementRun run)
    {
        if (row.Length == _row.Length || row[_row.Length].IsNull)
        {
            Add(row, run);
            return;
        }

        for (int i = 0, at = _row.Length; i < _states.Length; i++, at += 2)
            ((PartialAccumulator)_states[i].Accumulator).Merge(row[at].Integer, row[at + 1]);
    }

    public SqlValue[] Finish(StatementRun run)
    {
        foreach (AggregateState state in _states)
            _row[state.Slot] = state.Finish(run);
        return _row;
    }
}
