using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Windows;

/// <summary>The start or the end of the window frame, for one row of a partition after the other. It only moves forward.</summary>
/// <param name="call">The window function call.</param>
/// <param name="isStart">Whether this is the frame's first row, and not the one after its last.</param>
/// <param name="rows">The partition.</param>
/// <param name="peers">The peer group of the current row.</param>
/// <param name="run">The statement's execution state.</param>
internal sealed class FrameEdge(WindowCall call, bool isStart, WindowRows rows, PeerGroups peers, StatementRun run)
{
    // No partition has so many rows, and adding it to an index cannot overflow.
    private const long StepsMax = long.MaxValue / 4;

    private readonly FrameBoundKind _kind = isStart ? call.Frame.Start : call.Frame.End;
    private PeerGroups? _groups;
    private SqlValue? _distance;
    private long? _position;

    /// <summary>The first row that the bound may still read.</summary>
    public long NeededFrom => _groups?.Unread ?? _position ?? long.MaxValue;

    /// <summary>Returns the bound of a row's frame, or null if it depends on rows that have not arrived.</summary>
    public long? Find(long index) => _kind switch
    {
        FrameBoundKind.UnboundedPreceding => 0,
        FrameBoundKind.UnboundedFollowing => rows.IsComplete ? rows.Count : null,
        FrameBoundKind.CurrentRow => call.Frame.Unit == FrameUnit.Rows ? index + (isStart ? 0 : 1) : FindPeers(index),
        _ => FindOffset(index, _distance ??= EvaluateOffset(rows[index]), isPreceding: _kind == FrameBoundKind.OffsetPreceding),
    };

    private long? FindPeers(long index)
    {
        peers.MoveToRow(index);
        return isStart ? peers.First : peers.FindEnd();
    }

    private SqlValue EvaluateOffset(SqlValue[] row)
    {
        BoundExpression offset = (isStart ? call.Frame.StartOffset : call.Frame.EndOffset)!;
        SqlValue distance = offset.Evaluate(row, run);
        string side = isStart ? "starting" : "ending";
        if (distance.IsNull)
            throw new SqlException(SqlState.NullNotAllowed, $"frame {side} offset must not be null");
        if (call.Frame.Range?.IsNegative(distance) == true)
            throw new SqlException(SqlState.InvalidFrameOffset, "invalid preceding or following size in window function");
        if (call.Frame.Range is null && distance.Integer < 0)
            throw new SqlException(SqlState.InvalidFrameOffset, $"frame {side} offset must not be negative");
        return distance;
    }

    private long? FindOffset(long index, SqlValue distance, bool isPreceding)
    {
        if (call.Frame.Range is { } range)
            return FindValue(index, range, distance, isPreceding);
        long steps = (Math.Min(distance.Integer, StepsMax) * (isPreceding ? -1 : 1)) + (isStart ? 0 : 1);
        if (call.Frame.Unit == FrameUnit.Rows)
            return index + steps <= rows.Count || rows.IsComplete ? Math.Clamp(index + steps, 0, rows.Count) : null;
        peers.MoveToRow(index);
        return (_groups ??= new(call.OrderBy, rows, run)).FindFirstOf(peers.Number + steps);
    }

    /// <summary>Finds a RANGE bound. A NULL is in range only of other NULLs.</summary>
    private long? FindValue(long index, RangeOffset range, SqlValue distance, bool isPreceding)
    {
        SortKey key = call.OrderBy[0];
        SqlValue own = key.Value.Evaluate(rows[index], run);
        _position ??= 0;
        if (own.IsNull)
            return FindPeers(index) is { } ofNulls ? _position = ofNulls : null;
        SqlValue bound = range.Reach(own, distance, isPreceding != key.IsDescending, isStart != key.IsDescending, run.Context);
        for (; _position < rows.Count; _position++)
        {
            run.Cancellation.ThrowIfCancellationRequested();
            SqlValue value = key.Value.Evaluate(rows[_position.Value], run);
            int order = value.IsNull ? _position.Value.CompareTo(index)
                : range.ResultType.Format.Compare(range.Add(value, SqlValue.Null, false, run.Context), bound) * (key.IsDescending ? -1 : 1);
            if (order > 0 || (order == 0 && isStart))
                return _position;
        }

        return rows.IsComplete ? _position : null;
    }
}
