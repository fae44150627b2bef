using System.Buffers.Binary;
using System.Net;
using ShardForge.Common;

namespace ShardForge.Network;

/// <summary>Establishes peer connections: connects or accepts, sets up TLS and runs the handshake, all with timeouts.</summary>
internal sealed class PeerDialer(PeerNetworkOptions options, CancellationToken stopping)
{
    private readonly Lock _gate = new();
    private readonly Random _random = new(options.Seed);
    private int _hellosUnderWay;

    /// <summary>Whether a connection that this node has dialled is in its handshake.</summary>
    public bool IsShakingHands => Volatile.Read(ref _hellosUnderWay) > 0;

    /// <summary>Opens a connection, which the caller owns.</summary>
    /// <exception cref="PeerRefusedException">One side refused the other.</exception>
    /// <exception cref="IOException">The address is unreachable, or a step timed out.</exception>
    /// <exception cref="OperationCanceledException">The token was cancelled, or the network is stopping.</exception>
    public ValueTask<EstablishedConnection> DialAsync(
        EndPoint endPoint, string expectedNodeId, HandshakePurpose purpose, CancellationToken cancellationToken)
    {
        LinkProtection best = options.Security is not null ? LinkProtection.Certificates
            : options.HasSecretTls ? LinkProtection.Secret : LinkProtection.None;
        return ConnectAsync(endPoint, expectedNodeId, purpose, new Offer(best, options.Secret is null ? null : 0), cancellationToken);
    }

    private async ValueTask<EstablishedConnection> ConnectAsync(
        EndPoint endPoint, string expectedNodeId, HandshakePurpose purpose, Offer offer, CancellationToken cancellationToken)
    {
        using CancellationTokenSource time = new(options.ConnectTimeout, options.TimeProvider);
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(time.Token, stopping, cancellationToken);
        ITransportConnection? connection = null;
        try
        {
            connection = await options.Transport.ConnectAsync(endPoint, limit.Token).ConfigureAwait(false);
            time.CancelAfter(options.ConnectTimeout);
            if (offer.Protection == LinkProtection.Secret && connection.IsPrivate)
                offer = offer with { Protection = LinkProtection.None };
            connection = await SecureAsync(connection, LinkDirection.Outgoing, offer.Protection, limit.Token).ConfigureAwait(false);
            HandshakeOutcome outcome = await ShakeHandsAsync(connection, expectedNodeId, purpose, offer.Secret, limit.Token)
                .ConfigureAwait(false);
            HandshakeHello remote = WildcardAddress.Replace(outcome.Remote, endPoint, isDialled: true);
            return new EstablishedConnection(connection, outcome with { Remote = remote });
        }
        catch (Exception error) when (NextOffer(offer, error) is { } next)
        {
            await EndAsync(connection).ConfigureAwait(false);
            return await ConnectAsync(endPoint, expectedNodeId, purpose, next, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            string step = connection is null ? "accept a connection" : "finish its handshake";
            await EndAsync(connection).ConfigureAwait(false);
            throw Translate(error, endPoint, step, cancellationToken) ?? error;
        }
        finally
        {
            await ThreadPoolYield.OffLoop();        // the caller may be the application's call that opens the node
        }
    }

    /// <summary>Returns what else to try with a peer whose settings are a step behind or ahead, or null if nothing is left.</summary>
    private Offer? NextOffer(Offer offer, Exception error)
    {
        if (error is PeerWithoutTlsException)
            return offer.Protection == LinkProtection.Certificates ? offer with { Protection = LinkProtection.Secret } : null;
        if (error is not PeerRefusedException { Code: RefusalCode.NotTrusted } || offer.Secret is not { } tried)
            return null;
        return tried + 1 < options.Secret!.Count ? offer with { Secret = tried + 1 }
            : options.Secret.IsOptional && offer.Protection != LinkProtection.Secret ? offer with { Secret = null } : null;
    }

    private async ValueTask<HandshakeOutcome> ShakeHandsAsync(
        ITransportConnection connection, string expectedNodeId, HandshakePurpose purpose, int? secret, CancellationToken cancellationToken)
    {
        Interlocked.Increment(ref _hellosUnderWay);
        try
        {
            // A single call may ask a node for its cluster, so it names none, and the caller compares the ids.
            HandshakeHello hello = options.LocalHello();
            HandshakeSide local = Side(hello with
            {
                ClusterId = purpose == HandshakePurpose.Call ? Guid.Empty : hello.ClusterId,
                Purpose = purpose,
                Role = options.IsClient ? PeerRole.Client : hello.Role,
            });
            if (secret is not null)
                await Handshake.ProveAsync(connection, local, secret.Value, cancellationToken).ConfigureAwait(false);
            return await Handshake.DialAsync(connection, local, expectedNodeId, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            Interlocked.Decrement(ref _hellosUnderWay);
        }
    }

    /// <summary>
    /// Sets up an accepted connection, with the same errors as <see cref="DialAsync"/>. Closes the connection on failure.
    /// </summary>
    public async ValueTask<EstablishedConnection> AcceptAsync(ITransportConnection connection)
    {
        using CancellationTokenSource time = new(options.ConnectTimeout, options.TimeProvider);
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(time.Token, stopping);
        try
        {
            LinkProtection protection = await ChooseProtectionAsync(connection, limit.Token).ConfigureAwait(false);
            connection = await SecureAsync(connection, LinkDirection.Incoming, protection, limit.Token).ConfigureAwait(false);
            HandshakeOutcome outcome = await Handshake.AcceptAsync(
                connection, Side(options.LocalHello()), limit.Token).ConfigureAwait(false);
            HandshakeHello remote = WildcardAddress.Replace(outcome.Remote, connection.Remote, isDialled: false);
            return new EstablishedConnection(connection, outcome with { Remote = remote });
        }
        catch (Exception error)
        {
            await EndAsync(connection).ConfigureAwait(false);
            throw Translate(error, connection.Remote, "finish its handshake", CancellationToken.None) ?? error;
        }
    }

    /// <summary>
    /// Returns the delay before the next attempt: capped exponential backoff, with jitter between 50% and 100% so that nodes do not retry
    /// in step.
    /// </summary>
    public TimeSpan ReconnectDelay(int failures)
    {
        if (failures == 0)
            return TimeSpan.Zero;
        double doubled = options.ReconnectDelayMin.TotalMilliseconds * Math.Pow(2, Math.Min(failures - 1, 30));
        double most = Math.Min(doubled, options.ReconnectDelayMax.TotalMilliseconds);
        lock (_gate)
            return TimeSpan.FromMilliseconds(most * (0.5 + (_random.NextDouble() / 2)));
    }

    private static async ValueTask EndAsync(ITransportConnection? connection)
    {
        if (connection is null)
            return;
        connection.Abort();
        await connection.DisposeAsync().ConfigureAwait(false);
    }

    /// <summary>Returns the protection that an accepted connection asks for, or refuses it.</summary>
    private async ValueTask<LinkProtection> ChooseProtectionAsync(ITransportConnection connection, CancellationToken cancellationToken)
    {
        if (!options.HasSecretTls)
            return options.Security is null ? LinkProtection.None : LinkProtection.Certificates;
        LinkProtection asked = await SecretTls.PeekAsync(connection.Input, cancellationToken).ConfigureAwait(false);
        string? refusal = asked switch
        {
            LinkProtection.Certificates when options.Security is null => "One of the two nodes has PeerTls, and the other has none.",
            LinkProtection.None when !connection.IsPrivate =>
                "This cluster accepts no plain link. Run version 0.7 or later, with the cluster's ClusterSecret.",
            _ => null,
        };
        return refusal is null ? asked : throw await RefuseAsync(connection, refusal, cancellationToken).ConfigureAwait(false);
    }

    private ValueTask<ITransportConnection> SecureAsync(
        ITransportConnection connection, LinkDirection direction, LinkProtection protection, CancellationToken cancellationToken) =>
        protection switch
        {
            LinkProtection.Certificates => options.Security!.SecureAsync(
                connection, direction, (open, reason) => RefuseAsync(open, reason, cancellationToken), cancellationToken),
            LinkProtection.Secret => SecretTls.SecureAsync(connection, direction, cancellationToken),
            _ => ValueTask.FromResult(connection),
        };

    private ValueTask<PeerRefusedException> RefuseAsync(ITransportConnection open, string reason, CancellationToken cancellationToken) =>
        Handshake.RefuseAsync(open, Side(options.LocalHello()), nodeId: null, RefusalCode.NotTrusted, reason, cancellationToken);

    private HandshakeSide Side(HandshakeHello hello) =>
        new(hello, options.Protocol, options.FrameBytesMax, NextNonce(hello), options.Policy) { Secret = options.Secret };

    private ulong NextNonce(HandshakeHello hello)
    {
        // The seeded source repeats its numbers after every restart. Mixing in the instance id and open counter makes the nonce unique to
        // this run.
        Span<byte> instance = stackalloc byte[16];
        hello.InstanceId.TryWriteBytes(instance, bigEndian: true, out _);
        ulong own = BinaryPrimitives.ReadUInt64LittleEndian(instance[8..]) ^ (hello.OpenCounter * 0x9E37_79B9_7F4A_7C15);
        lock (_gate)
            return own ^ (ulong)_random.NextInt64(long.MinValue, long.MaxValue);
    }

    /// <summary>
    /// Converts this class's own timeout, or a disposed transport, into an I/O error. Returns null to keep the original error.
    /// </summary>
    private IOException? Translate(Exception error, EndPoint? endPoint, string step, CancellationToken callerToken) => error switch
    {
        OperationCanceledException when !callerToken.IsCancellationRequested && !stopping.IsCancellationRequested =>
            new IOException($"{endPoint} did not {step} within {options.ConnectTimeout.TotalMilliseconds:N0} ms.", error),
        ObjectDisposedException => new IOException($"The connection with {endPoint} broke.", error),
        _ => null,
    };

    /// <summary>How one attempt to connect authenticates: its kind of TLS, and the index of the secret that it proves.</summary>
    private readonly record struct Offer(LinkProtection Protection, int? Secret);
}

/// <summary>A connection that has completed its handshake, with the negotiated parameters.</summary>
internal readonly record struct EstablishedConnection(ITransportConnection Transport, HandshakeOutcome Outcome);
