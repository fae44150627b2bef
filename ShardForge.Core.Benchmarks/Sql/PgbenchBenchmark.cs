using System.Diagnostics;
using System.Globalization;
using System.Net;
using ShardForge.Benchmarks.Sql.Servers;
using ShardForge.Sql;

namespace ShardForge.Benchmarks.Sql;

/// <summary>Runs pgbench's built-in scripts alternately on one ShardForge node and on PostgreSQL.</summary>
/// <remarks><code>
/// pgbench [--scale=10] [--seconds=5] [--runs=3] [--clients=1,16,64] [--scripts=select-only,tpcb-like]
/// </code>
/// Both servers have their default settings and durable commits, and are reached by TCP on loopback. Statements are prepared. Each script
/// runs once to warm up. A line shows the run with the median throughput, and its p99 comes from pgbench's log.
/// </remarks>
internal static class PgbenchBenchmark
{
    private sealed record Result(double PerSecond, double P99Milliseconds, int FailedCount)
    {
        public override string ToString() => $"{PerSecond,12:N0} {P99Milliseconds,8:F2} {FailedCount,6}";
    }

    public static async Task<int> RunAsync(string[] args)
    {
        string Option(string name, string otherwise) =>
            args.LastOrDefault(arg => arg.StartsWith($"--{name}=", StringComparison.Ordinal))?.Split('=', 2)[1] ?? otherwise;
        using PostgresPeer? postgres = PostgresPeer.TryStart("listen_addresses=127.0.0.1");
        if (postgres is null)
        {
            Console.WriteLine("PostgreSQL, with which pgbench comes, is not installed.");
            return 1;
        }

        string folder = Directory.CreateTempSubdirectory("shardforge-pgbench-").FullName;
        try
        {
            await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
            {
                DataDirectory = Path.Combine(folder, "data"),
                Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
            });
            await node.WaitUntilReadyAsync();
            string ours = $"postgresql://shardforge@{node.PostgresEndPoint}/postgres";
            string theirs = $"postgresql://bench@127.0.0.1:{postgres.Port}/postgres";
            foreach ((string name, string server) in new[] { ("ShardForge", ours), ("PostgreSQL", theirs) })
                Console.WriteLine($"{name}: -i {(await PgbenchAsync("-i", "-q", "-s", Option("scale", "10"), server))[^1]}");
            Console.WriteLine("script        clients   ShardForge   p99 ms failed   PostgreSQL   p99 ms failed  ratio");
            foreach (string script in Option("scripts", "select-only,tpcb-like").Split(','))
            {
                Task<Result> RunOnAsync(string server, string clients) => MeasureAsync(folder,
                    ["-n", "-M", "prepared", "-b", script, "-c", clients, $"-j{ThreadCount}", "-T", Option("seconds", "5"), server]);
                await RunOnAsync(ours, "16");
                await RunOnAsync(theirs, "16");
                foreach (string clients in Option("clients", "1,16,64").Split(','))
                {
                    List<(Result Ours, Result Theirs)> runs = [];
                    while (runs.Count < Number(Option("runs", "3")))
                        runs.Add((await RunOnAsync(ours, clients), await RunOnAsync(theirs, clients)));
                    Result left = Median(runs.ConvertAll(static run => run.Ours));
                    Result right = Median(runs.ConvertAll(static run => run.Theirs));
                    Console.WriteLine($"{script,-13} {clients,7} {left} {right} {left.PerSecond / right.PerSecond,6:F2}");
                }
            }
        }
        finally
        {
            Directory.Delete(folder, recursive: true);
        }

        return 0;
    }

    private static int ThreadCount => Math.Max(2, Environment.ProcessorCount / 2);

    private static Result Median(List<Result> runs) => runs.OrderBy(static run => run.PerSecond).ElementAt(runs.Count / 2);

    private static double Number(string text) => double.Parse(text, CultureInfo.InvariantCulture);

    private static async Task<Result> MeasureAsync(string folder, string[] arguments)
    {
        string[] report = await PgbenchAsync(["--log", $"--log-prefix={Path.Combine(folder, "latency")}", .. arguments]);
        List<int> microseconds = [];
        int failedCount = 0;
        foreach (string file in Directory.GetFiles(folder, "latency*"))
        {
            // A log line starts with the client, the transaction, and the latency in microseconds or "failed".
            foreach (string line in File.ReadLines(file))
            {
                if (int.TryParse(line.Split(' ', 4)[2], CultureInfo.InvariantCulture, out int latency))
                    microseconds.Add(latency);
                else
                    failedCount++;
            }

            File.Delete(file);
        }

        microseconds.Sort();
        string speed = report.First(static line => line.StartsWith("tps = ", StringComparison.Ordinal)).Split(' ')[2];
        return new Result(Number(speed), microseconds[(int)(microseconds.Count * 0.99)] / 1_000.0, failedCount);
    }

    /// <returns>The lines of pgbench's standard output, followed by those of its standard error.</returns>
    private static async Task<string[]> PgbenchAsync(params string[] arguments)
    {
        using Process process = Process.Start(new ProcessStartInfo("pgbench", arguments)
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        })!;
        string output = string.Concat(await Task.WhenAll(process.StandardOutput.ReadToEndAsync(), process.StandardError.ReadToEndAsync()));
        await process.WaitForExitAsync();
        return process.ExitCode == 0
            ? output.Split('\n', StringSplitOptions.RemoveEmptyEntries)
            : throw new InvalidOperationException($"pgbench {string.Join(' ', arguments)} ended with {process.ExitCode}:\n{output}");
    }
}
