using System.Diagnostics;
using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Transactions.History;
using ShardForge.Transactions.Locks;
using ShardForge.Transactions.Reads;

namespace ShardForge.Transactions;

/// <summary>
/// A node's background work for transactions: sending heartbeats, resolving abandoned locks, raising the history limit, and removing old
/// versions, rollback marks and decisions.
/// </summary>
/// <remarks>
/// Correctness does not depend on this work, because any request that meets a lock resolves it. The work advances the history limit (R28),
/// bounds memory and disk use (R18), and keeps long commits from being rolled back (R19). Each job has its own loop, so that one that waits
/// for an unreachable shard does not delay the others. An error ends one round, not the loop.
/// </remarks>
internal sealed partial class TransactionUpkeep(TransactionContext context, Func<IEnumerable<ShardReplica>> replicas,
    Func<Timestamp> oldestOpenSnapshot, Func<TimeSpan> historyWindow, TimeSpan horizon,
    ILogger logger)
{
    private static readonly TimeSpan s_round = TimeSpan.FromMilliseconds(500), s_lockAge = TimeSpan.FromSeconds(3),
        s_sweepPause = TimeSpan.FromSeconds(10), s_fullDiskPause = TimeSpan.FromSeconds(3);
    private const int ResolvingMax = 256, CollectEntriesMax = 20_000, CollectStepsMax = 16;
    private const ulong RefreshMillisecondsMin = 1_000;

    private readonly RecordSweep _records = new(context, replicas, horizon, logger);
    private readonly IdlePace _pace = new();
    private bool _isSweepDue = true;

    /// <summary>Whether this is a single node whose history nobody holds, so that it may sleep while nothing is written (R181).</summary>
    public Func<bool> MaySleep { get; init; } = static () => false;

    /// <summary>Whether some disk is full, and all shards can tell what was deleted meanwhile (R34).</summary>
    public Func<bool> PassesDeletes { get; init; } = static () => false;

    /// <summary>The catalog lease, which is renewed with the heartbeats.</summary>
    public KeyLease? Lease { get; init; }

    // The history limit is raised about four times per window, so that a short window is honoured to within a quarter. Writers may be
    // waiting for it while a disk is full.
    private TimeSpan RaisePause()
    {
        TimeSpan pause = historyWindow() / 4, longest = context.IsAnyDiskFull() ? s_fullDiskPause : s_sweepPause;
        return pause > longest ? longest : pause < s_round ? s_round : pause;
    }

    public Task RunAsync(CancellationToken cancellationToken) => Task.WhenAll(
        Start("transaction heartbeats", static () => s_round, SendHeartbeatsAsync, cancellationToken),
        Start("abandoned lock resolution", static () => s_round, ResolveOldLocksAsync, cancellationToken),
        Start("staged write review", static () => s_round, () => context.Staging.ReviewAsync(replicas()), cancellationToken),
        Start("expired value collection", static () => s_round, () => CollectAsync(cancellationToken), cancellationToken),
        Start("deleted range compaction", RaisePause, () => CollectVacantAsync(cancellationToken), cancellationToken),
        Start("garbage sampling", RaisePause, () => CompactGarbageAsync(cancellationToken), cancellationToken),
        Start("old version collection", RaisePause, RaiseLimitsAsync, cancellationToken),
        Start("transaction record cleanup", static () => s_sweepPause, () => SweepRecordsAsync(cancellationToken), cancellationToken));

    private Task Start(string name, Func<TimeSpan> pause, Func<Task> round, CancellationToken cancellationToken) =>
        context.Tasks.RepeatAsync(new(name, pause, round) { Clock = context.TimeProvider, OnFailure = LogFailure }, cancellationToken);

    // An election, as in any deployment, fails a round too. The node's health reports a task that keeps failing.
    private void LogFailure(Exception error)
    {
        if (error is not (ShardUnavailableException or OperationCanceledException))
            LogRoundFailed(logger, error);
    }

    // The heartbeats are not awaited, so that one unreachable primary does not delay those of other transactions.
    private Task SendHeartbeatsAsync()
    {
        long moment = context.TimeProvider.GetTimestamp() - (long)(s_round.TotalSeconds * context.TimeProvider.TimestampFrequency);
        foreach ((OperationId id, byte[] primary) in context.Open.Since(moment))
            context.Background.Track(SendHeartbeatAsync(id, primary));
        foreach ((_, TransactionLocks locks) in context.OpenLocks)
            locks.SendHeartbeats(s_round);
        context.RowLocks.SendHeartbeats(s_round);
        Lease?.Keep();
        foreach ((OperationId id, ClientTransaction open) in context.Staging.Open.Where(static each => !each.Value.IsOverdue))
            context.Background.Track(SendHeartbeatAsync(id, open.Staging.OutcomeKey));
        return Task.CompletedTask;
    }

    private async Task CollectAsync(CancellationToken cancellationToken)
    {
        foreach (ShardReplica replica in replicas())
        {
            replica.EndSilentWatchers();
            await replica.DeleteExpiredAsync(context.NextId, cancellationToken).ConfigureAwait(false);

            // One step a round would fall behind a shard whose keys are overwritten more than 40,000 times a second.
            bool hasMore = !replica.CollectsInCompactions && replica.IsCollectionDue();
            for (int step = 0; hasMore && step < CollectStepsMax; step++)
                hasMore = await replica.CollectVersionsAsync(CollectEntriesMax, cancellationToken).ConfigureAwait(false);
        }
    }

    // This has its own loop, because a compaction may take long.
    private async Task CollectVacantAsync(CancellationToken cancellationToken)
    {
        foreach (ShardReplica replica in replicas())
        {
            if (replica.CollectsInCompactions)
                await replica.CollectVacantAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    private async Task CompactGarbageAsync(CancellationToken cancellationToken)
    {
        foreach (ShardReplica replica in replicas())
        {
            await replica.Deleted.SearchAsync(context.NextRandom, cancellationToken).ConfigureAwait(false);
            await replica.Garbage.RunAsync(historyWindow(), context.NextRandom, cancellationToken).ConfigureAwait(false);
        }
    }

    private async Task SendHeartbeatAsync(OperationId id, byte[] primary)
    {
        TransactionRequest beat = new()
        {
            Question = TransactionRequestKind.Heartbeat,
            Transaction = id,
            Keys = [primary],
        };
        try
        {
            using Deadline deadline = context.StartBackground();
            await context.Router.ReadAsync(beat, static (request, map) => map.Find(request.Keys[0].Span), deadline).ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or ShardForgeException)
        {
            // The next heartbeat follows soon. If none arrives, others roll the transaction back.
        }
    }

    private async Task ResolveOldLocksAsync()
    {
        long moment = context.TimeProvider.GetTimestamp() - (long)(s_lockAge.TotalSeconds * context.TimeProvider.TimestampFrequency);
        List<Task> resolving = [];
        foreach (ShardReplica replica in replicas())
        {
            if (!replica.IsServing)
                continue;
            foreach (IGrouping<OperationId, HeldLock> left in replica.LocksSeenBefore(moment).GroupBy(static held => held.Lock.Transaction)
                .Take(ResolvingMax - resolving.Count))
                resolving.Add(ResolveAsync([.. left]));
        }

        await Task.WhenAll(resolving).ConfigureAwait(false);
    }

    // Resolves all locks of one transaction in one shard together, as its owner would have, since there may be a hundred thousand.
    private async Task ResolveAsync(HeldLock[] left)
    {
        try
        {
            using Deadline deadline = context.StartBackground();
            if (await context.Resolver.CheckLockAsync(left[0].Lock, left[0].Key, resolve: true, deadline)
                .ConfigureAwait(false) is { } decided
                && left.Length > 1)
                await context.Resolver.ResolveAsync(decided, Array.ConvertAll(left, static held => held.Key), deadline)
                    .ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or ShardForgeException)
        {
            // The next round tries again.
        }
    }

    private Task SweepRecordsAsync(CancellationToken cancellationToken) =>
        Interlocked.Exchange(ref _isSweepDue, false) || !MaySleep() ? _records.RunAsync(cancellationToken) : Task.CompletedTask;

    private bool IsRaiseDue()
    {
        if (!MaySleep() || RaisePause() < s_sweepPause || context.TimeProvider != TimeProvider.System)
        {
            _pace.Wake();
            return true;
        }

        long[] applied = [.. replicas().Select(static replica => replica.AppliedIndex.Value)];
        return _pace.IsDue(Stopwatch.GetElapsedTime(0), applied.Sum(), applied.Length, historyWindow(), horizon);
    }

    // Every node takes a timestamp, which reports its oldest open snapshot to the oracle. The oracle's leader then knows the oldest
    // snapshot of the cluster, and sends the new history limit to every shard (R28).
    private async Task RaiseLimitsAsync()
    {
        if (!IsRaiseDue())
            return;
        Volatile.Write(ref _isSweepDue, true);
        using Deadline deadline = context.StartBackground();
        Timestamp now = await context.Timestamps.NextAsync(deadline.Token).ConfigureAwait(false);
        ulong back = (ulong)historyWindow().TotalMilliseconds << Timestamp.CounterBits;

        // A transaction that is refreshed after half of the window never holds the limit back (R145).
        ulong refreshAge = Math.Max(back / 2, RefreshMillisecondsMin << Timestamp.CounterBits);
        foreach ((ISnapshotOwner owner, _) in context.Snapshots.FindOwners(new(now.Value - Math.Min(refreshAge, now.Value))))
            owner.Refresh(now);
        Timestamp oldest = oldestOpenSnapshot();
        if (oldest.IsZero || now.Value <= back)
            return;
        await Task.WhenAll(HistoryLimits.RaiseAsync(context, now, Timestamp.Earlier(oldest, new(now.Value - back)), deadline),
            PassesDeletes() ? HistoryLimits.PassDeletesAsync(context, now, deadline) : Task.CompletedTask).ConfigureAwait(false);
    }

    [LoggerMessage(EventId = 8001, Level = LogLevel.Warning, Message = "Background transaction maintenance failed and will be retried")]
    private static partial void LogRoundFailed(ILogger logger, Exception error);
}
