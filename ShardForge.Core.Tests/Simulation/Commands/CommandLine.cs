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
    private static readonly Option<string> s_workloads = Names("--workloads", Workload.All.Select(static each => each.Name));
    private static readonly Option<string> s_faults = Names("--faults", Fault.All.Select(static each => each.Name));
    private static readonly Option<string> s_bug = Names("--bug", KnownBugs.Names);

    public static int Run(string[] arguments) => new RootCommand("Runs whole clusters under faults, in virtual time.")
    {
        Command("run", "Runs seeds.", static (given, campaigns) =>
            campaigns.Run(RunsOf(given), given.GetValue(s_cpu) ?? double.MaxValue, given.GetValue(s_repeat))),
        Command("bugs", "Puts known bugs back one at a time, and tries seeds on each for ten CPU minutes.", static (given, campaigns) =>
            campaigns.Hunt(given.GetValue(s_bug)?.Split(',') ?? [.. KnownBugs.Names],
                [.. RunsOf(given).Select(static each => each with { Bug = "" })], given.GetValue(s_cpu) ?? 600, given.GetValue(s_repeat))),
    }.Parse(arguments).Invoke();

    private static Command Command(string name, string description, Func<ParseResult, Campaigns, int> run)
    {
        Command command = new(name, description) { s_seeds, s_jobs, s_seconds, s_cpu, s_workloads, s_faults, s_bug, s_trace, s_repeat };
        command.SetAction(given =>
        {
            if (!PrivateRuntime.IsSupported)
            {
                Console.WriteLine("The simulation needs Linux on x64.");
                return CannotRunHere;
            }

            PrivateRuntime.Prepare();
            Probes.Load(PrivateRuntime.App);
            return run(given, new(given.GetValue(s_jobs)));
        });
        return command;
    }

    private static RunOptions[] RunsOf(ParseResult given) => Array.ConvertAll(given.GetValue(s_seeds)!, seed => new RunOptions
    {
        Seed = seed,
        Seconds = given.GetValue(s_seconds),
        Workloads = given.GetValue(s_workloads) ?? "",
        Faults = given.GetValue(s_faults) ?? "",
        Bug = given.GetValue(s_bug) ?? "",
        KeepsTrace = given.GetValue(s_trace),
    });

    private static Option<string> Names(string option, IEnumerable<string> known)
    {
        Option<string> names = new(option) { Description = $"Some of these, separated by commas: {string.Join(", ", known)}." };
        names.Validators.Add(given =>
        {
            foreach (string unknown in given.Tokens.SelectMany(static token => token.Value.Split(',')).Except(known))
                given.AddError($"{option} does not know '{unknown}'.");
        });
        return names;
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
