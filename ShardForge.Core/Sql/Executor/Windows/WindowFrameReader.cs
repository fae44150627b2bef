using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Windows;

/// <summary>Computes the window frame of each row in a partition: its start, its end, and the rows that EXCLUDE removes.</summary>
internal sealed class WindowFrameReader(WindowCall call, PeerGroups peers, StatementRun run)
{
    private readonly Frame _frame = call.Frame;

    /// <summary>The values of the single ORDER BY column for RANGE with an offset, and null for other frames.</summary>
    private readonly SqlValue[]? _values = call.Frame.Range is null
        ? null : [.. peers.Rows.Select(row => call.OrderBy[0].Value.Evaluate(row, run))];

    public bool HasExclusion => _frame.Exclusion != FrameExclusion.None;

    /// <summary>Returns whether EXCLUDE removes <paramref name="row"/> from the frame of the row at <paramref name="index"/>.</summary>
    public bool IsExcluded(int index, int row) => _frame.Exclusion switch
    {
        FrameExclusion.CurrentRow => row == index,
        FrameExclusion.Group => peers.GroupOf(row) == peers.GroupOf(index),
        FrameExclusion.Ties => row != index && peers.GroupOf(row) == peers.GroupOf(index),
        _ => false,
    };

    public (int First, int End) FrameOf(int index)
    {
        int count = peers.Rows.Count;
        long first = _frame.Start switch
        {
            FrameBoundKind.UnboundedPreceding => 0,
            FrameBoundKind.CurrentRow => _frame.Unit == FrameUnit.Rows ? index : peers.FirstOf(index),
            FrameBoundKind.UnboundedFollowing => count,
            var kind => Find(index, _frame.StartOffset!, kind == FrameBoundKind.OffsetPreceding, isStart: true),
        };
        long end = _frame.End switch
        {
            FrameBoundKind.UnboundedFollowing => count,
            FrameBoundKind.CurrentRow => _frame.Unit == FrameUnit.Rows ? index + 1 : peers.EndOf(index),
            FrameBoundKind.UnboundedPreceding => 0,
            var kind => Find(index, _frame.EndOffset!, kind == FrameBoundKind.OffsetPreceding, isStart: false),
        };
        first = Math.Clamp(first, 0, count);
        return ((int)first, (int)Math.Clamp(end, first, count));
    }

    private long Find(int index, BoundExpression offset, bool isPreceding, bool isStart)
    {
        SqlValue distance = offset.Evaluate(peers.Rows[index], run);
        string side = isStart ? "starting" : "ending";
        if (distance.IsNull)
            throw new SqlException(SqlState.NullNotAllowed, $"frame {side} offset must not be null");
        if (_frame.Range is { } range)
        {
            return range.IsNegative(distance)
                ? throw new SqlException(SqlState.InvalidFrameOffset, "invalid preceding or following size in window function")
                : FindValue(index, range, distance, isPreceding, isStart);
        }

        if (distance.Integer < 0)
            throw new SqlException(SqlState.InvalidFrameOffset, $"frame {side} offset must not be negative");
        long steps = Math.Min(distance.Integer, peers.Rows.Count) * (isPreceding ? -1 : 1);
        if (_frame.Unit == FrameUnit.Rows)
            return index + steps + (isStart ? 0 : 1);
        long group = peers.GroupOf(index) + steps;
        return isStart ? peers.FirstOfGroup(group) : peers.FirstOfGroup(group + 1);
    }

    /// <summary>
    /// Binary-searches a RANGE bound. Returns the frame's first row, or the row after its last. A NULL is in range only of other NULLs.
    /// </summary>
    private int FindValue(int index, RangeOffset range, SqlValue distance, bool isPreceding, bool isStart)
    {
        if (_values![index].IsNull)
            return isStart ? peers.FirstOf(index) : peers.EndOf(index);
        SortKey key = call.OrderBy[0];
        SqlValue bound = range.Reach(_values[index], distance, isPreceding != key.IsDescending, isStart != key.IsDescending, run.Context);
        int first = _values[0].IsNull ? peers.EndOf(0) : 0;
        int end = _values[^1].IsNull ? peers.FirstOf(_values.Length - 1) : _values.Length;
        while (first < end)
        {
            int middle = (first + end) / 2;
            int order = range.ResultType.Format.Compare(range.Add(_values[middle], SqlValue.Null, false, run.Context), bound);
            order = key.IsDescending ? -order : order;
            if (order < 0 || (order == 0 && !isStart))
                first = middle + 1;
            else
                end = middle;
        }

        return first;
    }
}
