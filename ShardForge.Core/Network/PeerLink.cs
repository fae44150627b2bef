using System.Diagnostics.CodeAnalysis;
using System.Net;
using ShardForge.Common;

namespace ShardForge.Network;

/// <summary>
/// Maintains this node's outgoing connection to one peer: connects, detects loss and reconnects, sometimes trying an alternative address.
/// </summary>
/// <remarks>
/// <code>
/// Opening ──→ Open ──→ Opening            a request waits for the first attempt after a start or a loss,
///    ↓         ↑                          within its own time limit
///   Down ──────┘                          after a failure or a silence requests fail at once, until an attempt succeeds
/// </code>
/// One loop drives the link; the other members are thread-safe. <c>_gate</c> guards the state, and nothing is completed or called under it.
/// </remarks>
[SuppressMessage(
    "Design", "CA1001", Justification = "Stopped by its token source, which holds nothing else; its loop may look at it until the end.")]
internal sealed class PeerLink
{
    /// <summary>
    /// One attempt in this many goes to the alternative address. Keep it rare, because a stale address can hang for the whole connect
    /// timeout.
    /// </summary>
    private const int OtherAddressTurn = 3;

    private readonly Lock _gate = new();
    private readonly PeerNetwork _network;
    private readonly CancellationTokenSource _stop = new();
    private TaskCompletionSource<PeerConnection>? _opening = NewOpening();
    private TaskCompletionSource? _delay;
    private PeerConnection? _connection;
    private readonly EndPoint _told;
    private EndPoint _endPoint;
    private Exception? _lastError;
    private Task _loop = Task.CompletedTask;

    public PeerLink(PeerNetwork network, string nodeId, EndPoint endPoint, PeerCounters counters)
    {
        _network = network;
        NodeId = nodeId;
        _told = _endPoint = endPoint;
        Counters = counters;
    }

    public string NodeId { get; }

    /// <summary>The address that is connected or currently being tried.</summary>
    public EndPoint EndPoint => Volatile.Read(ref _endPoint);

    public PeerCounters Counters { get; }

    /// <summary>The open connection; null while there is none.</summary>
    public PeerConnection? Connection => Volatile.Read(ref _connection) is { IsClosed: false } open ? open : null;

    /// <summary>Whether the latest attempt to connect has failed, or the latest connection fell silent.</summary>
    public bool IsDown
    {
        get
        {
            lock (_gate)
                return _opening is null && Connection is null;
        }
    }

    /// <summary>
    /// Whether setting this address would change nothing: the link is trying it, or was created with it and is connected.
    /// </summary>
    public bool IsFor(EndPoint endPoint) => EndPoint.Equals(endPoint) || (Connection is not null && _told.Equals(endPoint));

    public void Start()
    {
        using AsyncFlowControl? flow = ExecutionContext.IsFlowSuppressed() ? null : ExecutionContext.SuppressFlow();
        _loop = RunAsync();
    }

    /// <summary>Completes when the loop has ended; never fails.</summary>
    public Task Ended => _loop;

    /// <summary>Stops reconnecting. The network closes the open connection.</summary>
    public void Stop() => _stop.Cancel();

    /// <summary>Skips the rest of the reconnect delay, because the peer has shown signs of life.</summary>
    public void TryNow()
    {
        TaskCompletionSource? delay;
        lock (_gate)
            delay = _delay;
        delay?.TrySetResult();
    }

    /// <inheritdoc cref="PeerNetwork.SendAsync(string, PeerService, PeerBuffer, PeerPriority, TimeSpan, CancellationToken)"/>
    public ValueTask<PeerBuffer> CallAsync(
        PeerService service, PeerBuffer payload, PeerPriority priority, long deadline, CancellationToken cancellationToken)
    {
        if (Connection is PeerConnection connection)
            return connection.CallAsync(service, payload, priority, deadline, cancellationToken);

        TaskCompletionSource<PeerConnection>? opening;
        Exception? lastError;
        PeerConnection? opened;
        lock (_gate)
        {
            // Check again under the lock: the link may have just opened, and then there is no attempt to wait for.
            opened = Connection;
            opening = _opening;
            lastError = _lastError;
        }

        if (opened is not null)
            return opened.CallAsync(service, payload, priority, deadline, cancellationToken);
        if (opening is not null)
            return CallWhenOpenAsync(opening.Task, service, payload, priority, deadline, cancellationToken);
        payload.Dispose();
        return ValueTask.FromException<PeerBuffer>(DownError(lastError));
    }

    private static TaskCompletionSource<PeerConnection> NewOpening() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    private async ValueTask<PeerBuffer> CallWhenOpenAsync(
        Task<PeerConnection> opening, PeerService service, PeerBuffer payload, PeerPriority priority, long deadline,
        CancellationToken cancellationToken)
    {
        PeerConnection connection;
        try
        {
            TimeProvider time = _network.Options.TimeProvider;
            TimeSpan left = time.GetElapsedTime(time.GetTimestamp(), deadline);
            connection = await opening.WaitAsync(left > TimeSpan.Zero ? left : TimeSpan.Zero, time,
                cancellationToken).ConfigureAwait(false);
        }
        catch (TimeoutException error)
        {
            payload.Dispose();
            string message = $"The link to {NodeId} ({EndPoint}) did not open within the time limit. The request was not sent.";
            throw new PeerUnavailableException(PeerFailure.TimedOut, mayHaveLeft: false, message, error);
        }
        catch (Exception)
        {
            payload.Dispose();
            throw;
        }

        return await connection.CallAsync(service, payload, priority, deadline, cancellationToken).ConfigureAwait(false);
    }

    private PeerUnavailableException DownError(Exception? cause)
    {
        PeerFailure failure = cause switch
        {
            _ when _network.IsStopping => PeerFailure.Stopped,
            PeerRefusedException => PeerFailure.Refused,
            _ => PeerFailure.NotConnected,
        };
        string message = $"No link to {NodeId} ({EndPoint}): {cause?.Message ?? "it is closed."} The request was not sent.";
        return new PeerUnavailableException(failure, mayHaveLeft: false, message, cause);
    }

    private async Task RunAsync()
    {
        int failures = 0;
        while (!_stop.IsCancellationRequested)
        {
            try
            {
                failures = await DialAsync(failures).ConfigureAwait(false);
            }
            catch (OutOfMemoryException)
            {
                FullHeap.Pause();
            }
        }

        Fail(new OperationCanceledException("The link was removed."));
    }

    /// <summary>Opens the link and keeps it until it closes, and then pauses. Returns the new count of consecutive failures.</summary>
    private async Task<int> DialAsync(int failures)
    {
        try
        {
            EstablishedConnection opened = await _network.Dialer.DialAsync(
                EndPoint, NodeId, HandshakePurpose.Link, _stop.Token).ConfigureAwait(false);
            failures = await KeepAsync(opened, failures).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            // Any exception from the transport or the policy only fails this attempt and its waiters.
            if (!_stop.IsCancellationRequested)
                ReportFailure(error, failures++);
            Fail(error);
            Volatile.Write(ref _endPoint, failures % OtherAddressTurn == 0 ? _network.OtherAddressOf(NodeId) ?? _told : _told);
        }

        await DelayAsync(_network.Dialer.ReconnectDelay(failures)).ConfigureAwait(false);
        return failures;
    }

    /// <returns>The new count of consecutive failures. A connection that closed soon after opening counts as a failure.</returns>
    private async Task<int> KeepAsync(EstablishedConnection opened, int failures)
    {
        TimeProvider time = _network.Options.TimeProvider;
        long openedAt = time.GetTimestamp();
        PeerConnection connection = _network.Adopt(opened, LinkDirection.Outgoing, Counters);
        Counters.Connected();
        _network.ForgetFailure(EndPoint);
        _network.ForgetFailure(_told);
        TaskCompletionSource<PeerConnection>? opening;
        lock (_gate)
        {
            (opening, _opening) = (_opening, null);
            Volatile.Write(ref _connection, connection);
            _lastError = null;
        }

        opening?.TrySetResult(connection);
        NetworkLog.LinkOpened(_network.Options.Logger, _network.NodeId, NodeId, EndPoint.ToString() ?? "");
        _network.RaiseStateChanged(NodeId, isConnected: true);

        // The network closes the connection of a removed link, but misses one that was still being opened.
        if (_stop.IsCancellationRequested)
            connection.Close(PeerNetwork.Removed);
        await connection.Completion.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _network.Forget(connection);
        bool lasted = time.GetElapsedTime(openedAt) >= _network.Options.ReconnectDelayMax;
        lock (_gate)
        {
            Volatile.Write(ref _connection, null);

            // A stopped process still accepts connections, so its handshake would keep requests waiting for the whole connect timeout.
            if (connection.Cause is { Code: RefusalCode.Silent } silence)
                _lastError = new IOException(silence.Text);
            else
                _opening = NewOpening();
        }

        NetworkLog.LinkLost(_network.Options.Logger, _network.NodeId, NodeId, connection.Cause!.Text);
        _network.RaiseStateChanged(NodeId, isConnected: false);
        return lasted ? 0 : failures + 1;
    }

    private void Fail(Exception error)
    {
        TaskCompletionSource<PeerConnection>? opening;
        lock (_gate)
        {
            (opening, _opening) = (_opening, null);
            _lastError = error;
        }

        if (opening?.TrySetException(DownError(error)) == true)
        {
            // Usually nobody awaits the task, so mark its exception as observed.
            _ = opening.Task.Exception;
        }
    }

    private void ReportFailure(Exception error, int failuresBefore)
    {
        _network.KeepFailure(EndPoint, error);
        if (error is PeerRefusedException refused)
            _network.ReportRefusal(new PeerRefusal(refused.NodeId ?? NodeId, EndPoint, refused));
        else if (failuresBefore == 0)
            NetworkLog.LinkDown(_network.Options.Logger, _network.NodeId, NodeId, EndPoint.ToString() ?? "", error.Message);
    }

    private async Task DelayAsync(TimeSpan delay)
    {
        if (delay == TimeSpan.Zero || _stop.IsCancellationRequested)
            return;
        TaskCompletionSource called = new(TaskCreationOptions.RunContinuationsAsynchronously);
        using CancellationTokenSource ended = CancellationTokenSource.CreateLinkedTokenSource(_stop.Token);
        lock (_gate)
            _delay = called;
        await Task.WhenAny(called.Task, Task.Delay(delay, _network.Options.TimeProvider, ended.Token)).ConfigureAwait(false);
        await ended.CancelAsync().ConfigureAwait(false);
        lock (_gate)
            _delay = null;
    }
}
