using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Windows;

/// <summary>Finds the frame of each row of a partition: from where to where, and what is left out in between.</summary>
internal sealed class FrameReader(WindowCall call, PeerGroups peers, StatementRun run)
{
    private readonly Frame _frame = call.Frame;

    /// <summary>Of a RANGE with an offset: the values of the one column that orders the rows.</summary>
    private readonly SqlValue[]? _values = call.Frame.Range is null
        ? null : [.. peers.Rows.Select(row => call.OrderBy[0].Value.Evaluate(row, run))];

    public bool HasExclusion => _frame.Exclusion != FrameExclusion.None;

    /// <summary><paramref name="row"/>: one inside of the frame of <paramref name="index"/>.</summary>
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
                ? throw new SqlException(RuntimeState.InvalidFrameOffset, "invalid preceding or following size in window function")
                : FindValue(index, range, distance, isPreceding, isStart);
        }

        if (distance.Integer < 0)
            throw new SqlException(RuntimeState.InvalidFrameOffset, $"frame {side} offset must not be negative");
        long steps = Math.Min(distance.Integer, peers.Rows.Count) * (isPreceding ? -1 : 1);
        if (_frame.Unit == FrameUnit.Rows)
            return index + steps + (isStart ? 0 : 1);
        long group = peers.GroupOf(index) + steps;
        return isStart ? peers.FirstOfGroup(group) : peers.FirstOfGroup(group + 1);
    }

    /// <summary>The first row at the bound, or the one behind the last. NULLs are near each other only.</summary>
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
