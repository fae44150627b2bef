using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>
/// Admission control: the one gate through which SQL statements and key-value calls enter a node. It bounds the work in progress, and
/// refuses a request that has waited too long, before it has done anything.
/// </summary>
/// <remarks>
/// Without it, ten thousand simultaneous requests would interleave: each step would queue behind all the others, heartbeats would be late,
/// leaders would step down, and all requests would time out together. Heartbeats, replication, the requests of other nodes and the node's
/// own work do not pass the gate, so they wait only for what has been admitted.
/// <para><see cref="AdmissionPolicy"/> decides, and <see cref="AdmissionLane"/> counts. Writes of more than 4 KiB have a lane of their own,
/// which counts bytes, so that small requests do not wait for them.</para>
/// <para>The gate uses real time, so a frozen test clock does not stop it. Invariant: a request waits only while its lane is full or has
/// other waiters. Thread-safe. Waiters are woken outside the lock.</para>
/// </remarks>
internal sealed class AdmissionGate : IDisposable
{
    private const int SmallCallBytes = 4 * 1024, WaitingMax = 1_000_000;
    private const long BytesMax = 2 * 1024 * 1024;

    private static readonly TimeSpan s_tick = TimeSpan.FromMilliseconds(10), s_overloadedFor = TimeSpan.FromSeconds(5);

    private readonly Lock _gate = new();
    private readonly AdmissionLane _places = new(), _bytes = new();
    private readonly AdmissionPolicy _policy = new();
    private readonly long _created = Stopwatch.GetTimestamp();
    private readonly ITimer _timer;
    private readonly Action<TimeSpan>? _onWaited;
    private TimeSpan _agedAt;
    private TimeSpan? _tickDueAt, _refusedAt, _crowdedAt, _frozenAt;
    private long _refusedCount;

    /// <param name="onWaited">Is told the time in the queue of each request that had to wait.</param>
    public AdmissionGate(Action<TimeSpan>? onWaited = null)
    {
        _onWaited = onWaited;
        using AsyncFlowControl? flow = ExecutionContext.IsFlowSuppressed() ? null : ExecutionContext.SuppressFlow();
        _timer = LastResort.NewTimer(TimeProvider.System, Tick, Timeout.InfiniteTimeSpan);
    }

    private TimeSpan Now => _frozenAt ?? Stopwatch.GetElapsedTime(_created);

    private int WaitingCountLocked => _places.WaitingCount + _bytes.WaitingCount;

    /// <summary>Returns the number of waiters, the number of refusals so far, and whether one of those was a moment ago.</summary>
    public (int Waiting, long Refused, bool IsOverloaded) Read()
    {
        lock (_gate)
            return (WaitingCountLocked, _refusedCount, Now - _refusedAt < s_overloadedFor);
    }

    /// <summary>Waits until a key-value call is admitted.</summary>
    /// <param name="kind">The call's priority.</param>
    /// <param name="bytes">The size of the keys and values that it writes.</param>
    /// <param name="deadline">Its deadline.</param>
    /// <returns>What to dispose when the call has ended, or null if it needs no place.</returns>
    /// <exception cref="OverloadedException">The call was refused, or its deadline passed first. It has not begun.</exception>
    public async ValueTask<AdmissionTicket?> EnterAsync(AdmissionKind kind, long bytes, Deadline deadline)
    {
        bool isLarge = bytes > SmallCallBytes;
        if (kind == AdmissionKind.Internal && !isLarge)
            return null;
        AdmissionTicket ticket = new(this, isLarge ? bytes : 1, isLarge);
        if (Enter(ticket, kind, deadline.Caller) is { } waiter)
            await WaitAsync(waiter, deadline).ConfigureAwait(false);
        return ticket;
    }

    /// <summary>Admits a request at once and returns null, or queues it. The caller must then call <see cref="WaitAsync"/>.</summary>
    /// <exception cref="OverloadedException">The queue is full.</exception>
    public AdmissionWaiter? Enter(AdmissionTicket ticket, AdmissionKind kind, CancellationToken caller)
    {
        Invariant.Check(!ticket.HasPlace);
        lock (_gate)
        {
            TimeSpan now = Now;
            if (_tickDueAt is null && TryAgeLocked(now))
                _policy.Review(now, hasWaiters: false);
            AdmissionLane lane = LaneOf(ticket);
            bool passes = kind == AdmissionKind.HoldsLocks || (lane.WaitingCount == 0 && lane.HasRoom(ticket.Weight, LimitOf(lane)));
            (ticket.Kind, ticket.Caller, ticket.AdmittedAt) = (kind, caller, now);
            ticket.IsCrowded = !ticket.IsOfBytes && (lane.WaitingCount > 0 || !passes || lane.Used >= AdmissionPolicy.CrowdedFrom);
            if (ticket.IsCrowded)
                _crowdedAt = now;
            if (kind == AdmissionKind.New || ticket.Since == default)
                ticket.Since = now;
            if (passes)
            {
                lane.Add(ticket);
                return null;
            }

            if (WaitingCountLocked >= WaitingMax)
                throw RefuseLocked($"{WaitingMax:N0} others wait for admission already");
            AdmissionWaiter waiter = new(ticket, now);
            lane.Enqueue(waiter);
            if (_tickDueAt is null)
                SetTimerLocked(now);
            return waiter;
        }
    }

    /// <summary>Waits until a queued request is admitted.</summary>
    /// <exception cref="OverloadedException">The request was refused, or its deadline passed first. It has not begun.</exception>
    public async ValueTask WaitAsync(AdmissionWaiter waiter, Deadline deadline)
    {
        OperationCanceledException? cancelled = null;
        try
        {
            await waiter.WaitAsync(deadline.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            cancelled = error;
        }

        // Timers fire late when many calls time out together. An expired call would be cut off with an unknown outcome.
        bool hasGivenUp = cancelled is not null || deadline.Remaining == TimeSpan.Zero;
        TimeSpan waited = EndWait(waiter, hasGivenUp);
        _onWaited?.Invoke(waited);
        if (waiter.IsAdmitted && !hasGivenUp)
            return;
        if (cancelled is not null)
            deadline.ThrowUnlessOutOfTime(cancelled, "Nothing was written.");
        lock (_gate)
            throw RefuseLocked($"it was not admitted within {waited.TotalSeconds:0.###} s, and {WaitingCountLocked:N0} others wait");
    }

    /// <summary>Takes a place back, if the ticket has one.</summary>
    public void Leave(AdmissionTicket ticket, bool hasEnded)
    {
        List<AdmissionWaiter>? due;
        lock (_gate)
        {
            if (!ticket.HasPlace)
                return;
            bool hasCounted = LaneOf(ticket).Remove(ticket), hasGivenUp = ticket.Caller.IsCancellationRequested;
            TimeSpan now = Now;
            if (hasEnded && hasGivenUp && ticket.IsCrowded)
                _policy.NoteGiveUp(now, now - ticket.Since);
            else if (hasEnded && !hasGivenUp && hasCounted && !ticket.IsOfBytes)
                _policy.NoteAnswer(now, ticket.AdmittedAt, ticket.Kind == AdmissionKind.New);
            if (hasEnded && now - ticket.AdmittedAt < LongWork.ShortMax && LongWork.CurrentOwner is null)
                LongWork.OfProcess.NoteShort();
            if (WaitingCountLocked == 0)
                return;
            due = TakeDueLocked(now);
        }

        Wake(due);
    }

    /// <summary>Notes that a client has left between two statements of a transaction, or before it got its last answer.</summary>
    public void NoteAbandoned(AdmissionTicket ticket)
    {
        lock (_gate)
        {
            // A statement that was cancelled has been counted, unless it was waiting for a lock.
            if (Now is var now && now - _crowdedAt < s_overloadedFor && ticket.Since != default && !ticket.Caller.IsCancellationRequested)
                _policy.NoteGiveUp(now, now - ticket.Since);
        }
    }

    /// <summary>Stops the gate's clock after a step forward. Only tests call this, so that requests stay queued.</summary>
    public void Freeze(TimeSpan step = default)
    {
        lock (_gate)
            _frozenAt = Now + step;
    }

    public void Dispose() => _timer.Dispose();

    private AdmissionLane LaneOf(AdmissionTicket ticket) => ticket.IsOfBytes ? _bytes : _places;

    private long LimitOf(AdmissionLane lane) => lane == _bytes ? BytesMax : _policy.Limit;

    private OverloadedException RefuseLocked(string reason)
    {
        (_refusedCount, _refusedAt) = (_refusedCount + 1, Now);
        return new($"The node is overloaded and has refused the request: {reason}. Nothing was written. Retry after a pause.")
        {
            Reason = OverloadReason.NodeCalls,
        };
    }

    private TimeSpan EndWait(AdmissionWaiter waiter, bool hasGivenUp)
    {
        AdmissionTicket ticket = waiter.Ticket;
        List<AdmissionWaiter>? due = null;
        TimeSpan now;
        lock (_gate)
        {
            now = Now;
            if (waiter.IsAdmitted)
                _policy.NoteLag(now - ticket.AdmittedAt);
            if (hasGivenUp)
            {
                waiter.Node.List?.Remove(waiter.Node);
                if (ticket.HasPlace)
                    LaneOf(ticket).Remove(ticket);
                if (ticket.IsCrowded)
                    _policy.NoteGiveUp(now, now - ticket.Since);
                due = TakeDueLocked(now);
            }
        }

        Wake(due);
        return now - waiter.Since;
    }

    private List<AdmissionWaiter>? TakeDueLocked(TimeSpan now)
    {
        List<AdmissionWaiter>? due = null;
        while (_places.OldestNew is { } oldest && now - oldest.Since > _policy.WaitMax(now))
        {
            oldest.Node.List!.Remove(oldest.Node);
            (due ??= []).Add(oldest);
        }

        Admit(_places, _places.OldestNew is { } first && _policy.IsNewestFirst(now - first.Since));
        Admit(_bytes, isNewestFirst: false);
        return due;

        void Admit(AdmissionLane lane, bool isNewestFirst)
        {
            while (lane.TakeNext(LimitOf(lane), isNewestFirst) is { } next)
            {
                (next.IsAdmitted, next.Ticket.AdmittedAt) = (true, now);
                lane.Add(next.Ticket);
                (due ??= []).Add(next);
            }
        }
    }

    // A waiter that was cancelled meanwhile gives its place back itself.
    private static void Wake(List<AdmissionWaiter>? due) => due?.ForEach(static waiter => waiter.TrySetResult(waiter.IsAdmitted));

    private bool TryAgeLocked(TimeSpan now)
    {
        if (now - _agedAt < _policy.AgingInterval)
            return false;
        _agedAt = now;
        _places.Age();
        _bytes.Age();
        return true;
    }

    private void SetTimerLocked(TimeSpan now)
    {
        _tickDueAt = now + s_tick;
        _timer.Change(s_tick, Timeout.InfiniteTimeSpan);
    }

    private void Tick()
    {
        List<AdmissionWaiter>? due = null;
        lock (_gate)
        {
            TimeSpan now = Now;
            try
            {
                _policy.NoteLag(now - _tickDueAt.GetValueOrDefault(now));
                TryAgeLocked(now);
                if (_places.WaitingCount > 0)
                    _policy.Review(now, hasWaiters: true);
                due = TakeDueLocked(now);
            }
            catch (OutOfMemoryException)
            {
                // An exception would end the process. The waiters' own deadlines remain.
            }

            _tickDueAt = null;
            if (WaitingCountLocked > 0)
                SetTimerLocked(now);
        }

        Wake(due);
    }
}
