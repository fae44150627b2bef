using System.Diagnostics;
using System.Globalization;
using System.Net;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;
using ShardForge.Sql;

namespace ShardForge.Benchmarks.Sql;

/// <summary>
/// Times COPY, UPDATE and DELETE of all rows of an indexed table, on one ShardForge node and on PostgreSQL, over the wire.
/// </summary>
/// <remarks><code>
/// bulk [--rows=1000000] [--runs=3] [--alone=1] [--memory=MiB]
/// </code>
/// The table exists before the load, and has a primary key and an index on a column that the update changes. ShardForge publishes the
/// writes of a large transaction after its commit, so each of its statements has a second figure, which includes that work.
/// </remarks>
internal static class BulkBenchmark
{
    private const string Cleanup = "large transaction cleanup";

    private static readonly string[] s_statements = ["copy", "update bulk set a = a + 1", "delete from bulk"];

    public static async Task<int> RunAsync(string[] args)
    {
        Dictionary<string, int> options = args.Select(static arg => arg.TrimStart('-').Split('=', 2)).ToDictionary(
            static parts => parts[0], static parts =>
                int.Parse(parts.Length > 1 ? parts[1] : "1", CultureInfo.InvariantCulture), StringComparer.Ordinal);
        int rows = options.GetValueOrDefault("rows", 1_000_000), runs = options.GetValueOrDefault("runs", 3);
        string folder = Directory.CreateTempSubdirectory("shardforge-bulk-").FullName;
        using PostgresProcesses? postgres = options.ContainsKey("alone") ? null
            : PostgresProcesses.TryStart(count: 1, "shared_buffers=2GB", "work_mem=64MB", "maintenance_work_mem=512MB");
        List<(double Answered, double Done)[]> own = [], theirs = [];
        try
        {
            ShardForgeConfig config = new()
            {
                DataDirectory = folder,
                Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
            };
            await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
                options.TryGetValue("memory", out int mebibytes) ? config with { MemoryBytes = mebibytes * 1024L * 1024 } : config);
            await using NpgsqlConnection session = new(
                $"Host=127.0.0.1;Port={((IPEndPoint)node.PostgresEndPoint!).Port};Username=shardforge;Database=postgres;Command Timeout=0");
            await session.OpenAsync();
            await using NpgsqlConnection? peer = postgres is null ? null : new(postgres.ConnectionString());
            if (peer is not null)
                await peer.OpenAsync();
            for (int run = 0; run < runs; run++)
            {
                own.Add(await MeasureAsync(session, $"bulk{run}", rows, () => UntilPublishedAsync(node)));
                if (peer is not null)
                    theirs.Add(await MeasureAsync(peer, $"bulk{run}", rows, static () => Task.CompletedTask));
            }
        }
        finally
        {
            Directory.Delete(folder, recursive: true);
        }

        for (int i = 0; i < s_statements.Length; i++)
        {
            (double answered, double done) = (Median(own.Select(run => run[i].Answered)), Median(own.Select(run => run[i].Done)));
            double peer = Median(theirs.Select(run => run[i].Done));
            Console.WriteLine(string.Create(CultureInfo.InvariantCulture,
                $"{s_statements[i],-28} ShardForge {answered:0.00} s, published after {done:0.00} s; PostgreSQL {peer:0.00} s; "
                + $"ratio {peer / answered:0.00}, with publishing {peer / done:0.00}"));
        }
        using Process process = Process.GetCurrentProcess();
        Console.WriteLine(string.Create(CultureInfo.InvariantCulture,
            $"{rows:N0} rows: peak memory {process.PeakWorkingSet64 >> 20} MiB, CPU {process.TotalProcessorTime.TotalSeconds:0.0} s"));
        return 0;
    }

    private static async Task<(double Answered, double Done)[]> MeasureAsync(NpgsqlConnection session, string table, int rows,
        Func<Task> settle)
    {
        await ExecuteAsync(session,
            $"create table {table} (id bigint primary key, a int not null, note text); create index on {table} (a)");
        List<(double, double)> seconds = [];
        foreach (string statement in s_statements)
        {
            long begun = Stopwatch.GetTimestamp();
            await (statement == "copy" ? CopyAsync(session, table, rows)
                : ExecuteAsync(session, statement.Replace("bulk", table, StringComparison.Ordinal)));
            double answered = Stopwatch.GetElapsedTime(begun).TotalSeconds;
            await settle();
            seconds.Add((answered, Stopwatch.GetElapsedTime(begun).TotalSeconds));
        }
        return [.. seconds];
    }

    private static async Task CopyAsync(NpgsqlConnection session, string table, int rows)
    {
        await using TextWriter lines = await session.BeginTextImportAsync($"copy {table} from stdin");
        for (long id = 0; id < rows; id++)
            await lines.WriteAsync(string.Create(CultureInfo.InvariantCulture, $"{id}\t{id * 7_919 % 1_000_003}\tnote number {id}\n"));
    }

    [System.Diagnostics.CodeAnalysis.SuppressMessage("Security", "CA2100", Justification = "The statements are the benchmark's own.")]
    private static async Task ExecuteAsync(NpgsqlConnection session, string text)
    {
        await using NpgsqlCommand command = new(text, session);
        await command.ExecuteNonQueryAsync();
    }

    private static async Task UntilPublishedAsync(ShardForgeCluster node)
    {
        do
        {
            await Task.Delay(20);
        }
        while ((await node.Admin.GetTasksAsync()).Any(static task => task is { Name: Cleanup, State: BackgroundTaskState.Running }));
    }

    private static double Median(IEnumerable<double> values) =>
        values.Order().ToArray() is [_, ..] sorted ? sorted[sorted.Length / 2] : double.NaN;
}
