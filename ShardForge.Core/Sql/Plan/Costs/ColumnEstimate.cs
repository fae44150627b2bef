using ShardForge.Sql.Statistics;

namespace ShardForge.Sql.Plan.Costs;

/// <summary>What is assumed about a column of a query.</summary>
/// <remarks><paramref name="TableRows"/>: of the table that it comes from, before any condition.</remarks>
internal sealed record ColumnEstimate(double Distinct, double TableRows, ColumnStatistics? Statistics = null)
{
    public const double DistinctDefault = 200;
}
