using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Windows;

/// <summary>Evaluates a window function for the sorted rows of a partition, each as soon as the rows that it needs are there.</summary>
internal sealed class WindowPartition(WindowCall call, WindowRows rows, StatementMemory.Share memory, StatementRun run)
{
    private readonly string _name = call.Create is null ? call.Function.Name : "";
    private readonly WindowAggregate? _aggregate = call.Create is null ? null : new(call, rows, memory, run);
    private PeerGroups? _peers;
    private FrameEdge? _start, _end;

    // The first row that a later result may read, apart from what the objects above need.
    private long _neededFrom;
    private long _next;
    private (long First, long Count)? _tiles;

    /// <summary>The first row that is still needed.</summary>
    public long NeededFrom =>
        Math.Min(Math.Min(_next, _aggregate?.NeededFrom ?? _neededFrom), Math.Min(_start?.NeededFrom ?? _next, _end?.NeededFrom ?? _next));

    private PeerGroups Peers => _peers ??= new(call.OrderBy, rows, run);

    /// <summary>Returns whether a call can have results before the end of its partition is known.</summary>
    public static bool CanStream(WindowCall call) => IsStable(call) && call.Function.Name switch
    {
        "row_number" or "rank" or "dense_rank" or "lag" or "lead" => true,
        "percent_rank" or "cume_dist" or "ntile" => false,
        _ => call.Frame.End != FrameBoundKind.UnboundedFollowing,
    };

    /// <summary>Returns whether nobody can tell when, or how often, the call's expressions are evaluated.</summary>
    public static bool IsStable(WindowCall call) => call.Function.Schema is null && PureExpressions.AreStable(
        call.Arguments.Concat([call.Filter, call.Frame.StartOffset, call.Frame.EndOffset]).OfType<BoundExpression>());

    /// <inheritdoc cref="WindowAggregate.ReadAhead"/>
    public void ReadAhead() => _aggregate?.ReadAhead();

    /// <summary>Returns the next row with its result, which the caller owns. Null if there is none, or it needs later rows.</summary>
    public SqlValue[]? TryTake()
    {
        if (_next == rows.Count || Compute(_next) is not { } result)
            return null;
        SqlValue[] row = rows[_next++];
        row = NeededFrom < _next ? row.AsSpan().ToArray() : row;
        row[call.Slot] = result;
        return row;
    }

    private SqlValue? Compute(long index)
    {
        switch (_name)
        {
            case "row_number" or "rank" or "dense_rank":
            case "percent_rank" or "cume_dist" or "ntile" when rows.IsComplete:
                _neededFrom = index + 1;
                return Rank(index);
            case "percent_rank" or "cume_dist" or "ntile":
                return null;
            case "lag" or "lead":
                return Shifted(index, _name == "lag" ? -1 : 1);
            default:
                if (FindFrame(index) is not { } frame)
                    return null;
                _neededFrom = _name == "last_value" ? Math.Max(frame.First, frame.GapFirst - 1) : frame.First;
                return _aggregate?.Over(frame) ?? OfFrame(index, frame);
        }
    }

    private FrameRows? FindFrame(long index)
    {
        // Both bounds are asked in any case, so that each reports the rows that it needs.
        long? start = (_start ??= new(call, isStart: true, rows, Peers, run)).Find(index);
        long? stop = (_end ??= new(call, isStart: false, rows, Peers, run)).Find(index);
        if (start is not { } first || stop is not { } end)
            return null;
        end = Math.Max(first, end);
        FrameExclusion exclusion = call.Frame.Exclusion;
        (long gapFirst, long? gapEnd) = exclusion == FrameExclusion.None ? (end, end) : (index, index + 1);

        // The peers have to pass every row before it is released, also if only a later NULL asks for them.
        if (call.Frame.Unit != FrameUnit.Rows || exclusion is FrameExclusion.Group or FrameExclusion.Ties)
            Peers.MoveToRow(index);
        if (exclusion is FrameExclusion.Group or FrameExclusion.Ties)
            (gapFirst, gapEnd) = (Peers.First, Peers.FindEnd());
        long? kept = exclusion == FrameExclusion.Ties && index >= first && index < end ? index : null;
        return gapEnd is null ? null : new(first, Math.Clamp(gapFirst, first, end), kept, Math.Clamp(gapEnd.Value, first, end), end);
    }

    private SqlValue Argument(int index, long row) => call.Arguments[index].Evaluate(rows[row], run);

    private SqlValue Rank(long index)
    {
        if (_name is "row_number" or "ntile")
            return _name == "ntile" ? Tile(index) : SqlValue.From(index + 1);
        Peers.MoveToRow(index);
        return _name switch
        {
            "rank" => SqlValue.From(Peers.First + 1),
            "dense_rank" => SqlValue.From(Peers.Number + 1),
            "percent_rank" => SqlValue.From(rows.Count == 1 ? 0.0 : (double)Peers.First / (rows.Count - 1)),
            _ => SqlValue.From((double)Peers.FindEnd()!.Value / rows.Count),
        };
    }

    /// <summary>Computes ntile. If the rows do not divide evenly, the first buckets get one extra row.</summary>
    /// <remarks>As in PostgreSQL, the first argument that is not NULL holds for the partition, and the buckets begin at its row.</remarks>
    private SqlValue Tile(long row)
    {
        if (_tiles is null && Argument(0, row) is { IsNull: false, Integer: var wanted })
        {
            _tiles = wanted > 0 ? (row, wanted)
                : throw new SqlException(SqlState.InvalidTileCount, "argument of ntile must be greater than zero");
        }

        if (_tiles is not var (first, count))
            return SqlValue.Null;
        long index = row - first;
        long size = rows.Count / count;
        long largerCount = rows.Count % count;
        long inLarger = largerCount * (size + 1);
        return SqlValue.From(index < inLarger ? (index / (size + 1)) + 1 : largerCount + ((index - inLarger) / Math.Max(size, 1)) + 1);
    }

    private SqlValue? Shifted(long index, int direction)
    {
        SqlValue distance = call.Arguments.Count > 1 ? Argument(1, index) : SqlValue.From(1L);
        if (distance.IsNull)
            return SqlValue.Null;
        long row = index + (direction * distance.Integer);
        if (row >= rows.Count && !rows.IsComplete)
            return null;

        // With a distance that differs from row to row, any row may be needed again.
        _neededFrom = call.Arguments is [_] or [_, ConstantValue or ParameterValue, ..] ? row + 1 : 0;
        return row >= 0 && row < rows.Count ? Argument(0, row) : call.Arguments.Count > 2 ? Argument(2, index) : SqlValue.Null;
    }

    private SqlValue OfFrame(long index, FrameRows frame)
    {
        long number = _name == "last_value" ? frame.Count : 1;
        if (_name == "nth_value")
        {
            SqlValue argument = Argument(1, index);
            if (argument.IsNull)
                return SqlValue.Null;
            number = argument.Integer > 0 ? argument.Integer
                : throw new SqlException(SqlState.InvalidNthValue, "argument of nth_value must be greater than zero");
        }

        return number > 0 && number <= frame.Count ? Argument(0, frame[number - 1]) : SqlValue.Null;
    }
}
