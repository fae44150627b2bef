using System.Globalization;
using System.Text.Json.Serialization;

namespace ShardForge.Tests.Simulation;

/// <summary>What <see cref="Report"/> has printed for one seed.</summary>
/// <param name="Options">What was run.</param>
/// <param name="Problem">The description of the failure, or null if the run has passed.</param>
/// <param name="Figures">The figures, by name.</param>
internal sealed record RunResult(RunOptions Options, string? Problem, IReadOnlyDictionary<string, string> Figures)
{
    public double CpuSeconds => Number("cpu");

    public string? Hash => Figures.GetValueOrDefault("hash");

    [JsonIgnore]
    public IEnumerable<int> ReachedSites => Figures.GetValueOrDefault("reached", "").Split(' ', StringSplitOptions.RemoveEmptyEntries)
        .Select(static site => int.Parse(site, CultureInfo.InvariantCulture));

    /// <summary>How often each mutant would have acted, by its site.</summary>
    [JsonIgnore]
    public IReadOnlyDictionary<int, long> Acts => field ??= Figures.GetValueOrDefault("acts", "")
        .Split(' ', StringSplitOptions.RemoveEmptyEntries).Select(static each => each.Split(':')).ToDictionary(
            static each => int.Parse(each[0], CultureInfo.InvariantCulture),
            static each => long.Parse(each[1], CultureInfo.InvariantCulture));

    public static RunResult Parse(RunOptions options, IEnumerable<string> output)
    {
        ILookup<bool, string> lines = output.ToLookup(static line => line.StartsWith('#'));
        return new(options, lines[false].Any() ? string.Join('\n', lines[false]) : null,
            lines[true].Select(static line => line[1..].Split('=', 2)).ToDictionary(static pair => pair[0], static pair => pair[1]));
    }

    public double Number(string name) => double.Parse(Figures.GetValueOrDefault(name, "0"), CultureInfo.InvariantCulture);

    public override string ToString() => Problem is not null
        ? $"\nerror: seed {Options.Seed} failed. Repeat it with: {Options.Command}\n{Problem}\n"
            + $"The whole trace is in {Path.Combine(RunOptions.Folder, Options.TraceFile)}\n"
        : Options.IsTest ? $"Seed {Options.Seed}: {Number("events")} events in {CpuSeconds:0.00} CPU s; {Figures["plan"]}"
        : $"Seed {Options.Seed} passed: {Number("faults")} faults, {Number("calls done")} calls, {Number("events")} events, "
            + $"{Number("simulated seconds")} s in {CpuSeconds:0.0} CPU s; {Figures["plan"]}";
}
