using System.Globalization;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Mapper;

/// <summary>Compares the rows that queries in the shapes of EF Core read on ShardForge and on PostgreSQL. Nobody runs ANALYZE.</summary>
/// <remarks><code>
/// mapper [--tickets=100000] [--nodes=1] [--queries=200] [--seed=1]
/// </code></remarks>
internal sealed class MapperBenchmark(string[] args)
{
    private const string RowsRead = """
        select sum(coalesce(seq_tup_read, 0) + coalesce(idx_tup_fetch, 0))::bigint
        from (select seq_tup_read, idx_tup_fetch from pg_stat_user_tables
            union all select seq_tup_read, idx_tup_fetch from pg_stat_xact_user_tables) counters
        """;

    private const string Unanalyzed = "select count(*) from pg_stat_user_tables where relname not in (select tablename from pg_stats)";

    private static readonly TimeSpan s_statisticsWaitMax = TimeSpan.FromMinutes(3);

    public async Task<int> RunAsync()
    {
        // The counters see neither the reads of parallel workers, nor the entries of an index-only scan.
        using PostgresProcesses? postgres =
            PostgresProcesses.TryStart(1, "autovacuum_naptime=5", "max_parallel_workers_per_gather=0", "enable_indexonlyscan=off");
        if (postgres is null)
        {
            Console.WriteLine("PostgreSQL is not installed.");
            return 1;
        }

        using NodeProcesses nodes = await NodeProcesses.StartAsync(Option("nodes", 1));
        await using NpgsqlConnection ours = new(nodes.ConnectionString()), theirs = new(postgres.ConnectionString());
        int tickets = Option("tickets", 100_000), count = Option("queries", 200), near = 0, wrong = 0;
        await Task.WhenAll(LoadAsync(ours, tickets), LoadAsync(theirs, tickets));
        Random random = new(Option("seed", 1));
        for (int i = 0; i < count; i++)
        {
            (string text, object[] values) = MapperQueries.Create(i, random, tickets);
            (List<string> found, long read) = await MeasureAsync(ours, text, values);
            (List<string> expected, long allowed) = await MeasureAsync(theirs, text, values);
            bool isNear = read <= (3 * allowed) + 100, isRight = found.SequenceEqual(expected, StringComparer.Ordinal);
            (near, wrong) = (near + (isNear ? 1 : 0), wrong + (isRight ? 0 : 1));
            if (!isNear || !isRight)
                Console.WriteLine($"{(isRight ? "" : "WRONG: ")}{read:N0} rows, not {allowed:N0}: {text} with {Show(values)}");
        }

        Console.WriteLine($"{near} of {count} queries read at most three times PostgreSQL's rows, plus 100. {wrong} results differ.");
        return wrong == 0 ? 0 : 1;
    }

    private static async Task LoadAsync(NpgsqlConnection connection, int tickets)
    {
        await connection.OpenAsync();
        foreach (string statement in MapperQueries.CreateSchema(tickets))
            await QueryAsync(connection, statement);
        using CancellationTokenSource limit = new(s_statisticsWaitMax);
        while (await QueryAsync(connection, Unanalyzed) is not ["0"])
            await Task.Delay(TimeSpan.FromSeconds(2), limit.Token);
    }

    private static async Task<(List<string> Rows, long Read)> MeasureAsync(NpgsqlConnection connection, string text, object[] values)
    {
        await using NpgsqlTransaction transaction = await connection.BeginTransactionAsync();
        long before = await CountAsync();
        List<string> rows = await QueryAsync(connection, text, values);
        return (rows, await CountAsync() - before);

        async Task<long> CountAsync() => long.Parse((await QueryAsync(connection, RowsRead))[0], CultureInfo.InvariantCulture);
    }

    private static async Task<List<string>> QueryAsync(NpgsqlConnection connection, string text, params object[] values)
    {
        await using NpgsqlCommand command = new(text, connection) { AllResultTypesAreUnknown = true };
        foreach (object value in values)
            command.Parameters.Add(new NpgsqlParameter { Value = value });
        await using NpgsqlDataReader reader = await command.ExecuteReaderAsync();
        List<string> rows = [];
        while (await reader.ReadAsync())
            rows.Add(string.Join('|', Enumerable.Range(0, reader.FieldCount).Select(reader.GetValue)));
        return rows;
    }

    private static string Show(System.Collections.IEnumerable values) =>
        $"({string.Join(", ", values.Cast<object>().Select(static value => value is Array list ? Show(list) : $"{value}"))})";

    private int Option(string name, int otherwise) =>
        args.LastOrDefault(arg => arg.StartsWith($"--{name}=", StringComparison.Ordinal)) is { } given
            ? int.Parse(given.Split('=', 2)[1], CultureInfo.InvariantCulture) : otherwise;
}
