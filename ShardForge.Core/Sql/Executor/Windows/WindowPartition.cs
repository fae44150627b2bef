using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Windows;

/// <summary>Evaluates a window function over the sorted rows of one partition.</summary>
internal sealed class WindowPartition
{
    private readonly WindowCall _call;
    private readonly List<SqlValue[]> _rows;
    private readonly StatementRun _run;
    private readonly PeerGroups _peers;
    private readonly WindowFrameReader _frames;

    public WindowPartition(WindowCall call, List<SqlValue[]> rows, StatementRun run)
    {
        _call = call;
        _rows = rows;
        _run = run;
        _peers = new PeerGroups(call.OrderBy, rows, run);
        _frames = new WindowFrameReader(call, _peers, run);
    }

    /// <summary>Returns whether a call can have results before the end of its partition is known.</summary>
    public static bool CanStream(WindowCall call) => call.Function.Schema is null
        && PureExpressions.AreStable(
            call.Arguments.Concat([call.Filter, call.Frame.StartOffset, call.Frame.EndOffset]).OfType<BoundExpression>())
        && call.Function.Name switch
        {
            "row_number" or "rank" or "dense_rank" or "lag" or "lead" => true,
            "percent_rank" or "cume_dist" or "ntile" => false,
            _ => call.Frame.End != FrameBoundKind.UnboundedFollowing,
        };

    /// <summary>In the first rows of a partition, finds the first from <paramref name="start"/> on that needs later rows.</summary>
    public int CountFinal(int start)
    {
        while (start < _rows.Count && IsFinal(start))
            start++;
        return start;
    }

    private bool IsFinal(int index) => _call.Function.Name switch
    {
        "row_number" or "rank" or "dense_rank" => true,
        "lag" or "lead" => index + ((_call.Function.Name == "lag" ? -1 : 1) * Distance(index).Integer) < _rows.Count,
        _ => _frames.FrameOf(index).End < _rows.Count,
    };

    /// <summary>Computes the results of the rows from <paramref name="start"/> to before <paramref name="end"/>.</summary>
    public void Compute(int start, int end)
    {
        // Store the results only at the end, because evaluating another row may still read the slot.
        SqlValue[] results =
            _call.Create is { } create ? Aggregate(create, start, end) : [.. Enumerable.Range(start, end - start).Select(ComputeOne)];
        for (int i = 0; i < results.Length; i++)
            _rows[start + i][_call.Slot] = results[i];
    }

    // ---- aggregates over the frame

    private SqlValue[] Aggregate(Func<Accumulator> create, int start, int stop)
    {
        SqlValue[] results = new SqlValue[stop - start];
        FrameAggregate moving = new(create, (accumulator, row) => Add(accumulator, _rows[row]));
        for (int i = start; i < stop; i++)
        {
            _run.Cancellation.ThrowIfCancellationRequested();
            (int first, int end) = _frames.FrameOf(i);
            results[i - start] =
                _frames.HasExclusion ? AggregateIncluded(create(), i, first, end) : moving.Over(first, end, _run.Context);
        }

        return results;
    }

    private SqlValue AggregateIncluded(Accumulator accumulator, int index, int first, int end)
    {
        for (int row = first; row < end; row++)
        {
            if (!_frames.IsExcluded(index, row))
                Add(accumulator, _rows[row]);
        }

        return accumulator.GetResult(_run.Context);
    }

    private void Add(Accumulator accumulator, SqlValue[] row)
    {
        _run.Cancellation.ThrowIfCancellationRequested();
        if (_call.Filter is null || FilterNode.Holds([_call.Filter], row, _run))
            accumulator.Add(RowComparer.KeyOf(_call.Arguments, row, _run), _run.Context);
    }

    // ---- ranking and offset functions

    private SqlValue Argument(int index, int row) => _call.Arguments[index].Evaluate(_rows[row], _run);

    private SqlValue ComputeOne(int index)
    {
        _run.Cancellation.ThrowIfCancellationRequested();
        switch (_call.Function.Name)
        {
            case "row_number":
                return SqlValue.From(index + 1L);
            case "rank":
                return SqlValue.From(_peers.FirstOf(index) + 1L);
            case "dense_rank":
                return SqlValue.From(_peers.GroupOf(index) + 1L);
            case "percent_rank":
                return SqlValue.From(_rows.Count == 1 ? 0.0 : (double)_peers.FirstOf(index) / (_rows.Count - 1));
            case "cume_dist":
                return SqlValue.From((double)_peers.EndOf(index) / _rows.Count);
            case "ntile":
                return Tile(index);
            case "lag":
                return Shifted(index, -1);
            case "lead":
                return Shifted(index, 1);
            default:
                return OfFrame(index);
        }
    }

    /// <summary>Computes ntile. If the rows do not divide evenly, the first buckets get one extra row.</summary>
    private SqlValue Tile(int index)
    {
        SqlValue argument = Argument(0, index);
        if (argument.IsNull)
            return SqlValue.Null;
        long count = argument.Integer > 0 ? argument.Integer
            : throw new SqlException(SqlState.InvalidTileCount, "argument of ntile must be greater than zero");
        long size = _rows.Count / count;
        long largerCount = _rows.Count % count;
        long inLarger = largerCount * (size + 1);
        return SqlValue.From(index < inLarger ? (index / (size + 1)) + 1 : largerCount + ((index - inLarger) / Math.Max(size, 1)) + 1);
    }

    private SqlValue Distance(int index) => _call.Arguments.Count > 1 ? Argument(1, index) : SqlValue.From(1L);

    private SqlValue Shifted(int index, int direction)
    {
        SqlValue distance = Distance(index);
        if (distance.IsNull)
            return SqlValue.Null;
        long row = index + (direction * distance.Integer);
        if (row >= 0 && row < _rows.Count)
            return Argument(0, (int)row);
        return _call.Arguments.Count > 2 ? Argument(2, index) : SqlValue.Null;
    }

    private SqlValue OfFrame(int index)
    {
        (int first, int end) = _frames.FrameOf(index);
        bool isLast = _call.Function.Name == "last_value";
        long number = 1;
        if (_call.Function.Name == "nth_value")
        {
            SqlValue argument = Argument(1, index);
            if (argument.IsNull)
                return SqlValue.Null;
            number = argument.Integer > 0 ? argument.Integer
                : throw new SqlException(SqlState.InvalidNthValue, "argument of nth_value must be greater than zero");
        }

        if (!_frames.HasExclusion)
        {
            long row = isLast ? end - 1 : first + number - 1;
            return row >= first && row < end ? Argument(0, (int)row) : SqlValue.Null;
        }

        for (int row = isLast ? end - 1 : first; row >= first && row < end; row += isLast ? -1 : 1)
        {
            if (!_frames.IsExcluded(index, row) && --number == 0)
                return Argument(0, row);
        }

        return SqlValue.Null;
    }
}
