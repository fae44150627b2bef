using System.Collections.ObjectModel;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Inverted;

namespace ShardForge.Sql.Planner.Statistics;

/// <summary>The planner's statistics for one table. <paramref name="Columns"/> is keyed by column id.</summary>
internal sealed record TableStatistics(double Rows, IReadOnlyDictionary<int, ColumnStatistics> Columns)
{
    /// <summary>The default statistics for a table that has not been sampled yet.</summary>
    public static TableStatistics Unknown { get; } = new(1_000, new Dictionary<int, ColumnStatistics>());

    /// <summary>When ANALYZE ran, in microseconds since 2000, or 0 if the statistics come from a quick sample.</summary>
    public long AnalyzedAt { get; init; }

    /// <summary>The row count that a quick sample gave when ANALYZE ran. Later samples are compared with it to notice growth.</summary>
    public double SampledRows { get; init; }

    /// <summary>The total uncompressed size of the rows' keys and values.</summary>
    public long Bytes { get; init; }

    /// <summary>The samples of the inverted indexes by their ids. They are taken only once a plan has asked for them.</summary>
    public IReadOnlyDictionary<int, TokenSample[]> Tokens { get; init; } = ReadOnlyDictionary<int, TokenSample[]>.Empty;

    public ColumnStatistics? Find(Column column) =>
        Columns.TryGetValue(column.Id, out ColumnStatistics? found) && found.Type == column.Type ? found : null;
}
