using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using System.IO.Pipelines;
using System.Net;
using ShardForge.Common;

namespace ShardForge.Network;

/// <summary>
/// One peer connection after its handshake. Owns the components that carry requests in one direction and replies in the other.
/// </summary>
/// <remarks>
/// <code>
/// sender ─→ PeerCalls ─→ SendQueue ─→ FramePump ══→ FrameReader ─→ MessageAssembler ─→ RequestDispatcher ─→ handler
///    ↑                                                                                        │ answer
///    └────── PeerCalls ←────────────── FrameReader ←══ FramePump ←─ SendQueue ←───────────────┘
/// </code>
/// <para>The side that connected sends the requests. The responder replies over its own outgoing connection to the requester if it has one,
/// and otherwise over this one. All traffic from one node to another then shares one stream, which makes writes larger and fewer. The
/// requester allows this (<see cref="FrameFlags.AnswerByOwnLink"/>) while it has an incoming connection from the peer. If that connection
/// closes, replies may have been lost, so all sent requests fail.</para>
/// <para>Threads: one read loop, and at most one pump, run by a sender that finds the queue idle. The lock <c>_gate</c> guards the queue,
/// the pending calls and the flags; nothing is completed, written or called under it.</para>
/// <para>Invariants: a call stays in the table until it is completed, and nothing is added after <c>_isClosed</c>. Delivery is at most once
/// (R22): a request is written once, to one connection, and a request still queued when the connection breaks was not sent.</para>
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "Its loops own what it holds and free it when they end.")]
internal sealed class PeerConnection
{
    /// <summary>
    /// How long the side that sends a goodbye waits for the peer to close. Real time, so that a frozen test clock cannot block disposal.
    /// </summary>
    private static readonly TimeSpan s_goodbyeTimeout = TimeSpan.FromMilliseconds(250);

    private readonly Lock _gate = new();
    private readonly ITransportConnection _transport;
    private readonly HandshakeOutcome _handshake;
    private readonly LinkDirection _direction;
    private readonly PeerNetworkOptions _options;
    private readonly PeerCounters _counters;
    private readonly PeerCalls _calls;
    private readonly FramePump _pump;
    private readonly RequestDispatcher _requests;
    private readonly FrameReader _reader;
    private readonly string _name;
    private readonly CancellationTokenSource _ended = new();
    private Task _completion = Task.CompletedTask;
    private ITimer? _goodbyeTimer;
    private CloseCause? _cause;
    private bool _isClosed;
    private long _silenceTicks;
    private volatile bool _awaitsPong;

    /// <summary>Takes ownership of a transport connection. The loops started by <see cref="Start"/> close and dispose it.</summary>
    /// <param name="transport">The open connection, after its handshake.</param>
    /// <param name="handshake">The result of the handshake.</param>
    /// <param name="direction">Which side connected.</param>
    /// <param name="options">The node's network options.</param>
    /// <param name="handlers">The request handlers.</param>
    /// <param name="counters">The peer's counters.</param>
    /// <param name="ownLink">For an incoming connection, returns this node's outgoing link to the peer, if there is one.</param>
    public PeerConnection(
        ITransportConnection transport,
        HandshakeOutcome handshake,
        LinkDirection direction,
        PeerNetworkOptions options,
        PeerHandlers handlers,
        PeerCounters counters,
        Func<PeerLink?>? ownLink = null)
    {
        _transport = transport;
        _handshake = handshake;
        _direction = direction;
        _options = options;
        _counters = counters;
        string way = direction == LinkDirection.Outgoing ? "link to" : "link from";
        _name = $"{way} {handshake.Remote.NodeId} ({transport.Remote?.ToString() ?? "address unknown"})";
        _calls = new PeerCalls(this, _gate, options);
        _pump = new FramePump(this, _gate, transport, handshake, options, counters);
        _requests = new RequestDispatcher(this, options, handlers, ownLink);
        _reader = new FrameReader(this, transport, handshake, options, counters, _calls, _requests);
    }

    public HandshakeHello Remote => _handshake.Remote;

    public EndPoint? RemoteEndPoint => _transport.Remote;

    public LinkDirection Direction => _direction;

    /// <summary>Whether this is a client node's link, over which both sides send requests.</summary>
    public bool IsTwoWay => Remote.Purpose == HandshakePurpose.Link && (_options.IsClient || Remote.Role == PeerRole.Client);

    public bool IsClosed => Volatile.Read(ref _isClosed);

    /// <summary>The number of calls in flight: the larger of the pending outgoing and the running incoming requests.</summary>
    internal int CallsUnderWayLocked => Math.Max(_calls.CountLocked, _requests.RunningCount);

    /// <summary>The pending requests, whose replies may arrive over another connection.</summary>
    internal PeerCalls Calls => _calls;

    /// <summary>Cancelled when the connection ends.</summary>
    internal CancellationToken Ended => _ended.Token;

    /// <summary>Completes when the connection is closed, its loops have ended and its resources are free. Never fails.</summary>
    public Task Completion => _completion;

    /// <summary>The reason why the connection was closed, or null while it is open.</summary>
    public CloseCause? Cause => Volatile.Read(ref _cause);

    public int RequestsPending
    {
        get
        {
            lock (_gate)
                return _calls.CountLocked;
        }
    }

    public long QueuedBytes
    {
        get
        {
            lock (_gate)
                return _pump.QueuedBytesLocked;
        }
    }

    /// <summary>Sends a request, and takes ownership of its payload.</summary>
    /// <param name="service">The service that handles the request.</param>
    /// <param name="payload">The request, within the message size limit.</param>
    /// <param name="priority">The request's priority on the link.</param>
    /// <param name="deadline">The deadline, as a timestamp of the time provider.</param>
    /// <param name="cancellationToken">Stops the wait.</param>
    public ValueTask<PeerBuffer> CallAsync(
        PeerService service, PeerBuffer payload, PeerPriority priority, long deadline, CancellationToken cancellationToken)
    {
        PeerCall call = new(_calls, deadline);
        int pending = 0;
        long queuedBytes = 0;
        bool added = false, closed;
        lock (_gate)
        {
            closed = _isClosed;
            if (!closed)
            {
                call.Correlation = PeerCalls.NextCorrelation();
                added = !_calls.IsFullLocked
                    && _pump.TryAddLocked(
                        new OutgoingMessage(FrameKind.Request, priority, (ushort)service, call.Correlation, payload, call));
                if (added)
                {
                    _calls.AddLocked(call);
                }
                else
                {
                    pending = _calls.CountLocked;
                    queuedBytes = _pump.QueuedBytesLocked;
                }
            }
        }

        if (!added)
        {
            payload.Dispose();
            return ValueTask.FromException<PeerBuffer>(closed ? LostError(Cause!, hasLeft: false) : FullError(pending, queuedBytes));
        }

        call.CancelWith(cancellationToken);
        _pump.Flush();
        return call.Answer;
    }

    /// <summary>Sends a one-way message, or returns false if it is dropped. Takes ownership of the payload either way.</summary>
    public bool TrySend(PeerService service, PeerBuffer payload, PeerPriority priority)
    {
        if (!TryAdd(new OutgoingMessage(FrameKind.OneWay, priority, (ushort)service, 0, payload)))
        {
            payload.Dispose();
            return false;
        }

        _pump.Flush(isUrgent: priority == PeerPriority.Control);
        return true;
    }

    /// <summary>
    /// Fails all sent requests, because the peer's link to this node has closed and their replies may have been lost with it.
    /// </summary>
    public void FailUnanswered() => _calls.FailUnanswered();

    /// <summary>
    /// Queues a message for the next <see cref="Flush"/>. Returns false if the queue is full or the connection is closed, in which case the
    /// caller still owns the payload.
    /// </summary>
    internal bool TryAdd(in OutgoingMessage message)
    {
        lock (_gate)
            return !_isClosed && _pump.TryAddLocked(message);
    }

    internal void Flush() => _pump.Flush();

    public void Start()
    {
        // The loops outlive the caller, so they must not capture its execution context (activity, async locals).
        using AsyncFlowControl? flow = ExecutionContext.IsFlowSuppressed() ? null : ExecutionContext.SuppressFlow();
        _completion = RunAsync();
    }

    /// <summary>Closes the connection and fails its pending calls. Only the first call has an effect.</summary>
    public unsafe void Close(CloseCause cause)
    {
        List<(PeerCall Call, bool HasLeft)> calls;
        lock (_gate)
        {
            if (_isClosed)
                return;

            // What needs memory comes first, so that a close that finds none can be repeated.
            if (cause.SaysGoodbye)
                _goodbyeTimer ??= LastResort.NewTimer(TimeProvider.System, _transport.Abort, s_goodbyeTimeout, isRepeatable: true);
            calls = _calls.TakeAllLocked();
            _cause = cause;
            Volatile.Write(ref _isClosed, true);
            _pump.ClearLocked();
        }

        _calls.Dispose();
        foreach ((PeerCall call, bool hasLeft) in calls)
            FullHeap.Retry(call, (this, hasLeft), &Fail);
        if (cause.SaysGoodbye)
            _pump.Flush();
        else
            _transport.Abort();

        static void Fail(PeerCall call, (PeerConnection Link, bool HasLeft) given) =>
            call.Fail(given.Link.LostError(given.Link.Cause!, given.HasLeft));
    }

    /// <summary>Called once per heartbeat interval to send a ping and to close a silent connection.</summary>
    /// <remarks>
    /// Silence is added up tick by tick, so a pause of this process counts as one tick and the waiting input is read first.
    /// Only complete valid frames reset the count, so a corrupt length that swallows later frames also ends in a timeout.
    /// </remarks>
    public void Tick(TimeSpan passed, TimeSpan silenceMax, bool pings)
    {
        if (Interlocked.Add(ref _silenceTicks, passed.Ticks) > silenceMax.Ticks)
        {
            // An incoming connection may be a leftover of one that the peer has replaced.
            if (_direction == LinkDirection.Outgoing && !IsClosed)
                _counters.Probation.OnSilent(Stopwatch.GetElapsedTime(0));
            Close(new CloseCause(
                RefusalCode.Silent, $"Nothing was heard for {_options.SilenceAlarm.TotalMilliseconds:N0} ms.", CloseKind.Lost));
            return;
        }

        // Ping even under heavy traffic, because replies may arrive over another connection and say nothing about this one.
        if (pings && _direction == LinkDirection.Outgoing)
            Ping();
    }

    /// <summary>Records that a complete valid frame arrived.</summary>
    internal void OnHeard() => Volatile.Write(ref _silenceTicks, 0);

    /// <summary>Records that a ping of this connection was answered, over this or the peer's own connection.</summary>
    internal void OnPong()
    {
        _awaitsPong = false;
        OnHeard();
    }

    /// <summary>Closes the connection at once after a write failure.</summary>
    internal void Break(string reason)
    {
        Close(new CloseCause(RefusalCode.None, reason, CloseKind.Lost));
        _transport.Abort();
    }

    /// <summary>Logs an unexpected error.</summary>
    internal void Report(Exception error) => NetworkLog.ConnectionFailed(_options.Logger, _name, error);

    public override string ToString() => _name;

    private void Ping()
    {
        // The pong may share a write with the peer's answers to heartbeats. If one is missing, the peer's connection may be at fault, so
        // the next one has to come back over this connection.
        bool mayShare = !_awaitsPong && !IsTwoWay && Remote.Purpose == HandshakePurpose.Link && _counters.IsLinkedBack;
        _awaitsPong = true;

        // The pong echoes the send time, which gives the round-trip time. The loop writes at the end of its round.
        ushort code = mayShare ? FrameReader.PongByOwnLink : default;
        TryAdd(new OutgoingMessage(FrameKind.Ping, PeerPriority.Control, code, (ulong)Stopwatch.GetTimestamp(), Payload: null));
        _pump.Flush(isUrgent: EventLoop.Current is null);
    }

    private OverloadedException FullError(int pending, long queuedBytes) =>
        new($"The {_name} is full: {pending:N0} requests wait for answers (limit {_options.Limits.PeerRequestsMax:N0}, Limits.PeerRequestsMax), "
            + $"{queuedBytes:N0} bytes are queued (limit {_options.Limits.PeerQueueBytesMax:N0}, Limits.PeerQueueBytesMax). The request was not sent.")
        { Reason = OverloadReason.PeerQueue };

    private async Task RunAsync()
    {
        try
        {
            Close(await _reader.RunAsync().ConfigureAwait(false));
        }
        catch (Exception error)
        {
            CloseAfter(error);
        }

        await ThreadPoolYield.OffLoop();
        try
        {
            await _ended.CancelAsync().ConfigureAwait(false);
            if (Cause!.SaysGoodbye)
                await DrainAsync().ConfigureAwait(false);
            _transport.Abort();
            await _pump.EndedAsync().ConfigureAwait(false);
            await _transport.DisposeAsync().ConfigureAwait(false);
        }
        catch (Exception error)
        {
            // The remaining cleanup must run even if the transport or a handler's cancellation callback throws.
            Report(error);
        }

        _reader.Dispose();
        if (_goodbyeTimer is not null)
            await _goodbyeTimer.DisposeAsync().ConfigureAwait(false);
    }

    private unsafe void CloseAfter(Exception error)
    {
        FullHeap.Retry(this, error, &Step);

        static void Step(PeerConnection link, Exception error)
        {
            if (error is not (PeerProtocolException or IOException or ObjectDisposedException or OperationCanceledException))
                link.Report(error);
            link.Close(error is PeerProtocolException refusal
                ? new CloseCause(refusal.Code, error.Message, CloseKind.Refused)
                : new CloseCause(RefusalCode.None, error.Message, CloseKind.Lost));
        }
    }

    /// <summary>
    /// Discards input until the peer closes or the goodbye times out. Closing with unread bytes would reset the connection and could lose
    /// the goodbye.
    /// </summary>
    private async Task DrainAsync()
    {
        try
        {
            while (true)
            {
                ReadResult result = await _transport.Input.ReadAsync(CancellationToken.None).ConfigureAwait(false);
                _transport.Input.AdvanceTo(result.Buffer.End);
                if (result.IsCanceled || result.IsCompleted)
                    return;
            }
        }
        catch (Exception error) when (error is IOException or ObjectDisposedException or OperationCanceledException)
        {
            // The peer or the timer closed the connection, which is what the drain waits for.
        }
    }

    private PeerUnavailableException LostError(CloseCause cause, bool hasLeft)
    {
        PeerFailure failure = cause.Kind is CloseKind.Stopped or CloseKind.Killed ? PeerFailure.Stopped : PeerFailure.LinkLost;
        string fate = hasLeft ? "The request was sent: it may have been handled." : "The request was not sent.";
        return new PeerUnavailableException(failure, hasLeft, $"The {_name} was closed: {cause.Text} {fate}");
    }
}
