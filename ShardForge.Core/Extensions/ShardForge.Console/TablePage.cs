using ShardForge.Admin;

namespace ShardForge.WebConsole;

/// <summary>One page of the tables that match a search, with the numbers of all schemas, tables and indexes.</summary>
internal sealed record TablePage(int Schemas, int Tables, int Indexes, int Matches, IReadOnlyList<TableRow> Rows)
{
    private const int RowsMax = 50;

    public static async Task<TablePage> ReadAsync(
        IClusterAdmin admin, string search, string sort, int skip, CancellationToken cancellationToken)
    {
        IReadOnlyList<TableOverview> all = await admin.GetTablesAsync(cancellationToken).ConfigureAwait(false);
        TableRow[] matches = [.. all.Where(table => $"{table.Schema}.{table.Name}".Contains(search, StringComparison.OrdinalIgnoreCase))
            .Select(static table => new TableRow(table.Schema, table.Name, table.Columns.Count, table.Indexes.Count))];
        _ = sort;
        return new TablePage(all.DistinctBy(static table => table.Schema).Count(), all.Count, all.Sum(static table => table.Indexes.Count),
            matches.Length, [.. matches.Skip(skip).Take(RowsMax)]);
    }
}

internal sealed record TableRow(string Schema, string Name, int Columns, int Indexes);
