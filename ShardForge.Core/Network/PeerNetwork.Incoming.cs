using System.Net;
using ShardForge.Common;

namespace ShardForge.Network;

/// <summary><content>Accepts or refuses incoming connections.</content></summary>
internal sealed partial class PeerNetwork
{
    private static readonly TimeSpan s_acceptRetryDelay = TimeSpan.FromMilliseconds(20);

    private Task _accepting = Task.CompletedTask;
    private int _handshakes;

    /// <summary>Whether an incoming connection is still in its handshake.</summary>
    public bool IsShakingHands => Volatile.Read(ref _handshakes) > 0;

    /// <summary>Waits until every handshake that is in progress now, in either direction, has ended or timed out.</summary>
    public async Task WaitForHandshakesAsync(CancellationToken cancellationToken)
    {
        TimeSpan look = TimeSpan.FromMilliseconds(20);
        for (TimeSpan waited = default; (IsShakingHands || Dialer.IsShakingHands) && waited <= Options.ConnectTimeout; waited += look)
            await Task.Delay(look, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Serves a connection that has not come through the listener, until it ends. The task never fails.</summary>
    public Task ServeLocalAsync(ITransportConnection accepted)
    {
        _activity.Enter();
        return ServeAsync(accepted);
    }

    private async Task AcceptAsync(ITransportListener listener)
    {
        while (!_stop.IsCancellationRequested)
        {
            try
            {
                if (await listener.AcceptAsync(_stop.Token).ConfigureAwait(false) is not ITransportConnection accepted)
                    return;
                _activity.Enter();

                // Not awaited: the task never fails, and the activity count waits for it.
                _ = ServeAsync(accepted);
            }
            catch (OperationCanceledException)
            {
                return;
            }
            catch (OutOfMemoryException)
            {
                FullHeap.Pause();
            }
            catch (Exception error)
            {
                // The process has most likely run out of file descriptors. Keep listening, since some may be freed.
                NetworkLog.AcceptFailed(Options.Logger, NodeId, error.Message);
                await Task.Delay(s_acceptRetryDelay, TimeProvider.System, _stop.Token)
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }

    private async Task ServeAsync(ITransportConnection accepted)
    {
        EndPoint? address = accepted.Remote;
        try
        {
            // An unauthenticated client costs one handshake slot, a bounded read and a bounded time. Without a free slot it is dropped.
            if (await ShakeAsync(accepted).ConfigureAwait(false) is not EstablishedConnection opened)
                return;
            if (opened.Outcome.Remote.Purpose == HandshakePurpose.Probe)
            {
                await opened.Transport.DisposeAsync().ConfigureAwait(false);
                return;
            }

            if (opened.Outcome.Remote.Purpose == HandshakePurpose.Admin)
            {
                await using (opened.Transport.ConfigureAwait(false))
                    await (ServeAdministrator?.Invoke(opened.Transport) ?? Task.CompletedTask).ConfigureAwait(false);
                return;
            }

            HandshakeHello remote = opened.Outcome.Remote;
            bool isLink = remote is { Purpose: HandshakePurpose.Link, Role: PeerRole.Peer };
            PeerCounters counters = isLink ? CountersOf(remote.NodeId) : new PeerCounters();
            PeerConnection connection = Adopt(opened, LinkDirection.Incoming, counters);
            if (connection.IsTwoWay)
                Clients.Add(connection, counters);
            if (_links.TryGetValue(remote.NodeId, out PeerLink? link))
            {
                // Adopt the peer's advertised address. If it has moved, the cluster may be unable to record that until this node reaches
                // it.
                if (isLink && remote.AdvertisedEndPoint is { } present)
                    SetAddress(remote.NodeId, present);
                link.TryNow();
            }

            if (isLink)
                counters.LinkedBack(isOpen: true);
            await connection.Completion.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            Forget(connection);
            if (!isLink)
                return;

            // Order matters: new requests stop allowing replies over the peer's link, and then the earlier requests are failed.
            counters.LinkedBack(isOpen: false);
            _links.GetValueOrDefault(remote.NodeId)?.Connection?.FailUnanswered();
        }
        catch (Exception error)
        {
            NetworkLog.AcceptFailed(Options.Logger, NodeId, $"{address}: {error.Message}");
        }
        finally
        {
            _activity.Exit();
        }
    }

    /// <summary>
    /// Runs the handshake of an accepted connection. Returns null, and closes the connection, if it fails, is refused or exceeds a limit.
    /// </summary>
    private async ValueTask<EstablishedConnection?> ShakeAsync(ITransportConnection accepted)
    {
        try
        {
            bool hasPlace = Interlocked.Increment(ref _handshakes) <= Options.HandshakesMax;
            if (hasPlace && _connections.Count(LinkDirection.Incoming) < Options.IncomingConnectionsMax)
                return await Dialer.AcceptAsync(accepted).ConfigureAwait(false);
            accepted.Abort();
            await accepted.DisposeAsync().ConfigureAwait(false);
            return null;
        }
        catch (PeerRefusedException error)
        {
            if (error is { RefusedBy: RefusedBy.ThisNode, Code: RefusalCode.NotTrusted or RefusalCode.NotAllowed })
            {
                AuditActor peer = new(accepted.Remote?.ToString() ?? "") { Login = error.NodeId ?? "" };
                Options.Audit.Refuse(AuditLog.Peer, AuditLog.Refused, peer, () => error.Text);
            }

            ReportRefusal(new PeerRefusal(error.NodeId, accepted.Remote, error));
            return null;
        }
        catch (Exception error) when (error is IOException or OperationCanceledException)
        {
            return null;                                                         // the peer left, or this node is stopping
        }
        finally
        {
            Interlocked.Decrement(ref _handshakes);
        }
    }
}
