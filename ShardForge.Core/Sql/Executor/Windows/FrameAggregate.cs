using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Windows;

/// <summary>An aggregate over a range of rows that slides forward. However wide it is, a row is added at most three times.</summary>
/// <remarks><code>
/// rows      first ... | block | block | middle ........ end
///           └─ a tail ─────────────────┘└─ the newest ─┘          a tail aggregates from a row to the middle
/// </code>
/// When the start passes the middle, the middle moves to the end, and each block gets the tail of its first row. The other rows of a block
/// get theirs when the start enters it, so a wide range needs few accumulators. A narrow range, or an aggregate without
/// <see cref="Accumulator.CanAppend"/>, is recomputed whenever the start moves. <paramref name="add"/> feeds the row with a given index to
/// an accumulator.
/// </remarks>
internal sealed class FrameAggregate(Func<Accumulator> create, Action<Accumulator, long> add)
{
    private const int NarrowRowsMax = 8, BlockRows = 256;

    // Both are ordered from the shortest tail to the longest. Blocks are counted back from the middle.
    private readonly List<Accumulator> _blockTails = [], _rowTails = [];
    private Accumulator _newest = create();
    private long _first, _middle, _end, _block = -1;

    public bool CanAppend => _newest.CanAppend;

    /// <summary>The first row that has not been accumulated.</summary>
    public long End => _end;

    /// <summary>Moves the range, and returns its aggregate. That is valid until the next call, and must not be changed.</summary>
    public Accumulator Over(long first, long end)
    {
        if (first > _middle || first < _first || end < _end)
            Restart(first, end);
        for (_first = first; _end < end; _end++)
            add(_newest, _end);
        if (first == _middle)
            return _newest;
        Accumulator all = create();
        all.Append(TailOf(first));
        all.Append(_newest);
        return all;
    }

    private void Restart(long first, long end)
    {
        _blockTails.Clear();
        (_newest, _block) = (create(), -1);
        _middle = _end = CanAppend && end - first > NarrowRowsMax ? end : first;
        for (long from = _middle - BlockRows; from > first; from -= BlockRows)
        {
            Accumulator tail = create();
            for (long row = from; row < from + BlockRows; row++)
                add(tail, row);
            if (_blockTails.Count > 0)
                tail.Append(_blockTails[^1]);
            _blockTails.Add(tail);
        }
    }

    private Accumulator TailOf(long first)
    {
        (long block, long within) = Math.DivRem(_middle - 1 - first, BlockRows);
        if (block == _block)
            return _rowTails[(int)within];
        _rowTails.Clear();
        _block = block;
        for (long row = first + within; row >= first; row--)
        {
            Accumulator tail = create();
            add(tail, row);
            if (_rowTails.Count > 0 || block > 0)
                tail.Append(_rowTails.Count > 0 ? _rowTails[^1] : _blockTails[(int)block - 1]);
            _rowTails.Add(tail);
        }

        return _rowTails[^1];
    }
}
