using System.Diagnostics;
using System.Globalization;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Space;

/// <summary>Compares statements on rows that have a file of 1 MiB, on ShardForge and on PostgreSQL, with one client.</summary>
/// <remarks><code>
/// large-values [nodes, default 1] [seconds for each statement, default 5]
/// </code></remarks>
internal static class LargeValueBenchmark
{
    private const int Files = 100;

    private static readonly (string Name, string Text)[] s_statements =
    [
        ("update a counter", "update files set downloads = downloads + 1 where id = $1"),
        ("list the names", "select id, name, downloads from files where id <> $1 order by name"),
        ("read a file", "select content from files where id = $1"),
    ];

    public static async Task<int> RunAsync(string[] args)
    {
        int nodes = int.Parse(args.ElementAtOrDefault(0) ?? "1", CultureInfo.InvariantCulture);
        TimeSpan time = TimeSpan.FromSeconds(int.Parse(args.ElementAtOrDefault(1) ?? "5", CultureInfo.InvariantCulture));
        double[] ours;
        using (NodeProcesses cluster = await NodeProcesses.StartAsync(nodes))
            ours = await MeasureAsync(cluster, time);
        using PostgresProcesses? postgres = PostgresProcesses.TryStart(nodes);
        if (postgres is null)
        {
            Console.WriteLine("PostgreSQL is not installed.");
            return 1;
        }

        foreach ((int i, double theirs) in (await MeasureAsync(postgres, time)).Index())
            Console.WriteLine($"{s_statements[i].Name}: {ours[i] / theirs:F2} times PostgreSQL's rate");
        return 0;
    }

    private static async Task<double[]> MeasureAsync(SqlServers servers, TimeSpan time)
    {
        await using NpgsqlConnection connection = new(servers.ConnectionString() + ";Timeout=0;Max Auto Prepare=8");
        await connection.OpenAsync();
        await RunAsync(connection, "create table files (id int primary key, name text, downloads int not null, content bytea)");
        Random random = new(1);
        byte[] content = new byte[1024 * 1024];
        for (int id = 0; id < Files; id++)
        {
            random.NextBytes(content);
            await RunAsync(connection, "insert into files values ($1, $2, 0, $3)", id, $"file {random.Next()}", content);
        }

        List<double> rates = [];
        foreach ((string name, string text) in s_statements)
        {
            await RepeatAsync(text);
            (TimeSpan cpu, long written) = (servers.CpuTime, servers.WrittenBytes);
            int count = await RepeatAsync(text);
            rates.Add(count / time.TotalSeconds);
            Console.WriteLine($"{servers.Name,-12}{name,-18}{rates[^1],8:N0} a second, each with "
                + $"{(servers.CpuTime - cpu).TotalMicroseconds / count:N0} µs of CPU "
                + $"and {(servers.WrittenBytes - written) / count:N0} bytes written");
        }

        return [.. rates];

        async Task<int> RepeatAsync(string text)
        {
            int count = 0;
            for (long begun = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(begun) < time; count++)
                await RunAsync(connection, text, random.Next(Files));
            return count;
        }
    }

    private static async Task RunAsync(NpgsqlConnection connection, string text, params object[] values)
    {
        await using NpgsqlCommand command = new(text, connection);
        foreach (object value in values)
            command.Parameters.Add(new NpgsqlParameter { Value = value });
        await command.ExecuteNonQueryAsync();
    }
}
