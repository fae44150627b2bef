using ShardForge.Admin;

namespace ShardForge.WebConsole;

/// <summary>Cuts the cluster's lists to what a page shows, and removes users' data from them unless it may be shown.</summary>
/// <remarks>A brief list is for the overview, which needs no statement texts.</remarks>
internal static class ShownLists
{
    /// <summary>The length of a list whose items have long texts.</summary>
    public const int TextsMax = 100;

    private const int ItemsMax = 500, SessionTextMax = 500, BlockedSeconds = 5;

    /// <summary>Counts the sessions that have been blocked for a while, and keeps the one whose statement began first.</summary>
    public static ClusterListing<SessionOverview> OfBlocked(ClusterListing<SessionOverview> all, DateTimeOffset now)
    {
        SessionOverview[] blocked =
        [
            .. all.Items.Where(session => session.BlockedBy.Count > 0 && session.QueryStart <= now.AddSeconds(-BlockedSeconds))
                .OrderBy(static session => session.QueryStart),
        ];
        return all with { Items = [.. blocked.Take(1).Select(static session => session with { Query = "" })], Total = blocked.Length };
    }

    public static ClusterListing<SessionOverview> OfSessions(ClusterListing<SessionOverview> all, bool showsData)
    {
        HashSet<int> blockers = [.. all.Items.SelectMany(static session => session.BlockedBy)];
        IEnumerable<SessionOverview> shown = all.Items
            .OrderByDescending(session => blockers.Contains(session.ProcessId))
            .ThenByDescending(static session => session.BlockedBy.Count > 0)
            .ThenBy(static session => session.State == "idle")
            .ThenBy(static session => session.ProcessId)
            .Select(session => session with { Query = showsData ? ConsoleAnswer.Cut(session.Query, SessionTextMax) : "" });
        return Cut([.. shown], all.Warnings, ItemsMax, "sessions", "those that block, wait or work");
    }

    public static ClusterListing<SlowStatement> OfSlow(ClusterListing<SlowStatement> all, bool isBrief, bool showsData)
    {
        ClusterListing<SlowStatement> shown = Cut(
            [.. all.Items.Select(statement => showsData && !isBrief ? statement : statement with { Query = "", Parameters = null })],
            all.Warnings, isBrief ? all.Items.Count : TextsMax, "slow statements that the nodes have kept", "the newest");
        return shown with { Total = all.Total };
    }

    public static ClusterListing<BackgroundTaskStatus> OfTasks(IReadOnlyList<BackgroundTaskStatus> all)
    {
        IEnumerable<BackgroundTaskStatus> shown = all.OrderBy(static task => task switch
        {
            { State: BackgroundTaskState.Unknown or BackgroundTaskState.Failing } => 0,
            { State: BackgroundTaskState.Failed, IsRecurring: true } => 0,
            { State: BackgroundTaskState.Running, IsRecurring: false } => 1,
            { IsRecurring: false } => 2,
            _ => 3,
        }).ThenByDescending(static task => task.EndedAt);
        return Cut([.. shown], [], ItemsMax, "tasks", "failing tasks and running jobs");
    }

    /// <summary>Keeps the newest backups, and of the restorable ranges also the oldest.</summary>
    public static BackupOverview OfBackups(BackupOverview all) => all with
    {
        Backups = [.. all.Backups.Take(ItemsMax)],
        Restorable = [.. all.Restorable.Take(1), .. all.Restorable.Skip(1).TakeLast(1)],
    };

    private static ClusterListing<T> Cut<T>(T[] items, IReadOnlyList<string> warnings, int countMax, string what, string first) => new()
    {
        Items = [.. items.Take(countMax)],
        Total = items.Length,
        Warnings = items.Length <= countMax ? warnings
            : [.. warnings, $"Only {countMax} of {items.Length} {what} are shown, beginning with {first}."],
    };
}
