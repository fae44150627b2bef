using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>The LIMIT and OFFSET of a query for the nearest rows, and their estimated sum.</summary>
internal sealed record NearestLimit(BoundExpression Limit, BoundExpression? Offset, double Rows)
{
    /// <summary>The conditions by which the consumer drops distant rows, so that a search need not produce those.</summary>
    public DistanceThreshold[] Thresholds { get; init; } = [];
}

/// <summary>One item of ORDER BY.</summary>
internal sealed record SortKey(BoundExpression Value, bool IsDescending, bool IsNullsFirst)
{
    /// <summary>Set if the consumer takes the first rows and sorts them itself, so that an index may give nearly this order.</summary>
    public NearestLimit? Nearest { get; init; }

    public static SortKey Ascending(BoundExpression value) => new(value, IsDescending: false, IsNullsFirst: false);

    public static SortKey OfSlot(SqlType type, int place) => Ascending(new SlotValue(type, TypeModifier.None, place));

    /// <summary>Returns the same sort order for a value that has been stored in a slot.</summary>
    public SortKey AtSlot(int place) => this with { Value = new SlotValue(Value.Type, TypeModifier.None, place) };

    public bool Matches(SortKey other) =>
        IsDescending == other.IsDescending && IsNullsFirst == other.IsNullsFirst && Value.Matches(other.Value);

    public static bool AllMatch(IReadOnlyList<SortKey> left, IReadOnlyList<SortKey> right) =>
        left.Count == right.Count && left.Zip(right).All(static pair => pair.First.Matches(pair.Second));

    public int Compare(SqlValue left, SqlValue right)
    {
        if (left.IsNull || right.IsNull)
            return left.IsNull == right.IsNull ? 0 : left.IsNull == IsNullsFirst ? -1 : 1;
        int order = Value.Type.Format.Compare(left, right);
        return IsDescending ? -order : order;
    }
}
