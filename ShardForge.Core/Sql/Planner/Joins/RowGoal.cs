using ShardForge.Sql.Binder.Aggregates;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// The order that the consumer of a plan would like (empty for any order), and the number of rows that it is expected to read.
/// </summary>
/// <remarks>A goal is only a hint. The plan still returns all its rows, and reports whether they are in that order.</remarks>
internal sealed record RowGoal(IReadOnlyList<SortKey> Order, double Rows = double.PositiveInfinity)
{
    public static RowGoal All { get; } = new([]);

    public bool IsAll => Order.Count == 0 && double.IsInfinity(Rows);
}
