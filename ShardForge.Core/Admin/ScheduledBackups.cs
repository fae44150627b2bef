using ShardForge.Backup;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Schedule;

namespace ShardForge.Admin;

/// <summary>Answers the administration API's requests about scheduled backups. Stateless.</summary>
internal static class ScheduledBackups
{
    private static readonly TimeSpan s_recordLimit = TimeSpan.FromSeconds(3);

    public static async Task<BackupOverview> DescribeAsync(BackupScheduler scheduler, CancellationToken cancellationToken)
    {
        BackupSchedule schedule = scheduler.Schedule;
        ScheduleRecord? record = await TryReadRecordAsync(scheduler, schedule, cancellationToken).ConfigureAwait(false);
        BackupOverview overview = new()
        {
            Store = schedule.Store,
            Chain = record?.Fork ?? schedule.Chain,
            Interval = schedule.Interval,
            Retention = schedule.Retention,
            IsArchiving = schedule.IsArchiving,
            NextDue = record is null ? null : schedule.NextDue(record),
            RunningOn = record?.BegunOn,
            ListingError = schedule.Store is null ? null : scheduler.WhyNoStore(schedule),
            Problems = [.. scheduler.FindProblems().Select(static problem => problem.ToString())],
        };
        if (scheduler.FindStore(schedule) is not { } store)
            return overview;
        try
        {
            ChainState chain = await ChainState.ReadAsync(new BackupCatalog(store.Objects), overview.Chain, cancellationToken)
                .ConfigureAwait(false);

            // A folder that is missing, as on a volume that is not mounted, is listed as empty. Pruning always keeps the newest backup.
            if (record?.LastBackup is { } last && chain.Backups.Count == 0 && chain.Readable.Corrupt.Count == 0)
            {
                return overview with
                {
                    ListingError = $"The store '{schedule.Store}' has no backups, although one was made at {last:u}. "
                        + "Make sure that this node can reach it, and run `shardforge backup now`.",
                };
            }

            return overview with
            {
                Backups = [.. chain.Backups.Reverse().Select(backup => Describe(chain, backup))],
                Restorable = FindRestorable(chain),
                Problems = [.. overview.Problems, .. chain.Readable.Corrupt.Select(static backup =>
                    $"The backup {backup.Name} cannot be read. {backup.Error.Message} Run `shardforge backup now --full`.")],
            };
        }
        catch (Exception error) when (!cancellationToken.IsCancellationRequested)
        {
            return overview with { ListingError = error.Message };
        }
    }

    public static async Task<AdminAction> BackUpNowAsync(
        BackupScheduler scheduler, bool isFull, bool dryRun, CancellationToken cancellationToken)
    {
        BackupSchedule schedule = scheduler.Schedule;
        if (scheduler.WhyNoStore(schedule) is { } why)
        {
            return dryRun ? new AdminAction { IsPossible = false, Text = why }
                : throw new InvalidOperationException($"{why} Nothing was done.");
        }

        if (dryRun)
            return new AdminAction { Text = $"A{(isFull ? " full" : "")} backup would be added to {PlaceOf(schedule.Chain)}." };
        BackupInfo made = await scheduler.BackUpNowAsync(schedule, isFull, cancellationToken).ConfigureAwait(false);
        string text = $"The backup {made.Name}, with {made.Keys:N0} keys, was added to {PlaceOf(made.Chain)}.";
        return new AdminAction { IsDone = true, Text = text };

        string PlaceOf(string chain) => $"the chain '{chain}' in the store '{schedule.Store}'";
    }

    // The store is still listed while the cluster is unavailable, because that is when a restore is being considered.
    private static async Task<ScheduleRecord?> TryReadRecordAsync(
        BackupScheduler scheduler, BackupSchedule schedule, CancellationToken cancellationToken)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(s_recordLimit);
        try
        {
            return schedule.Store is null ? null : await scheduler.ReadAsync(schedule, limit.Token).ConfigureAwait(false);
        }
        catch (Exception error) when (
            error is ShardForgeException or OperationCanceledException && !cancellationToken.IsCancellationRequested)
        {
            return null;
        }
    }

    private static BackupSummary Describe(ChainState chain, BackupManifest backup) => new()
    {
        Name = backup.Name,
        IsFull = backup.IsFull,
        IsEncrypted = backup.Key is not null,
        At = new Timestamp(backup.Timestamp).Time,
        Keys = backup.Keys,
        Bytes = backup.Bytes,
        Problem = chain.FaultOf(backup)?.Message,
    };

    // A range begins at a backup whose files are all there, and extends over the archive's segments up to the first gap.
    private static List<RestorableRange> FindRestorable(ChainState chain)
    {
        List<RestorableRange> ranges = [];
        (string? cluster, ulong reached) = (null, 0);
        foreach (BackupManifest backup in chain.Backups)
        {
            if ((backup.Cluster == cluster && backup.Timestamp <= reached) || chain.FaultOf(backup) is not null)
                continue;
            (cluster, reached) = (backup.Cluster, backup.Timestamp);
            foreach (ArchiveSpan span in chain.Spans)
            {
                if (span.After <= reached && span.UpTo > reached && span.IsOf(backup.Cluster))
                    reached = span.UpTo;
            }

            ranges.Add(new RestorableRange { From = new Timestamp(backup.Timestamp).Time, Until = new Timestamp(reached).Time });
        }

        ranges.Reverse();
        return ranges;
    }
}
