using System.Text;

namespace ShardForge.Tests.Simulation;

/// <summary>Describes the work of the nodes of a benchmark: that of the busiest, and how it differs from the median node's.</summary>
/// <param name="benchmark">What has run.</param>
/// <param name="nodes">The name and the roles of each node.</param>
/// <param name="shards">The number of shards.</param>
internal sealed class ScalingReport(Benchmark benchmark, string[] nodes, int shards)
{
    /// <summary>The figures of a <see cref="RunResult"/>. The first two are microseconds for a transaction.</summary>
    public const string Busiest = "busiest", Total = "total", Efforts = "efforts", Text = "text";

    private const double ShownMessagesMin = 0.005;

    private readonly StringBuilder _text = new();

    /// <summary>Returns the name of a figure of one of a run's ways.</summary>
    public static string Of(Way way, string figure) => $"{way} {figure}";

    /// <param name="loaded">What each node has done for the transactions.</param>
    /// <param name="transactions">Their number.</param>
    /// <param name="time">The time that they took.</param>
    /// <param name="idle">What each node has done without clients.</param>
    /// <param name="idleSeconds">For how long.</param>
    public void Print(Usage[] loaded, int transactions, TimeSpan time, Usage[] idle, int idleSeconds)
    {
        using Outside outside = new();
        int[] ranks = Rank(loaded);
        (double busiest, double total) = (Work(loaded[ranks[0]]), loaded.Sum(Work));
        _text.Append($"{benchmark.Way}, {shards} shards. A transaction takes {busiest:0.0} µs on the busiest node, and {total:0} µs on all. ")
            .Append($"The busiest is {loaded[ranks[0]].Nanoseconds / time.TotalNanoseconds:0 %} busy, ")
            .Append($"at {transactions / time.TotalSeconds:0} a second.\t")
            .Append($"  µs by node: {string.Join(' ', ranks.Select(each => $"{Work(loaded[each]):0.#}"))}\t")
            .Append("  For as many transactions as there are nodes:\t");
        double rounds = (double)transactions / nodes.Length;
        Describe("busiest", ranks[0], loaded, rounds);
        Describe("second", ranks[Math.Min(1, ranks.Length - 1)], loaded, rounds);
        Describe("median", ranks[ranks.Length / 2], loaded, rounds);
        _text.Append("  For a second without clients:\t");
        ranks = Rank(idle);
        Describe("busiest", ranks[0], idle, idleSeconds);
        Describe("median", ranks[ranks.Length / 2], idle, idleSeconds);
        Report.Figure(Of(benchmark.Way, Busiest), $"{busiest}");
        Report.Figure(Of(benchmark.Way, Total), $"{total}");
        Report.Figure(Of(benchmark.Way, Efforts), string.Join(", ", Enum.GetValues<Effort>()
            .Select(each => $"{each} {loaded.Sum(node => node.Efforts[(int)each]) / (double)transactions:0.##}")));
        Report.Figure(Of(benchmark.Way, Text), _text.ToString());

        double Work(Usage usage) => usage.Nanoseconds / 1e3 / transactions;
    }

    private static int[] Rank(Usage[] usages) =>
        [.. Enumerable.Range(0, usages.Length).OrderByDescending(each => usages[each].Nanoseconds)];

    private static string NameOfType(int counter) =>
        File.ReadLines(WorkPatch.ListOf(AppContext.BaseDirectory, WorkPatch.Assemblies[counter / WorkPatch.TypesPerAssembly]))
            .ElementAt(counter % WorkPatch.TypesPerAssembly);

    private void Describe(string rank, int node, Usage[] usages, double units)
    {
        Usage usage = usages[node];
        IEnumerable<string> efforts = Enum.GetValues<Effort>().Select(each => $"{each} {usage.Efforts[(int)each] / units:0.#} "
            + $"({usage.Efforts[(int)each] * benchmark.Prices[(int)each] / 1e3 / units:0} µs)");
        IEnumerable<string> messages = usage.Messages.Where(each => each.Value / units >= ShownMessagesMin)
            .OrderByDescending(static each => each.Value).Select(each => $"{each.Key} {each.Value / units:0.##}");
        _text.Append($"    {rank}: {usage.Nanoseconds / 1e3 / units:0} µs on {nodes[node]}\t")
            .Append($"      does {string.Join(", ", efforts)}\t      gets {string.Join(", ", messages)}\t");
        IEnumerable<string> types = usage.Profile.Index().OrderByDescending(static each => each.Item).Take(benchmark.Profile)
            .Select(each => $"{NameOfType(each.Index)} {each.Item * benchmark.Prices[(int)Effort.Instruction] / 1e3 / units:0.#}");
        if (benchmark.Profile > 0)
            _text.Append($"      µs in {string.Join(", ", types)}\t");
    }
}
