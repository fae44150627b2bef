using System.Globalization;
using Npgsql;

namespace ShardForge.Benchmarks.Sql.Tpch;

/// <summary>Loads TPC-H into a server that speaks PostgreSQL's protocol, and runs its queries there.</summary>
internal sealed class TpchDatabase(NpgsqlConnection connection, double scale)
{
    public const int QueryCount = 22;
    private const int RowsPerCopy = 50_000;

    private static readonly string[] s_queries = Read("Queries.sql").Split("\n\n");

    /// <summary>Loads the tables and builds their indexes, unless an earlier run has done that.</summary>
    /// <returns>Whether anything was loaded.</returns>
    public async Task<bool> LoadAsync()
    {
        string done = string.Create(CultureInfo.InvariantCulture, $"TPC-H at scale {scale}");
        if (await RunAsync("select obj_description(to_regclass('lineitem'), 'pg_class')") is [var found] && found == done)
            return false;
        string[] schema = Read("Schema.sql").Split("\n\n");
        await RunAsync("drop table if exists region, nation, supplier, part, partsupp, customer, orders, lineitem");
        await RunAsync(schema[0]);
        foreach ((string table, IEnumerable<string> lines) in new TpchTables(scale).All)
        {
            foreach (string[] batch in lines.Chunk(RowsPerCopy))
            {
                await using TextWriter copy = await connection.BeginTextImportAsync($"copy {table} from stdin (delimiter '|')");
                await copy.WriteAsync(string.Join('\n', batch) + '\n');
            }
        }

        foreach (string statement in schema[1].Split(';', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries))
            await RunAsync(statement);
        await RunAsync($"comment on table lineitem is '{done}'");
        return true;
    }

    /// <summary>Runs the query with a number from 1 to 22, and returns its rows as the server's text.</summary>
    public Task<List<string>> QueryAsync(int number) =>
        RunAsync(s_queries[number - 1].Replace(":scale", scale.ToString(CultureInfo.InvariantCulture), StringComparison.Ordinal));

    private async Task<List<string>> RunAsync(string sql)
    {
        await using NpgsqlCommand command = new(sql, connection) { AllResultTypesAreUnknown = true, CommandTimeout = 0 };
        await using NpgsqlDataReader reader = await command.ExecuteReaderAsync();
        List<string> rows = [];
        while (await reader.ReadAsync())
            rows.Add(string.Join('|', Enumerable.Range(0, reader.FieldCount).Select(reader.GetValue)));
        return rows;
    }

    private static string Read(string name)
    {
        using StreamReader reader = new(typeof(TpchDatabase).Assembly.GetManifestResourceStream($"Tpch.{name}")!);
        return reader.ReadToEnd().ReplaceLineEndings("\n");
    }
}
