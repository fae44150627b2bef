namespace ShardForge.Tests.Simulation;

/// <summary>A known bug or a mutant, with what the seeds have done about it so far.</summary>
internal sealed class Prey(string name, string place)
{
    private readonly Lock _noting = new();
    private int _reached, _acted;

    public string Name => name;

    public string Place => place;

    public double CpuSeconds { get; private set; }

    public bool IsFound { get; private set; }

    /// <summary>Whether a seed has reached the bug, and nobody has explained why it does no harm.</summary>
    public bool IsSuspect => _reached > 0 && !Mutants.Harmless.ContainsKey(name);

    /// <returns>True if this is the first run that has found the bug.</returns>
    public bool Note(RunResult result, bool isReached, bool hasActed)
    {
        lock (_noting)
        {
            (CpuSeconds, _reached, _acted) = (CpuSeconds + result.CpuSeconds, _reached + (isReached ? 1 : 0), _acted + (hasActed ? 1 : 0));
            return !IsFound && (IsFound = result.Problem is not null);
        }
    }

    public string DescribeSurvival() => Mutants.Harmless.TryGetValue(name, out string? why) ? $"It is harmless. {why}"
        : _reached == 0 ? "No seed has reached it."
        : $"It has survived {_reached} seeds that reach it, and changed the history of {_acted}.";
}
