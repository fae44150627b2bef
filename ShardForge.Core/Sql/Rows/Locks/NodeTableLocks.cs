using System.Diagnostics;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>
/// One node's table lock manager: the weak locks of its own sessions, and the strong locks of all sessions (R63). Thread-safe.
/// </summary>
/// <remarks>
/// A weak lock is an entry in its session's own list. It is taken in two steps:
/// <list type="number">
/// <item>Under the session's gate, check whether any session holds or wants a strong lock in the table's stripe.</item>
/// <item>If none does, add the entry. Otherwise go through the node's queue.</item>
/// </list>
/// A strong request raises the stripe's count before it reads the sessions' lists under their gates, so at least one side sees the other.
/// PostgreSQL's fast-path locks work in the same way.
/// </remarks>
internal sealed class NodeTableLocks
{
    /// <summary>The time after which a strong lock that is not renewed is in doubt. Without a lock lease, it expires then.</summary>
    public static readonly TimeSpan Life = TimeSpan.FromSeconds(4);

    /// <summary>The interval at which a waiter checks again, and so notices expired locks.</summary>
    public static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(500);

    private const int StripeCount = 1_024;

    private readonly Lock _gate = new();
    private readonly Dictionary<OperationId, LockingSession> _sessions = [];
    private readonly Dictionary<OperationId, StrongHolder> _strong = [];
    private readonly List<Request> _queue = [];
    private readonly int[] _strongCounts = new int[StripeCount];
    private readonly long[] _releasedAt = new long[StripeCount];
    private long _clock = 1;

    private sealed class StrongHolder(StrongLockMessage message)
    {
        public StrongLockMessage Message { get; set; } = message;

        /// <summary>All held locks, including those that the last message has left out.</summary>
        public List<TableLock> Held { get; } = [];

        public long HeardAt { get; set; }

        public Request? Request { get; set; }
    }

    /// <summary>
    /// An entry in the wait queue: a weak request of this node's session <see cref="Local"/>, or a strong request from any node.
    /// </summary>
    internal sealed class Request(OperationId session, int processId, TableLock wanted, int heldModes, long arrivedAt)
    {
        public OperationId Session => session;

        public int ProcessId => processId;

        public TableLock Wanted => wanted;

        public int HeldModes => heldModes;

        public long ArrivedAt => arrivedAt;

        public LockingSession? Local { get; init; }

        public ulong Ticket { get; init; }

        public bool OnlyWatches { get; init; }

        /// <summary>Whether the request was moved to the head of the queue to break a deadlock, and now waits only for holders.</summary>
        public bool IsPromoted { get; set; }

        /// <summary>Whether a weak request now holds its lock, or a strong request has its reservation on this node.</summary>
        public bool IsGranted { get; set; }

        /// <summary>Completes when nothing blocks the request any more, or it has left the queue. It is null while nobody waits.</summary>
        public TaskCompletionSource? Woken { get; set; }

        public bool IsAheadOf(Request other) => Local is null && other.Local is null ? Ticket < other.Ticket : arrivedAt < other.ArrivedAt;
    }

    /// <summary>Tells whether a lock lease is known to have ended.</summary>
    public Predicate<ulong>? HasLeaseEnded { get; init; }

    /// <summary>Called under this type's lock if strong locks are not renewed, and their lease has not ended. It must not wait.</summary>
    public Action? OnSilence { get; init; }

    /// <summary>A logical clock that advances with each queued request and each release of a strong lock.</summary>
    public long Clock => Volatile.Read(ref _clock);

    /// <summary>
    /// Whether a strong lock on the target may have been released after the given <see cref="Clock"/> value. False positives are possible,
    /// because targets share stripes.
    /// </summary>
    public bool WasReleasedAfter(TableLock target, long clock) => Volatile.Read(ref _releasedAt[StripeOf(target)]) > clock;

    private static int StripeOf(TableLock target) =>
        (int)((target.Id + (337 * (int)target.Kind) + (613L * target.Database.Number)) & (StripeCount - 1));

    public void Add(LockingSession session)
    {
        lock (_gate)
            _sessions[session.Id] = session;
    }

    public void Remove(LockingSession session)
    {
        lock (_gate)
            _sessions.Remove(session.Id);
    }

    public LockingSession[] Sessions
    {
        get
        {
            lock (_gate)
                return [.. _sessions.Values];
        }
    }

    // ---- weak locks

    /// <summary>Takes a weak lock without queueing or allocating, unless a strong lock is held or wanted in the same stripe.</summary>
    public bool TryTakeAtOnce(LockingSession session, TableLock wanted)
    {
        lock (session.Gate)
        {
            if (Volatile.Read(ref _strongCounts[StripeOf(wanted)]) != 0)
                return false;
            session.Held.Add((wanted, Clock));
            return true;
        }
    }

    /// <summary>Queues a request for a weak lock. Unless it is granted, the caller must eventually call <see cref="Leave"/>.</summary>
    public Request Enqueue(LockingSession session, TableLock wanted, int heldModes)
    {
        lock (_gate)
        {
            Request request = new(session.Id, session.ProcessId, wanted, heldModes, ++_clock) { Local = session };
            _queue.Add(request);
            ExpireLocked();
            TryGrantLocked(request);
            return request;
        }
    }

    /// <returns>Whether the lock is held. If not, the caller asks again.</returns>
    public async Task<bool> WaitAsync(Request request, CancellationToken cancellationToken)
    {
        Task changed;
        lock (_gate)
        {
            ExpireLocked();
            if (request.IsGranted)
                return true;
            changed = SubscribeLocked(request);
        }

        await changed.WaitAsync(Poll, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        cancellationToken.ThrowIfCancellationRequested();
        return false;
    }

    public void Leave(Request request)
    {
        lock (_gate)
        {
            if (_queue.Remove(request))
                ServeLocked();
        }
    }

    public void Promote(Request request)
    {
        lock (_gate)
        {
            request.IsPromoted = true;
            ServeLocked();
        }
    }

    /// <summary>Wakes the waiters after a session has removed a weak lock from its list.</summary>
    public void NoteReleased(TableLock released)
    {
        if (Volatile.Read(ref _strongCounts[StripeOf(released)]) == 0)
            return;
        lock (_gate)
            ServeLocked();
    }

    // ---- strong locks

    /// <summary>Records a session's strong locks, and handles its pending request.</summary>
    /// <returns>Whether the requested lock has no conflict on this node.</returns>
    public async ValueTask<bool> AnswerAsync(StrongLockMessage message)
    {
        long begun = Stopwatch.GetTimestamp();
        while (true)
        {
            Task changed;
            lock (_gate)
            {
                ExpireLocked();
                if (ApplyLocked(message) is not { } holder)
                    return false;
                if (holder.Request is not { IsGranted: false } request)
                    return true;
                bool isFree = !FindBlockersLocked(request).Any();
                if (isFree || message.Pending!.Step == StrongLockStep.Claim)
                {
                    request.IsGranted = isFree && message.Pending!.Step == StrongLockStep.Claim;
                    return isFree;
                }

                changed = SubscribeLocked(request);
            }

            if (Poll - Stopwatch.GetElapsedTime(begun) is not { Ticks: > 0 } left)
                return false;
            await changed.WaitAsync(left).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Whether a refused NOWAIT request has met only claims that are undecided, and that do not queue ahead of it.</summary>
    /// <remarks>
    /// Two sessions that claim at once each reserve the lock on their own node, and are refused by the other one. A reservation that has
    /// become a held lock looks the same on most nodes, but the holder's own node knows better and refuses.
    /// </remarks>
    public bool IsContended(StrongLockMessage message)
    {
        lock (_gate)
        {
            return message.Pending is { IsNoWait: true } && _strong.GetValueOrDefault(message.Session)?.Request is { } request
                && FindBlockersLocked(request).All(edge => MayGiveWayLocked(edge.Blocker, request));
        }
    }

    private bool MayGiveWayLocked(int processId, Request request)
    {
        foreach (LockingSession session in _sessions.Values.Where(session => session.ProcessId == processId))
        {
            lock (session.Gate)
            {
                if (request.Wanted.Mode.ConflictsWithAny(session.ModesOn(request.Wanted)))
                    return false;
            }
        }

        return _strong.Values.Any(holder => holder.Message is { Pending: { } claim } other && other.ProcessId == processId
            && (claim.IsNoWait || claim.Ticket > request.Ticket) && !holder.Held.Exists(request.Wanted.ConflictsWith));
    }

    /// <summary>Whether a message leaves out locks that this node has never heard of, or has let expire.</summary>
    public bool LacksStartOf(StrongLockMessage message)
    {
        lock (_gate)
            return LacksStartLocked(message);
    }

    private bool LacksStartLocked(StrongLockMessage message) => message.OmittedCount > 0
        && !(_strong.TryGetValue(message.Session, out StrongHolder? holder) && holder.Message.Series == message.Series
            && holder.Held.Count >= message.OmittedCount);

    /// <returns>Null if a newer message has overtaken this one, or if it is incomplete.</returns>
    private StrongHolder? ApplyLocked(StrongLockMessage message)
    {
        if (LacksStartLocked(message))
            return null;
        if (!_strong.TryGetValue(message.Session, out StrongHolder? holder))
            _strong.Add(message.Session, holder = new StrongHolder(message with { Version = -1, Held = [], Pending = null }));
        if (message.Version < holder.Message.Version)
            return null;
        holder.HeardAt = Stopwatch.GetTimestamp();
        if (message.Version > holder.Message.Version)
            ReplaceLocked(holder, message);
        return holder;
    }

    private void ReplaceLocked(StrongHolder holder, StrongLockMessage message)
    {
        // The new counts are added before the old ones are subtracted, so that no weak lock slips in between.
        List<TableLock> replaced = holder.Held[message.OmittedCount..];
        Count(message.Held, message.Pending, 1);
        IEnumerable<TableLock> before = holder.Request is { IsGranted: true } reserved ? replaced.Append(reserved.Wanted) : replaced;
        foreach (TableLock released in before.Except(message.Held))
            Volatile.Write(ref _releasedAt[StripeOf(released)], ++_clock);
        Count(replaced, holder.Message.Pending, -1);
        holder.Held.RemoveRange(message.OmittedCount, replaced.Count);
        holder.Held.AddRange(message.Held);
        holder.Message = message;
        if (holder.Request is { } old && old.Ticket != message.Pending?.Ticket)
        {
            _queue.Remove(old);
            WakeLocked(old);
            holder.Request = null;
        }

        if (message.Pending is { } pending && holder.Request is null)
        {
            _queue.Add(holder.Request = new Request(message.Session, message.ProcessId, pending.Lock, pending.HeldModes, ++_clock)
            {
                Ticket = pending.Ticket,
                OnlyWatches = pending.Step == StrongLockStep.Watch,
            });
        }

        holder.Request?.IsGranted = false;
        holder.Request?.IsPromoted = message.Pending!.IsPromoted;
        ServeLocked();
    }

    private void Count(IEnumerable<TableLock> locks, StrongLockRequest? pending, int change)
    {
        foreach (TableLock held in locks)
            Interlocked.Add(ref _strongCounts[StripeOf(held)], change);
        if (pending is not null)
            Interlocked.Add(ref _strongCounts[StripeOf(pending.Lock)], change);
    }

    private void ExpireLocked()
    {
        foreach ((OperationId id, StrongHolder holder) in _strong)
        {
            StrongLockMessage message = holder.Message;
            bool isLeased = message is { Lease: > 0, IsEmpty: false };
            if (isLeased && HasLeaseEnded?.Invoke(message.Lease) == true)
                DropLocked(holder);
            else if (Stopwatch.GetElapsedTime(holder.HeardAt) <= Life || IsAliveHereLocked(message))
                continue;
            else if (isLeased && !_sessions.ContainsKey(id))
                OnSilence?.Invoke();
            else
                DropLocked(holder);
        }
    }

    private void DropLocked(StrongHolder holder)
    {
        _strong.Remove(holder.Message.Session);
        if (!holder.Message.IsEmpty)
            ReplaceLocked(holder, holder.Message with { Held = [], OmittedCount = 0, Pending = null });
    }

    // A stall of this process delays the renewals of its own sessions, which are known to be alive without them.
    private bool IsAliveHereLocked(StrongLockMessage message) =>
        !message.IsEmpty && _sessions.TryGetValue(message.Session, out LockingSession? session) && session.Transaction?.IsAbandoned != true;

    // ---- collecting the strong locks of all nodes (R103)

    /// <summary>Returns the strong locks that the sessions of this node hold or want.</summary>
    public StrongLockMessage[] ListOwn()
    {
        lock (_gate)
        {
            return [.. _strong.Values.Where(holder => IsAliveHereLocked(holder.Message))
                .Select(static holder => holder.Message with { Held = [.. holder.Held], OmittedCount = 0 })];
        }
    }

    /// <summary>Returns the last messages of the other nodes' sessions. Call this before the nodes are asked for theirs.</summary>
    public StrongLockMessage[] ListForeign()
    {
        lock (_gate)
        {
            return [.. _strong.Values.Select(static holder => holder.Message)
                .Where(message => message is { Lease: > 0, IsEmpty: false } && !_sessions.ContainsKey(message.Session))];
        }
    }

    /// <summary>Adopts the strong locks that the other nodes have reported, and drops those of sessions that none has reported.</summary>
    /// <param name="before">The result of <see cref="ListForeign"/>.</param>
    /// <param name="reported">What <see cref="ListOwn"/> has returned on every other node that still has a lease.</param>
    /// <param name="isNewLease">Whether this node may have been left out of earlier requests.</param>
    public void Adopt(StrongLockMessage[] before, StrongLockMessage[] reported, bool isNewLease)
    {
        lock (_gate)
        {
            foreach (StrongLockMessage message in reported)
            {
                // The claim may already have been decided without this node.
                if (ApplyLocked(message) is { Request: { } request } && isNewLease && message.Pending is { Step: StrongLockStep.Claim })
                    request.IsGranted = true;
            }

            foreach (StrongLockMessage gone in before.ExceptBy(reported.Select(static each => each.Session), static each => each.Session))
            {
                if (_strong.TryGetValue(gone.Session, out StrongHolder? holder) && holder.Message.Version == gone.Version)
                    DropLocked(holder);
            }

            // Any lock may have been taken and released unseen, so no statement may go on with a catalog that it read before.
            if (isNewLease)
                Array.Fill(_releasedAt, ++_clock);
        }
    }

    // ---- the queue

    // The continuations run on the thread pool, not under this lock.
    private static Task SubscribeLocked(Request request) =>
        (request.Woken ??= new(TaskCreationOptions.RunContinuationsAsynchronously)).Task;

    private static void WakeLocked(Request request)
    {
        request.Woken?.SetResult();
        request.Woken = null;
    }

    // Only the requests that can go on are woken (R105).
    private void ServeLocked()
    {
        foreach (Request request in _queue.FindAll(static request => request.Local is not null))
            TryGrantLocked(request);
        foreach (Request request in _queue)
        {
            if (request is { Local: null, Woken: not null } && !FindBlockersLocked(request).Any())
                WakeLocked(request);
        }
    }

    private void TryGrantLocked(Request request)
    {
        if (request.IsGranted || FindBlockersLocked(request).Any())
            return;
        _queue.Remove(request);
        lock (request.Local!.Gate)
            request.Local.Held.Add((request.Wanted, _clock));
        request.IsGranted = true;
        WakeLocked(request);
    }

    /// <summary>Returns the wait-for edges of this node's queue.</summary>
    public List<WaitEdge> FindEdges()
    {
        lock (_gate)
        {
            ExpireLocked();
            return [.. _queue.Where(static request => !request.IsGranted).SelectMany(FindBlockersLocked)];
        }
    }

    // The weak locks come last, because a caller that needs only one blocker should not have to visit every session.
    private IEnumerable<WaitEdge> FindBlockersLocked(Request request)
    {
        foreach (WaitEdge edge in request.OnlyWatches ? [] : FindStrongAndQueuedLocked(request))
            yield return edge;
        if (request.Local is not null)
            yield break;
        foreach (LockingSession session in _sessions.Values)
        {
            if (session.Id != request.Session && HoldsAgainst(session, request))
                yield return new WaitEdge(request.ProcessId, session.ProcessId);
        }
    }

    private IEnumerable<WaitEdge> FindStrongAndQueuedLocked(Request request)
    {
        foreach ((OperationId id, StrongHolder holder) in _strong)
        {
            if (id != request.Session && (holder.Held.Exists(request.Wanted.ConflictsWith)
                || (holder.Request is { IsGranted: true } reserved && reserved.Wanted.ConflictsWith(request.Wanted))))
            {
                yield return new WaitEdge(request.ProcessId, holder.Message.ProcessId);
            }
        }

        // A session that holds a lock goes ahead of the first waiter that this lock blocks, and of all later waiters. For any other weak
        // request only the strong ones matter, of which there are few.
        IEnumerable<Request> queue = request.IsPromoted ? []
            : request is { Local: not null, HeldModes: 0 } ? _strong.Values.Select(static holder => holder.Request).OfType<Request>()
            : _queue;
        foreach (Request ahead in queue
            .Where(other => other is { IsGranted: false, OnlyWatches: false } && other.Wanted.HasTargetOf(request.Wanted)
                && other.Session != request.Session && other.IsAheadOf(request))
            .TakeWhile(other => !other.Wanted.Mode.ConflictsWithAny(request.HeldModes)))
        {
            if (ahead.Wanted.ConflictsWith(request.Wanted))
                yield return new WaitEdge(request.ProcessId, ahead.ProcessId, IsOfQueueOrder: true);
        }
    }

    private static bool HoldsAgainst(LockingSession session, Request request)
    {
        lock (session.Gate)
        {
            // An abandoned transaction is ignored: it can no longer commit, and its client may never return.
            return session.Held.Exists(held => held.Lock.Mode.IsWeak() && held.Lock.ConflictsWith(request.Wanted)
                && (!request.OnlyWatches || held.TakenAt < request.ArrivedAt)) && session.Transaction?.IsAbandoned != true;
        }
    }
}
