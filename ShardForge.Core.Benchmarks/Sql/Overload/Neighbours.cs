using System.Diagnostics;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Overload;

/// <summary>Measures point reads beside the reports or the bulk load of another database.</summary>
internal static class Neighbours
{
    private const string Neighbour = "neighbour";
    private const string Report = "select kind, count(*), sum(amount), max(note) from events where note like '%7%' group by kind";

    public static async Task PrepareAsync(SqlServers servers, int rows)
    {
        await OverloadBenchmark.ExecuteAsync(servers, database: null, $"create database {Neighbour}");
        await OverloadBenchmark.ExecuteAsync(servers, Neighbour,
            "create table events (id int primary key, kind int, amount int, note text)", "create table imports (like events including all)",
            $"insert into events select i, i % 100, i % 1000, md5(i::text) from generate_series(1, {rows}) i", "analyze events");
    }

    /// <summary>Returns the median and the 99th percentile in milliseconds, and the neighbours' statements a second.</summary>
    /// <param name="servers">The servers. The reads go to each in turn.</param>
    /// <param name="reports">The number of connections that run reports, or null for one that loads rows.</param>
    /// <param name="duration">How long to measure.</param>
    public static async Task<(double Median, double P99, double Others)> MeasureAsync(SqlServers servers, int? reports, TimeSpan duration)
    {
        await OverloadBenchmark.ExecuteAsync(servers, Neighbour, "truncate imports");
        NpgsqlConnection[] readers = [.. servers.Ports.Select((_, node) => new NpgsqlConnection(servers.ConnectionString(node)))];
        Array.ForEach(readers, static reader => reader.Open());
        Stopwatch watch = Stopwatch.StartNew();
        Task<int>[] others = [.. Enumerable.Range(0, reports ?? 1).Select(number => Task.Factory.StartNew(
            () => Disturb(servers, number, isLoad: reports is null, () => watch.Elapsed < duration), CancellationToken.None,
            TaskCreationOptions.LongRunning, TaskScheduler.Default))];
        List<double> times = [];
        for (int i = 0; watch.Elapsed < duration; i++)
        {
            Thread.Sleep(2);
            using NpgsqlCommand read = new("select balance from accounts where id = $1", readers[i % readers.Length]);
            read.Parameters.Add(new NpgsqlParameter<int> { TypedValue = Random.Shared.Next(OpenLoad.Rows) });
            long begun = Stopwatch.GetTimestamp();
            read.ExecuteScalar();
            times.Add(Stopwatch.GetElapsedTime(begun).TotalMilliseconds);
        }

        int count = (await Task.WhenAll(others)).Sum();
        Array.ForEach(readers, static reader => reader.Dispose());
        times.Sort();
        return (times[times.Count / 2], times[times.Count * 99 / 100], count / watch.Elapsed.TotalSeconds);
    }

    private static int Disturb(SqlServers servers, int number, bool isLoad, Func<bool> goesOn)
    {
        const int RowsOfCopy = 50_000;
        using NpgsqlConnection connection = new(servers.ConnectionString(number, Neighbour));
        connection.Open();
        using NpgsqlCommand report = new(Report, connection);
        int count = 0;
        for (; goesOn(); count++)
        {
            if (!isLoad)
            {
                report.ExecuteNonQuery();
                continue;
            }

            using TextWriter rows = connection.BeginTextImport("copy imports from stdin");
            for (int id = count * RowsOfCopy; id < (count + 1) * RowsOfCopy; id++)
                rows.Write($"{id}\t{id % 100}\t{id % 1000}\ta note of an ordinary length, number {id}\n");
        }

        return count;
    }
}
