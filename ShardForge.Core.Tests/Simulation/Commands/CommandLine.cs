using System.CommandLine;
using System.CommandLine.Parsing;

namespace ShardForge.Tests.Simulation;

internal static class CommandLine
{
    /// <summary>The exit code with which <c>.ci/run</c> counts a step as skipped.</summary>
    private const int CannotRunHere = 77;

    private static readonly Argument<int[]> s_seeds = new("seeds")
    {
        Description = "Seeds and ranges of them, such as 7 or 1-20,35.",
        Arity = ArgumentArity.ExactlyOne,
        CustomParser = ParseSeeds,
    };

    private static readonly Option<int> s_jobs =
        new("--jobs") { Description = "How many seeds run at once.", DefaultValueFactory = static _ => 1 };

    private static readonly Option<int> s_seconds = new("--seconds")
    {
        Description = "The simulated time in which faults begin.",
        DefaultValueFactory = static _ => RunOptions.DefaultSeconds,
    };

    private static readonly Option<double?> s_cpu = new("--cpu-seconds") { Description = "No further seed begins after this CPU time." };
    private static readonly Option<int> s_repeat = new("--repeat") { Description = "Checks that so many of the seeds repeat exactly." };
    private static readonly Option<bool> s_trace = new("--trace") { Description = "Writes the trace of a seed that passes, too." };
    private static readonly Option<bool> s_encrypted = new("--encrypted") { Description = "Adds the setup Encrypted to every seed." };
    private static readonly Option<string> s_workloads = Names("--workloads", Workload.All.Select(static each => each.Name));
    private static readonly Option<string> s_faults = Names("--faults", Fault.All.Select(static each => each.Name));
    private static readonly Option<string> s_setups = Names("--setups", Enum.GetNames<Setup>());
    private static readonly Option<string> s_bug = Names("--bug", KnownBugs.Names, Mutants.IsName);

    private static readonly Option<string> s_knobs = new("--knobs")
    {
        Description = $"What is small of Limits.txt and Periods.txt, with commas, or {LimitKnobs.Every} or {LimitKnobs.None}.",
        Validators = { static given => Validate(given, static name => name is LimitKnobs.Every or LimitKnobs.None
            || LimitKnobs.All.Any(each => each.Name == name) || PeriodKnobs.Names.Contains(name)) },
    };

    private static readonly Option<string> s_test =
        new("--test") { Description = "Runs the suite's tests whose names contain one of these texts (a|b), in place of the workloads." };

    private static readonly Option<int?> s_suite = new("--suite")
    {
        Description = "Shares out the suite's tests among so many seeds, which run them after their workloads.",
        Validators = { static given => Validate(given, static count => int.TryParse(count, out int seeds) && seeds > 0) },
    };

    private static readonly Option<int> s_variation = new("--variation") { Description = "Gives the plan of each seed another history." };

    private static readonly Option<bool> s_costs =
        new("--record-costs") { Description = "Writes what the tests cost to Costs.tsv. By itself, it runs those that have no line." };

    private static readonly Option<double?> s_coverage =
        new("--coverage") { Description = "Lists the branches that no seed takes, and fails if fewer than so many percent are taken." };

    private static readonly Option<bool> s_resume =
        new("--resume") { Description = "Keeps each result, and uses those that the same build has kept before." };

    private static readonly Option<int> s_mutants =
        new("--mutants") { Description = "How many mutants are drawn.", DefaultValueFactory = static _ => 200 };

    private static readonly Option<long> s_draw = new("--draw") { Description = "The seed that picks the mutants." };

    private static readonly Option<double?> s_bugCpu = new("--bug-seconds") { Description = "The CPU time that each bug gets." };

    private static readonly Option<int> s_port =
        new("--port") { Description = "The first of the three nodes' ports.", DefaultValueFactory = static _ => World.PeerPort };

    public static int Run(string[] arguments) => new RootCommand("Runs whole clusters under faults, in virtual time.")
    {
        Command("run", "Runs seeds.", [s_bug], static given =>
            Prepare(given, given.GetValue(s_bug)?.Split(',') ?? [])
                .Run(RunsOf(given, given.GetValue(s_bug) ?? ""), given.GetValue(s_cpu) ?? double.MaxValue, given.GetValue(s_repeat))),
        Command("mutate", "Runs seeds, and then with each mutant that they reach, for 100 CPU seconds.", [s_mutants, s_draw, s_bugCpu],
            static given => Hunt(given, Mutants.Draw(given.GetValue(s_mutants), given.GetValue(s_draw)), 100)),
        Command("bugs", "Runs seeds, and then with each known bug that they reach, for ten CPU minutes.", [s_bug, s_bugCpu], static given =>
            Hunt(given, Mutants.Locate(given.GetValue(s_bug)?.Split(',') ?? KnownBugs.Names), 600)),
        Command(new("scale", "Measures the work of each node, with a CPU for each.") { s_seeds, s_trace }, ScalingCommand.Options,
            static given => ScalingCommand.Run(given, given.GetValue(s_seeds)!, given.GetValue(s_trace))),
        Command(new("calibrate", "Compares the model of 'scale' with three real processes.") { s_seeds }, [s_port],
            static given => Calibration.Run(given.GetValue(s_port), given.GetValue(s_seeds)![0])),
    }.Parse(arguments).Invoke();

    private static Command Command(string name, string description, Option[] own, Func<ParseResult, int> run) => Command(
        new(name, description)
        {
            s_seeds, s_jobs, s_seconds, s_cpu, s_workloads, s_faults, s_setups, s_encrypted, s_knobs, s_trace, s_repeat, s_resume,
            s_coverage, s_test, s_suite, s_costs, s_variation,
        }, own, run);

    private static Command Command(Command command, Option[] own, Func<ParseResult, int> run)
    {
        Array.ForEach(own, command.Add);
        command.SetAction(given =>
        {
            if (PrivateRuntime.IsSupported)
                return run(given);
            Console.WriteLine("The simulation needs Linux on x64.");
            return CannotRunHere;
        });
        return command;
    }

    private static int Hunt(ParseResult given, Dictionary<string, string> bugs, double bugSeconds) => Prepare(given, bugs.Keys).Hunt(
        bugs, RunsOf(given, ""), given.GetValue(s_cpu) ?? double.MaxValue, given.GetValue(s_bugCpu) ?? bugSeconds,
        given.GetValue(s_repeat));

    private static Campaigns Prepare(ParseResult given, IEnumerable<string> bugs)
    {
        string[] mutants = [.. bugs.Where(Mutants.IsName)];
        double? coverage = given.GetValue(s_coverage);
        PrivateRuntime.Prepare(new(coverage is not null, mutants));
        Probes.Load(PrivateRuntime.App);
        Branches.Load(PrivateRuntime.App);
        LimitKnobs.Load(PrivateRuntime.App);
        return mutants.FirstOrDefault(static each => !Probes.BugSites.ContainsKey(each)) is { } unknown
            ? throw new InvalidOperationException($"This build has no mutant {unknown}.")
            : new(given.GetValue(s_jobs), given.GetValue(s_resume) ? new() : null, coverage, given.GetValue(s_costs));
    }

    private static IEnumerable<RunOptions> RunsOf(ParseResult given, string bug)
    {
        (string? text, int? seeds) = (given.GetValue(s_test), given.GetValue(s_suite));
        Func<int, IEnumerable<string>> tests = text is null && seeds is null ? static _ => [] : SuiteTests.Deal(text ?? "", seeds ?? 1);
        if (text is null && seeds is null && given.GetValue(s_costs))
            (text, tests) = ("", static _ => SuiteTests.All.Keys.Where(static name => !Costs.HasLine(SuiteTests.All[name])));
        return from seed in given.GetValue(s_seeds)!
               from test in text is null ? tests(seed).Prepend("") : tests(seed)
               select OptionsOf(given, seed, bug) with { Test = test };
    }

    private static RunOptions OptionsOf(ParseResult given, int seed, string bug) => new()
    {
        Seed = seed,
        Variation = given.GetValue(s_variation),
        Seconds = given.GetValue(s_seconds),
        Workloads = given.GetValue(s_workloads) ?? "",
        Faults = given.GetValue(s_faults) ?? "",
        Setups = given.GetValue(s_setups) ?? "",
        IsEncrypted = given.GetValue(s_encrypted),
        Knobs = given.GetValue(s_knobs) ?? "",
        Bug = bug,
        KeepsTrace = given.GetValue(s_trace),
    };

    private static Option<string> Names(string option, IEnumerable<string> known, Func<string, bool>? isAlsoKnown = null) => new(option)
    {
        Description = $"Some of these, separated by commas: {string.Join(", ", known)}.",
        Validators = { given => Validate(given, name => known.Contains(name) || isAlsoKnown?.Invoke(name) == true) },
    };

    private static void Validate(OptionResult given, Func<string, bool> isKnown)
    {
        foreach (string unknown in given.Tokens.SelectMany(static token => token.Value.Split(',')).Where(name => !isKnown(name)))
            given.AddError($"{given.Option.Name} does not know '{unknown}'.");
    }

    private static int[] ParseSeeds(ArgumentResult given)
    {
        List<int> seeds = [];
        foreach (string[] ends in given.Tokens[0].Value.Split(',').Select(static range => range.Split('-', 2)))
        {
            if (int.TryParse(ends[0], out int first) && int.TryParse(ends[^1], out int last) && last - first is >= 0 and < 1_000_000)
                seeds.AddRange(Enumerable.Range(first, last - first + 1));
            else
                given.AddError($"'{string.Join('-', ends)}' is neither a seed nor a range of up to a million, such as 1-20.");
        }

        return [.. seeds];
    }
}
