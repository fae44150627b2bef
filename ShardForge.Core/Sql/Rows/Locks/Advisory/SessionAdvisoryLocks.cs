using System.Collections.Immutable;
using ShardForge.Common;
using ShardForge.Routing;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Syntax;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Locks.Advisory;

/// <summary>The session-level and transaction-level advisory locks of one session.</summary>
/// <remarks>
/// A session may take a lock several times and must release it as often, but other sessions see one holder. A release runs in the
/// background, and <see cref="Released"/> is awaited before the client gets the result of the releasing statement.
/// <para>The session's thread calls this type. A timer releases the locks of a transaction that has passed <c>transaction_timeout</c>, so
/// the locks change only under a gate.</para>
/// </remarks>
internal sealed class SessionAdvisoryLocks(IRowsSession session)
{
    private static readonly TimeSpan s_releaseWaitMax = TimeSpan.FromSeconds(5);

    private readonly Dictionary<(AdvisoryKey Key, bool IsShared), HeldLock> _held = [];

    // The locks of the transaction, in the order in which it first took them.
    private readonly List<HeldLock> _ofTransaction = [];

    // A commit with an unknown outcome, and the releases that wait for it (R104). The client does not wait for those.
    private Task _unsettled = Task.CompletedTask;

    // All releases that have not ended, and their keys. A new request for one of these keys must not overtake its release, which would
    // then remove it from the lock's row.
    private Task _releases = Task.CompletedTask;
    private readonly HashSet<AdvisoryKey> _releasing = [];

    private readonly Lock _gate = new();
    private ITimer? _timeout;

    // The number of locks that the timer has released, and whose uses of the session's lease the session's thread still has to end.
    private int _timedOutCount;

    internal sealed class HeldLock(AdvisoryKey key, AdvisoryRequest request, NodeLease lease)
    {
        public AdvisoryKey Key { get; } = key;

        public AdvisoryRequest Request { get; } = request;

        public NodeLease Lease { get; } = lease;

        public bool IsOfTransaction { get; set; }

        /// <summary>Whether the request may have been written to the lock's row.</summary>
        public bool MayBeStored { get; set; }
    }

    /// <summary>How often each lock is held at session level.</summary>
    public ImmutableDictionary<HeldLock, long> Counts { get; private set; } = [];

    public bool HoldsAny => _held.Count > 0;

    /// <summary>Completes when every lock that the session has released so far is free for others. It never fails.</summary>
    /// <remarks>A release that meets a lost shard, or takes five seconds, goes on in the background and is no longer awaited.</remarks>
    public Task Released { get; private set; } = Task.CompletedTask;

    private AdvisoryLocks Cluster => session.Engine.AdvisoryLocks;

    /// <returns>False if the request would have to wait, and <paramref name="waits"/> is false.</returns>
    /// <exception cref="SqlException">55P03 after <c>lock_timeout</c>, 40P01 for a deadlock, 57P01 if the lease has ended.</exception>
    public async ValueTask<bool> TakeAsync(
        AdvisoryKey key, bool isShared, bool isOfTransaction, bool waits, CancellationToken cancellationToken)
    {
        key = key with { Database = session.Engine.Database, Slot = session.Engine.LockSlot };
        bool isUpgrade;
        Task earlier;
        lock (_gate)
        {
            if (_held.TryGetValue((key, isShared), out HeldLock? again))
            {
                CountLocked(again, isOfTransaction);
                return true;
            }

            isUpgrade = _held.ContainsKey((key, !isShared));
            earlier = _releasing.Contains(key) ? _releases : Task.CompletedTask;
        }

        // Reading this property registers the session with its node, so that an administrator can find the holder.
        _ = session.TableLocks;
        await Released.WaitAsync(cancellationToken).ConfigureAwait(false);
        if (!earlier.IsCompleted && !await FollowReleaseAsync(key, earlier, waits, cancellationToken).ConfigureAwait(false))
            return false;
        NodeLease lease = await session.Lease.UseAsync(cancellationToken).ConfigureAwait(false);
        HeldLock held = new(key, new AdvisoryRequest(lease.Id, session.ProcessId, isShared), lease);
        AdvisoryOutcome outcome = lease.IsCertain && lease.Locks?.TryGrantFree(key, held.Request) == true ? AdvisoryOutcome.Granted
            : await RequestAsync(held, waits, isUpgrade, cancellationToken).ConfigureAwait(false);
        if (outcome != AdvisoryOutcome.Granted)
        {
            session.Lease.Release(Task.CompletedTask);
            return outcome == AdvisoryOutcome.Refused ? false : throw new SqlException(SqlState.Deadlock, "deadlock detected")
            {
                Detail = $"Process {session.ProcessId} and another one share an advisory lock, and both wait for the exclusive one.",
            };
        }

        lock (_gate)
        {
            _held.Add((key, isShared), held);
            CountLocked(held, isOfTransaction);
        }

        return true;
    }

    private async Task<AdvisoryOutcome> RequestAsync(HeldLock wanted, bool waits, bool isUpgrade, CancellationToken cancellationToken)
    {
        (AdvisoryKey key, AdvisoryRequest request) = (wanted.Key, wanted.Request);
        using LocalLockQueues.Position? position = waits && !isUpgrade
            ? session.Engine.Locks.Queues.Join((key, request.IsShared), session.ProcessId, LocalLockQueues.OtherWaitersMax) : null;
        AdvisoryOutcome outcome = position is { IsParked: true } ? AdvisoryOutcome.Queued : await RunOrWithdrawAsync(
            wanted, cancellation => Cluster.RequestAsync(key, request, wanted.Lease, waits, () => wanted.MayBeStored = true, cancellation),
            cancellationToken).ConfigureAwait(false);
        return outcome == AdvisoryOutcome.Queued
            ? await WaitInTimeAsync(wanted, position, cancellationToken).ConfigureAwait(false) : outcome;
    }

    /// <returns>False if the session's own release of the lock has not ended, and <paramref name="waits"/> is false.</returns>
    private async Task<bool> FollowReleaseAsync(AdvisoryKey key, Task release, bool waits, CancellationToken cancellationToken)
    {
        if (!waits)
            return _unsettled.IsCompleted && await Cluster.PollReleaseAsync(key, release, cancellationToken).ConfigureAwait(false);
        await session.Waits.RunAsync(new SessionWait(WaitKind.Advisory), async cancellation =>
        {
            await _unsettled.WaitAsync(cancellation).ConfigureAwait(false);
            while (!release.IsCompleted)
                await Cluster.PollReleaseAsync(key, release, cancellation).ConfigureAwait(false);
        }, cancellationToken).ConfigureAwait(false);
        return true;
    }

    private void CountLocked(HeldLock held, bool isOfTransaction)
    {
        if (!isOfTransaction)
            Counts = Counts.SetItem(held, Counts.GetValueOrDefault(held) + 1);
        else if (!held.IsOfTransaction)
            _ofTransaction.Add(held);
        held.IsOfTransaction |= isOfTransaction;
        if (isOfTransaction && _timeout is null && session.TableLocks.Shared.Transaction is { } transaction)
            StartTimeoutLocked(transaction);
    }

    /// <summary>Has the timer look at the transaction again, whose deadline has moved.</summary>
    public void FollowTimeout()
    {
        lock (_gate)
            _timeout?.Change(TimeSpan.Zero, Timeout.InfiniteTimeSpan);
    }

    private void StartTimeoutLocked(ClientTransaction transaction) => _timeout = LastResort.NewTimer(
        session.Engine.Client.Context.TimeProvider, () => OnTimeout(transaction), transaction.TimeLeft + TimeSpan.FromMilliseconds(1));

    // The client may never come back. A transaction whose commit has begun keeps its locks, and releases them itself.
    private void OnTimeout(ClientTransaction transaction)
    {
        lock (_gate)
        {
            if (_timeout is null || !transaction.IsOpen)
                return;
            _timeout.Dispose();
            _timeout = null;
            if (!transaction.IsOverdue)
                StartTimeoutLocked(transaction);
            else if (transaction.IsAbandoned && TakeUnusedLocked(LeaveTransactionLocked(mark: 0)) is [_, ..] unused)
                (_timedOutCount, _) = (_timedOutCount + unused.Length, StartReleaseLocked(unused));
        }
    }

    /// <returns>False if the session does not hold the lock, or only for its transaction.</returns>
    public async ValueTask<bool> ReleaseAsync(AdvisoryKey key, bool isShared)
    {
        key = key with { Database = session.Engine.Database, Slot = session.Engine.LockSlot };
        lock (_gate)
        {
            if (!_held.TryGetValue((key, isShared), out HeldLock? held) || !Counts.TryGetValue(held, out long count))
            {
                session.Notices.Add(
                    "WARNING", SqlState.Warning, $"you don't own a lock of type {(isShared ? "ShareLock" : "ExclusiveLock")}");
                return false;
            }

            Counts = count == 1 ? Counts.Remove(held) : Counts.SetItem(held, count - 1);
            ReleaseUnused([held]);
        }

        await Released.ConfigureAwait(false);
        return true;
    }

    /// <summary>Releases all session-level locks. Transaction-level locks are kept.</summary>
    public ValueTask ReleaseAllAsync()
    {
        Counts = [];
        ReleaseUnused(_held.Values);
        return new(Released);
    }

    /// <summary>Goes back to earlier <see cref="Counts"/>, because their statement will repeat its requests and releases.</summary>
    /// <exception cref="SqlException">40001: a lock is gone, so the statement would run again without its protection.</exception>
    public void Restore(ImmutableDictionary<HeldLock, long> earlier)
    {
        if (earlier == Counts)
            return;
        lock (_gate)
        {
            if (earlier.Keys.Any(held => _held.GetValueOrDefault((held.Key, held.Request.IsShared)) != held))
                throw new SqlException(SqlState.SerializationFailure, "could not restart a statement that has released an advisory lock");
            Counts = earlier;
            ReleaseUnused(_held.Values);
        }
    }

    /// <summary>Returns what a savepoint has to remember for <see cref="ReleaseSince"/>.</summary>
    public int Mark() => _ofTransaction.Count;

    /// <summary>
    /// Releases the transaction-level locks that were first taken after the mark. <see cref="Released"/> completes when they are free.
    /// </summary>
    public void ReleaseSince(int mark)
    {
        lock (_gate)
        {
            if (mark == 0)
            {
                _timeout?.Dispose();
                _timeout = null;
            }

            for (; _timedOutCount > 0; _timedOutCount--)
                session.Lease.Release(_releases);
            if (mark < _ofTransaction.Count)
                ReleaseUnused(LeaveTransactionLocked(mark));
        }
    }

    private List<HeldLock> LeaveTransactionLocked(int mark)
    {
        List<HeldLock> later = _ofTransaction[mark..];
        _ofTransaction.RemoveRange(mark, later.Count);
        later.ForEach(static held => held.IsOfTransaction = false);
        return later;
    }

    /// <summary>Delays all releases until a commit can no longer take effect.</summary>
    public void KeepUntil(Task settled) => _unsettled = Task.WhenAll(_unsettled, settled);

    public void EndTransaction() => ReleaseSince(mark: 0);

    public void EndSession()
    {
        Counts = [];
        EndTransaction();
        ReleaseUnused(_held.Values);
    }

    private async ValueTask<AdvisoryOutcome> WaitInTimeAsync(
        HeldLock wanted, LocalLockQueues.Position? position, CancellationToken cancellationToken)
    {
        AdvisoryOutcome outcome = AdvisoryOutcome.Queued;
        SessionWait wait = new(WaitKind.Advisory)
        {
            Promote = () =>
            {
                if (position is not { IsParked: true })
                    return Cluster.PromoteAsync(wanted.Key, session.ProcessId, wanted.Lease, cancellationToken);
                position.Promote();
                return Task.CompletedTask;
            },
        };
        await session.Waits.RunAsync(wait, async cancellation =>
        {
            await WaitForAdmissionAsync(position, cancellation).ConfigureAwait(false);
            wanted.MayBeStored = true;
            outcome = await WaitAsync(wanted, cancellation).ConfigureAwait(false);
        }, cancellationToken).ConfigureAwait(false);
        return outcome;
    }

    // A parked session is not in the lock's row, so it has nothing to withdraw. Its first poll of the row makes the request.
    private async Task WaitForAdmissionAsync(LocalLockQueues.Position? position, CancellationToken cancellationToken)
    {
        try
        {
            await (position?.WaitAsync(session.TableLocks.Shared, cancellationToken) ?? Task.CompletedTask).ConfigureAwait(false);
        }
        catch
        {
            session.Lease.Release(Task.CompletedTask);
            throw;
        }
    }

    /// <summary>
    /// Waits for other sessions to release the lock. On cancellation, the request is withdrawn before the exception is thrown.
    /// </summary>
    private Task<AdvisoryOutcome> WaitAsync(HeldLock wanted, CancellationToken cancellationToken) => RunOrWithdrawAsync(
        wanted, cancellation => Cluster.WaitAsync(wanted.Key, wanted.Request, wanted.Lease, cancellation), cancellationToken);

    private async Task<AdvisoryOutcome> RunOrWithdrawAsync(
        HeldLock wanted, Func<CancellationToken, Task<AdvisoryOutcome>> step, CancellationToken cancellationToken)
    {
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(wanted.Lease.Ended, cancellationToken);
        try
        {
            return await step(either.Token).ConfigureAwait(false);
        }
        catch
        {
            // A stored request may be queued, or may even have been granted. Retries in a lost shard leave no work behind.
            if (wanted.MayBeStored)
                Release([wanted]);
            else
                session.Lease.Release(Task.CompletedTask);
            await Released.ConfigureAwait(false);
            if (wanted.Lease.Ended.IsCancellationRequested)
                throw session.Lease.Terminate();
            throw;
        }
    }

    private void ReleaseUnused(IEnumerable<HeldLock> candidates)
    {
        lock (_gate)
        {
            if (TakeUnusedLocked(candidates) is [_, ..] unused)
                Release(unused);
        }
    }

    private HeldLock[] TakeUnusedLocked(IEnumerable<HeldLock> candidates)
    {
        HeldLock[] unused = [.. candidates.Where(held => !held.IsOfTransaction && !Counts.ContainsKey(held))];
        foreach (HeldLock held in unused)
            _held.Remove((held.Key, held.Request.IsShared));
        return unused;
    }

    private async Task ReleaseAfterAsync(Task before, HeldLock[] locks, TaskCompletionSource lost)
    {
        using LostShardWaits observing = LostShardWaits.Observe(() => lost.TrySetResult());
        Cluster.Releases[locks] = locks[0].Request.Session;
        try
        {
            await before.ConfigureAwait(false);
            await Cluster.ReleaseAsync(Array.ConvertAll(locks, static held => (held.Key, held.Request)), locks[0].Lease)
                .ConfigureAwait(false);
        }
        finally
        {
            Cluster.Releases.TryRemove(locks, out _);
        }
    }

    private void Release(HeldLock[] locks)
    {
        Task releasing;
        lock (_gate)
            releasing = StartReleaseLocked(locks);
        for (int i = 0; i < locks.Length; i++)
            session.Lease.Release(i == 0 ? releasing : Task.CompletedTask);
    }

    private Task StartReleaseLocked(HeldLock[] locks)
    {
        TaskCompletionSource lost = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Task releasing = ReleaseAfterAsync(_unsettled, locks, lost);
        if (releasing.IsCompletedSuccessfully)
            return releasing;
        session.Engine.Client.Context.Background.Track(releasing);
        if (_releases.IsCompleted)
            _releasing.Clear();
        _releasing.UnionWith(locks.Select(static held => held.Key));
        _releases = Both(_releases, releasing);
        if (_unsettled.IsCompleted)
            Released = Both(Released, WaitShortlyAsync(Task.WhenAny(releasing, lost.Task)));
        else
            KeepUntil(releasing);
        return releasing;

        static Task Both(Task earlier, Task later) => earlier.IsCompleted ? later : Task.WhenAll(earlier, later);

        static async Task WaitShortlyAsync(Task release) =>
            await release.WaitAsync(s_releaseWaitMax).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }
}
