using ShardForge.Sql.Planner.Statistics;

namespace ShardForge.Sql.Planner.Costs;

/// <summary>The planner's estimates for one column of a query.</summary>
/// <remarks><paramref name="TableRows"/> is the row count of the column's table before any filter.</remarks>
internal sealed record ColumnEstimate(double Distinct, double TableRows, ColumnStatistics? Statistics = null)
{
    public const double DistinctDefault = 200;

    /// <summary>The fraction of the rows that may have been added since the sample, with greater values than it has.</summary>
    public double Unseen { get; init; }
}
