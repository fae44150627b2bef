namespace ShardForge.Common;

/// <summary>
/// Admission control for a node's client calls: limits the calls and bytes in flight. Other calls wait in FIFO order within their
/// deadlines, and calls of open transactions go first.
/// </summary>
/// <remarks>
/// Without the limit, ten thousand simultaneous calls would interleave: each step would queue behind all the others, heartbeats would be
/// late, leaders would step down, and all calls would time out together. With it, the node completes as many as it can, and a call that is
/// never admitted knows that nothing was written.
/// <para>Admitted calls can be blocked, on a lock or on a shard without a leader. If hardly any call finishes for a while and the thread
/// pool is idle, the limit is raised until the blocked calls are gone. That check uses real time, so a frozen test clock does not stop
/// it.</para>
/// <para>A transaction takes several calls. If thousands began at once, all would read and none would commit before the deadline, so open
/// transactions have priority. A fixed share of admissions still goes to new calls, so that they cannot starve.</para>
/// <para>Invariant: a call waits only while the limit is reached. Thread-safe. Waiters are woken outside the lock.</para>
/// </remarks>
internal sealed class AdmissionGate : IDisposable
{
    private const int CallsMax = 512, WaitingMax = 1_000_000;
    private const long BytesMax = 2 * 1024 * 1024;
    private const int BusyPoolItems = 64;

    // The admitted calls count as making progress if at least 1/N of them finish within s_standstill.
    private const int MovingPart = 8;

    // While both queues have waiters, one admission in this many goes to a new call.
    private const uint BeginningPart = 8;
    private static readonly TimeSpan s_standstill = TimeSpan.FromMilliseconds(250);

    private readonly Lock _gate = new();
    private readonly Queue<Waiter> _beginning = [], _underWay = [];
    private readonly Timer _timer;
    private int _calls, _callsMax = CallsMax;
    private long _bytes, _bytesMax = BytesMax;
    private bool _isWatching;
    private int _ended;                     // calls finished since the last check
    private uint _turns;

    public AdmissionGate() =>
        _timer = new Timer(static gate => ((AdmissionGate)gate!).LookForStandstill(), this, Timeout.Infinite, Timeout.Infinite);

    private sealed class Waiter(long bytes) : TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)
    {
        public long Bytes => bytes;
    }

    /// <summary>Waits for admission. Every successful call must be followed by one <see cref="Leave"/>.</summary>
    /// <param name="bytes">The size of the call's payload.</param>
    /// <param name="deadline">The call's deadline.</param>
    /// <param name="isUnderWay">True if the call continues a transaction that was already admitted.</param>
    /// <exception cref="OverloadedException">The deadline passed before admission, or the queue is full. The call did not
    /// begin.</exception>
    public ValueTask EnterAsync(long bytes, Deadline deadline, bool isUnderWay = false)
    {
        Waiter waiter;
        lock (_gate)
        {
            if (WaitingCountLocked == 0 && HasRoomLocked(bytes))
            {
                _calls++;
                _bytes += bytes;
                return default;
            }

            if (WaitingCountLocked >= WaitingMax)
                throw new OverloadedException($"{WaitingCountLocked:N0} calls wait for admission on this node; the queue is full. "
                    + $"Nothing was written.")
                { Reason = OverloadReason.NodeCalls };
            (isUnderWay ? _underWay : _beginning).Enqueue(waiter = new Waiter(bytes));
            if (!_isWatching)
            {
                _isWatching = true;
                _ended = 0;
                _timer.Change(s_standstill, s_standstill);
            }
        }

        return WaitAsync(waiter, deadline);
    }

    /// <summary>Releases an admitted call's place.</summary>
    public void Leave(long bytes)
    {
        List<Waiter>? due;
        lock (_gate)
        {
            _ended++;
            _calls--;
            _bytes -= bytes;
            due = TakeDueLocked();
        }

        Wake(due);
    }

    public void Dispose() => _timer.Dispose();

    private async ValueTask WaitAsync(Waiter waiter, Deadline deadline)
    {
        try
        {
            using (deadline.Token.UnsafeRegister(static waiter => ((Waiter)waiter!).TrySetCanceled(), waiter))
                await waiter.Task.ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
            throw TurnDidNotCome(deadline, error);
        }

        // Timers fire late when many calls time out together. Do not start an expired call, which would be cut off with an unknown outcome.
        if (deadline.Remaining == TimeSpan.Zero)
        {
            Leave(waiter.Bytes);
            throw TurnDidNotCome(deadline);
        }
    }

    private static OverloadedException TurnDidNotCome(Deadline deadline, Exception? error = null) =>
        new($"The node is overloaded: too many calls were queued, and this one was not admitted within {deadline.Limit.TotalSeconds:0.###} "
            + $"s. Nothing was written.", error)
        { Reason = OverloadReason.NodeCalls };

    private int WaitingCountLocked => _beginning.Count + _underWay.Count;

    private bool HasRoomLocked(long bytes) => _calls < _callsMax && (_bytes == 0 || _bytes + bytes <= _bytesMax);

    private List<Waiter>? TakeDueLocked()
    {
        List<Waiter>? due = null;
        while (WaitingCountLocked > 0)
        {
            Queue<Waiter> queue = _underWay.Count == 0 || (_beginning.Count > 0 && _turns % BeginningPart == 0) ? _beginning : _underWay;
            Waiter next = queue.Peek();
            if (!next.Task.IsCompleted && !HasRoomLocked(next.Bytes))
                break;
            queue.Dequeue();
            if (next.Task.IsCompleted)
                continue;
            _turns++;
            _calls++;
            _bytes += next.Bytes;
            (due ??= []).Add(next);
        }

        if (WaitingCountLocked == 0 && _isWatching)
        {
            _isWatching = false;
            _timer.Change(Timeout.Infinite, Timeout.Infinite);
        }

        // Keep the raised limit for as long as the blocked calls hold their places.
        if (_calls <= CallsMax && _bytes <= BytesMax)
            (_callsMax, _bytesMax) = (CallsMax, BytesMax);

        return due;
    }

    private void Wake(List<Waiter>? due)
    {
        foreach (Waiter waiter in due ?? [])
        {
            if (!waiter.TrySetResult())
                Leave(waiter.Bytes);
        }
    }

    private void LookForStandstill()
    {
        List<Waiter>? due = null;
        bool isBusy = ThreadPool.PendingWorkItemCount > BusyPoolItems;
        lock (_gate)
        {
            if (_ended * MovingPart < _calls && !isBusy && WaitingCountLocked > 0)
            {
                _callsMax += CallsMax;
                _bytesMax += BytesMax;
                due = TakeDueLocked();
            }

            _ended = 0;
        }

        Wake(due);
    }
}
