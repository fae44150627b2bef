namespace ShardForge.Tests.Simulation;

/// <summary>An application that gives up SQL statements while they run: by a token, a cancel request, or the end of the session.</summary>
internal static class Interruptions
{
    private static int s_inForce;

    public static void Reset() => s_inForce = 0;

    public static async Task StrikeAsync(Nemesis nemesis)
    {
        using IDisposable fault = nemesis.Begin(Effects.Interruption, "Clients give up some of their statements");
        s_inForce++;
        await nemesis.BrieflyAsync();
        s_inForce--;
    }

    /// <summary>Under this fault, may interrupt a statement that begins now, unless the result is disposed before.</summary>
    public static IDisposable? Plan(Action interrupt)
    {
        if (s_inForce == 0 || !Scheduler.Randomness.OneIn(3))
            return null;
        bool isRunning = true;
        Scheduler.Post(Scheduler.Current.Process, Scheduler.Randomness.AnyScale(0.05, 30), () =>
        {
            if (isRunning)
                interrupt();
        });
        return new Undo(() => isRunning = false);
    }
}
