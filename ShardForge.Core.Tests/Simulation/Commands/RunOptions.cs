using System.IO.Hashing;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;

namespace ShardForge.Tests.Simulation;

/// <summary>Everything that defines a run. An empty text leaves the choice to the seed.</summary>
internal sealed record RunOptions
{
    public const int DefaultSeconds = 6;

    public int Seed { get; init; }

    /// <summary>Gives the seed another history, with the same cluster, workloads, kinds of faults and limits.</summary>
    public int Variation { get; init; }

    /// <summary>The simulated time in which faults begin.</summary>
    public int Seconds { get; init; } = DefaultSeconds;

    public string Workloads { get; init; } = "";

    public string Faults { get; init; } = "";

    public string Setups { get; init; } = "";

    /// <summary>Whether the run has <see cref="Setup.Encrypted"/> beside its other setups.</summary>
    public bool IsEncrypted { get; init; }

    /// <summary>The limits that are small; see <see cref="LimitKnobs.Choose"/>.</summary>
    public string Knobs { get; init; } = "";

    /// <summary>The one of the <see cref="SuiteTests"/> that runs in place of the workloads.</summary>
    public string Test { get; init; } = "";

    /// <summary>The benchmark that runs in place of the workloads, or null.</summary>
    public Benchmark? Benchmark { get; init; }

    /// <summary>Known bugs, or one mutant.</summary>
    public string Bug { get; init; } = "";

    /// <summary>A hook of the runtime that stays off, to show that the test of determinism notices.</summary>
    public string WithoutHook { get; init; } = "";

    /// <summary>A file for every scheduling decision and every write.</summary>
    public string EventFile { get; init; } = "";

    /// <summary>Whether the run keeps the <see cref="Chronicle"/>, which costs too much for runs that pass.</summary>
    public bool Explains { get; init; }

    /// <summary>Whether a run that passes writes its trace too.</summary>
    public bool KeepsTrace { get; init; }

    /// <summary>The folder for traces. A worker is started in it.</summary>
    public static string Folder => Directory.CreateDirectory(Path.Combine(AppContext.BaseDirectory, "traces")).FullName;

    [JsonIgnore]
    public bool IsTest => Test.Length > 0;

    public string TraceFile => $"{Seed}{(IsTest ? $"-{Crc32.HashToUInt32(Encoding.UTF8.GetBytes(Test)):x}" : "")}"
        + $"{(Variation == 0 ? "" : $"-{Variation}")}{(Bug.Length == 0 ? "" : "-")}{Bug}.txt";

    /// <summary>The command that repeats this run, from the root of the repository.</summary>
    public string Command => $"dotnet run --project ShardForge.Core.Tests/Simulation -- run {Seed}"
        + Option("seconds", Seconds == DefaultSeconds ? "" : $"{Seconds}") + Option("workloads", Workloads) + Option("faults", Faults)
        + Option("variation", Variation == 0 ? "" : $"{Variation}") + Option("setups", Setups) + Option("knobs", Knobs) + Option("bug", Bug)
        + (IsEncrypted ? " --encrypted" : "") + (IsTest ? $" --test '{Test.Replace("'", @"'\''", StringComparison.Ordinal)}'" : "");

    public static RunOptions FromLine(string line) => JsonSerializer.Deserialize<RunOptions>(line)!;

    public string ToLine() => JsonSerializer.Serialize(this);

    private static string Option(string name, string value) => value.Length == 0 ? "" : $" --{name} {value}";
}
