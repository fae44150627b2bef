namespace ShardForge.Tests.Simulation;

/// <summary>Makes clients rush around each fault and each repair, and dawdle in between, which spends the CPU where the bugs are.</summary>
internal static class Pace
{
    /// <summary>More clients than this share the calls that so many would make, so that a larger cluster costs little more.</summary>
    private const int Crowd = 12;

    /// <summary>After so many events a run has cost as much as three others, and its clients make only a call or two in a rush.</summary>
    private const int DearEvents = 250_000;

    private static readonly List<(SimulatedProcess Process, TaskCompletionSource Wait)> s_dawdling = [];
    private static TimeSpan s_rushEnd;

    public static void Reset()
    {
        s_dawdling.Clear();
        s_rushEnd = default;
    }

    public static void Rush()
    {
        s_rushEnd = Scheduler.Now + Scheduler.Randomness.Milliseconds(10, 60);
        foreach ((SimulatedProcess process, TaskCompletionSource wait) in Scheduler.Randomness.Some(Dawdling(), Crowd))
            Scheduler.Post(process, Scheduler.Randomness.Milliseconds(0, 4), () => wait.TrySetResult());
    }

    /// <summary>Waits between two calls of a client.</summary>
    public static Task ThinkAsync(Dice dice)
    {
        TaskCompletionSource wait = new();
        bool rushes = Scheduler.Now < s_rushEnd;
        if (!rushes)
            s_dawdling.Add((Scheduler.Current.Process, wait));
        TimeSpan pause = dice.Milliseconds(0, rushes ? 6 : 1_500 * Math.Max(Dawdling().Count, Crowd) / Crowd);
        pause *= rushes && Scheduler.EventCount > DearEvents ? 10 : 1;
        Scheduler.Post(Scheduler.Current.Process, pause, () => wait.TrySetResult());
        return wait.Task;
    }

    private static List<(SimulatedProcess Process, TaskCompletionSource Wait)> Dawdling()
    {
        s_dawdling.RemoveAll(static each => each.Wait.Task.IsCompleted || each.Process.IsDead);
        return s_dawdling;
    }
}
