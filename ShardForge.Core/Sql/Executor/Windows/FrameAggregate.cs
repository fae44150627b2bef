using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Windows;

/// <summary>An aggregate over a sliding window frame. Each row is accumulated at most twice, however wide the frame is.</summary>
/// <remarks><code>
/// rows      first ........ middle ........ end
///           └─ a tail ────┘└─ the newest ─┘          each row before the middle has a tail: the aggregate from that row to the middle
/// </code>
/// When the frame's start passes the middle, the middle moves to the frame's end and the tails are rebuilt backwards. A narrow frame, or an
/// aggregate without <see cref="Accumulator.CanAppend"/>, is recomputed whenever the start moves. <paramref name="add"/> feeds the row with
/// a given index to an accumulator.
/// </remarks>
internal sealed class FrameAggregate(Func<Accumulator> create, Action<Accumulator, int> add)
{
    private const int NarrowRowsMax = 8;

    // Ordered from the shortest tail to the longest.
    private readonly List<Accumulator> _tails = [];
    private Accumulator _newest = create();
    private int _first, _middle, _end;
    private SqlValue? _result;

    public SqlValue Over(int first, int end, EvaluationContext context)
    {
        if (_result is { } same && (first, end) == (_first, _end))
            return same;
        if (first > _middle || first < _first || end < _end)
            Restart(first, end);
        for (_first = first; _end < end; _end++)
            add(_newest, _end);
        Accumulator all = _newest;
        if (first < _middle)
        {
            all = create();
            all.Append(_tails[_middle - first - 1]);
            all.Append(_newest);
        }

        return (_result = all.GetResult(context)).Value;
    }

    private void Restart(int first, int end)
    {
        _tails.Clear();
        _newest = create();
        _middle = _end = _newest.CanAppend && end - first > NarrowRowsMax ? end : first;
        for (int row = _middle - 1; row >= first; row--)
        {
            Accumulator tail = create();
            add(tail, row);
            if (_tails.Count > 0)
                tail.Append(_tails[^1]);
            _tails.Add(tail);
        }
    }
}
