using System.Data.Common;
using System.Diagnostics;
using System.Globalization;
using Npgsql;

namespace ShardForge.Benchmarks.Sql;

/// <summary>Runs the same statements alternately on one in-process ShardForge node, on SQLite and on a PostgreSQL server.</summary>
/// <remarks><code>
/// sql [--rows=1000000] [--seconds=3] [--runs=3] [--only=WORD,…] [--alone=1] [--shuffled=1]
/// </code>
/// Rows have about 100 bytes. Statements are prepared, and commits are durable. Each figure is the median of the runs after a warm-up run.
/// Each run of the loads and the index build uses new databases, and the first is shown as cold. The indexed column falls as the key rises,
/// unless it is shuffled.
/// </remarks>
internal static class SqlBenchmark
{
    private static readonly string[] s_loads = ["rows loaded, 1,000 in one text", "rows loaded, prepared", "rows indexed"];

    private static int s_seed;

    public static async Task<int> RunAsync(string[] args)
    {
        Dictionary<string, string> options = args.Select(static arg => arg.TrimStart('-').Split('=', 2))
            .ToDictionary(static parts => parts[0], static parts => parts.Length > 1 ? parts[1] : "1");
        int Option(string name, int otherwise) =>
            options.TryGetValue(name, out string? value) ? int.Parse(value, CultureInfo.InvariantCulture) : otherwise;
        int rows = Option("rows", 1_000_000), runs = Option("runs", 3);
        TimeSpan length = TimeSpan.FromSeconds(double.Parse(options.GetValueOrDefault("seconds", "3"), CultureInfo.InvariantCulture));
        List<double[][]> loads = [];
        for (int run = 0; run <= runs; run++)
        {
            string folder = Directory.CreateTempSubdirectory("shardforge-sql-").FullName;
            List<SqlDatabase> databases = [await SqlDatabase.StartShardForgeAsync(folder)];
            try
            {
                if (!options.ContainsKey("alone"))
                {
                    databases.Add(await SqlDatabase.StartSqliteAsync(folder));
                    if (SqlDatabase.TryStartPostgres() is { } postgres)
                        databases.Add(postgres);
                }

                loads.Add(await LoadAsync(databases, rows, options.ContainsKey("shuffled")));
                if (run == 0)
                {
                    Console.WriteLine($"{"a second",-41} callers {string.Concat(databases.Select(static each => $"{each.Name,14}"))}");
                    PrintLoads(", cold", loads);
                }

                if (run < runs)
                    continue;
                PrintLoads("", loads[1..]);
                string[]? only = options.GetValueOrDefault("only")?.Split(',');
                await QueryAsync(databases, SqlWorkload.All(rows).Where(each => only?.Any(each.Name.Contains) != false), runs, length);
            }
            finally
            {
                foreach (SqlDatabase database in databases)
                    await database.Owner.DisposeAsync();
                Directory.Delete(folder, recursive: true);
            }
        }

        return 0;
    }

    private static async Task QueryAsync(List<SqlDatabase> databases, IEnumerable<SqlWorkload> workloads, int runs, TimeSpan length)
    {
        foreach (SqlWorkload workload in workloads)
        {
            foreach (int callers in workload.Callers)
            {
                List<double>[] speeds = [.. databases.Select(static _ => new List<double>())];
                for (int run = 0; run <= runs; run++)
                {
                    for (int i = 0; i < databases.Count; i++)
                    {
                        speeds[i].Add(await MeasureAsync(databases[i], workload, callers, length));
                        if (run == 0)
                            await Compiler.WaitAsync();
                    }
                }

                Print(workload.Name, callers, [.. speeds.Select(static all => MedianOf(all.Skip(1)))]);
            }
        }
    }

    /// <returns>The rows per second of each database, for each of <see cref="s_loads"/>.</returns>
    private static async Task<double[][]> LoadAsync(List<SqlDatabase> databases, int rows, bool isShuffled)
    {
        async Task<double[]> InTurnsAsync(int count, Func<DbConnection, Task> work)
        {
            List<double> speeds = [];
            foreach (SqlDatabase database in databases)
            {
                await using DbConnection connection = await database.OpenAsync();
                Stopwatch watch = Stopwatch.StartNew();
                await work(connection);
                speeds.Add(count / watch.Elapsed.TotalSeconds);
            }

            return [.. speeds];
        }

        await InTurnsAsync(0, static async connection =>
        {
            foreach (string table in SqlWorkload.Tables)
                await RunAsync(connection, table);
            await SqlWorkload.FillAsync(connection, "groups", SqlWorkload.GroupCount, static id => $"({id},{id % 20})");
            await SqlWorkload.FillAsync(connection, "accounts", SqlWorkload.AccountCount, static id => $"({id},1000)");
        });

        int[] codes = [.. Enumerable.Range(0, rows).Reverse()];
        if (isShuffled)
            new Random(3).Shuffle(codes);
        await Compiler.WaitAsync();
        double[][] loads =
        [
            await InTurnsAsync(rows / 2, connection =>
            {
                Random random = new(1);
                return SqlWorkload.FillAsync(connection, "items", rows / 2,
                    id => $"({id},{codes[id]},{random.Next(SqlWorkload.GroupCount)},{random.Next(1_000)},'{SqlWorkload.Note(random)}')");
            }),
            await InTurnsAsync(rows - (rows / 2), connection => SqlWorkload.FillPreparedAsync(connection, rows / 2, codes, new Random(2))),
            await InTurnsAsync(rows, static connection => RunAsync(connection, "create index items_by_code on items (code)")),
        ];
        await InTurnsAsync(0, static connection => RunAsync(connection, connection is NpgsqlConnection ? "vacuum analyze" : "analyze"));
        return loads;
    }

    private static async Task RunAsync(DbConnection connection, string text)
    {
        await using DbCommand command = connection.CreateCommand();
        command.CommandText = text;
        command.CommandTimeout = 600;
        await command.ExecuteNonQueryAsync();
    }

    private static async Task<double> MeasureAsync(SqlDatabase database, SqlWorkload workload, int callers, TimeSpan length)
    {
        Stopwatch watch = Stopwatch.StartNew();
        long[] counts = await Task.WhenAll(Enumerable.Range(0, callers).Select(_ => Task.Run(async () =>
        {
            await using DbConnection connection = await database.OpenAsync();
            Func<Task> once = workload.Prepare(connection, new Random(Interlocked.Increment(ref s_seed)));
            long count = 0;
            while (watch.Elapsed < length)
            {
                try
                {
                    await once();
                    count++;
                }
                catch (DbException error) when (error.IsTransient)
                {
                    // Retry, as an application would.
                }
            }

            return count;
        })));
        return counts.Sum() / watch.Elapsed.TotalSeconds;
    }

    private static double MedianOf(IEnumerable<double> speeds)
    {
        double[] sorted = [.. speeds.Order()];
        return sorted[sorted.Length / 2];
    }

    private static void PrintLoads(string state, List<double[][]> runs)
    {
        for (int load = 0; load < s_loads.Length; load++)
            Print(s_loads[load] + state, 1, [.. runs[0][load].Select((_, database) => MedianOf(runs.Select(run => run[load][database])))]);
    }

    private static void Print(string name, int callers, IReadOnlyList<double> speeds)
    {
        string figures = string.Concat(speeds.Select(static speed => string.Create(CultureInfo.InvariantCulture, $"{speed,14:#,0.0}")));
        string ratios = string.Concat(speeds.Skip(1).Select(speed => string.Create(CultureInfo.InvariantCulture, $"{speeds[0] / speed,8:0.00}")));
        Console.WriteLine($"{name,-41} {callers,7} {figures}{ratios}");
    }
}
