using System.Diagnostics;
using System.IO.Pipelines;
using ShardForge.Common;

namespace ShardForge.Network;

/// <summary>Writes a connection's queued frames to its transport, many frames per write.</summary>
/// <remarks>
/// There is no dedicated thread: a sender that finds the queue idle does the writing, so a single request needs no thread switch. With many
/// calls in flight the pump is queued on the thread pool instead, and everything queued until it runs shares one write.
/// <para>The pump uses the connection's lock, which also guards the pending calls. Nothing is written under it.</para>
/// <para>Invariants: at most one pump runs at a time. Only the pump clears the queue, or the closing thread if no pump is running.</para>
/// </remarks>
internal sealed class FramePump : IThreadPoolWorkItem, DeferredWakes.IWakeable
{
    /// <summary>
    /// The approximate size of one write: large enough to amortize the system call, and small enough not to delay an urgent frame.
    /// </summary>
    private const int BatchBytes = 128 * 1024;

    private const int BatchFramesMax = 512;

    /// <summary>The number of batches that a sender's thread writes before it moves the pump to the thread pool.</summary>
    private const int LoanedBatches = 4;

    /// <summary>The most times that the pump goes through a busy thread-pool queue to collect more frames before it writes.</summary>
    private const int PumpTurns = 3;

    /// <summary>
    /// Up to this many calls in flight (in either direction), a sender writes at once to minimize latency. If the thread pool has a
    /// backlog, it does so only for a single call.
    /// </summary>
    private const int LoneCallsMax = 3;

    /// <summary>
    /// Extra queue slots for heartbeats. On a busy machine they queue up too, and a reply that finds the queue full closes the link.
    /// </summary>
    private const int HeartbeatsQueuedMax = 64;

    private readonly PeerConnection _connection;
    private readonly Lock _gate;
    private readonly ITransportConnection _transport;
    private readonly HandshakeOutcome _handshake;
    private readonly PeerCounters _counters;
    private readonly SendQueue _queue;                      // this and the fields below are guarded by the lock, unless noted
    private readonly List<OutgoingFrame> _batch = [];       // used only by the running pump
    private ulong _nextSequence;                            // used only by the running pump
    private TaskCompletionSource? _ended;
    private bool _isPumping;
    private int _turnsLeft;                 // passes through the thread-pool queue that the pump may still make
    private bool _saidGoodbye;

    /// <param name="connection">The connection that owns the pump.</param>
    /// <param name="gate">The connection's lock.</param>
    /// <param name="transport">The transport to write to.</param>
    /// <param name="handshake">The parameters negotiated with the peer.</param>
    /// <param name="options">The node's network options.</param>
    /// <param name="counters">The peer's counters.</param>
    public FramePump(
        PeerConnection connection, Lock gate, ITransportConnection transport, HandshakeOutcome handshake, PeerNetworkOptions options,
        PeerCounters counters)
    {
        _connection = connection;
        _gate = gate;
        _transport = transport;
        _handshake = handshake;
        _counters = counters;
        int frameBytesMax = Math.Min(options.FrameBytesMax, handshake.RemoteFrameBytesMax);
        _queue = new SendQueue(frameBytesMax, options.Limits.PeerQueueBytesMax, options.Limits.PeerRequestsMax + HeartbeatsQueuedMax);
    }

    public long QueuedBytesLocked => _queue.Bytes;

    /// <summary>Queues a message. Returns false if the queue is full, in which case the caller still owns the payload.</summary>
    public bool TryAddLocked(in OutgoingMessage message)
    {
        if (message.Kind != FrameKind.Reply || _connection is not { IsTwoWay: true, Direction: LinkDirection.Outgoing })
            return _queue.TryAdd(message);

        // A client node's own requests may fill its only queue. Its replies are bounded by the requests that the peer may have pending.
        _queue.Add(message);
        return true;
    }

    /// <summary>Drops the unsent messages of a closed connection. If a pump is running, it drops them instead.</summary>
    public void ClearLocked()
    {
        if (!_isPumping)
            _queue.Clear();
    }

    /// <summary>
    /// Ensures that the queued frames get written: by a running pump, by this thread until a write would wait, or by the thread pool.
    /// </summary>
    public void Flush(bool isUrgent = false)
    {
        if (isUrgent || !DeferredWakes.TryDefer(this))
            Start(isUrgent);
    }

    bool DeferredWakes.IWakeable.IsLast => true;

    void DeferredWakes.IWakeable.WakeForWork() => Start(isUrgent: false);

    private void Start(bool isUrgent)
    {
        bool isBusy;
        lock (_gate)
        {
            // A pump that is waiting in the thread-pool queue must write as soon as it runs.
            if (isUrgent)
                _turnsLeft = 0;
            if (_isPumping || (_connection.IsClosed ? !OwesGoodbyeLocked : _queue.IsEmpty))
                return;
            _isPumping = true;
            _turnsLeft = PumpTurns - 1;
            int calls = _connection.CallsUnderWayLocked;
            isBusy = calls > LoneCallsMax || (calls > 1 && ThreadPool.PendingWorkItemCount > 0);
        }

        // A single request is written at once. With many in flight, replies and the next requests arrive in bursts, so queue the pump after
        // the work that will send them and write once. The task is not awaited: it never fails, and EndedAsync waits for it.
        if (isBusy && !isUrgent && EventLoop.Current is null)
            QueuePump();
        else
            LastResort.Watch(PumpAsync());
    }

    // A write (a system call, plus waking a thread on the peer) costs more than all other work on a frame. While the CPUs are busy anyway,
    // waiting for more frames costs no time.
    private void QueuePump() => PoolWork.Queue(this);

    void IThreadPoolWorkItem.Execute()
    {
        if (Interlocked.Decrement(ref _turnsLeft) >= 0 && ThreadPool.PendingWorkItemCount > 1)
            QueuePump();
        else
            LastResort.Watch(PumpAsync());
    }

    private bool OwesGoodbyeLocked => !_saidGoodbye && _connection.Cause!.SaysGoodbye;

    private async Task PumpAsync()
    {
        try
        {
            for (int batch = 1; TakeBatch(); batch++)
            {
                WriteBatch();
                FlushResult result = await _transport.Output.FlushAsync(CancellationToken.None).ConfigureAwait(false);
                if (result.IsCanceled || result.IsCompleted)
                    throw new IOException("The other side closed the connection.");
                if (batch % LoanedBatches == 0)
                    await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
            }
        }
        catch (Exception error)
        {
            Break(error);
        }
    }

    private unsafe void Break(Exception error)
    {
        FullHeap.Retry(this, error, &Step);

        static void Step(FramePump pump, Exception error)
        {
            if (error is not (IOException or ObjectDisposedException or OperationCanceledException))
                pump._connection.Report(error);
            pump.ReleaseBatch();
            pump._connection.Break(error.Message);
            pump.EndPump();
        }
    }

    /// <summary>Takes the next batch of frames. Returns false, and ends the pump, if the queue is empty.</summary>
    private bool TakeBatch()
    {
        TaskCompletionSource? ended;
        lock (_gate)
        {
            if (_connection.IsClosed)
            {
                _queue.Clear();
                if (OwesGoodbyeLocked)
                {
                    _saidGoodbye = true;
                    PeerBuffer text = PeerBuffer.OfText(_connection.Cause!.Text);
                    OutgoingMessage goodbye = new(FrameKind.Goodbye, PeerPriority.Control, (ushort)_connection.Cause.Code, 0, text);
                    _batch.Add(new OutgoingFrame(goodbye, FrameFlags.Whole, 0, text.Length));
                    return true;
                }
            }

            for (int bytes = 0; bytes < BatchBytes && _batch.Count < BatchFramesMax && _queue.TryNext(out OutgoingFrame frame);)
            {
                bytes += frame.FrameBytes;
                if (frame.IsLast && frame.Message.Call is PeerCall call)
                {
                    call.IsSent |= !frame.IsAbandoned;
                    if (call.IsSent && _handshake.Version >= ProtocolRange.AnswersByOwnLink && _counters.IsLinkedBack)
                        frame = frame with { Flags = frame.Flags | FrameFlags.AnswerByOwnLink };
                }

                _batch.Add(frame);
            }

            if (_batch.Count > 0)
                return true;
            _isPumping = false;
            ended = _ended;
        }

        ended?.TrySetResult();
        return false;
    }

    private void WriteBatch()
    {
        PipeWriter output = _transport.Output;
        long bytes = 0;
        foreach (OutgoingFrame frame in _batch)
        {
            int frameBytes = frame.FrameBytes;
            OutgoingMessage message = frame.Message;
            FrameHeader header = new(
                _handshake.Version, message.Kind, frame.Flags, message.Priority, message.Code, _nextSequence++, message.Correlation);
            FrameFormat.Write(output.GetSpan(frameBytes)[..frameBytes], _handshake.SendSeed, header, frame.TotalBytes, frame.Payload);
            output.Advance(frameBytes);
            bytes += frameBytes;
        }

        _counters.Sent(bytes);
        ReleaseBatch();
    }

    private void ReleaseBatch()
    {
        foreach (OutgoingFrame frame in _batch)
        {
            if (frame.IsLast)
                frame.Message.Payload?.Dispose();
        }

        _batch.Clear();
    }

    private void EndPump()
    {
        TaskCompletionSource? ended;
        lock (_gate)
        {
            // The connection is closed, so no other pump will start to clear the queue.
            _queue.Clear();
            _saidGoodbye = true;
            _isPumping = false;
            ended = _ended;
        }

        ended?.TrySetResult();
    }

    /// <summary>Completes when the pump has ended for good. Call it after the connection is closed and aborted.</summary>
    public Task EndedAsync()
    {
        lock (_gate)
        {
            // Keep the closing thread from starting a late pump for the goodbye.
            _saidGoodbye = true;
            return _isPumping ? (_ended ??= new(TaskCreationOptions.RunContinuationsAsynchronously)).Task : Task.CompletedTask;
        }
    }
}
