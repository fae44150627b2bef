using ShardForge.Admin;
using ShardForge.Node.Purge;

namespace ShardForge.Tests.Simulation;

/// <summary>Purges, which no client may notice, and which must end unless something that the manual names is in their way.</summary>
internal static class Purges
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(100);
    private static readonly string[] s_lasting = ["The hold ", "The history window ", " keeps every value since "];

    /// <summary>Starts a purge. A new one replaces the one that is running, so most calls let that one go on.</summary>
    public static Task StartAsync(Nemesis nemesis) => Administrator.CommandAsync(nemesis, "purges", static async (db, dice) =>
    {
        if ((await db.Admin.GetPurgeAsync()).State != PurgeState.Running || dice.OneIn(10))
            await db.Admin.StartPurgeAsync(dice.Pick<long?>(null, 200_000));
        else if (dice.OneIn(10))
            await db.Admin.CancelPurgeAsync();
    });

    public static async Task CheckAsync(ShardForgeCluster db)
    {
        TimeSpan end = Scheduler.RunningTime + s_limit;
        long rewritten = 0;
        while (await db.Admin.GetPurgeAsync() is { State: PurgeState.Running } status
            && !status.Obstacles.Any(static obstacle => s_lasting.Any(obstacle.Contains)))
        {
            if (status.Obstacles.Any(Administrator.AsksForAdoption))
                await db.Admin.AdoptAsync();

            // With tiny ranges, each of which goes back to cold storage, a purge takes minutes.
            if (status.Nodes.Sum(static node => node.RewrittenBytes) is var bytes && bytes > rewritten)
                (rewritten, end) = (bytes, Scheduler.RunningTime + s_limit);

            // History ages only while the cluster runs, so after a pause of all nodes it outlasts the window by the wall clock.
            if (Scheduler.RunningTime > end && Scheduler.Now - Scheduler.RunningTime > s_limit
                && status.Obstacles.Any(static obstacle => obstacle.Contains("keeps its history", StringComparison.Ordinal)))
            {
                return;
            }

            if (Scheduler.RunningTime > end)
                Report.Fail($"The purge does not end: {string.Join(' ', status.Obstacles)}");
            await Task.Delay(500);
        }
    }

    // No run lasts for the ten minutes for which these records stay, and a purge that waited for them would rewrite nothing.
    [Hook(typeof(DeletedKeyRecords), nameof(DeletedKeyRecords.AnyAsync))]
    public static Task<bool> FindNoRecords(object replica, object client, Timestamp before, CancellationToken cancellationToken) =>
        Task.FromResult(false);
}
