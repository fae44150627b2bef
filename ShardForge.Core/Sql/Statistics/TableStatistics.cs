using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Statistics;

/// <summary>What the planner knows about the rows of a table. <paramref name="Columns"/>: by column id.</summary>
internal sealed record TableStatistics(double Rows, IReadOnlyDictionary<int, ColumnStatistics> Columns)
{
    /// <summary>Assumed until a table has been looked at.</summary>
    public static TableStatistics Unknown { get; } = new(1_000, new Dictionary<int, ColumnStatistics>());

    /// <summary>When ANALYZE ran, in microseconds since 2000; 0: the figures come from a quick sample.</summary>
    public long AnalyzedAt { get; init; }

    /// <summary>The row count that a quick sample gave when ANALYZE ran. Later samples are compared with it to notice growth.</summary>
    public double SampledRows { get; init; }

    /// <summary>Of keys and values, uncompressed.</summary>
    public long Bytes { get; init; }

    public ColumnStatistics? Find(Column column) =>
        Columns.TryGetValue(column.Id, out ColumnStatistics? found) && found.Type == column.Type ? found : null;
}
