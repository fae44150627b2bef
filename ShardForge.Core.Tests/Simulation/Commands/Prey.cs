namespace ShardForge.Tests.Simulation;

/// <summary>A known bug or a mutant, with the seeds that reach it and what they have done about it so far.</summary>
internal sealed class Prey(string name, string place, RunResult[] passed)
{
    // A run costs about as much as so many events before it has any.
    private const int FixedEvents = 30_000;

    private readonly RunResult[] _reaching = Array.FindAll(passed, each => KnownBugs.IsReached(name, each));
    private int _tried, _changed;

    public string Name => name;

    public string Place => place;

    public double CpuSeconds { get; private set; }

    public bool IsFound { get; private set; }

    /// <summary>Whether a seed has reached the bug, and nobody has explained why it does no harm.</summary>
    public bool IsSuspect => _reaching.Length > 0 && !Mutants.Harmless.ContainsKey(name);

    /// <summary>Returns the runs whose history the bug can change.</summary>
    /// <remarks>
    /// Those in which a mutant acts most often take turns with those that take rare branches in its file, each for their cost. Without
    /// coverage, the second kind are all seeds in their order.
    /// </remarks>
    public IEnumerable<RunResult> ChooseRuns()
    {
        if (!Mutants.IsName(name))
            return _reaching;
        int site = Probes.BugSites[name];
        RunResult[] acting = Array.FindAll(_reaching, each => each.Acts.ContainsKey(site));
        IEnumerable<RunResult> unusual = acting.Zip(Branches.RaritiesOf(acting, file: place.Split(':')[0]))
            .OrderByDescending(static each => each.Second / CostOf(each.First)).Select(static each => each.First);
        return acting.OrderByDescending(each => Math.Sqrt(each.Acts[site]) / CostOf(each)).Zip(unusual)
            .SelectMany(static pair => new[] { pair.First, pair.Second }).DistinctBy(static each => each.Options.Seed);
    }

    public void Note(RunResult result, RunResult without) => (CpuSeconds, IsFound, _tried, _changed) =
        (CpuSeconds + result.CpuSeconds, result.Problem is not null, _tried + 1, _changed + (result.Hash != without.Hash ? 1 : 0));

    public string DescribeSurvival() => Mutants.Harmless.TryGetValue(name, out string? why) ? $"It is harmless. {why}"
        : _reaching.Length == 0 ? "No seed has reached it."
        : _tried == 0 ? $"It has survived, because it acts in none of the {_reaching.Length} seeds that reach it."
        : $"It has survived {_tried} of the {ChooseRuns().Count()} seeds in which it acts, and changed the history of {_changed}.";

    private static double CostOf(RunResult run) => FixedEvents + run.Number("events");
}
