using ShardForge.Admin;

namespace ShardForge.Cli.Sql;

/// <summary>The output of <c>\dt</c> and <c>\d NAME</c>.</summary>
internal static class TableListing
{
    /// <summary>Describes the table of that name, or lists all of them if the name is null.</summary>
    public static async Task WriteAsync(Session session, IReadOnlyList<TableOverview> tables, string? name)
    {
        if (name is null)
        {
            await session.Output.WriteRowsAsync(["schema", "table", "columns"], tables.Select(
                static table => (string?[])[SqlCell.Show(table.Schema), SqlCell.Show(table.Name), Cell.Of(table.Columns.Count)]));
            return;
        }

        TableOverview? table = tables.FirstOrDefault(
            table => string.Equals(table.Name, name, StringComparison.OrdinalIgnoreCase) || $"{table.Schema}.{table.Name}" == name);
        if (table is null)
        {
            await session.TellAsync($"There is no table {SqlCell.Show(name)}.");
            return;
        }

        await session.Output.WriteRowsAsync(["column", "type", "nullable", "default"], table.Columns.Select(static column => (string?[])
            [SqlCell.Show(column.Name), SqlCell.Show(column.Type), Cell.Of(column.IsNullable), SqlCell.Show(column.Default)]));
        foreach (IndexOverview index in table.Indexes)
        {
            string kind = index.IsPrimary ? "primary key" : index.IsUnique ? "unique index" : "index";
            await session.Output.WriteLineAsync(SqlCell.Show($"{kind} {index.Name} ({string.Join(", ", index.Columns)})"));
        }

        foreach ((string check, string condition) in table.Checks)
            await session.Output.WriteLineAsync(SqlCell.Show($"check {check} ({condition})"));
    }
}
