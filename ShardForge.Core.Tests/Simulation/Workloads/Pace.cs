namespace ShardForge.Tests.Simulation;

/// <summary>Makes clients rush around each fault and each repair, and dawdle in between, which spends the CPU where the bugs are.</summary>
internal static class Pace
{
    private static readonly TimeSpan s_rush = TimeSpan.FromMilliseconds(20);
    private static readonly List<(SimulatedProcess Process, TaskCompletionSource Wait)> s_dawdling = [];
    private static TimeSpan s_rushEnd;

    public static void Reset()
    {
        s_dawdling.Clear();
        s_rushEnd = default;
    }

    public static void Rush()
    {
        s_rushEnd = Scheduler.Now + s_rush;
        foreach ((SimulatedProcess process, TaskCompletionSource wait) in s_dawdling.Where(static each => !each.Wait.Task.IsCompleted))
            Scheduler.Post(process, Scheduler.Randomness.Milliseconds(0, 6), () => wait.TrySetResult());
        s_dawdling.Clear();
    }

    /// <summary>Waits between two calls of a client.</summary>
    public static Task ThinkAsync(Dice dice)
    {
        TaskCompletionSource wait = new();
        bool rushes = Scheduler.Now < s_rushEnd;
        if (!rushes)
            s_dawdling.Add((Scheduler.Current.Process, wait));
        Scheduler.Post(Scheduler.Current.Process, rushes ? dice.Milliseconds(0, 6)
            : dice.Milliseconds(0, 1_200), () => wait.TrySetResult());
        return wait.Task;
    }
}
