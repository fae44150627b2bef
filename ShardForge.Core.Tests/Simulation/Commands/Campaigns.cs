using System.Collections.Concurrent;

namespace ShardForge.Tests.Simulation;

/// <summary>The commands, each of which runs many seeds and returns the exit code.</summary>
/// <param name="jobs">How many seeds run at once.</param>
internal sealed class Campaigns(int jobs)
{
    private const int LengthMax = 200;

    /// <summary>Runs seeds until they or the CPU time are used up, and sums up what they have reached.</summary>
    /// <param name="runs">The seeds.</param>
    /// <param name="cpuSecondsMax">The CPU time after which no further seed begins.</param>
    /// <param name="repeats">How many of the last seeds are then checked for determinism.</param>
    public int Run(IEnumerable<RunOptions> runs, double cpuSecondsMax, int repeats)
    {
        ConcurrentQueue<RunResult> results = [];
        ForEach(runs.TakeWhile(_ => results.Sum(static each => each.CpuSeconds) < cpuSecondsMax), (worker, options) =>
        {
            RunResult result = worker.Run(options);
            results.Enqueue(result);
            Console.WriteLine(result);
        });
        return Conclude([.. results], repeats) ? 0 : 1;
    }

    /// <summary>Runs each seed without a bug, and then with each bug that it reaches and no earlier seed has found.</summary>
    public int Hunt(IReadOnlyList<string> bugs, IEnumerable<RunOptions> runs, double cpuSecondsMax, int repeats)
    {
        ConcurrentDictionary<string, double> cpu = new(bugs.Select(static bug => KeyValuePair.Create(bug, 0.0)), StringComparer.Ordinal);
        ConcurrentQueue<RunResult> withoutBugs = [];
        ConcurrentDictionary<string, bool> found = [];
        Console.WriteLine("| bug | seed | CPU seconds | what failed |\n|---|---|---|---|");
        ForEach(runs.TakeWhile(_ => bugs.Any(IsOpen)), (worker, options) =>
        {
            RunResult without = worker.Run(options);
            withoutBugs.Enqueue(without);
            Console.Error.WriteLine(without);
            foreach (string bug in bugs.Where(bug => without.Problem is null && IsOpen(bug)))
            {
                RunResult result = KnownBugs.IsReached(bug, without) ? worker.Run(options with { Bug = bug }) : without;
                double spent = cpu.AddOrUpdate(bug, 0, (_, before) => before + result.CpuSeconds);
                if (result.Problem?.Split('\n')[0] is { } problem && found.TryAdd(bug, true))
                    Console.WriteLine($"| {bug} | {options.Seed} | {spent:0} | {string.Concat(problem.Take(LengthMax))} |");
            }
        });
        foreach (string bug in bugs.Except(found.Keys))
            Console.WriteLine($"| {bug} | | over {cpu[bug]:0} | nothing |");
        Console.WriteLine($"\n{found.Count} of {bugs.Count} bugs were found. The rest is about the same seeds without a bug.");
        return Conclude([.. withoutBugs], repeats) && found.Count == bugs.Count ? 0 : 1;

        bool IsOpen(string bug) => !found.ContainsKey(bug) && cpu[bug] < cpuSecondsMax;
    }

    private static bool Conclude(RunResult[] results, int repeats)
    {
        Summarize(results);
        bool doRepeat = repeats == 0 || CheckDeterminism([.. Enumerable.Reverse(results).Take(repeats)]);
        return doRepeat && Array.TrueForAll(results, static each => each.Problem is null);
    }

    private static void Summarize(RunResult[] results)
    {
        const string Calls = "calls ";
        IEnumerable<string> outcomes = results.SelectMany(static each => each.Figures.Keys).Distinct().Order(StringComparer.Ordinal)
            .Where(static name => name.StartsWith(Calls, StringComparison.Ordinal)).Select(name => $"{name[Calls.Length..]} {Sum(name)}");
        Console.WriteLine($"Outcomes of calls: {string.Join(", ", outcomes)}.");

        HashSet<int> reached = [.. results.SelectMany(static each => each.ReachedSites).Where(Probes.Names.ContainsKey)];
        string file = Path.Combine(RunOptions.Folder, "unreached.txt");
        File.WriteAllLines(file, Probes.Names.Keys.Except(reached).Select(static site => Probes.Names[site]).Order(StringComparer.Ordinal));
        Console.WriteLine($"The seeds reached {reached.Count} of {Probes.Names.Count} methods of the protocol. The others are in {file}");
        Console.WriteLine($"{results.Count(static each => each.Problem is not null)} of {results.Length} seeds failed. "
            + $"{Sum("faults")} faults took {Sum("cpu"):0} CPU s, which is {Sum("faults") * 3_600 / Sum("cpu"):0} an hour.");

        double Sum(string name) => results.Sum(each => each.Number(name));
    }

    // The seeds run in another order, in a new process with other settings of the compiler and the collector, and write their traces.
    private static bool CheckDeterminism(RunResult[] results)
    {
        using Worker varied = new(variesRuntime: true);
        int same = 0;
        foreach (RunResult result in results)
        {
            string events = Path.Combine(RunOptions.Folder, $"{result.Options.Seed}.events");
            if (result.Hash is not null && varied.Run(result.Options with { EventFile = events, KeepsTrace = true }).Hash == result.Hash)
            {
                same++;
                File.Delete(events);
            }
            else
            {
                Console.WriteLine($"error: seed {result.Options.Seed} does not repeat. {FindDifference(result.Options, events)}");
            }
        }

        RunOptions leaky = new() { Seconds = 0, Workloads = "registers", WithoutHook = nameof(RuntimeHooks.GuidBytes) };
        bool noticesLeak = varied.Run(leaky).Hash != varied.Run(leaky).Hash;
        Console.WriteLine($"{same} of {results.Length} seeds repeat exactly. "
            + (noticesLeak ? "A run without a hook does not." : "error: a run without a hook repeats too."));
        return same == results.Length && noticesLeak;
    }

    private static string FindDifference(RunOptions options, string events)
    {
        // Another seed runs first, in case it leaves something behind.
        using Worker worker = new();
        worker.Run(options with { Seed = options.Seed + 1 });
        worker.Run(options with { EventFile = events + "2" });
        return File.ReadLines(events).Zip(File.ReadLines(events + "2")).Index().Where(static each => each.Item.First != each.Item.Second)
            .Select(each => $"Line {each.Index + 1} of {events} is the first that differs:\n  {each.Item.First}\n  {each.Item.Second}")
            .FirstOrDefault("A third run had the same events as the second.");
    }

    private void ForEach<T>(IEnumerable<T> items, Action<Worker, T> action) =>
        Task.WaitAll(Partitioner.Create(items, EnumerablePartitionerOptions.NoBuffering).GetPartitions(jobs).Select(part => Task.Run(() =>
        {
            using Worker worker = new();
            while (part.MoveNext())
                action(worker, part.Current);
        })));
}
