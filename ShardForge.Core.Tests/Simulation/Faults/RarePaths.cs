using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Routing;

namespace ShardForge.Tests.Simulation;

/// <summary>Faults for the code that runs only after another fault, which a second fault at a random moment hardly ever meets.</summary>
/// <remarks>The more often a run has done something, the less likely it is to be struck, so the common paths make progress.</remarks>
internal static class RarePaths
{
    private const int StruckOneInMin = 2, StruckOneInMax = 200;

    private static Func<ShardRequest, bool>? s_timesOut;

    public static void Reset() => s_timesOut = null;

    /// <summary>Ends calls of shards as their time limit does, just before a request is sent or just before its answer is read.</summary>
    public static async Task TimeOutAsync(Nemesis nemesis)
    {
        Dice dice = nemesis.Dice.Split();
        Dictionary<string, int> counts = new(StringComparer.Ordinal);
        using IDisposable fault = nemesis.Begin(Effects.Outage, "Rare kinds of requests time out");
        s_timesOut = request =>
        {
            string kind = request.GetType().Name + request switch
            {
                WriteRequest write => $" {write.Step}{(write.IsRetry ? " again" : "")}",
                TransactionRequest question => $" {question.Question}",
                _ => "",
            };
            int count = counts[kind] = counts.GetValueOrDefault(kind) + 1;
            if (!dice.OneIn(Math.Min(StruckOneInMin + (count / 2), StruckOneInMax)))
                return false;
            Report.Detail($"times out in a {kind}");
            if (request is RowLockRequest { Step: RowLockStep.Lower })
                ErrorJudge.Begin(Effects.KeptLock).Dispose();
            return true;
        };
        await nemesis.Ended;
        s_timesOut = null;
    }

    /// <summary>Holds up threads at their first passes through a site.</summary>
    public static async Task StallAsync(Nemesis nemesis)
    {
        Dice dice = nemesis.Dice.Split();
        (double longest, int oneIn) = dice.Pick((3.0, 3), (40.0, 20), (600.0, 100));
        using IDisposable fault = nemesis.Begin(Effects.Outage | Effects.Delay, $"Threads stall in rare code for up to {longest} ms");
        using IDisposable trap = Stall(dice, longest, oneIn);
        await nemesis.Ended;
    }

    /// <summary>Holds up one in so many of those passes, for up to so many milliseconds, until the result is disposed.</summary>
    public static IDisposable Stall(Dice dice, double longest, int oneIn)
    {
        int[] sites = Probes.Rare;
        Dictionary<int, int> passesLeft = sites.ToDictionary(static site => site, static _ => 10);
        return Probes.Trap(sites, site =>
        {
            if (passesLeft[site]-- > 0 && dice.OneIn(oneIn))
                MachineFaults.Stall(site, dice.AnyScale(longest / 30, longest));
        });
    }

    // The router takes this error for the end of its time limit.
    [Hook(typeof(Router), "Address", Kind = HookKind.Observes)]
    public static void TimeOutBeforeSending(ShardRequest request, object route, object call)
    {
        if (s_timesOut?.Invoke(request) == true)
            throw new OperationCanceledException();
    }

    [Hook(typeof(RoutedCall), nameof(RoutedCall.OnAnswer), Kind = HookKind.Observes)]
    public static void TimeOutBeforeAnswer(object call, ShardRequest request, string node, object response) =>
        TimeOutBeforeSending(request, node, call);
}
