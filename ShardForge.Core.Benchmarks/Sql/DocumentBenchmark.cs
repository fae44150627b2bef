using System.Diagnostics;
using System.Globalization;
using System.Text.Json;
using Npgsql;
using NpgsqlTypes;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql;

/// <summary>Compares the CPU time of filters on fields of <c>jsonb</c> without an index, as Marten and EF Core send them.</summary>
/// <remarks><code>
/// documents [megabytes in each table, default 20] [seconds for each filter, default 1]
/// </code></remarks>
internal static class DocumentBenchmark
{
    private const int Customers = 500;

    // Keys are stored by their length, so "Status" comes early in a document and "ShippingAddress" after its lines.
    private static readonly (string Name, string Condition, string? Json)[] s_filters =
    [
        ("->> of an early field", "data ->> 'Name' = 'customer 7'", null),
        ("->> of the last field", "data ->> 'ReferenceOfTheCustomer' = 'r-7'", null),
        ("-> and ->>", "data -> 'ShippingAddress' ->> 'City' = 'city 7'", null),
        ("#>>", "data #>> '{ShippingAddress,City}' = 'city 7'", null),
        ("a cast to integer", "cast(data ->> 'Number' as integer) = 7", null),
        ("a cast to numeric, and a boolean", "cast(data ->> 'Total' as numeric) > 990 and cast(data ->> 'IsPaid' as boolean)", null),
        ("@> of a field", "data @> $1", """{"Name": "customer 7"}"""),
        ("@> of an element", "data -> 'Lines' @> $1", """[{"Sku": "sku-77"}]"""),
        ("?", "data -> 'Tags' ? 'tag 7'", null),
        ("jsonpath", "data @? '$.ShippingAddress ? (@.City == \"city 7\")'", null),
        ("jsonpath over an array", "data @? '$.Lines[*] ? (@.Price > 99.9)'", null),
    ];

    public static async Task<int> RunAsync(string[] args)
    {
        int megabytes = int.Parse(args.ElementAtOrDefault(0) ?? "20", CultureInfo.InvariantCulture);
        TimeSpan time = TimeSpan.FromSeconds(double.Parse(args.ElementAtOrDefault(1) ?? "1", CultureInfo.InvariantCulture));
        List<(string Step, long Rows, double Cpu)> ours;
        using (NodeProcesses node = await NodeProcesses.StartAsync(1))
            ours = await MeasureAsync(node, megabytes, time);
        using PostgresProcesses? postgres = PostgresProcesses.TryStart(count: 1, "jit=off", "max_parallel_workers_per_gather=0");
        if (postgres is null)
        {
            Console.WriteLine("PostgreSQL is not installed.");
            return 1;
        }

        foreach (((string step, long rows, double cpu), (_, long theirRows, double theirs)) in
            ours.Zip(await MeasureAsync(postgres, megabytes, time)))
        {
            if (rows != theirRows)
                throw new InvalidOperationException($"{step}: ShardForge has found {rows} rows, and PostgreSQL {theirRows}.");
            Console.WriteLine(FormattableString.Invariant(
                $"{step,-42}{cpu,7:0} ns of CPU a row, PostgreSQL {theirs,7:0} ns: {cpu / theirs:0.00} times as much"));
        }

        return 0;
    }

    private static async Task<List<(string, long, double)>> MeasureAsync(SqlServers servers, int megabytes, TimeSpan time)
    {
        await using NpgsqlConnection connection = new(servers.ConnectionString() + ";Timeout=120");
        await connection.OpenAsync();
        List<(string, long, double)> results = [];
        foreach ((int kilobytes, int lines) in ((int, int)[])[(1, 6), (10, 100)])
        {
            int count = 1_000 * megabytes / kilobytes;
            await LoadAsync(connection, $"orders{kilobytes}", count, lines);

            // Only ShardForge compiles while it runs, and mostly for the first table.
            int warmRounds = servers is NodeProcesses && results.Count == 0 ? 4 : 1;
            foreach (bool isWarm in Enumerable.Repeat(false, warmRounds).Append(true))
            {
                foreach ((string name, string condition, string? json) in s_filters)
                {
                    await using NpgsqlCommand query = new($"select id from orders{kilobytes} where {condition}", connection);
                    if (json is not null)
                        query.Parameters.AddWithValue(NpgsqlDbType.Jsonb, json);
                    (TimeSpan before, long begun, int runs, long rows) = (servers.CpuTime, Stopwatch.GetTimestamp(), 0, 0);
                    for (; Stopwatch.GetElapsedTime(begun) < time; runs++)
                        rows = await CountAsync(query);
                    if (isWarm)
                        results.Add(($"{kilobytes} KB, {name}", rows, (servers.CpuTime - before).TotalNanoseconds / runs / count));
                }
            }
        }

        return results;
    }

    private static async Task<long> CountAsync(NpgsqlCommand query)
    {
        await using NpgsqlDataReader reader = await query.ExecuteReaderAsync();
        long rows = 0;
        while (await reader.ReadAsync())
            rows++;
        return rows;
    }

    private static async Task LoadAsync(NpgsqlConnection connection, string table, int count, int lines)
    {
        await using (NpgsqlCommand create = new($"create table {table} (id int primary key, data jsonb not null)", connection))
            await create.ExecuteNonQueryAsync();
        Random random = new(1);
        await using (TextWriter copy = await connection.BeginTextImportAsync($"copy {table} from stdin"))
        {
            for (int id = 0; id < count; id++)
                await copy.WriteAsync($"{id}\t{DocumentOf(id, lines, random)}\n");
        }

        await using NpgsqlCommand analyze = new($"vacuum analyze {table}", connection);
        await analyze.ExecuteNonQueryAsync();
    }

    private static string DocumentOf(int id, int lines, Random random) => JsonSerializer.Serialize(new
    {
        Id = random.GetHexString(32),
        Name = $"customer {id % Customers}",
        Number = id,
        Status = id % 3 == 0 ? "open" : "shipped",
        IsPaid = id % 2 == 0,
        Total = random.Next(100_000) / 100m,
        Tags = Enumerable.Range(0, 3).Select(_ => $"tag {random.Next(Customers)}"),
        Comment = random.GetHexString(100),
        Lines = Enumerable.Range(0, lines).Select(_ => new
        {
            Sku = $"sku-{random.Next(10_000)}",
            Name = $"article {random.GetHexString(24)}",
            Price = random.Next(10_000) / 100m,
            Quantity = random.Next(1, 10),
        }),
        ShippingAddress = new { Street = $"{random.Next(200)} High Street", City = $"city {id % Customers}", Country = "GB" },
        ReferenceOfTheCustomer = $"r-{id}",
    });
}
