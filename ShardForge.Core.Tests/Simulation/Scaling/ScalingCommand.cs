using System.CommandLine;
using System.Globalization;

namespace ShardForge.Tests.Simulation;

/// <summary>The command that runs benchmarks, and prints how the capacity grows with the nodes.</summary>
internal static class ScalingCommand
{
    private static readonly Option<Way[]> s_ways = new("--ways")
    {
        Description = "How the application uses the cluster.",
        AllowMultipleArgumentsPerToken = true,
        DefaultValueFactory = static _ => Enum.GetValues<Way>(),
    };

    private static readonly Option<int[]> s_nodes = new("--nodes")
    {
        Description = "The sizes of the cluster, up to 250. Each is compared with the first.",
        AllowMultipleArgumentsPerToken = true,
        DefaultValueFactory = static _ => [3, 9],
    };

    private static readonly Option<int> s_settle = new("--settle")
    {
        Description = "The seconds for which no shard may move under load before the measurement.",
        DefaultValueFactory = static _ => 25,
    };

    private static readonly Option<int> s_settleMax = new("--settle-max")
    {
        Description = "The seconds after which a run goes on although shards still move. Its phases then say so.",
        DefaultValueFactory = static _ => 300,
    };

    private static readonly Option<int> s_databases =
        new("--databases") { Description = "The tenants' databases for each node.", DefaultValueFactory = static _ => 6 };

    private static readonly Option<int> s_orders =
        new("--orders") { Description = "The orders that are measured, for each node.", DefaultValueFactory = static _ => 96 };

    private static readonly Option<int> s_clients =
        new("--clients") { Description = "The orders that run at once, for each node.", DefaultValueFactory = static _ => 8 };

    private static readonly Option<double[]> s_prices = new("--prices")
    {
        Description = $"The nanoseconds of each of these: {string.Join(", ", Enum.GetNames<Effort>())}.",
        AllowMultipleArgumentsPerToken = true,
        Arity = new(Cpu.UsualPrices.Count, Cpu.UsualPrices.Count),
        DefaultValueFactory = static _ => [.. Cpu.UsualPrices],
    };

    private static readonly Option<int?> s_shards = new("--shards") { Description = "The shards of the new cluster." };
    private static readonly Option<int> s_from = new("--from") { Description = "The nodes that the cluster has before it shrinks." };
    private static readonly Option<string> s_create = new("--create") { Description = "Another statement that creates the database shop." };
    private static readonly Option<string> s_alter = new("--alter") { Description = "Statements to run once the tables are filled." };
    private static readonly Option<int> s_profile = new("--profile") { Description = "Lists so many types with the most instructions." };

    private static readonly Option<double> s_floor =
        new("--floor") { Description = "Fails if a size gains less than this share of the ideal over the first, such as 0.5." };

    public static Option[] Options =>
    [
        s_ways, s_nodes, s_clients, s_orders, s_settle, s_settleMax, s_databases, s_shards, s_from, s_create, s_alter, s_profile, s_prices,
        s_floor,
    ];

    public static int Run(ParseResult given, int[] seeds, bool keepsTrace)
    {
        PrivateRuntime.Prepare(new(NotesBranches: false, []) { CountsWork = true });
        using Worker worker = new() { IsLarge = true };
        (Way[] ways, int[] sizes) = (given.GetValue(s_ways)!, given.GetValue(s_nodes)!);
        Dictionary<(Way, int), RunResult[]> runs = [];
        foreach (Way[] alike in ways.GroupBy(way => Benchmark.IsSpread(way) && given.GetValue(s_create) is null ? Way.Keys : way)
            .Select(static each => each.ToArray()))
        {
            foreach (int nodes in sizes)
            {
                Benchmark benchmark = BenchmarkOf(given, alike[0], nodes) with { Then = alike[1..] };
                RunResult[] results = Array.ConvertAll(seeds,
                    seed => Show(worker.Run(new() { Seed = seed, Benchmark = benchmark, KeepsTrace = keepsTrace }), alike));
                Array.ForEach(alike, way => runs[(way, nodes)] = results);
            }
        }

        List<string> rows = [];
        bool passes = true;
        foreach ((Way way, int nodes) in ways.SelectMany(_ => sizes, static (way, nodes) => (way, nodes)))
        {
            double[] works = FiguresOf(way, nodes, ScalingReport.Busiest);
            double gain = FiguresOf(way, sizes[0], ScalingReport.Busiest).Average() / works.Average(), share = gain * sizes[0] / nodes;
            bool fails = Array.Exists(runs[(way, nodes)], static each => each.Problem is not null) || share < given.GetValue(s_floor);
            passes &= !fails;
            rows.Add(string.Create(CultureInfo.InvariantCulture,
                $"| {way} | {nodes} | {works.Average():0.0} ({works.Min():0.0} to {works.Max():0.0}) "
                + $"| {FiguresOf(way, nodes, ScalingReport.Total).Average():0} | {gain:0.00} | {share:0.00} |")
                + (fails ? " error: it has failed, or is below the floor" : ""));
        }

        Console.WriteLine("\n| way | nodes | µs on the busiest node | µs on all | capacity | share of the ideal |");
        Console.WriteLine("|---|---|---|---|---|---|");
        rows.ForEach(Console.WriteLine);
        return passes ? 0 : 1;

        double[] FiguresOf(Way of, int size, string name) =>
            Array.ConvertAll(runs[(of, size)], each => each.Number(ScalingReport.Of(of, name)));
    }

    private static Benchmark BenchmarkOf(ParseResult given, Way way, int nodes) => new()
    {
        Way = way,
        Nodes = nodes,
        Clients = given.GetValue(s_clients),
        Orders = given.GetValue(s_orders),
        Shards = given.GetValue(s_shards),
        ShrunkFrom = given.GetValue(s_from),
        Settle = given.GetValue(s_settle),
        SettleMax = given.GetValue(s_settleMax),
        Databases = given.GetValue(s_databases),
        Create = given.GetValue(s_create),
        Alter = given.GetValue(s_alter),
        Profile = given.GetValue(s_profile),
        Prices = given.GetValue(s_prices)!,
    };

    private static RunResult Show(RunResult result, Way[] ways)
    {
        Console.WriteLine($"\n{result.Options.Benchmark}, seed {result.Options.Seed}:\n"
            + string.Concat(ways.Select(way => result.Figures.GetValueOrDefault(ScalingReport.Of(way, ScalingReport.Text))))
                .Replace('\t', '\n') + result.Problem
            + $"  The run took {result.CpuSeconds:0} CPU s (simulated/CPU s:{result.Figures.GetValueOrDefault("phases")}).");
        return result;
    }
}
