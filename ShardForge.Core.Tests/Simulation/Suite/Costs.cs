using System.Globalization;
using NUnit.Framework.Internal;

namespace ShardForge.Tests.Simulation;

/// <summary>What each test without faults has cost when <c>Costs.tsv</c> was written.</summary>
/// <remarks>
/// A busy loop, a lost shortcut or a wait for a timeout changes no answer. But no count of the simulation depends on the machine, so a test
/// that takes several times its usual work or time shows one.
/// </remarks>
internal static class Costs
{
    private const int Factor = 3;

    // Each figure, and what a test may take beyond the factor.
    private static readonly (string Name, long Slack)[] s_figures = [("events", 3_000), ("steps", 100_000), ("milliseconds", 800)];

    // What counts as usual for a test without a line. Nineteen of twenty lines have less.
    private static readonly long[] s_unrecorded = [10_000, 700_000, 4_000];
    private static readonly string s_file = Path.Combine(SourceMap.Folder + ".Tests", "Simulation", "Suite", "Costs.tsv");

    private static readonly SortedDictionary<string, long[]> s_usual = new(File.ReadLines(s_file).Skip(1)
        .Select(static line => line.Split('\t')).ToDictionary(static cells => cells[0],
            static cells => Array.ConvertAll(cells[1..], static cell => long.Parse(cell, CultureInfo.InvariantCulture))),
        StringComparer.Ordinal);

    /// <summary>Describes a figure of a run that is far above the usual one, or returns null.</summary>
    public static string? FindExcess(RunResult run) => !IsMeasured(run) ? null
        : s_figures.Zip(s_usual.GetValueOrDefault(MethodOf(run), s_unrecorded))
            .Where(each => run.Number(each.First.Name) > (Factor * each.Second) + each.First.Slack)
            .Select(each => $"The test takes {run.Number(each.First.Name):N0} {each.First.Name}, and the usual figure is {each.Second:N0}. "
                + "If that is intended, repeat it with --record-costs.")
            .FirstOrDefault();

    public static bool HasLine(Test test) => s_usual.ContainsKey(MethodOf(test));

    /// <summary>How many probes a test usually passes, or a guess if it has no line.</summary>
    public static long StepsOf(Test test) => s_usual.TryGetValue(MethodOf(test), out long[]? usual) ? usual[1] : s_figures[1].Slack;

    /// <summary>Replaces the lines of the tests that have run by their highest figures.</summary>
    public static void Record(IEnumerable<RunResult> runs)
    {
        foreach (IGrouping<string, RunResult> test in runs.Where(IsMeasured).GroupBy(MethodOf, StringComparer.Ordinal))
            s_usual[test.Key] = Array.ConvertAll(s_figures, figure => RoundUp(test.Max(run => run.Number(figure.Name))));
        HashSet<string> known = [.. SuiteTests.All.Keys.Select(MethodOf)];
        File.WriteAllLines(s_file, s_usual.Where(each => known.Contains(each.Key))
            .Select(static each => $"{each.Key}\t{string.Join('\t', each.Value)}")
            .Prepend($"test\t{string.Join('\t', s_figures.Select(static each => each.Name))}"));
    }

    private static bool IsMeasured(RunResult run) =>
        run is { Problem: null, Options: { IsTest: true, Faults.Length: 0 } } && run.Number("skipped") == 0;

    private static string MethodOf(RunResult run) => MethodOf(run.Options.Test);

    private static string MethodOf(string test) => MethodOf(SuiteTests.All[test]);

    // The cases of a method share a line.
    private static string MethodOf(Test test) => $"{test.TypeInfo!.Name}.{test.MethodName}";

    // With one digit, most lines stay as they are when the file is written again.
    private static long RoundUp(double figure) => Math.Pow(10, Math.Floor(Math.Log10(Math.Max(1, figure)))) is var unit
        ? (long)(Math.Ceiling(figure / unit) * unit) : 0;
}
