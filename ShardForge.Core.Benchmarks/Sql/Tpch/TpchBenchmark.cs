using System.Diagnostics;
using System.Globalization;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Tpch;

/// <summary>Runs the queries of TPC-H alternately on ShardForge and on PostgreSQL, one at a time, and compares their results.</summary>
/// <remarks><code>
/// tpch [--scale=1] [--nodes=1] [--runs=3] [--only=1,2,…] [--cache=2048] [--directory=PATH]
/// </code>
/// A first pass over the queries warms the servers up. Each server has <c>--cache</c> MiB for its pages or blocks, and 64 MB of
/// <c>work_mem</c>. PostgreSQL uses parallel workers as it sees fit, and has no standbys, because they would take no part in a query.
/// </remarks>
internal sealed class TpchBenchmark(string[] args)
{
    private bool _hasFailed;

    private int NodeCount => Number(Option("nodes") ?? "1");

    private double Scale => double.Parse(Option("scale") ?? "1", CultureInfo.InvariantCulture);

    public async Task<int> RunAsync()
    {
        long cache = Number(Option("cache") ?? "2048");

        // PostgreSQL's JIT compiler costs these queries more than it saves.
        using PostgresProcesses? postgres =
            PostgresProcesses.TryStartIn(FolderOf("postgres"), $"shared_buffers={cache}MB", "work_mem=64MB", "jit=off");
        if (postgres is null)
        {
            Console.WriteLine("PostgreSQL is not installed.");
            return 1;
        }

        using NodeProcesses nodes = await NodeProcesses.StartInAsync(
            FolderOf($"shardforge-{NodeCount}"), NodeCount, ("StorageResources__BlockCacheBytes", $"{cache << 20}"));
        await using NpgsqlConnection first = new(nodes.ConnectionString()), second = new(postgres.ConnectionString());
        TpchDatabase[] both = await Task.WhenAll(LoadAsync(nodes.Name, first), LoadAsync(postgres.Name, second));
        int[] queries = [.. Option("only")?.Split(',').Select(Number) ?? Enumerable.Range(1, TpchDatabase.QueryCount)];
        foreach (int query in queries)
            await MeasureAsync(both[0], both[1], query);

        Console.WriteLine("query  ShardForge ms  PostgreSQL ms  ratio");
        List<(double Ratio, int Query)> ratios = [];
        foreach (int query in queries)
        {
            List<(double Ours, double Theirs)> runs = [];
            while (runs.Count < Number(Option("runs") ?? "3"))
                runs.Add(await MeasureAsync(both[0], both[1], query));
            double ours = Median(runs.ConvertAll(static run => run.Ours)), theirs = Median(runs.ConvertAll(static run => run.Theirs));
            ratios.Add((theirs / ours, query));
            Console.WriteLine($"{query,5} {ours,14:N0} {theirs,14:N0} {theirs / ours,6:F2}");
        }

        Console.WriteLine($"Geometric mean {Math.Exp(ratios.Average(static each => Math.Log(each.Ratio))):F2}, "
            + $"worst {ratios.Min().Ratio:F2} (Q{ratios.Min().Query}). {(_hasFailed ? "RESULTS DIFFER." : "All results are equal.")}");
        return _hasFailed ? 1 : 0;
    }

    private async Task<TpchDatabase> LoadAsync(string name, NpgsqlConnection connection)
    {
        await connection.OpenAsync();
        TpchDatabase database = new(connection, Scale);
        long begun = Stopwatch.GetTimestamp();
        if (await database.LoadAsync())
            Console.WriteLine($"{name} is loaded after {Stopwatch.GetElapsedTime(begun).TotalSeconds:F0} s.");
        return database;
    }

    /// <returns>The milliseconds that each side took.</returns>
    private async Task<(double Ours, double Theirs)> MeasureAsync(TpchDatabase ours, TpchDatabase theirs, int query)
    {
        long begun = Stopwatch.GetTimestamp();
        List<string> found = await ours.QueryAsync(query);
        long between = Stopwatch.GetTimestamp();
        List<string> expected = await theirs.QueryAsync(query);
        double elapsed = Stopwatch.GetElapsedTime(between).TotalMilliseconds;
        if (!found.SequenceEqual(expected, StringComparer.Ordinal))
        {
            _hasFailed = true;
            int at = found.Zip(expected).TakeWhile(static pair => pair.First == pair.Second).Count();
            Console.WriteLine($"Q{query} differs in row {at + 1}: {found.ElementAtOrDefault(at)}, not {expected.ElementAtOrDefault(at)}.");
        }

        return (Stopwatch.GetElapsedTime(begun, between).TotalMilliseconds, elapsed);
    }

    private string? FolderOf(string name) => Option("directory") is { } directory ? Path.GetFullPath(Path.Combine(directory, name)) : null;

    private string? Option(string name) =>
        args.LastOrDefault(arg => arg.StartsWith($"--{name}=", StringComparison.Ordinal))?.Split('=', 2)[1];

    private static int Number(string text) => int.Parse(text, CultureInfo.InvariantCulture);

    private static double Median(List<double> values) => values.Order().ElementAt(values.Count / 2);
}
