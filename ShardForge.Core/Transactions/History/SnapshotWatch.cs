using Microsoft.Extensions.Logging;
using ShardForge.Common;

namespace ShardForge.Transactions.History;

/// <summary>
/// Reviews a node's open snapshots every few seconds, and warns about idle scans that keep old versions from being collected.
/// </summary>
internal sealed partial class SnapshotWatch(OpenSnapshots snapshots, string nodeId, ILogger logger)
{
    private static readonly TimeSpan s_pause = TimeSpan.FromSeconds(5);

    private bool _isTold;

    /// <summary>What to do about idle scans.</summary>
    public static string Remedy { get; } =
        $"Advance their enumerators or dispose of them; after {OpenScan.IdleMax.TotalMinutes:0} minutes they end with an error.";

    /// <summary>Reviews the snapshots now.</summary>
    /// <returns>How long the oldest snapshot has been open, and a description of the idle scans. Each is null if there is none.</returns>
    public (TimeSpan? OldestAge, string? Problem) Look()
    {
        SnapshotReview review = snapshots.Review();
        return (review.OldestAge, Describe(review));
    }

    /// <summary>Returns the SQL session that has the oldest snapshot, or null if that belongs to none.</summary>
    public ISnapshotOwner? FindOldestOwner() => snapshots.Review().OldestOwner;

    public Task RunAsync(BackgroundTasks tasks, CancellationToken cancellationToken) =>
        tasks.RepeatAsync("idle scan check", s_pause, TellAsync, cancellationToken);

    private Task TellAsync()
    {
        (_, string? problem) = Look();
        if (problem is not null && !_isTold)
            LogStandsStill(logger, $"{problem} {Remedy}");
        _isTold = problem is not null;
        return Task.CompletedTask;
    }

    private string? Describe(SnapshotReview review) => review.StillCount == 0 ? null
        : $"Scans on node {nodeId} whose readers stand still: {review.StillCount:N0}, for up to {review.StillLongest:d\\.hh\\:mm\\:ss}. "
            + $"Every version since {review.StillOldest.Time:O} is kept for them.";

    [LoggerMessage(EventId = 8010, Level = LogLevel.Warning, Message = "{Problem}")]
    private static partial void LogStandsStill(ILogger logger, string problem);
}
