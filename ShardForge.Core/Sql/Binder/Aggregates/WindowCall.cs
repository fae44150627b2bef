using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>A bound window function call, with its partitioning, order and frame.</summary>
internal sealed class WindowCall
{
    public required SqlFunction Function { get; init; }

    /// <summary>Creates the accumulator if the function is an aggregate. Null for a pure window function such as <c>rank</c>.</summary>
    public Func<Accumulator>? Create { get; init; }

    public required IReadOnlyList<BoundExpression> Arguments { get; init; }

    public BoundExpression? Filter { get; init; }

    public required IReadOnlyList<BoundExpression> PartitionBy { get; init; }

    public required IReadOnlyList<SortKey> OrderBy { get; init; }

    public required Frame Frame { get; init; }

    /// <summary>The slot that receives the result.</summary>
    public required int Slot { get; init; }

    private IEnumerable<BoundExpression?> Reads =>
        [Filter, Frame.StartOffset, Frame.EndOffset, .. Arguments, .. PartitionBy, .. OrderBy.Select(static key => key.Value)];

    /// <summary>Returns whether one result can serve both calls.</summary>
    public bool IsSame(WindowCall other) => (Function.Template ?? Function) == (other.Function.Template ?? other.Function)
        && (Frame.Unit, Frame.Start, Frame.End, Frame.Exclusion)
            == (other.Frame.Unit, other.Frame.Start, other.Frame.End, other.Frame.Exclusion)
        && (Arguments.Count, PartitionBy.Count) == (other.Arguments.Count, other.PartitionBy.Count)
        && SortKey.AllMatch(OrderBy, other.OrderBy) && VolatilityCheck.AreSame(Reads, other.Reads);
}

/// <summary>A window frame: the rows around the current row that a window function sees.</summary>
/// <remarks><paramref name="Range"/> is set only for RANGE with an offset.</remarks>
internal sealed record Frame(FrameUnit Unit, FrameBoundKind Start, BoundExpression? StartOffset, FrameBoundKind End,
    BoundExpression? EndOffset, FrameExclusion Exclusion = FrameExclusion.None, RangeOffset? Range = null);
