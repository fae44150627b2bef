using System.Collections.ObjectModel;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Statistics;

/// <summary>The planner's statistics for one table. <paramref name="Columns"/> is keyed by column id.</summary>
/// <remarks>The key expressions of indexes are there too, with negative ids.</remarks>
internal sealed record TableStatistics(double Rows, IReadOnlyDictionary<int, ColumnStatistics> Columns)
{
    private const double UnseenMin = 0.01;
    private const int IdsPerIndex = 64;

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

    /// <summary>The fraction of the rows that have been added since ANALYZE, as far as a quick sample has shown it.</summary>
    public double Growth { get; init; }

    /// <inheritdoc cref="Costs.ColumnEstimate.Unseen"/>
    public double Unseen => Math.Max(Growth, UnseenMin);

    public ColumnStatistics? Find(Column column) => Find(column.Id, column.Type);

    public ColumnStatistics? Find(int id, SqlType type) =>
        Columns.TryGetValue(id, out ColumnStatistics? found) && found.Type == type ? found : null;

    /// <summary>Lists the key expressions that get statistics. That of a partial index may fail for the rows that it leaves out.</summary>
    public static IEnumerable<(int Id, IndexLayout Layout, int Position)> ExpressionsOf(Table table) =>
        from index in table.Indexes
        where index is { Condition: null, Method: null, IsComputed: true, IsPartitionKey: false }
        let layout = table.Storage.LayoutOf(index)
        from position in Enumerable.Range(0, Math.Min(index.Columns.Count, IdsPerIndex))
        where layout is { DependsOnSession: false, Refusal: null } && layout.Expressions[position] is not null
        select (-((index.Id * IdsPerIndex) + position), layout, position);

    /// <summary>Lists the ids and types of everything that gets statistics.</summary>
    public static IEnumerable<(int Id, SqlType Type)> PartsOf(Table table, IEnumerable<Column> columns, bool withExpressions) =>
        columns.Select(static column => (column.Id, column.Type)).Concat(
            withExpressions ? ExpressionsOf(table).Select(static each => (each.Id, each.Layout.Columns[each.Position].Type)) : []);
}
