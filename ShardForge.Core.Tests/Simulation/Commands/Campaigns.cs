using System.Collections.Concurrent;

namespace ShardForge.Tests.Simulation;

/// <summary>The commands, each of which runs many seeds and returns the exit code.</summary>
/// <param name="jobs">How many seeds run at once.</param>
/// <param name="journal">The results of an earlier command that this one resumes, or null.</param>
/// <param name="coverageMin">The share of branches, in percent, that the seeds must take, or null if it is not measured.</param>
/// <param name="recordsCosts">Whether the <see cref="Costs"/> of the tests are written, and not checked.</param>
internal sealed class Campaigns(int jobs, Journal? journal, double? coverageMin, bool recordsCosts)
{
    private const int LengthMax = 200, VariationsMax = 9, ControlsMin = 4;

    private bool _isHunting;

    /// <summary>Runs seeds until they or the CPU time are used up, and sums up what they have reached.</summary>
    /// <param name="runs">The seeds.</param>
    /// <param name="cpuSecondsMax">The CPU time after which no further seed begins.</param>
    /// <param name="repeats">How many of the last seeds are then checked for determinism.</param>
    public int Run(IEnumerable<RunOptions> runs, double cpuSecondsMax, int repeats) =>
        Conclude(RunAll(runs, cpuSecondsMax), repeats) ? 0 : 1;

    /// <summary>Runs seeds without a bug, and then with each bug that they reach, until one finds it.</summary>
    /// <param name="bugs">The known bugs or the mutants, each with its place if it has one.</param>
    /// <param name="runs">The seeds.</param>
    /// <param name="cpuSecondsMax">The CPU time after which no further seed without a bug begins.</param>
    /// <param name="bugSecondsMax">The CPU time that each bug gets, for those of the seeds that reach it.</param>
    /// <param name="repeats">How many of the last seeds are checked for determinism.</param>
    public int Hunt(
        IReadOnlyDictionary<string, string> bugs, IEnumerable<RunOptions> runs, double cpuSecondsMax, double bugSecondsMax, int repeats)
    {
        RunResult[] results = RunAll(runs, cpuSecondsMax), passed = Array.FindAll(results, static each => each.Problem is null);
        bool areSound = Conclude(results, repeats);
        Prey[] all = [.. bugs.Select(bug => new Prey(bug.Key, bug.Value, passed))];
        _isHunting = true;
        Console.WriteLine("\n| bug | place | seed | CPU seconds | what failed |\n|---|---|---|---|---|");
        ForEach(all, (worker, bug) =>
        {
            foreach (RunOptions without in bug.ChooseRuns().TakeWhile(_ => bug is { IsSuspect: true, IsFound: false }
                && bug.CpuSeconds < bugSecondsMax))
            {
                RunResult result = Run(worker, without with { Bug = bug.Name });
                bug.Note(result);
                if (result.Problem is null || !IsCause(worker, result.Options))
                    continue;
                (string run, bug.IsFound) = ($"{without.Seed}/{without.Variation} {without.Test}".TrimEnd(), true);
                string problem = string.Concat(result.Problem.Split('\n')[0].Take(LengthMax));
                Console.WriteLine($"| {bug.Name} | {bug.Place} | {run} | {bug.CpuSeconds:0} | {problem} |");
            }

            if (!bug.IsFound)
                Console.WriteLine($"| {bug.Name} | {bug.Place} | | over {bug.CpuSeconds:0} | {bug.DescribeSurvival()} |");
        });

        int found = all.Count(static bug => bug.IsFound), survivors = all.Count(static bug => bug is { IsFound: false, IsSuspect: true });
        Console.WriteLine($"\n{found} of {all.Length} bugs were found, and {survivors} that were reached have survived.");
        return areSound && Array.TrueForAll(all, static bug => bug.IsFound || (Mutants.IsName(bug.Name) && !bug.IsSuspect)) ? 0 : 1;
    }

    /// <summary>Runs one seed or test, and once more for the details if it fails.</summary>
    public RunResult RunAndExplain(Worker worker, RunOptions options) => Explain(worker, Run(worker, options));

    // A seed repeats exactly, so only one that has failed pays for the history of every key. One that has ended its process is left alone.
    private static RunResult Explain(Worker worker, RunResult result) => result.Problem is not null && worker.HasJustRun(result)
        && worker.Run(result.Options with { Explains = true }) is { Problem: not null } explained ? explained : result;

    private static void Summarize(RunResult[] results)
    {
        const string Calls = "calls ";
        IEnumerable<string> outcomes = results.SelectMany(static each => each.Figures.Keys).Distinct().Order(StringComparer.Ordinal)
            .Where(static name => name.StartsWith(Calls, StringComparison.Ordinal)).Select(name => $"{name[Calls.Length..]} {Sum(name)}");
        Console.WriteLine($"Outcomes of calls: {string.Join(", ", outcomes)}.");

        // A run with a bug does not say what it has reached.
        HashSet<int> reached = [.. results.SelectMany(static each => each.ReachedSites).Where(Probes.Names.ContainsKey)];
        if (reached.Count > 0)
            ListUnreached(reached);
        Console.WriteLine($"{results.Count(static each => each.Problem is not null)} of {results.Length} runs failed"
            + (Sum("skipped") > 0 ? $", and {Sum("skipped")} tests were skipped. " : ". ")
            + $"{Sum("faults")} faults took {Sum("cpu"):0} CPU s, which is {Sum("faults") * 3_600 / Sum("cpu"):0} an hour.");

        double Sum(string name) => results.Sum(each => each.Number(name));
    }

    private static void ListUnreached(HashSet<int> reached)
    {
        string file = Path.Combine(RunOptions.Folder, "unreached.txt");
        File.WriteAllLines(file, Probes.Names.Keys.Except(reached).Select(static site => Probes.Names[site]).Order(StringComparer.Ordinal));
        Console.WriteLine($"The seeds reached {reached.Count} of {Probes.Names.Count} methods of the protocol. The others are in {file}");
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

    private RunResult[] RunAll(IEnumerable<RunOptions> runs, double cpuSecondsMax)
    {
        ConcurrentQueue<RunResult> results = [];
        long milliseconds = 0;
        ForEach(runs.TakeWhile(_ => Volatile.Read(ref milliseconds) / 1e3 < cpuSecondsMax), (worker, options) =>
        {
            RunResult result = Run(worker, options);
            Interlocked.Add(ref milliseconds, (long)(result.CpuSeconds * 1e3));
            results.Enqueue(result);
            Console.WriteLine(Explain(worker, result));
        });
        return [.. results.OrderBy(static each => each.Options.Seed)];
    }

    // One run may meet an election or a timeout by chance, so a test is too dear only if two variations agree.
    private RunResult Run(Worker worker, RunOptions options)
    {
        RunResult result = RunOnce(options);
        return !recordsCosts && Costs.FindExcess(result) is { } excess
            && Enumerable.Range(1, 2).All(step =>
                Costs.FindExcess(RunOnce(options with { Variation = options.Variation + step })) is not null)
            ? result with { Problem = excess } : result;

        RunResult RunOnce(RunOptions given) =>
            journal?.Run(given, () => RunInSoundProcess(worker, given)) ?? RunInSoundProcess(worker, given);
    }

    // A bug can leave the library's statics or its native memory corrupt, for which the next one must not get the credit. So a failure
    // counts only if that process passes the same run without the bug, or if it comes again in a new one.
    private RunResult RunInSoundProcess(Worker worker, RunOptions options)
    {
        RunResult result = worker.Run(options);
        if (result.Problem is null || !_isHunting || result.Problem.StartsWith(Report.Endless, StringComparison.Ordinal)
            || (worker.HasJustRun(result) && worker.Run(options with { Bug = "" }).Problem is null))
        {
            return result;
        }

        worker.Dispose();
        result = worker.Run(options);
        if (result.Problem is not null)
            worker.Dispose();
        return result;
    }

    // The run must pass without the bug. But any change of the code changes the order of threads, on which a test may depend by itself. So
    // a test must fail a second time, and pass a few times without the bug.
    private bool IsCause(Worker worker, RunOptions failed)
    {
        RunOptions[] runs = [.. Enumerable.Range(0, failed.IsTest ? VariationsMax : 1)
            .Select(step => failed with { Variation = failed.Variation + step })];
        int again = failed.IsTest ? Array.FindIndex(runs, 1, each => Run(worker, each).Problem is not null) : 0;
        RunResult? unsound = runs.Take(again < 0 ? 0 : Math.Max(again + 1, ControlsMin)).Select(each => Run(worker, each with { Bug = "" }))
            .FirstOrDefault(static each => each.Problem is not null);
        if (unsound is not null)
            Console.WriteLine(unsound);
        return again >= 0 && unsound is null;
    }

    private bool Conclude(RunResult[] results, int repeats)
    {
        bool isCovered = coverageMin is not { } least || (Branches.Summarize(results) >= least && LimitKnobs.Problems.Count == 0);
        LimitKnobs.Problems.ForEach(Console.WriteLine);
        if (!isCovered)
            Console.WriteLine($"error: the seeds must take {coverageMin} % of the branches, and every knob must work.");
        Summarize(results);
        if (recordsCosts)
            Costs.Record(results);
        bool doRepeat = repeats == 0
            || CheckDeterminism([.. Enumerable.Reverse(results).Where(static each => !each.Options.IsTest).Take(repeats)]);
        return isCovered && doRepeat && Array.TrueForAll(results, static each => each.Problem is null);
    }

    private void ForEach<T>(IEnumerable<T> items, Action<Worker, T> action) =>
        Task.WaitAll(Partitioner.Create(items, EnumerablePartitionerOptions.NoBuffering).GetPartitions(jobs).Select(part => Task.Run(() =>
        {
            using Worker worker = new();
            while (part.MoveNext())
                action(worker, part.Current);
        })));
}
