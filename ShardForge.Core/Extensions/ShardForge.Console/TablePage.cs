using ShardForge.Admin;

namespace ShardForge.WebConsole;

/// <summary>One page of the tables that match a search, with the totals of all tables. A size is null if it is unknown.</summary>
internal sealed record TablePage(int Schemas, int Tables, int Indexes, long? Bytes, int Matches, IReadOnlyList<TableRow> Rows)
{
    private const int RowsMax = 50;

    public static TablePage Of(IReadOnlyList<TableOverview> tables, string search, string sort, int skip)
    {
        TableRow[] all = [.. tables.Select(static table => new TableRow(
            table.Schema, table.Name, table.Columns.Count, table.Indexes.Count, table.Rows, table.Bytes + table.IndexBytes,
            table.IsPartition))];
        TableRow[] matches = Array.FindAll(all, row => $"{row.Schema}.{row.Name}".Contains(search, StringComparison.OrdinalIgnoreCase));
        IEnumerable<TableRow> ordered = sort == "size" ? matches.OrderByDescending(static row => row.Bytes) : matches;
        return new TablePage(all.DistinctBy(static row => row.Schema).Count(), all.Length, all.Sum(static row => row.Indexes),
            Array.TrueForAll(all, static row => row.Bytes is not null) ? all.Sum(static row => row.IsPartition ? 0 : row.Bytes) : null,
            matches.Length, [.. ordered.Skip(skip).Take(RowsMax)]);
    }
}

internal sealed record TableRow(string Schema, string Name, int Columns, int Indexes, long? Rows, long? Bytes, bool IsPartition);
