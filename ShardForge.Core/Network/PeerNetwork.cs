using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net;
using ShardForge.Common;

namespace ShardForge.Network;

/// <summary>A node's RPC layer: its listener, and its links to the other nodes.</summary>
/// <remarks>
/// A request passes through <see cref="PeerLink"/> (one per peer, which keeps a connection open) → <see cref="PeerDialer"/> →
/// <see cref="Handshake"/> → <see cref="PeerConnection"/> → <see cref="SendQueue"/> → <see cref="FramePump"/> → <see cref="ITransport"/> ⇒
/// <see cref="FrameReader"/> → <see cref="MessageAssembler"/> → <see cref="RequestDispatcher"/> → <see cref="PeerHandlers"/>.
/// <para>Lifecycle: <c>Open</c> binds the address, <c>Register</c> sets the handlers, <c>Start</c> accepts connections, <c>SetAddress</c>
/// opens links, and <c>DisposeAsync</c> or <c>Kill</c> stops everything.</para>
/// Each node opens its own link to every peer that it sends requests to, so two nodes that call each other have two connections. A request
/// is delivered at most once (R22); the link never resends it. Thread-safe. No lock is held while another is taken.
/// </remarks>
internal sealed partial class PeerNetwork : IAsyncDisposable
{
    /// <summary>The close cause of a connection that is no longer needed.</summary>
    public static readonly CloseCause Removed = new(RefusalCode.Closing, "The connection is no longer needed.", CloseKind.Removed);

    private static readonly TimeSpan s_timeoutMax = TimeSpan.FromDays(1);

    private readonly ConcurrentDictionary<string, PeerLink> _links = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<string, PeerCounters> _counters = new(StringComparer.Ordinal);
    private readonly PeerConnections _connections = new();
    private readonly PeerHandlers _handlers = new();
    private readonly ActivityCount _activity = new();
    private readonly CancellationTokenSource _stop = new();
    private readonly ITransportListener? _listener;
    private readonly Lock _gate = new();
    private readonly Ticker _ticker;
    private Task? _disposing;
    private bool _isStarted, _isStopping;

    private PeerNetwork(PeerNetworkOptions options, ITransportListener? listener)
    {
        Options = options;
        NodeId = options.LocalHello().NodeId;
        Dialer = new PeerDialer(options, _stop.Token);
        _listener = listener;
        _ticker = new Ticker(options.TimeProvider, Tick);
        Clients = new ClientLinks(this);
        Register(PeerService.Relay, Clients);
    }

    /// <summary>
    /// Raised when this node's link to a peer opens (true) or is lost (false). Raised outside all locks; handlers must not block.
    /// </summary>
    public event Action<string, bool>? PeerStateChanged;

    /// <summary>
    /// Raised when either side refuses a handshake, or a link is closed for a protocol violation. Raised outside all locks; handlers must
    /// not block.
    /// </summary>
    public event Action<PeerRefusal>? PeerRefused;

    public PeerNetworkOptions Options { get; }

    public string NodeId { get; }

    /// <summary>The bound address with its actual port, or null if the node does not listen.</summary>
    public EndPoint? ListenEndPoint => _listener?.EndPoint;

    public PeerDialer Dialer { get; }

    public ClientLinks Clients { get; }

    /// <summary>The nodes to which this one has an open link. No client node is among them.</summary>
    public IEnumerable<string> ConnectedNodes =>
        _links.Where(static link => link.Value.Connection is not null).Select(static link => link.Key);

    /// <summary>
    /// Serves an administration tool's connection until it disconnects or the node stops. If null, such connections are closed.
    /// </summary>
    public Func<ITransportConnection, Task>? ServeAdministrator { get; set; }

    /// <summary>Binds the listen address. No connection is accepted and no heartbeat is sent until <see cref="Start"/>.</summary>
    /// <exception cref="ConfigurationException">ListenEndPoint is in use, or is not an address of this machine.</exception>
    public static PeerNetwork Open(PeerNetworkOptions options)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(options.FrameBytesMax, FrameFormat.FrameBytesMaxLowest);
        ArgumentOutOfRangeException.ThrowIfLessThanOrEqual(options.HeartbeatInterval, TimeSpan.Zero);
        ArgumentOutOfRangeException.ThrowIfLessThan(options.SilenceAlarm, options.HeartbeatInterval);
        return new PeerNetwork(options, options.ListenEndPoint is EndPoint endPoint ? options.Transport.Listen(endPoint) : null);
    }

    /// <summary>Starts accepting connections and sending heartbeats. Call it after the handlers are registered.</summary>
    public void Start()
    {
        using AsyncFlowControl? flow = ExecutionContext.IsFlowSuppressed() ? null : ExecutionContext.SuppressFlow();
        Volatile.Write(ref _isStarted, true);
        ReviewTicks();
        if (_listener is null)
            return;
        NetworkLog.Listening(Options.Logger, NodeId, EndPointText.Format(_listener.EndPoint));
        _accepting = AcceptAsync(_listener);
    }

    /// <summary>Sends the pings now if they are nearly due, so that they share the writes of the caller's heartbeats.</summary>
    public void TickEarly() => _ticker.TickEarly();

    /// <summary>Sets or replaces the handler of a service.</summary>
    public void Register(PeerService service, IPeerRequestHandler handler) => _handlers.Set(service, handler);

    /// <summary>Sets a peer's address and starts maintaining a link to it. A different address replaces the existing link.</summary>
    public void SetAddress(string nodeId, EndPoint endPoint)
    {
        ArgumentException.ThrowIfNullOrEmpty(nodeId);
        ArgumentNullException.ThrowIfNull(endPoint);
        endPoint = _fixedAddresses.GetValueOrDefault(nodeId, endPoint);
        PeerLink? replaced;
        PeerLink link;
        lock (_gate)
        {
            if (_isStopping || (_links.TryGetValue(nodeId, out replaced) && replaced.IsFor(endPoint)))
                return;
            link = new PeerLink(this, nodeId, endPoint, CountersOf(nodeId));
            _links[nodeId] = link;
        }

        if (replaced is not null)
            StopLink(replaced);
        link.Start();
    }

    /// <summary>Closes the link to a peer and forgets its address. Pending requests fail.</summary>
    public void Remove(string nodeId)
    {
        PeerLink? removed;
        lock (_gate)
        {
            _links.TryRemove(nodeId, out removed);
            _counters.TryRemove(nodeId, out _);
            _otherAddresses.TryRemove(nodeId, out _);
        }

        if (removed is not null)
            StopLink(removed);
        _connections.Close(nodeId, Removed);
    }

    /// <summary>Sends a request and waits for the reply, which the caller must dispose.</summary>
    /// <param name="nodeId">A peer whose address was set.</param>
    /// <param name="service">The service that handles the request.</param>
    /// <param name="payload">The request. The network takes ownership, even if the call fails.</param>
    /// <param name="priority">The request's priority on the link.</param>
    /// <param name="timeout">The limit for the whole call, including any wait for the link to open. Must be positive.</param>
    /// <param name="cancellationToken">Stops the wait, not the request.</param>
    /// <exception cref="PeerUnavailableException">There was no reply. The exception says whether the request may have reached the
    /// handler.</exception>
    /// <exception cref="OverloadedException">This node's queue or the peer's is full. The handler does not see the request.</exception>
    /// <exception cref="LimitExceededException">The payload exceeds the message size limit, and was not sent.</exception>
    public ValueTask<PeerBuffer> SendAsync(
        string nodeId, PeerService service, PeerBuffer payload, PeerPriority priority, TimeSpan timeout,
        CancellationToken cancellationToken = default)
    {
        if (cancellationToken.IsCancellationRequested)
        {
            payload.Dispose();
            return ValueTask.FromCanceled<PeerBuffer>(cancellationToken);
        }

        if (Refusal(payload, timeout) is Exception refusal)
        {
            payload.Dispose();
            return ValueTask.FromException<PeerBuffer>(refusal);
        }

        if (_links.TryGetValue(nodeId, out PeerLink? link))
            return link.CallAsync(service, payload, priority, Deadline(timeout), cancellationToken);
        if (Clients.Find(nodeId) is { } client)
            return client.CallAsync(service, payload, priority, Deadline(timeout), cancellationToken);
        if (Clients.IsMember(nodeId))
            return Clients.RelayAsync(nodeId, service, payload, priority, timeout, cancellationToken);
        payload.Dispose();
        return ValueTask.FromException<PeerBuffer>(new PeerUnavailableException(
            PeerFailure.UnknownNode, mayHaveLeft: false, $"No address of {nodeId} is known to {NodeId}. The request was not sent."));
    }

    /// <summary>Sends a copy of the bytes as a request and waits for the reply, which the caller must dispose.</summary>
    public ValueTask<PeerBuffer> SendAsync(
        string nodeId, PeerService service, ReadOnlyMemory<byte> payload, PeerPriority priority, TimeSpan timeout,
        CancellationToken cancellationToken = default) =>
        SendAsync(nodeId, service, PeerBuffer.Copy(payload.Span), priority, timeout, cancellationToken);

    /// <summary>
    /// Sends a one-way message, which is delivered at most once. Returns false if it was dropped because there is no link or the queue is
    /// full.
    /// </summary>
    /// <param name="nodeId">A peer whose address was set.</param>
    /// <param name="service">The service that handles the message.</param>
    /// <param name="payload">The message. The network takes ownership, even if it is dropped.</param>
    /// <param name="priority">The message's priority on the link.</param>
    public bool TrySend(string nodeId, PeerService service, PeerBuffer payload, PeerPriority priority)
    {
        if (payload.Length <= Options.MessageBytesMax && _links.TryGetValue(nodeId, out PeerLink? link)
            && link.Connection is PeerConnection connection)
            return connection.TrySend(service, payload, priority);
        if (payload.Length <= Options.MessageBytesMax && !_links.ContainsKey(nodeId))
            return Clients.TrySend(nodeId, service, payload, priority);
        payload.Dispose();
        return false;
    }

    /// <summary>
    /// Sends one request to an address over a temporary connection, for forming or joining a cluster. Throws the same errors as SendAsync;
    /// a refusal by either side gives <see cref="PeerFailure.Refused"/> with an inner <see cref="PeerRefusedException"/>.
    /// </summary>
    public async ValueTask<PeerBuffer> SendToAddressAsync(
        EndPoint endPoint, PeerService service, PeerBuffer payload, TimeSpan timeout, CancellationToken cancellationToken = default)
    {
        long deadline = Deadline(timeout);
        PeerConnection connection;
        _activity.Enter();
        try
        {
            if (Refusal(payload, timeout) is Exception refusal)
                throw refusal;
            EstablishedConnection opened = await DialOnceAsync(endPoint, HandshakePurpose.Call, timeout,
                cancellationToken).ConfigureAwait(false);
            connection = Adopt(opened, LinkDirection.Outgoing, new PeerCounters());
        }
        catch (Exception)
        {
            payload.Dispose();
            _activity.Exit();
            throw;
        }

        try
        {
            return await connection.CallAsync(service, payload, PeerPriority.Control, deadline, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            connection.Close(Removed);

            // The caller has its reply and does not wait for the goodbye; the activity count does.
            _ = ForgetWhenEndedAsync(connection);
        }
    }

    /// <summary>Connects to an address, exchanges hellos, disconnects, and returns the peer's hello.</summary>
    /// <exception cref="PeerUnavailableException">The address is unreachable, or either side refused (with an inner
    /// <see cref="PeerRefusedException"/>).</exception>
    public async ValueTask<HandshakeHello> ProbeAsync(EndPoint endPoint, TimeSpan timeout, CancellationToken cancellationToken = default)
    {
        _activity.Enter();
        try
        {
            EstablishedConnection opened = await DialOnceAsync(endPoint, HandshakePurpose.Probe, timeout,
                cancellationToken).ConfigureAwait(false);
            await opened.Transport.DisposeAsync().ConfigureAwait(false);
            return opened.Outcome.Remote;
        }
        finally
        {
            _activity.Exit();
        }
    }

    /// <summary>Whether this node's own link to the peer is open. For a client node, a link to a relay is enough.</summary>
    public bool IsConnected(string nodeId) =>
        _links.TryGetValue(nodeId, out PeerLink? link) ? link.Connection is not null : Clients.MayReach(nodeId);

    /// <summary>Whether the latest attempt to connect to the peer failed. Until an attempt succeeds, requests fail at once.</summary>
    public bool IsDown(string nodeId) => _links.TryGetValue(nodeId, out PeerLink? link) && link.IsDown;

    /// <summary>Whether the link to a peer is open, and not on probation (<see cref="LinkProbation"/>).</summary>
    public bool IsSound(string nodeId) => _links.TryGetValue(nodeId, out PeerLink? link) && link.Connection is not null
        && link.Counters.Probation.IsSound(Stopwatch.GetElapsedTime(0));

    /// <summary>
    /// The <see cref="System.Diagnostics.Stopwatch.GetTimestamp"/> of the last valid frame from the peer on any connection. Returns 0 if
    /// there was none since its address was set, or the peer is unknown.
    /// </summary>
    public long LastHeard(string nodeId) =>
        _counters.TryGetValue(nodeId, out PeerCounters? counters) ? counters.LastHeard : Clients.LastHeard(nodeId);

    /// <summary>Returns the peer's hello from every open connection with it, in both directions.</summary>
    public IReadOnlyList<HandshakeHello> ConnectedHellos(string nodeId) => _connections.Hellos(nodeId);

    /// <summary>Whether a client node is connected whose build does not support a feature level.</summary>
    public bool HasClientBelow(int featureLevel) => _connections.HasClientBelow(featureLevel);

    /// <summary>Returns the counters of the link to a peer, or null if its address is not set.</summary>
    public PeerLinkStatistics? GetStatistics(string nodeId)
    {
        if (!_links.TryGetValue(nodeId, out PeerLink? link))
            return null;
        PeerConnection? connection = link.Connection;
        return link.Counters.ToStatistics(connection?.RequestsPending ?? 0, connection?.QueuedBytes ?? 0);
    }

    /// <summary>
    /// Simulates kill -9: sends no goodbyes, fails all pending requests and frees the address. The network must still be disposed.
    /// </summary>
    public void Kill() => Stop(new CloseCause(RefusalCode.Closing, $"{NodeId} was killed.", CloseKind.Killed));

    public ValueTask DisposeAsync()
    {
        lock (_gate)
            _disposing ??= DisposeOnceAsync();
        return new ValueTask(_disposing);
    }

    /// <summary>Whether the network has been disposed or killed.</summary>
    internal bool IsStopping => Volatile.Read(ref _isStopping);

    /// <summary>Starts a connection after its handshake. The caller must pass it to <see cref="Forget"/> when it has ended.</summary>
    internal PeerConnection Adopt(EstablishedConnection opened, LinkDirection direction, PeerCounters counters)
    {
        HandshakeHello remote = opened.Outcome.Remote;
        Func<PeerLink?>? ownLink = direction == LinkDirection.Incoming && remote.Purpose == HandshakePurpose.Link
            ? () => _links.GetValueOrDefault(remote.NodeId)
            : null;
        PeerConnection connection = new(opened.Transport, opened.Outcome, direction, Options, _handlers, counters, ownLink);
        _connections.Start(connection);
        ReviewTicks();
        return connection;
    }

    /// <summary>Stops tracking an ended connection, and reports the cause if it was a protocol violation.</summary>
    internal void Forget(PeerConnection connection)
    {
        _connections.Remove(connection);
        ReviewTicks();
        CloseCause cause = connection.Cause!;
        if (cause.Code is RefusalCode.None or RefusalCode.Closing or RefusalCode.Silent)
            return;
        RefusedBy by = cause.Kind == CloseKind.ByPeer ? RefusedBy.Peer : RefusedBy.ThisNode;
        string message = $"The {connection} was closed by {(by == RefusedBy.Peer ? "the peer" : NodeId)} ({cause.Code}): {cause.Text}";
        string remote = connection.Remote.NodeId;
        ReportRefusal(new PeerRefusal(
            remote, connection.RemoteEndPoint, new PeerRefusedException(cause.Code, by, cause.Text, message, remote)));
    }

    internal void RaiseStateChanged(string nodeId, bool isConnected)
    {
        try
        {
            PeerStateChanged?.Invoke(nodeId, isConnected);
        }
        catch (Exception error)
        {
            // A failing event handler must not break the link.
            NetworkLog.EventFailed(Options.Logger, NodeId, error);
        }
    }

    private PeerCounters CountersOf(string nodeId) => _counters.GetOrAdd(nodeId, static _ => new PeerCounters());

    internal long Deadline(TimeSpan timeout)
    {
        double ticks = Math.Min(timeout.TotalSeconds, s_timeoutMax.TotalSeconds) * Options.TimeProvider.TimestampFrequency;
        return Options.TimeProvider.GetTimestamp() + (long)ticks;
    }

    private Exception? Refusal(PeerBuffer payload, TimeSpan timeout)
    {
        if (timeout <= TimeSpan.Zero)
            return new ArgumentOutOfRangeException(nameof(timeout), timeout, "A request's timeout must be positive.");
        int limit = Options.MessageBytesMax;
        if (payload.Length <= limit)
            return null;
        string message = $"A message of {payload.Length:N0} bytes is over the limit of {limit:N0} of a peer link. It was not sent.";
        return new LimitExceededException(nameof(PeerNetworkOptions.MessageBytesMax), limit, payload.Length, message);
    }

    private async ValueTask<EstablishedConnection> DialOnceAsync(
        EndPoint endPoint, HandshakePurpose purpose, TimeSpan timeout, CancellationToken cancellationToken)
    {
        using CancellationTokenSource time = new(timeout < s_timeoutMax ? timeout : s_timeoutMax, Options.TimeProvider);
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(time.Token, cancellationToken);
        try
        {
            EstablishedConnection opened = await Dialer.DialAsync(endPoint, expectedNodeId: "", purpose, limit.Token).ConfigureAwait(false);
            ForgetFailure(endPoint);
            return opened;
        }
        catch (PeerRefusedException error)
        {
            KeepFailure(endPoint, error);
            throw new PeerUnavailableException(PeerFailure.Refused, mayHaveLeft: false, error.Message, error);
        }
        catch (IOException error)
        {
            KeepFailure(endPoint, error);
            throw new PeerUnavailableException(
                PeerFailure.NotConnected, mayHaveLeft: false, $"No connection to {endPoint}: {error.Message}", error);
        }
        catch (OperationCanceledException error) when (!cancellationToken.IsCancellationRequested)
        {
            PeerFailure failure = _stop.IsCancellationRequested ? PeerFailure.Stopped : PeerFailure.TimedOut;
            string message = $"No connection to {endPoint} within {timeout.TotalMilliseconds:N0} ms, or {NodeId} is closing.";
            PeerUnavailableException silence = new(failure, mayHaveLeft: false, message, error);
            if (failure == PeerFailure.TimedOut)
                KeepFailure(endPoint, new IOException($"{endPoint} gave no answer within {timeout.TotalMilliseconds:N0} ms.", error));
            throw silence;
        }
        catch (OperationCanceledException)
        {
            throw new OperationCanceledException(cancellationToken);
        }
    }

    private async Task ForgetWhenEndedAsync(PeerConnection connection)
    {
        await connection.Completion.ConfigureAwait(false);
        Forget(connection);
        _activity.Exit();
    }

    private void StopLink(PeerLink link)
    {
        _activity.Enter();
        link.Stop();
        ForgetFailure(link.EndPoint);
        if (OtherAddressOf(link.NodeId) is { } other)
            ForgetFailure(other);
        link.Connection?.Close(Removed);

        // The caller does not wait for the link's loop; the activity count does.
        _ = CountAsync(link.Ended);
    }

    private async Task CountAsync(Task stopped)
    {
        await stopped.ConfigureAwait(false);
        _activity.Exit();
    }

    private void ReviewTicks() => _ticker.Review(
        () => Volatile.Read(ref _isStarted) && !IsStopping && _connections.Any ? Options.HeartbeatInterval : TimeSpan.Zero);

    private void Tick(TimeSpan passed, TimeSpan late)
    {
        try
        {
            Options.NoteLateness(late);
            _connections.Tick(passed, Options.SilenceAlarm + Options.BusySlack(),
                pingTicksMax: (int)(Options.SilenceAlarm / Options.HeartbeatInterval / 3));
        }
        catch (Exception error)
        {
            // An exception on a timer's thread would end the host's process. The next tick tries again.
            NetworkLog.EventFailed(Options.Logger, NodeId, error);
        }
    }

    private void Stop(CloseCause cause)
    {
        PeerLink[] links;
        lock (_gate)
        {
            Volatile.Write(ref _isStopping, true);
            links = [.. _links.Values];
        }

        // Stop new connections first. Then close the open ones with the real cause, before stopping the links, which would close them with
        // a vaguer one.
        _listener?.Dispose();
        _ticker.Dispose();
        _stop.Cancel();
        _connections.CloseAll(cause);
        foreach (PeerLink link in links)
            StopLink(link);
    }

    private async Task WhenEndedAsync()
    {
        // Wait for the listener first, because it can start more of the counted activities.
        await _accepting.ConfigureAwait(false);
        await _activity.WhenIdle().ConfigureAwait(false);
        await _handlers.Running.WhenIdle().ConfigureAwait(false);
    }

    private async Task DisposeOnceAsync()
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        Stop(new CloseCause(RefusalCode.Closing, $"{NodeId} closes.", CloseKind.Stopped));
        try
        {
            // In real time: a frozen test clock must not hold up a dispose.
            await WhenEndedAsync().WaitAsync(Options.CloseTimeout, TimeProvider.System, CancellationToken.None).ConfigureAwait(false);
        }
        catch (TimeoutException)
        {
            NetworkLog.CloseCutShort(Options.Logger, NodeId, Options.CloseTimeout);
        }
    }
}
