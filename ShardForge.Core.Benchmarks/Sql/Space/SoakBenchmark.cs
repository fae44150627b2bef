using System.Diagnostics;
using System.Globalization;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Space;

/// <summary>Shows whether three processes stay as fast and as small while their live data is constant and all of it is rewritten.</summary>
/// <remarks><code>
/// soak [--minutes=60] [--clients=6] [--rate=0] [--window=600]
/// </code>
/// The rate limits the operations of all clients in a second. A run that is shorter than an hour needs a history window, in seconds, that
/// is shorter in proportion, or it compares the end with a time at which history was still growing.
/// </remarks>
internal sealed class SoakBenchmark(string[] args)
{
    private const int Periods = 60, Counters = 4, Documents = 500, Jobs = 200, Events = 20_000, EventsPerBatch = 10;
    private const double Mebibyte = 1024 * 1024;

    private static readonly string[] s_kinds = ["jobs", "counters", "documents", "retention"];

    private readonly long[] _counts = new long[s_kinds.Length], _ticks = new long[s_kinds.Length];
    private long _lastEvent = Events;

    private sealed record Period(double Rate, double CpuMilliseconds, double Memory, double Disk);

    public async Task<int> RunAsync()
    {
        using NodeProcesses nodes = await NodeProcesses.StartInAsync(folder: null, 3,
            Option("window", 0) is > 0 and int window ? [("HistoryWindow", $"{TimeSpan.FromSeconds(window)}")] : []);
        await using NpgsqlConnection idle = new(nodes.ConnectionString() + ";Timeout=0");
        await OpenAsync(idle);
        await RunAsync(idle, $"""
            create table jobs (id uuid primary key default gen_random_uuid(), due timestamptz not null default now(), payload text);
            create index on jobs (due);
            create table counters (id int primary key, n bigint not null);
            create table documents (id int primary key, body bytea);
            create table events (id bigint primary key, at timestamptz not null default now(), detail text);
            create table leader (id int primary key, term int);
            insert into jobs (payload) select md5(i::text) from generate_series(1, {Jobs}) i;
            insert into counters select i, 0 from generate_series(0, {Counters - 1}) i;
            insert into documents select i from generate_series(0, {Documents - 1}) i;
            insert into events (id, detail) select i, md5(i::text) from generate_series(1, {Events}) i;
            insert into leader values (1, 0)
            """);
        await RunAsync(idle, "begin; select pg_advisory_xact_lock(1); update leader set term = 1");

        using CancellationTokenSource stop = new();
        Task[] clients = [.. Enumerable.Range(0, Option("clients", 6)).Select(client => WorkAsync(nodes, client, stop.Token))];
        List<Period> periods = await WatchAsync(nodes, Task.WhenAny(clients));
        await stop.CancelAsync();
        await Task.WhenAll(clients);
        await RunAsync(idle, "commit");
        bool isRight = await RunAsync(idle, $"""
            select (select term from leader) = 1 and (select count(*) from jobs) = {Jobs} and (select count(*) from events) = {Events}
                and (select sum(n) from counters) = {_counts[1]}
            """) is true;
        Console.WriteLine($"The last ten periods beside periods 16 to 25: throughput {Ratio(static each => each.Rate):F2}, "
            + $"CPU per operation {Ratio(static each => each.CpuMilliseconds):F2}, memory {Ratio(static each => each.Memory):F2}, "
            + $"disk {Ratio(static each => each.Disk):F2}. The idle transaction committed. The data is {(isRight ? "right" : "WRONG")}.");
        return isRight ? 0 : 1;

        double Ratio(Func<Period, double> figure) => periods[^10..].Average(figure) / periods[15..25].Average(figure);
    }

    private async Task<List<Period>> WatchAsync(NodeProcesses nodes, Task failed)
    {
        Console.WriteLine($"period  operations/s  CPU ms each  memory MiB  disk MiB  ms for {string.Join(", ", s_kinds)}");
        List<Period> periods = [];
        while (periods.Count < Periods && !failed.IsCompleted)
        {
            (long[] counts, long[] ticks, TimeSpan cpu, long begun) = ([.. _counts], [.. _ticks], nodes.CpuTime, Stopwatch.GetTimestamp());
            await Task.WhenAny(failed, Task.Delay(TimeSpan.FromMinutes(Option("minutes", 60)) / Periods));
            long done = _counts.Sum() - counts.Sum();
            Period period = new(done / Stopwatch.GetElapsedTime(begun).TotalSeconds,
                (nodes.CpuTime - cpu).TotalMilliseconds / Math.Max(done, 1), nodes.ResidentBytes / Mebibyte, nodes.DiskBytes / Mebibyte);
            periods.Add(period);
            IEnumerable<string> times = s_kinds.Select(
                (_, i) => $"{TimeSpan.FromTicks(_ticks[i] - ticks[i]).TotalMilliseconds / Math.Max(_counts[i] - counts[i], 1),7:F1}");
            Console.WriteLine($"{periods.Count,6}{period.Rate,14:F0}{period.CpuMilliseconds,13:F2}{period.Memory,12:F0}{period.Disk,10:F0}"
                + string.Concat(times));
        }

        return periods;
    }

    private async Task WorkAsync(NodeProcesses nodes, int client, CancellationToken stop)
    {
        await using NpgsqlConnection connection = new(nodes.ConnectionString(client) + ";Timeout=0;Max Auto Prepare=16");
        await OpenAsync(connection);
        using PeriodicTimer? pace = Option("rate", 0) is > 0 and int rate ? new(TimeSpan.FromSeconds(Option("clients", 6)) / rate) : null;
        Random random = new(client);
        while (!stop.IsCancellationRequested && (pace is null || await pace.WaitForNextTickAsync(CancellationToken.None)))
        {
            (int kind, long begun) = (random.Next(s_kinds.Length), Stopwatch.GetTimestamp());
            (string text, object[] values) = CreateOperation(kind, random);
            while (!await TryRunAsync(connection, text, values))
                await Task.Delay(TimeSpan.FromMilliseconds(100), CancellationToken.None);
            Interlocked.Add(ref _ticks[kind], Stopwatch.GetElapsedTime(begun).Ticks);
            Interlocked.Increment(ref _counts[kind]);
        }
    }

    private (string Text, object[] Values) CreateOperation(int kind, Random random)
    {
        switch (kind)
        {
            case 0:
                return ("""
                    with done as (delete from jobs where id = (select id from jobs order by due limit 1 for update skip locked) returning *)
                    insert into jobs (payload) select md5(payload) from done
                    """, []);
            case 1:
                return ("update counters set n = n + 1 where id = $1", [random.Next(Counters)]);
            case 2:
                // One document in twenty is large enough to be stored apart from its row.
                int id = random.Next(Documents);
                byte[] body = new byte[id % 20 == 0 ? 40_000 : 2_000];
                random.NextBytes(body);
                return ("update documents set body = $2 where id = $1", [id, body]);
            default:
                return ($"""
                    with expired as (delete from events where id <= $1 - {Events})
                    insert into events (id, detail) select i, md5(i::text) from generate_series($1 - {EventsPerBatch - 1}, $1) i
                    """, [Interlocked.Add(ref _lastEvent, EventsPerBatch)]);
        }
    }

    // On a busy machine, a listener may still refuse clients for a moment after its node is ready.
    private static async Task OpenAsync(NpgsqlConnection connection)
    {
        for (int attempt = 1; connection.State != System.Data.ConnectionState.Open; attempt++)
        {
            try
            {
                await connection.OpenAsync();
            }
            catch (PostgresException error) when (error.SqlState == PostgresErrorCodes.CannotConnectNow && attempt < 60)
            {
                await Task.Delay(TimeSpan.FromSeconds(1));
            }
        }
    }

    private static async Task<bool> TryRunAsync(NpgsqlConnection connection, string text, object[] values)
    {
        try
        {
            await RunAsync(connection, text, values);
            return true;
        }
        catch (PostgresException error) when (error.SqlState is "40001" or "40P01")
        {
            Console.WriteLine($"Retrying after {error.SqlState}: {error.MessageText}");
            return false;
        }
    }

    private static async Task<object?> RunAsync(NpgsqlConnection connection, string text, params object[] values)
    {
        await using NpgsqlCommand command = new(text, connection);
        foreach (object value in values)
            command.Parameters.Add(new NpgsqlParameter { Value = value });
        return await command.ExecuteScalarAsync();
    }

    private int Option(string name, int otherwise) =>
        args.LastOrDefault(arg => arg.StartsWith($"--{name}=", StringComparison.Ordinal)) is { } given
            ? int.Parse(given.Split('=', 2)[1], CultureInfo.InvariantCulture) : otherwise;
}
