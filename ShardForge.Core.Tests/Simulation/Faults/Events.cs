namespace ShardForge.Tests.Simulation;

/// <summary>What a fault can follow: each event of a node's log, and each kind of change to each kind of file.</summary>
/// <remarks>
/// So nobody has to list splits, repairs, flushes or changes of members. The hundredth event of a kind is passed on once in a hundred
/// times, and the first one always, so a fault follows a rare event as often as a common one.
/// </remarks>
internal static class Events
{
    /// <summary>The start of the events that come just before the fsync that makes a name durable.</summary>
    public const string BeforeFsync = "an fsync for ";

    private static readonly Dictionary<string, int> s_counts = new(StringComparer.Ordinal);
    private static Action<SimulatedProcess, string>? s_watchers;

    public static void Reset()
    {
        s_counts.Clear();
        s_watchers = null;
    }

    /// <summary>Notes an event of the running process.</summary>
    public static void Raise(string kind)
    {
        int count = s_counts[kind] = s_counts.GetValueOrDefault(kind) + 1;
        if (s_watchers is not null && Scheduler.Current.Process != Scheduler.Director && Scheduler.Randomness.OneIn(count))
            s_watchers(Scheduler.Current.Process, kind);
    }

    /// <summary>Calls an action for some events, until the result is disposed.</summary>
    public static IDisposable Watch(Action<SimulatedProcess, string> action)
    {
        s_watchers += action;
        return new Undo(() => s_watchers -= action);
    }
}
