using System.Data.Common;
using System.Diagnostics;
using System.Globalization;
using System.Runtime;
using Npgsql;

namespace ShardForge.Benchmarks.Sql;

/// <summary>The same statements on one node of ours, on SQLite in the process, and on a PostgreSQL server, in turns.</summary>
/// <remarks><code>
/// sql [--rows=1000000] [--seconds=3] [--runs=3] [--only=WORD,…] [--alone=1] [--shuffled=1]
/// </code>
/// Rows have some 100 bytes. Statements are prepared, commits are flushed. Each figure is the median of the runs. The indexed column falls
/// as the key rises; shuffled, its order has nothing to do with that of the rows.</remarks>
internal static class SqlBenchmark
{
    private static int s_seed;

    public static async Task<int> RunAsync(string[] args)
    {
        Dictionary<string, string> options = args.Select(static arg => arg.TrimStart('-').Split('=', 2))
            .ToDictionary(static parts => parts[0], static parts => parts.Length > 1 ? parts[1] : "1");
        int Option(string name, int otherwise) =>
            options.TryGetValue(name, out string? value) ? int.Parse(value, CultureInfo.InvariantCulture) : otherwise;
        int rows = Option("rows", 1_000_000), runs = Option("runs", 3);
        TimeSpan length = TimeSpan.FromSeconds(double.Parse(options.GetValueOrDefault("seconds", "3"), CultureInfo.InvariantCulture));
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

            Console.WriteLine($"{"a second",-41} callers {string.Concat(databases.Select(static database => $"{database.Name,14}"))}");
            await LoadAsync(databases, rows, options.ContainsKey("shuffled"));
            foreach (SqlWorkload workload in SqlWorkload.All(rows))
            {
                if (options.TryGetValue("only", out string? word) && !word.Split(',').Any(workload.Name.Contains))
                    continue;
                foreach (int callers in workload.Callers)
                {
                    List<double>[] speeds = [.. databases.Select(static _ => new List<double>())];
                    for (int run = 0; run <= runs; run++)
                    {
                        for (int i = 0; i < databases.Count; i++)
                        {
                            double speed = await MeasureAsync(databases[i], workload, callers, length);
                            if (run > 0)        // the first one warms up
                                speeds[i].Add(speed);
                        }
                    }

                    Print(workload.Name, callers, [.. speeds.Select(static all => all.Order().ElementAt(all.Count / 2))]);
                }
            }
        }
        finally
        {
            foreach (SqlDatabase database in databases)
                await database.Owner.DisposeAsync();
            Directory.Delete(folder, recursive: true);
        }

        return 0;
    }

    private static async Task LoadAsync(List<SqlDatabase> databases, int rows, bool isShuffled)
    {
        async Task<List<double>> InTurnsAsync(int count, Func<DbConnection, Task> work)
        {
            List<double> speeds = [];
            foreach (SqlDatabase database in databases)
            {
                await using DbConnection connection = await database.OpenAsync();
                Stopwatch watch = Stopwatch.StartNew();
                await work(connection);
                speeds.Add(count / watch.Elapsed.TotalSeconds);
            }

            return speeds;
        }

        await InTurnsAsync(0, static async connection =>
        {
            foreach (string table in SqlWorkload.Tables)
                await RunAsync(connection, table);
            await SqlWorkload.FillAsync(connection, "groups", SqlWorkload.GroupCount, static id => $"({id},{id % 20})");
            await SqlWorkload.FillAsync(connection, "accounts", SqlWorkload.AccountCount, static id => $"({id},1000)");
        });

        // Two smaller tables of the same kind warm up: code is profiled in one round, and runs optimised from the next.
        foreach ((string table, int count, string state) in
            ((string, int, string)[])[("cold_items", rows / 8, ", cold"), ("warm_items", rows / 8, ", warming"), ("items", rows, "")])
        {
            int[] codes = [.. Enumerable.Range(0, count).Reverse()];
            if (isShuffled)
                new Random(3).Shuffle(codes);
            await WaitForCompilerAsync();
            await InTurnsAsync(0, connection => RunAsync(connection, SqlWorkload.ItemsTable(table)));
            List<double> asText = await InTurnsAsync(count / 2, connection =>
            {
                Random random = new(1);
                return SqlWorkload.FillAsync(connection, table, count / 2,
                    id => $"({id},{codes[id]},{random.Next(SqlWorkload.GroupCount)},{random.Next(1_000)},'{SqlWorkload.Note(random)}')");
            });
            Print($"rows loaded, 1,000 in one text{state}", 1, asText);
            Print($"rows loaded, prepared{state}", 1, await InTurnsAsync(count - (count / 2),
                connection => SqlWorkload.FillPreparedAsync(connection, table, count / 2, codes, new Random(2))));
            Print($"rows indexed{state}", 1,
                await InTurnsAsync(count, connection => RunAsync(connection, $"create index {table}_by_code on {table} (code)")));
        }

        await InTurnsAsync(0, static connection => RunAsync(connection, connection is NpgsqlConnection ? "vacuum analyze" : "analyze"));
    }

    // It works behind the callers, and falls far behind where they take every processor.
    private static async Task WaitForCompilerAsync()
    {
        for (int i = 0; i < 30; i++)
        {
            long before = JitInfo.GetCompiledMethodCount();
            await Task.Delay(300);
            if (JitInfo.GetCompiledMethodCount() - before < 5)
                return;
        }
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
                    // Run again, as a program would.
                }
            }

            return count;
        })));
        return counts.Sum() / watch.Elapsed.TotalSeconds;
    }

    private static void Print(string name, int callers, IReadOnlyList<double> speeds)
    {
        string figures = string.Concat(speeds.Select(static speed => string.Create(CultureInfo.InvariantCulture, $"{speed,14:#,0.0}")));
        string ratios = string.Concat(speeds.Skip(1).Select(speed => string.Create(CultureInfo.InvariantCulture, $"{speeds[0] / speed,8:0.00}")));
        Console.WriteLine($"{name,-41} {callers,7} {figures}{ratios}");
    }
}
