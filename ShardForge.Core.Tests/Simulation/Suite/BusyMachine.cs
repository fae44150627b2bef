namespace ShardForge.Tests.Simulation;

/// <summary>What a test meets on a busy machine: a collection that stops the whole process, or one thread that gets no CPU.</summary>
/// <remarks>Both can outlast an election timeout, so they show a test that relies on the real clock.</remarks>
internal static class BusyMachine
{
    private const int StrikesPerRun = 4, StrikesMax = 8;
    private const double ShortestMilliseconds = 60, LongestMilliseconds = 600;

    /// <summary>Strikes at a few of the probes that a test passes, until the result is disposed.</summary>
    /// <param name="dice">Picks the probes and the lengths.</param>
    /// <param name="steps">How many probes the test usually passes.</param>
    /// <param name="freezes">Whether the whole process stops.</param>
    /// <param name="stalls">Whether single threads do.</param>
    public static IDisposable Begin(Dice dice, long steps, bool freezes, bool stalls)
    {
        int left = StrikesMax, oneIn = (int)Math.Max(2, steps / StrikesPerRun);
        return Probes.Trap([.. Probes.Names.Keys], site =>
        {
            if (left == 0 || !dice.OneIn(oneIn))
                return;
            left--;
            TimeSpan length = dice.Milliseconds(ShortestMilliseconds, LongestMilliseconds);
            if (stalls && (!freezes || dice.OneIn(2)))
            {
                MachineFaults.Stall(site, length);
                return;
            }

            Report.Step($"The process stops for {length.TotalMilliseconds:0} ms in {Probes.Names[site]}");
            Scheduler.Skip(length);
        });
    }
}
