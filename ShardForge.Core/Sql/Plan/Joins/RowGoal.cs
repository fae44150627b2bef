using ShardForge.Sql.Execution;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>What the reader of rows would like: an order (empty: any), and how many rows it is expected to take.</summary>
/// <remarks>Only a wish. A plan gives all its rows, and says whether they are in that order.</remarks>
internal sealed record RowGoal(IReadOnlyList<SortKey> Order, double Rows = double.PositiveInfinity)
{
    public static RowGoal All { get; } = new([]);

    public bool IsAll => Order.Count == 0 && double.IsInfinity(Rows);
}
