using ShardForge.Common;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Writes;

/// <summary>
/// Defers the decisions and lock resolutions of committed transactions until they can share a log entry, because on three nodes an entry
/// costs far more than its content.
/// </summary>
/// <remarks>
/// <para>The delay blocks nobody. A deferred decision already acts as a hint for reads (<see cref="CommitHints"/>), and a deferred
/// resolution lets the next write of the key resolve the lock in its own entry.</para>
/// <para>Thread-safe. The deferred steps are kept in the leader's state, under the gate, and a timer proposes them if no other entry
/// comes.</para>
/// </remarks>
internal sealed class DeferredResolutions : ReplicaPart, IAsyncDisposable
{
    // Beyond this many deferred steps, further ones are proposed at once.
    private const int LingeringMax = 1_024;

    // A step with this many keys is worth its own entry, and would delay the write whose entry it shared.
    private const int OwnEntryKeysMin = 256;

    // If entries are frequent, steps are deferred this many times longer, because their own fsync would delay the next commit.
    private const int BusyLingers = 8;

    private readonly ReplicaLocks _locks;
    private readonly CommitHints _hints;
    private readonly Proposals _proposals;
    private readonly ITimer _timer;
    private readonly LoopTimer _timerOnLoop;

    public DeferredResolutions(ReplicaCore core, ReplicaLocks locks, CommitHints hints, Proposals proposals)
        : base(core)
    {
        _locks = locks;
        _hints = hints;
        _proposals = proposals;
        _timerOnLoop = new LoopTimer(Hurry);
        Action hurry = Hurry;
        _timer = LastResort.NewTimer(TimeProvider.System, hurry, Timeout.InfiniteTimeSpan);
    }

    /// <summary>The number of deferred steps.</summary>
    public int Count
    {
        get
        {
            lock (Core.Gate)
                return Core.Leader?.Lingering.Count ?? 0;
        }
    }

    /// <summary>Defers a step until there is an entry to share, or until a request waits for its locks.</summary>
    public async ValueTask LingerAsync(LeaderState leader, WriteRequest request)
    {
        bool isAwaited = request.IsRetry;

        // A resolver, not the owner, has inferred this commit from the locks. The owner may be rolling back after a lost response, so
        // nobody may see this decision before it is durable and known to be the first.
        if (request is { Step: WriteStep.Decide, IsRetry: true } && Rules.R15OnlyTheOwnerHints)
            return;
        for (int i = 0; i < request.Writes.Length; i++)
        {
            if (!_locks.TryGet(request.Writes.KeyAt(i), out HeldLock? held) || held.Lock.Transaction != request.Id)
                continue;

            // An explicit transaction can still be aborted until its decision is durable (R16).
            if (held.Lock.IsExplicit && request.Step == WriteStep.Decide)
                return;
            isAwaited |= request.Step == WriteStep.Decide && held.IsAwaited;
            if (request.Step == WriteStep.Resolve)
                held.ResolvedAt = request.CommitAt;
        }

        _hints.Hint(request.Id, request.CommitAt, request.Writes);
        if (isAwaited || request.Writes.Length >= OwnEntryKeysMin || Options.Linger <= TimeSpan.Zero)
            return;
        DeferredStep step = new();
        lock (Core.Gate)
        {
            if (leader.IsLost || leader.Lingering.Count >= LingeringMax)
                return;
            leader.Lingering.Add(step);
            TimeSpan longer = Options.Linger * BusyLingers;
            TimeSpan delay = 2 * leader.EntryGap < longer ? longer : Options.Linger;
            if (leader.Lingering.Count == 1)
                _timer.Change(_timerOnLoop.TryStart(delay) ? Timeout.InfiniteTimeSpan : delay, Timeout.InfiniteTimeSpan);
        }

        await step.GoesOn.ConfigureAwait(false);
    }

    /// <summary>Proposes the deferred steps now, because a request waits for one of their locks or the delay is over.</summary>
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
