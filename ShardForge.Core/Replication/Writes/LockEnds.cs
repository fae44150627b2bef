using ShardForge.Mvcc;

namespace ShardForge.Replication.Writes;

/// <summary>
/// Lets the ends of committed transactions' locks wait for an entry that they can share: an entry costs three nodes far more than what is
/// in it.
/// </summary>
/// <remarks>
/// What nobody waits for has the time. A decision is as good as a hint until then (<see cref="CommitHints"/>), and a resolution says that
/// nothing but the lock's end is left, which the next write of the key takes along.
/// <para>Threads: any. What waits is in the leader's state, under the gate; a timer ends the wait where no entry comes.</para></remarks>
internal sealed class LockEnds : ReplicaPart, IAsyncDisposable
{
    // More of them get their entry at once.
    private const int LingeringMax = 1_024;

    // So many keys are worth an entry, and would delay the write whose entry they shared.
    private const int OwnEntryKeysMin = 256;

    // Where entries come often enough, they wait so many times as long: a flush of their own would be in the way of the next commit.
    private const int BusyLingers = 8;

    private readonly ReplicaLocks _locks;
    private readonly CommitHints _hints;
    private readonly Proposals _proposals;
    private readonly Timer _timer;

    public LockEnds(ReplicaCore core, ReplicaLocks locks, CommitHints hints, Proposals proposals)
        : base(core)
    {
        _locks = locks;
        _hints = hints;
        _proposals = proposals;
        _timer = new Timer(static ends => ((LockEnds)ends!).Hurry(), this, Timeout.Infinite, Timeout.Infinite);
    }

    /// <summary>How many wait.</summary>
    public int Count
    {
        get
        {
            lock (Core.Gate)
                return Core.Leader?.Lingering.Count ?? 0;
        }
    }

    /// <summary>Waits until there is an entry to share, or somebody who waits for the locks.</summary>
    public async ValueTask LingerAsync(LeaderState leader, WriteRequest request)
    {
        bool isAwaited = request.IsRetry;

        // Another than the owner concludes from the locks that it is committed. The owner may be rolling it back, if an answer was lost:
        // the first decision counts, and nobody sees it before.
        if (request is { Step: WriteStep.Decide, IsRetry: true } && Rules.R15OnlyTheOwnerHints)
            return;
        foreach (KeyWrite write in request.Writes)
        {
            if (!_locks.TryGet(write.Key.Span, out HeldLock? held) || held.Lock.Transaction != request.Id)
                continue;

            // Until it is durable, the decision of an explicit one may still be another (R16).
            if (held.Lock.IsExplicit && request.Step == WriteStep.Decide)
                return;
            isAwaited |= request.Step == WriteStep.Decide && held.IsAwaited;
            if (request.Step == WriteStep.Resolve)
                held.ResolvedAt = request.CommitAt;
        }

        _hints.Hint(request.Id, request.CommitAt, request.Writes);
        if (isAwaited || request.Writes.Length >= OwnEntryKeysMin || Options.Linger <= TimeSpan.Zero)
            return;
        LingeringStep step = new();
        lock (Core.Gate)
        {
            if (leader.IsLost || leader.Lingering.Count >= LingeringMax)
                return;
            leader.Lingering.Add(step);
            TimeSpan longer = Options.Linger * BusyLingers;
            if (leader.Lingering.Count == 1)
                _timer.Change(2 * leader.EntryGap < longer ? longer : Options.Linger, Timeout.InfiniteTimeSpan);
        }

        await step.GoesOn.ConfigureAwait(false);
    }

    /// <summary>Somebody waits for one of these locks, or the time is over: they get an entry of their own.</summary>
    public void Hurry()
    {
        lock (Core.Gate)
        {
            if (Core.Leader is not { Lingering.Count: > 0 } lingering)
                return;
            lingering.IsLingerOver = true;
        }

        if (Core.Leader is { IsServing: true } leader)
            _proposals.Propose(leader);
    }

    public ValueTask DisposeAsync() => _timer.DisposeAsync();
}
