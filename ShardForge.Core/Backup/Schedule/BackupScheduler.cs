using Microsoft.Extensions.Logging;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Produce;
using ShardForge.Common;
using ShardForge.Transactions;

namespace ShardForge.Backup.Schedule;

/// <summary>Makes the backups that the cluster's settings ask for, applies their retention, and keeps the archive running.</summary>
/// <remarks>
/// Every node that has the store runs the same loop. A node that finds a backup due takes a lease, checks again, and makes it. If it
/// dies, the lease expires and another node resumes the backup. If it fails, it pauses, so that the others try first. Thread-safe.
/// </remarks>
/// <param name="client">The node's client.</param>
/// <param name="nodeId">This node.</param>
/// <param name="stores">The stores of this node's configuration, by name.</param>
/// <param name="schedule">Returns the current settings.</param>
/// <param name="source">Describes the cluster.</param>
/// <param name="clusterTime">Estimates the time by which the cluster dates its backups.</param>
/// <param name="logger">Receives the results of backups.</param>
internal sealed partial class BackupScheduler(
    StoreClient client, string nodeId, IReadOnlyDictionary<string, NamedStore> stores, Func<BackupSchedule> schedule,
    Func<BackupSource> source, Func<DateTimeOffset> clusterTime, ILogger logger)
{
    private const int ForkStemMax = 90;
    private const string LeaseName = "backup-schedule";
    private const string CopyRemedy = "If this cluster is a copy of another one, set backup.store to none, or choose another backup.chain. "
        + "Otherwise run `shardforge backup now --full`.";

    // The longest retention that can be set.
    private static readonly TimeSpan s_forEver = TimeSpan.FromDays(36_500);

    private static readonly TimeSpan s_round = TimeSpan.FromSeconds(5), s_retryPause = TimeSpan.FromMinutes(1);
    private static readonly TimeSpan s_releaseLimit = TimeSpan.FromSeconds(2);

    // Pruning reads the newest full backup, and deletes only what it has unlisted a day before.
    private static readonly TimeSpan s_prunePause = TimeSpan.FromDays(1);

    private readonly ScheduledArchive _archive = new(client, clusterTime, logger);
    private readonly ChainClaims _claims = new(client, () => source().Cluster);
    private readonly ShardChanges _changes = new(client.Context, ScheduleRecord.Key);
    private TaskCompletionSource _woken = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile ScheduleRecord? _record;
    private volatile FailedBackup? _failure, _pruneFailure;
    private volatile NotDue? _notDue;
    private volatile bool _wasBarred;

    /// <summary>What a round has read that found no backup due, and how far the cluster's clock was ahead of this node's.</summary>
    private sealed record NotDue(BackupSchedule Schedule, ScheduleRecord Record, TimeSpan ClockOffset);

    private sealed record FailedBackup(BackupSchedule Schedule, DateTimeOffset At, string Message);

    public BackupSchedule Schedule => schedule();

    /// <summary>What tells the node's data directory from its copies. Null if it cannot be copied.</summary>
    public ScheduleClaim? Directory { get; init; }

    /// <summary>Returns the timestamp from which backups are known to be this cluster's, and not those of its original (R268).</summary>
    public Func<ulong> OwnedSince { get; init; } = static () => 0;

    private DateTimeOffset Now => client.Context.TimeProvider.GetUtcNow();

    /// <summary>Starts the next round at once, after a change of the settings.</summary>
    public void Wake() => Interlocked.Exchange(ref _woken, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();

    /// <summary>The background loop, which ends when the node stops.</summary>
    public async Task RunAsync()
    {
        CancellationToken stopping = client.Context.Stopping;
        Task backup = Task.CompletedTask;
        TimeSpan pause = s_round;
        RecurringTask task = new("backup schedule", () => pause, RunRoundAsync)
        {
            StartsAtOnce = true,
            WakeUp = () => Volatile.Read(ref _woken).Task,
            IsExpected = RecurringTask.IsOutage,
        };
        await client.Context.Tasks.RepeatAsync(task, stopping).ConfigureAwait(false);
        await _archive.EndAsync(flushes: false).ConfigureAwait(false);
        await backup.ConfigureAwait(false);

        async Task RunRoundAsync()
        {
            pause = s_round;
            BackupSchedule current = schedule();
            if (_record?.IsOf(current) != true)
                _claims.Forget();
            if (!_changes.IsSettled(out ShardPosition? position) || MayHaveWork(current)
                || await MayBeChallengedAsync(current, stopping).ConfigureAwait(false))
            {
                _changes.Settle(null);
                ScheduleRecord? record = current.Store is null ? null : await ReadAsync(current, stopping).ConfigureAwait(false);
                if (current.Store is not null)
                    await ThreadPoolYield.OffLoop();        // the store may be the application's
                NamedStore? store = FindStore(current);
                if (store is not null && !await TryClaimAsync(current, record!, takesOver: false, stopping).ConfigureAwait(false))
                    store = null;
                (ScheduleRecord? owned, Exception? obstacle) =
                    store is null ? default : await LookAsync(current, record!, store, stopping).ConfigureAwait(false);
                bool archives = owned is not null && current.IsArchiving;
                await _archive.UpdateAsync(store, archives ? owned : null, archives ? source().Cluster : "", obstacle, stopping)
                    .ConfigureAwait(false);
                if (store is not null && backup.IsCompleted && !IsPausing(current))
                    backup = BackUpIfDueAsync(current, owned ?? record!, store, position, stopping);
            }

            pause = current.Interval < pause ? current.Interval : pause;
        }
    }

    /// <summary>Archives the pending changes before a graceful stop.</summary>
    public Task FlushArchiveAsync() => _archive.EndAsync(flushes: true);

    /// <summary>Writes the last claim before a graceful stop. Without it, the next start only has to wait for an objection.</summary>
    public async Task ReleaseChainAsync()
    {
        BackupSchedule current = schedule();
        if (_record is not { } record || !record.IsOf(current) || FindStore(current) is not { } store)
            return;
        await ThreadPoolYield.OffLoop();
        using CancellationTokenSource limit = new(s_releaseLimit);
        await _claims.ReleaseAsync(store.Objects, record, limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    public NamedStore? FindStore(BackupSchedule current) => current.Store is { } name ? stores.GetValueOrDefault(name) : null;

    /// <summary>Says why this node cannot use the schedule's store, or returns null if it can.</summary>
    public string? WhyNoStore(BackupSchedule current) =>
        current.Store is null ? "No backup store is chosen: the setting backup.store is none."
        : FindStore(current) is null ? $"Node {nodeId} has no backup store named '{current.Store}'." : null;

    public async Task<ScheduleRecord> ReadAsync(BackupSchedule current, CancellationToken cancellationToken)
    {
        ScheduleRecord record = _record = await ScheduleRecord.ReadAsync(client, current, cancellationToken).ConfigureAwait(false);

        // The metric of the last backup's age must not vanish with a restart, or an alert on it could not fire.
        if (record.LastBackup is { } last)
            client.Context.Instruments.BackedUp(new Timestamp((ulong)last.ToUnixTimeMilliseconds() << Timestamp.CounterBits));
        return record;
    }

    /// <summary>Makes a backup now, after one that is in progress on any node. The schedule continues from it.</summary>
    public async Task<BackupInfo> BackUpNowAsync(BackupSchedule current, bool isFull, CancellationToken cancellationToken)
    {
        HeldLease lease = await HeldLease.TryTakeAsync(client, LeaseName, patience: null, cancellationToken).ConfigureAwait(false);
        await using (lease.ConfigureAwait(false))
        {
            ScheduleRecord record = await ReadAsync(current, cancellationToken).ConfigureAwait(false);
            if (!await TryClaimAsync(current, record, takesOver: isFull, cancellationToken).ConfigureAwait(false))
                throw new InvalidOperationException($"{DescribeCopy(current)} {CopyRemedy} Nothing was done.");
            return await BackUpAsync(current, record, FindStore(current)!, isFull, lease, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Lists what is wrong, from what this node last read. It does no I/O, so it also answers during an outage.</summary>
    public IReadOnlyList<HealthProblem> FindProblems()
    {
        BackupSchedule current = schedule();
        List<HealthProblem> problems = [];
        if (current.Store is null)
        {
            if (current.IsArchiving)
                problems.Add(Stopped("The archive is turned on, but has no store.", "Set backup.store."));
            return problems;
        }

        if (WhyNoStore(current) is { } missing)
        {
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.BackupOverdue, nodeId, $"{missing} It cannot make backups.",
                "Add the store to the node's BackupStores and restart it, or correct the setting backup.store."));
        }

        if (_record is not { } record || !record.IsOf(current))
            return problems;
        if (_wasBarred && record.Displaced is not null)
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.BackupOverdue, nodeId, DescribeCopy(current), CopyRemedy));
        if (record.Fork is { } fork)
        {
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.BackupOverdue, node: null,
                $"Another copy of this cluster has used the chain '{current.Chain}' in '{current.Store}', so backups go to '{fork}'.",
                $"If this cluster is the copy, set backup.store to none, or backup.chain to {fork}. Otherwise stop the other one, if it "
                + "runs, and run `shardforge backup now --full`."));
        }

        if (current.IsOverdue(record, clusterTime()))
        {
            string last = record.LastBackup is { } at ? $"the last one is from {at:u}" : "there has been none";
            string why = _failure is { } failure && record.FailedOn is not null ? $" On node {nodeId} it failed: {failure.Message}"
                : record.FailedOn is { } other ? $" It failed on node {other}, whose log says why." : "";
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.BackupOverdue, node: null,
                $"A backup to '{current.Store}' is overdue: {last}.{why}",
                "Make sure that the nodes can write to the store, and run `shardforge backup now`."));
        }

        if (_pruneFailure is { } pruning && pruning.Schedule == current && !(record.LastPruned > pruning.At))
        {
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.TaskFailing, nodeId,
                $"Node {nodeId} could not remove old backups from '{current.Store}': {pruning.Message}",
                "Make sure that the nodes may delete from the store, and run `shardforge backup now --full`."));
        }

        if (current.Retention is not null && record.Withheld < OwnedSince())
        {
            problems.Add(HealthProblem.Degraded(HealthProblemKinds.TaskFailing, node: null,
                $"The backups of earlier runs stay in '{current.Store}' for their earlier retention, because the cluster cannot tell "
                + "its last start from that of a volume snapshot, whose original would need them.",
                "If this cluster is no copy, or its original is gone for good, run `shardforge adopt`."));
        }

        if (current.IsArchiving && _archive.FindProblem(record) is { } stopped)
        {
            problems.Add(Stopped($"The archive to '{current.Store}' has stopped. {stopped}",
                "Make sure that the nodes can write to the store. If the archive has a gap, run `shardforge backup now`."));
        }

        return problems;

        static HealthProblem Stopped(string text, string remedy) =>
            HealthProblem.Degraded(HealthProblemKinds.ArchiveStopped, node: null, text, remedy);
    }

    private string DescribeCopy(BackupSchedule current) => "A data directory of this cluster has been copied or moved, so node "
        + $"{nodeId} neither writes to the chain '{current.Chain}' in '{current.Store}' nor prunes it.";

    private async Task<bool> TryClaimAsync(BackupSchedule current, ScheduleRecord record, bool takesOver, CancellationToken token)
    {
        if (!ReferenceEquals(Review(record), record))
        {
            record = await ScheduleRecord.ChangeAsync(client, current, Review, token).ConfigureAwait(false) ?? record;
            _record = record;
        }

        bool isBarred = record.Displaced is not null && !takesOver;
        if (isBarred && !_wasBarred)
            LogBarred(logger, current.Store!, CopyRemedy);
        _wasBarred = isBarred;
        return !isBarred;

        ScheduleRecord Review(ScheduleRecord before) => ScheduleClaim.Review(before, Directory, takesOver);
    }

    // An error of the store is met again, and reported, by the round.
    private async Task<bool> MayBeChallengedAsync(BackupSchedule current, CancellationToken stopping)
    {
        if (_record is not { } record || FindStore(current) is not { } store)
            return false;
        await ThreadPoolYield.OffLoop();
        Task<bool> look = _claims.IsUnchallengedAsync(store.Objects, record, stopping);
        await ((Task)look).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return !look.IsCompletedSuccessfully || !await look.ConfigureAwait(false);
    }

    // A store that fails must not end the round, or no failed backup would be recorded.
    private async Task<(ScheduleRecord? Owned, Exception? Obstacle)> LookAsync(
        BackupSchedule current, ScheduleRecord record, NamedStore store, CancellationToken stopping)
    {
        try
        {
            return (await ClaimAsync(current, record, store, ClaimReason.Look, stopping).ConfigureAwait(false), null);
        }
        catch (Exception error) when (!stopping.IsCancellationRequested)
        {
            return (record, error);
        }
    }

    /// <summary>Claims the chain, or begins a fork if a copy of the cluster has it.</summary>
    /// <returns>The record whose target the cluster owns. It is null while a look has to wait, or if the settings have changed.</returns>
    private async Task<ScheduleRecord?> ClaimAsync(
        BackupSchedule current, ScheduleRecord record, NamedStore store, ClaimReason reason, CancellationToken token)
    {
        if (reason == ClaimReason.TakeOver && record.Fork is not null
            && await _claims.ClaimAsync(store.Objects, record with { Fork = null }, reason, token).ConfigureAwait(false)
                == ChainStanding.Owner)
        {
            return await MoveAsync(record.Target, fork: null).ConfigureAwait(false);
        }

        ChainStanding standing = await _claims.ClaimAsync(store.Objects, record, reason, token).ConfigureAwait(false);
        if (standing != ChainStanding.Lost)
            return standing == ChainStanding.Owner ? record : null;
        string name = $"{current.Chain[..Math.Min(current.Chain.Length, ForkStemMax)]}-{Guid.NewGuid().ToString("N")[..8]}";
        if (await MoveAsync(record.Target, name).ConfigureAwait(false) is not { } moved)
            return null;
        if (moved.Fork == name)
            LogForked(logger, record.Target, current.Store!, name);
        return await ClaimAsync(current, moved, store, reason, token).ConfigureAwait(false);

        async Task<ScheduleRecord?> MoveAsync(string from, string? fork)
        {
            await RecordAsync(current, before => before.Target != from ? before
                : before with { Fork = fork, LastBackup = null, LastFull = null, CancelledAt = null, Withheld = null }, token)
                .ConfigureAwait(false);
            return _record is { } changed && changed.IsOf(current) ? changed : null;
        }
    }

    private bool IsPausing(BackupSchedule current) => _failure is { } failure && failure.Schedule == current
        && Now - failure.At < (current.Interval < s_retryPause ? current.Interval : s_retryPause);

    // A round takes timestamps, which would make an idle node write every few seconds (R181).
    private bool MayHaveWork(BackupSchedule current) =>
        current.IsArchiving || _notDue is not { } last || last.Schedule != current || current.IsDue(last.Record, Now + last.ClockOffset);

    private async Task BackUpIfDueAsync(
        BackupSchedule current, ScheduleRecord record, NamedStore store, ShardPosition? position, CancellationToken stopping)
    {
        try
        {
            // The cluster's clock decides, because it also dates the backups. A node's own clock could make every round find one due.
            DateTimeOffset now = (await client.TakeTimestampAsync(stopping).ConfigureAwait(false)).Time;
            if (!current.IsDue(record, now))
            {
                _notDue = new(current, record, now - Now);
                _changes.Settle(position);
                return;
            }

            HeldLease lease = await HeldLease.TryTakeAsync(client, LeaseName, TimeSpan.Zero, stopping).ConfigureAwait(false);
            await using (lease.ConfigureAwait(false))
            {
                if (!lease.IsHeld)
                    return;

                // With the lease in hand, a backup that is marked as begun was interrupted.
                record = await ReadAsync(current, stopping).ConfigureAwait(false);
                if (current.IsDue(record, now))
                    await BackUpAsync(current, record, store, isFull: false, lease, stopping).ConfigureAwait(false);
            }
        }
        catch (Exception)
        {
            // A failed backup has been logged and recorded. Anything else is an outage of the cluster, and the next round tries again.
        }
    }

    private async Task<BackupInfo> BackUpAsync(
        BackupSchedule current, ScheduleRecord record, NamedStore store, bool isFull, HeldLease lease, CancellationToken cancellationToken)
    {
        CancellationToken stopping = client.Context.Stopping;
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, lease.Lost, stopping);
        await RecordAsync(current, before => before with { BegunOn = nodeId }, limit.Token).ConfigureAwait(false);
        BackupInfo made;
        try
        {
            ClaimReason reason = isFull ? ClaimReason.TakeOver : ClaimReason.Backup;
            record = await ClaimAsync(current, record, store, reason, limit.Token).ConfigureAwait(false)
                ?? throw new InvalidOperationException("The setting backup.store or backup.chain has changed. No backup was written.");
            BackupOptions options = new()
            {
                Chain = record.Target,
                Encryption = store.Encryption,
                Unencrypted = store.Unencrypted,
                Full = isFull || current.NeedsFull(record, clusterTime()),
                MayTakeOver = isFull,
            };
            made = await new BackupJob(client, store.Objects, options, source()).RunAsync(limit.Token).ConfigureAwait(false);
        }
        catch (Exception error) when (!lease.Lost.IsCancellationRequested && !stopping.IsCancellationRequested)
        {
            // Whatever a store throws is caught, because backups that stop silently are missed only at a restore.
            bool isCancelled = cancellationToken.IsCancellationRequested || BackgroundTasks.IsCancellation(error);
            if (!isCancelled)
            {
                _failure = new FailedBackup(current, Now, error.Message);
                LogFailed(logger, current.Store!, error);
            }

            DateTimeOffset? cancelledAt = BackgroundTasks.IsCancellation(error) ? client.Context.Timestamps.LastKnown.Time : null;
            await RecordAsync(current, before => before with
            {
                BegunOn = null,
                FailedOn = isCancelled ? before.FailedOn : nodeId,
                CancelledAt = cancelledAt ?? before.CancelledAt,
            }, stopping).ConfigureAwait(false);
            throw;
        }

        _failure = null;
        LogMade(logger, made.Name, current.Store!, made.Keys);
        DateTimeOffset at = made.Timestamp.Time;
        TimeSpan kept = current.Retention ?? s_forEver;
        await RecordAsync(current, before => before with
        {
            OwnersRetention = OwnedSince() > 0 && before.OwnersRetention > kept ? before.OwnersRetention : kept,
            BegunOn = null,
            FailedOn = null,
            CancelledAt = null,
            LastBackup = at,
            LastFull = made.IsFull ? at : before.LastFull,
        }, stopping).ConfigureAwait(false);
        Wake();
        if (current.Retention is { } retention
            && (made.IsFull || record.Withheld >= OwnedSince() || !(at - record.LastPruned < s_prunePause)))
            await PruneAsync(current, record, store, retention, at, limit.Token).ConfigureAwait(false);
        return made;
    }

    private async Task PruneAsync(BackupSchedule current, ScheduleRecord record, NamedStore store, TimeSpan retention, DateTimeOffset at,
        CancellationToken cancellationToken)
    {
        try
        {
            // The chain may have been lost during the backup.
            if (await _claims.ClaimAsync(store.Objects, record, ClaimReason.Look, cancellationToken).ConfigureAwait(false)
                != ChainStanding.Owner)
                return;
            BackupRetention policy = new() { KeepFor = retention, Encryption = store.Encryption };
            Pruning pruning = new(new(store.Objects), record.Target, policy, TimeProvider.System)
            {
                OwnedSince = OwnedSince(),
                InheritedKeepFor = record.OwnersRetention,
            };
            await pruning.RunAsync(cancellationToken).ConfigureAwait(false);
            await RecordAsync(current, before => before with { LastPruned = at, Withheld = pruning.Withheld }, cancellationToken)
                .ConfigureAwait(false);
        }
        catch (Exception error) when (!cancellationToken.IsCancellationRequested)
        {
            _pruneFailure = new FailedBackup(current, at, error.Message);
            LogNotPruned(logger, current.Store!, error);
        }
    }

    private async Task RecordAsync(BackupSchedule current, Func<ScheduleRecord, ScheduleRecord> change, CancellationToken token) =>
        _record = await ScheduleRecord.ChangeAsync(client, current, change, token).ConfigureAwait(false);

    [LoggerMessage(EventId = 9010, Level = LogLevel.Information, Message = "Backup {Name} with {Keys} keys was written to store {Store}")]
    private static partial void LogMade(ILogger logger, string name, string store, long keys);

    [LoggerMessage(EventId = 9011, Level = LogLevel.Error, Message = "A backup to store {Store} failed")]
    private static partial void LogFailed(ILogger logger, string store, Exception error);

    [LoggerMessage(EventId = 9012, Level = LogLevel.Warning,
        Message = "Old backups could not be removed from store {Store}. This is retried after the next backup")]
    private static partial void LogNotPruned(ILogger logger, string store, Exception error);

    [LoggerMessage(EventId = 9013, Level = LogLevel.Warning,
        Message = "A data directory has been copied or moved, so this node makes no backups to store {Store}. {Remedy}")]
    private static partial void LogBarred(ILogger logger, string store, string remedy);

    [LoggerMessage(EventId = 9014, Level = LogLevel.Warning,
        Message = "Another copy of this cluster has used chain {Chain} in store {Store}, so backups go to chain {Fork}")]
    private static partial void LogForked(ILogger logger, string chain, string store, string fork);
}
