namespace ShardForge.Tests.Simulation;

/// <summary>A known bug or a mutant, with the seeds that reach it and what they have done about it so far.</summary>
internal sealed class Prey(string name, string place, RunResult[] passed)
{
    // A process that has not run this code before must compile it, which costs about so much.
    private const double FixedSeconds = 0.1;

    private const double TestShare = 0.4;
    private const int VariationsMin = 6, RunsMin = 1_000;

    private readonly RunResult[] _reaching = Array.FindAll(passed, each => KnownBugs.IsReached(name, each));
    private int _tried;
    private double _testSeconds;

    public string Name => name;

    public string Place => place;

    public double CpuSeconds { get; private set; }

    public bool IsFound { get; set; }

    /// <summary>Whether a seed has reached the bug, and nobody has explained why it does no harm.</summary>
    public bool IsSuspect => _reaching.Length > 0 && !Mutants.Harmless.ContainsKey(name);

    /// <summary>Returns the runs whose history the bug can change. The tests get a share of the time, and workloads the rest.</summary>
    public IEnumerable<RunOptions> ChooseRuns()
    {
        (Queue<RunOptions> workloads, Queue<RunOptions> tests) =
            (new(Vary([.. Rank(isTest: false)])), new(Vary([.. Rank(isTest: true)])));
        while (workloads.Count + tests.Count > 0)
        {
            bool isTurnOfTests = workloads.Count == 0 || (tests.Count > 0 && _testSeconds <= CpuSeconds * TestShare);
            yield return (isTurnOfTests ? tests : workloads).Dequeue();
        }
    }

    public void Note(RunResult result)
    {
        (CpuSeconds, _testSeconds) = (CpuSeconds + result.CpuSeconds, _testSeconds + (result.Options.IsTest ? result.CpuSeconds : 0));
        _tried++;
    }

    public string DescribeSurvival() => Mutants.Harmless.TryGetValue(name, out string? why) ? $"It is harmless. {why}"
        : _reaching.Length == 0 ? "No seed has reached it."
        : $"It has survived {_tried} runs. It acts in {_reaching.Count(IsActing)} of the {_reaching.Length} that reach it.";

    private bool IsActing(RunResult run) => !Mutants.IsName(name) || run.Acts.ContainsKey(Probes.BugSites[name]);

    private static double CostOf(RunResult run) => FixedSeconds + run.CpuSeconds;

    // The most promising runs get other histories before the least promising ones run at all. Those of a test have faults.
    private static IEnumerable<RunOptions> Vary(RunResult[] ranked) =>
        from run in ranked.Select(static each => each.Options).Index()
        from round in Enumerable.Range(0, Math.Max(VariationsMin, RunsMin / ranked.Length) + 1)
        orderby (run.Index + 1) * Math.Pow(round + 1, run.Item.IsTest ? 2 : 3)
        select round == 0 ? run.Item : run.Item with
        {
            Variation = run.Item.Variation + round,
            Faults = run.Item.IsTest ? SuiteRun.Faults : run.Item.Faults,
        };

    // The runs in which a mutant acts most often take turns with those that take rare branches in its file, each for their cost. Without
    // coverage, the second kind are all runs in their order.
    private IEnumerable<RunResult> Rank(bool isTest)
    {
        RunResult[] reaching = Array.FindAll(_reaching, each => each.Options.IsTest == isTest);
        if (!Mutants.IsName(name))
            return reaching;
        int site = Probes.BugSites[name];
        RunResult[] acting = Array.FindAll(reaching, IsActing);

        // A mutant that has acted in no run may do so in another history of one that reaches it.
        if (!Array.Exists(_reaching, IsActing))
            acting = reaching;
        IEnumerable<RunResult> unusual = acting.Zip(Branches.RaritiesOf(acting, file: place.Split(':')[0], method: name.Split('-')[1]))
            .OrderByDescending(static each => each.Second / CostOf(each.First)).Select(static each => each.First);
        return acting.OrderByDescending(each => Math.Sqrt(each.Acts.GetValueOrDefault(site, 1)) / CostOf(each)).Zip(unusual)
            .SelectMany(static pair => new[] { pair.First, pair.Second }).DistinctBy(static each => each.Options);
    }
}
