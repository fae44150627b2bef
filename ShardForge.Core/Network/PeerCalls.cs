using System.Text;
using ShardForge.Common;

namespace ShardForge.Network;

/// <summary>The table of a connection's pending requests, by correlation id, with their timeouts.</summary>
/// <remarks>
/// The thread that removes a call from the table completes it, exactly once.
/// <para>The connection's lock guards both this table and the send queue, so a request enters both atomically. No call is completed under
/// the lock.</para>
/// </remarks>
internal sealed class PeerCalls : IDisposable
{
    /// <summary>
    /// Correlation ids are unique in the process, so a reply that arrives over another connection cannot match the wrong call.
    /// </summary>
    private static ulong s_lastCorrelation;

    private readonly PeerConnection _connection;
    private readonly Lock _gate;
    private readonly PeerNetworkOptions _options;
    private readonly Dictionary<ulong, PeerCall> _pending = [];
    private readonly ITimer? _timer;
    private long _timerDue = long.MaxValue;

    /// <param name="connection">The connection that owns the table.</param>
    /// <param name="gate">The connection's lock.</param>
    /// <param name="options">The node's network options.</param>
    public PeerCalls(PeerConnection connection, Lock gate, PeerNetworkOptions options)
    {
        _connection = connection;
        _gate = gate;
        _options = options;
        _timer = connection.Direction == LinkDirection.Outgoing || connection.IsTwoWay
            ? LastResort.NewTimer(LoopTime.Exact(options.TimeProvider), FailOverdue, Timeout.InfiniteTimeSpan, isRepeatable: true)
            : null;         // this side only answers
    }

    public int CountLocked => _pending.Count;

    public bool IsFullLocked => _pending.Count >= _options.Limits.PeerRequestsMax;

    public static ulong NextCorrelation() => Interlocked.Increment(ref s_lastCorrelation);

    public void AddLocked(PeerCall call)
    {
        _pending.Add(call.Correlation, call);
        ArmLocked(call.Deadline);
    }

    /// <summary>Removes all calls of a closed connection, each with whether its request was sent.</summary>
    public List<(PeerCall Call, bool HasLeft)> TakeAllLocked()
    {
        List<(PeerCall Call, bool HasLeft)> calls = [];
        foreach (PeerCall call in _pending.Values)
            calls.Add((call, call.IsSent));
        _pending.Clear();
        return calls;
    }

    public void Dispose() => _timer?.Dispose();

    /// <summary>Completes the call that a reply belongs to.</summary>
    /// <exception cref="PeerProtocolException">The reply is for a request that was not sent yet, or has an unknown status.</exception>
    public void Complete(in FrameHeader header, PeerBuffer answer)
    {
        PeerCall? call;
        bool hadLeft;
        lock (_gate)
        {
            hadLeft = _pending.Remove(header.Correlation, out call) && call.IsSent;
        }

        if (call is null)
        {
            // The call has timed out or been cancelled.
            answer.Dispose();
            return;
        }

        if (!hadLeft)
        {
            call.Fail(new PeerUnavailableException(
                PeerFailure.LinkLost, mayHaveLeft: false, $"The {_connection} answered a request that was not sent."));
            answer.Dispose();
            throw new PeerProtocolException(RefusalCode.Corruption, $"A reply to request {header.Correlation}, which was not sent yet.");
        }

        switch ((ReplyStatus)header.Code)
        {
            case ReplyStatus.Answered:
                call.Complete(answer);
                return;
            case ReplyStatus.HandlerFailed:
                string text = Encoding.UTF8.GetString(answer.Span);
                answer.Dispose();
                string message = $"{_connection.Remote.NodeId} failed while it handled the request, which may have taken effect: {text}";
                call.Fail(new PeerUnavailableException(PeerFailure.HandlerFailed, mayHaveLeft: true, message));
                return;
            case ReplyStatus.NoHandler:
                answer.Dispose();
                call.Fail(new PeerUnavailableException(
                    PeerFailure.NoHandler, mayHaveLeft: false, $"{_connection.Remote.NodeId} has no such service. Nothing was done."));
                return;
            case ReplyStatus.Overloaded:
                answer.Dispose();
                string refusal = $"{_connection.Remote.NodeId} has too many requests of this node to work on. Nothing was done.";
                call.Fail(new OverloadedException(refusal) { Reason = OverloadReason.PeerQueue });
                return;
            default:
                answer.Dispose();
                call.Fail(new PeerUnavailableException(
                    PeerFailure.LinkLost, mayHaveLeft: true, $"The {_connection} brought a reply of unknown status {header.Code}."));
                throw new PeerProtocolException(RefusalCode.UnknownFrame, $"A reply of status {header.Code}.");
        }
    }

    /// <summary>
    /// Fails all sent requests, because the peer's link to this node has closed and their replies may have been lost with it.
    /// </summary>
    public unsafe void FailUnanswered()
    {
        List<PeerCall> calls = [];
        lock (_gate)
        {
            foreach (PeerCall call in _pending.Values)
            {
                if (call.IsSent)
                    calls.Add(call);
            }

            foreach (PeerCall call in calls)
                _pending.Remove(call.Correlation);
        }

        foreach (PeerCall call in calls)
            FullHeap.Retry(call, _connection.Remote.NodeId, &Fail);

        static void Fail(PeerCall call, string node) => call.Fail(new PeerUnavailableException(PeerFailure.LinkLost, mayHaveLeft: true,
            $"The link from {node}, by which it answers, was lost. The request may have been handled."));
    }

    /// <summary>Abandons a call. Returns false if another thread is already completing it.</summary>
    public bool TryGiveUp(PeerCall call)
    {
        lock (_gate)
        {
            if (!_pending.Remove(call.Correlation))
                return false;
            call.IsAbandoned = true;
            return true;
        }
    }

    // One timer serves all calls and is set to the earliest deadline. A reply does not reset it; when it fires, it scans for the next
    // deadline. Under load that is one scan per timeout period instead of one timer per call.
    private void ArmLocked(long deadline)
    {
        if (deadline >= _timerDue)
            return;
        _timerDue = deadline;
        TimeSpan wait = _options.TimeProvider.GetElapsedTime(_options.TimeProvider.GetTimestamp(), deadline);
        double milliseconds = Math.Clamp(Math.Ceiling(wait.TotalMilliseconds), 1, int.MaxValue);
        _timer!.Change(TimeSpan.FromMilliseconds(milliseconds), Timeout.InfiniteTimeSpan);
    }

    private unsafe void FailOverdue()
    {
        List<(PeerCall Call, bool HasLeft)> overdue = [];
        lock (_gate)
        {
            if (_connection.IsClosed)
                return;
            long now = _options.TimeProvider.GetTimestamp(), next = long.MaxValue;
            foreach (PeerCall call in _pending.Values)
            {
                if (call.Deadline <= now)
                    overdue.Add((call, call.IsSent));
                else
                    next = Math.Min(next, call.Deadline);
            }

            foreach ((PeerCall call, _) in overdue)
            {
                _pending.Remove(call.Correlation);
                call.IsAbandoned = true;
            }

            _timerDue = long.MaxValue;
            if (next != long.MaxValue)
                ArmLocked(next);
        }

        foreach ((PeerCall call, bool hasLeft) in overdue)
            FullHeap.Retry(call, (this, hasLeft), &Fail);

        static void Fail(PeerCall call, (PeerCalls Calls, bool HasLeft) given) => call.Fail(given.Calls.TimeoutError(given.HasLeft));
    }

    private PeerUnavailableException TimeoutError(bool hasLeft)
    {
        string fate = hasLeft
            ? "The request was sent: it may have been handled, or still may be."
            : "The request was not sent, and will not be.";
        return new(PeerFailure.TimedOut, hasLeft, $"No answer over the {_connection} within the time limit. {fate}");
    }
}
