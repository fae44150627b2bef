using System.Buffers;
using System.IO.Pipelines;

namespace ShardForge.Network;

/// <summary>Runs the handshake (<see cref="HandshakeFormat"/>) on a new connection.</summary>
/// <remarks>
/// The caller sets the timeout through its token, and closes the connection after an error. Bytes that follow the handshake stay in the
/// input.
/// </remarks>
internal static class Handshake
{
    /// <summary>How long the refusing side waits, in real time, for the peer to read the refusal and close.</summary>
    private static readonly TimeSpan s_refusalTimeout = TimeSpan.FromMilliseconds(250);

    private const int DrainBytesMax = 64 * 1024;
    private const string NoSecret = "One of the two nodes has a ClusterSecret, and the other has none.";
    private const string OtherSecret = "The two nodes have different values of ClusterSecret.";

    /// <summary>Runs the handshake on the side that connected.</summary>
    /// <exception cref="PeerRefusedException">One side refused the other, which has been told why.</exception>
    /// <exception cref="IOException">The connection broke.</exception>
    public static async ValueTask<HandshakeOutcome> DialAsync(
        ITransportConnection connection, HandshakeSide local, string expectedNodeId, CancellationToken cancellationToken)
    {
        HelloParameters parameters = new(local.Nonce, local.FrameBytesMax, expectedNodeId);
        HandshakeFormat.WriteHello(connection.Output, local.Protocol, parameters, local.Hello);
        await FlushAsync(connection, cancellationToken).ConfigureAwait(false);
        HandshakeMessage answer = await ReadAsync(connection, local, HandshakeKind.Hello, nodeId: null,
            cancellationToken).ConfigureAwait(false);
        HandshakeHello remote = answer.Hello! with { Purpose = local.Hello.Purpose };
        if (expectedNodeId.Length > 0 && !string.Equals(remote.NodeId, expectedNodeId, StringComparison.Ordinal))
        {
            string text = $"{remote.NodeId} answers where {expectedNodeId} was expected.";
            throw await RefuseAsync(connection, local, remote.NodeId, RefusalCode.WrongNode, text, cancellationToken).ConfigureAwait(false);
        }

        await CheckAsync(connection, local, remote, LinkDirection.Outgoing, cancellationToken).ConfigureAwait(false);

        HandshakeFormat.WriteAccepted(connection.Output, local.Protocol);
        await FlushAsync(connection, cancellationToken).ConfigureAwait(false);
        return Agree(local, remote, answer, local.Nonce, answer.Parameters.Nonce, LinkDirection.Outgoing);
    }

    /// <summary>Runs the handshake on the side that accepted. Throws the same errors as <see cref="DialAsync"/>.</summary>
    public static async ValueTask<HandshakeOutcome> AcceptAsync(
        ITransportConnection connection, HandshakeSide local, CancellationToken cancellationToken)
    {
        HandshakeMessage hello = await ReadFirstHelloAsync(connection, local, cancellationToken).ConfigureAwait(false);
        HandshakeHello remote = hello.Hello!;
        if (remote.Purpose is < HandshakePurpose.Link or > HandshakePurpose.Admin)
        {
            string text = $"Purpose {(byte)remote.Purpose} is not known here.";
            throw await RefuseAsync(connection, local, remote.NodeId, RefusalCode.NotAllowed, text,
                cancellationToken).ConfigureAwait(false);
        }

        string expected = hello.Parameters.ExpectedNodeId;
        if (expected.Length > 0 && !string.Equals(expected, local.Hello.NodeId, StringComparison.Ordinal))
        {
            string text = $"This is {local.Hello.NodeId}, not {expected}.";
            throw await RefuseAsync(connection, local, remote.NodeId, RefusalCode.WrongNode, text, cancellationToken).ConfigureAwait(false);
        }

        await CheckAsync(connection, local, remote, LinkDirection.Incoming, cancellationToken).ConfigureAwait(false);

        HelloParameters parameters = new(local.Nonce, local.FrameBytesMax, remote.NodeId);
        HandshakeFormat.WriteHello(connection.Output, local.Protocol, parameters, local.Hello with { Purpose = remote.Purpose });
        await FlushAsync(connection, cancellationToken).ConfigureAwait(false);
        await ReadAsync(connection, local, HandshakeKind.Accepted, remote.NodeId, cancellationToken).ConfigureAwait(false);
        return Agree(local, remote, hello, hello.Parameters.Nonce, local.Nonce, LinkDirection.Incoming);
    }

    /// <summary>
    /// Runs the connecting side of the <see cref="ClusterSecret"/> authentication, which precedes <see cref="DialAsync"/>.
    /// </summary>
    public static async ValueTask ProveAsync(
        ITransportConnection connection, HandshakeSide local, int secret, CancellationToken cancellationToken)
    {
        byte[] own = ClusterSecret.CreateChallenge();
        byte[] challenges = [.. own, .. await ExchangeAsync(connection, local, HandshakeKind.Challenge, own, HandshakeKind.Challenge,
            cancellationToken).ConfigureAwait(false)];
        byte[] sent = local.Secret!.Prove(secret, LinkDirection.Outgoing, challenges, connection.ChannelBinding);
        byte[] proof = await ExchangeAsync(connection, local, HandshakeKind.Proof, sent, HandshakeKind.Proof, cancellationToken)
            .ConfigureAwait(false);
        if (local.Secret.FindProved(proof, LinkDirection.Incoming, challenges, connection.ChannelBinding) != secret)
            throw await DistrustAsync(connection, local, OtherSecret, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Reads the connecting side's hello, after authenticating it with the secret if that is required.</summary>
    private static async ValueTask<HandshakeMessage> ReadFirstHelloAsync(
        ITransportConnection connection, HandshakeSide local, CancellationToken cancellationToken)
    {
        HandshakeMessage first = await ReadUnprovenAsync(connection, local, HandshakeKind.None, cancellationToken).ConfigureAwait(false);

        // An administrator authenticates with a certificate instead.
        bool needsProof = connection.ChannelBinding is not null || local.Secret is { IsOptional: false };
        if (first.Hello is { } hello && (!needsProof || hello.Purpose == HandshakePurpose.Admin))
            return first;
        if (first.Hello is not null || local.Secret is not { } secret)
            throw await DistrustAsync(connection, local, NoSecret, cancellationToken).ConfigureAwait(false);
        byte[] own = ClusterSecret.CreateChallenge(), challenges = [.. first.Token!, .. own];
        byte[] proof = await ExchangeAsync(connection, local, HandshakeKind.Challenge, own, HandshakeKind.Proof, cancellationToken)
            .ConfigureAwait(false);
        if (secret.FindProved(proof, LinkDirection.Outgoing, challenges, connection.ChannelBinding) is not { } proved)
            throw await DistrustAsync(connection, local, OtherSecret, cancellationToken).ConfigureAwait(false);
        byte[] answer = secret.Prove(proved, LinkDirection.Incoming, challenges, connection.ChannelBinding);
        HandshakeFormat.WriteToken(connection.Output, local.Protocol, HandshakeKind.Proof, answer);
        await FlushAsync(connection, cancellationToken).ConfigureAwait(false);
        return await ReadAsync(connection, local, HandshakeKind.Hello, nodeId: null, cancellationToken).ConfigureAwait(false);
    }

    private static async ValueTask<byte[]> ExchangeAsync(ITransportConnection connection, HandshakeSide local, HandshakeKind sent,
        byte[] token, HandshakeKind expected, CancellationToken cancellationToken)
    {
        HandshakeFormat.WriteToken(connection.Output, local.Protocol, sent, token);
        await FlushAsync(connection, cancellationToken).ConfigureAwait(false);
        return (await ReadUnprovenAsync(connection, local, expected, cancellationToken).ConfigureAwait(false)).Token!;
    }

    /// <summary>
    /// Reads a message from a peer that is not authenticated yet. Its refusals, such as a claim that this node was removed, are reported
    /// only as a trust failure.
    /// </summary>
    private static async ValueTask<HandshakeMessage> ReadUnprovenAsync(
        ITransportConnection connection, HandshakeSide local, HandshakeKind expected, CancellationToken cancellationToken)
    {
        try
        {
            return await ReadAsync(connection, local, expected, nodeId: null, cancellationToken).ConfigureAwait(false);
        }
        catch (PeerRefusedException error)
            when (local.Secret is not null && error is { RefusedBy: RefusedBy.Peer, Code: not RefusalCode.NotTrusted })
        {
            throw new PeerRefusedException(RefusalCode.NotTrusted, RefusedBy.Peer, NoSecret, $"{NoSecret} {error.Message}", nodeId: null);
        }
    }

    private static ValueTask<PeerRefusedException> DistrustAsync(
        ITransportConnection connection, HandshakeSide local, string text, CancellationToken cancellationToken) =>
        RefuseAsync(connection, local, nodeId: null, RefusalCode.NotTrusted, text, cancellationToken);

    private static HandshakeOutcome Agree(
        HandshakeSide local, HandshakeHello remote, in HandshakeMessage hello, ulong dialledNonce, ulong acceptedNonce,
        LinkDirection direction)
    {
        bool agreed = local.Protocol.TryAgree(hello.Protocol, out ushort version);
        Invariant.Require(agreed && version <= byte.MaxValue);
        LinkDirection other = direction == LinkDirection.Outgoing ? LinkDirection.Incoming : LinkDirection.Outgoing;
        return new HandshakeOutcome(
            remote,
            (byte)version,
            FrameFormat.Seed(dialledNonce, acceptedNonce, direction),
            FrameFormat.Seed(dialledNonce, acceptedNonce, other),
            hello.Parameters.FrameBytesMax);
    }

    private static async ValueTask CheckAsync(
        ITransportConnection connection, HandshakeSide local, HandshakeHello remote, LinkDirection direction,
        CancellationToken cancellationToken)
    {
        HandshakeVerdict verdict = remote switch
        {
            { Role: not (PeerRole.Peer or PeerRole.Client) } =>
                HandshakeVerdict.Refuse(RefusalCode.NotAllowed, $"Role {(byte)remote.Role} is not known here."),
            { Purpose: HandshakePurpose.Admin } when direction == LinkDirection.Incoming => connection.IsAdministrator
                ? HandshakeVerdict.Accept
                : HandshakeVerdict.Refuse(RefusalCode.NotAllowed,
                    "Administrators come with PeerTls and a certificate that this node has among its PeerTls.AdminCertificates."),
            _ when !connection.MayBeNode =>
                HandshakeVerdict.Refuse(RefusalCode.NotTrusted, "An administrator's certificate makes no node (PeerTls)."),
            _ => local.Policy.Check(remote, direction),
        };
        if (!verdict.IsAccepted)
            throw await RefuseAsync(connection, local, remote.NodeId, verdict.Code, verdict.Text, cancellationToken).ConfigureAwait(false);
    }

    private static async ValueTask<HandshakeMessage> ReadAsync(
        ITransportConnection connection, HandshakeSide local, HandshakeKind expected, string? nodeId, CancellationToken cancellationToken)
    {
        PipeReader input = connection.Input;
        while (true)
        {
            ReadResult result = await input.ReadAsync(cancellationToken).ConfigureAwait(false);
            if (result.IsCanceled)
                throw new IOException("The connection was ended during its handshake.");

            ReadOnlySequence<byte> buffer = result.Buffer;
            if (!TryRead(ref buffer, local, expected, out HandshakeMessage message, out PeerProtocolException? error))
            {
                input.AdvanceTo(buffer.Start, buffer.End);
                if (result.IsCompleted)
                    throw new IOException("The other side closed the connection during its handshake.");
                continue;
            }

            input.AdvanceTo(buffer.Start);
            if (error is not null)
                throw await RefuseAsync(connection, local, nodeId, error.Code, error.Message, cancellationToken).ConfigureAwait(false);
            if (message.Kind == HandshakeKind.Refused)
            {
                string who = connection.Remote?.ToString() ?? "The peer";
                throw new PeerRefusedException(
                    message.Code, RefusedBy.Peer, message.Text, $"{who} refused {local.Hello.NodeId} ({message.Code}): {message.Text}", nodeId);
            }

            return message;
        }
    }

    private static bool TryRead(
        ref ReadOnlySequence<byte> buffer, HandshakeSide local, HandshakeKind expected, out HandshakeMessage message,
        out PeerProtocolException? error)
    {
        error = null;
        try
        {
            if (!HandshakeFormat.TryRead(ref buffer, local.Protocol, out message))
                return false;

            // HandshakeKind.None is passed for the first message of a connection, which may be a hello or a challenge.
            if (expected == HandshakeKind.None)
                expected = message.Kind == HandshakeKind.Challenge ? HandshakeKind.Challenge : HandshakeKind.Hello;
            if (message.Kind != expected && message.Kind != HandshakeKind.Refused)
                error = new PeerProtocolException(RefusalCode.NotAPeer, $"{message.Kind} came where {expected} was due.");
        }
        catch (PeerProtocolException found)
        {
            message = default;
            error = found;
        }

        return true;
    }

    /// <summary>Sends a refusal and waits briefly for the peer to read it. Returns the exception to throw.</summary>
    public static async ValueTask<PeerRefusedException> RefuseAsync(
        ITransportConnection connection, HandshakeSide local, string? nodeId, RefusalCode code, string text,
        CancellationToken cancellationToken)
    {
        string who = $"{nodeId ?? "a connection"} ({connection.Remote?.ToString() ?? "address unknown"}, {code})";
        PeerRefusedException refusal = new(code, RefusedBy.ThisNode, text, $"{local.Hello.NodeId} refused {who}: {text}", nodeId);
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(s_refusalTimeout);
        try
        {
            HandshakeFormat.WriteRefused(connection.Output, local.Protocol, code, text);
            await FlushAsync(connection, limit.Token).ConfigureAwait(false);

            // Closing with unread bytes would reset the connection, and the refusal could be lost.
            for (long drained = 0; drained < DrainBytesMax;)
            {
                ReadResult result = await connection.Input.ReadAsync(limit.Token).ConfigureAwait(false);
                drained += result.Buffer.Length;
                connection.Input.AdvanceTo(result.Buffer.End);
                if (result.IsCompleted || result.IsCanceled)
                    break;
            }
        }
        catch (Exception error) when (error is IOException or OperationCanceledException or ObjectDisposedException)
        {
            // Delivery is best effort; the refusal stands either way.
        }

        return refusal;
    }

    private static async ValueTask FlushAsync(ITransportConnection connection, CancellationToken cancellationToken)
    {
        FlushResult result = await connection.Output.FlushAsync(cancellationToken).ConfigureAwait(false);
        if (result.IsCanceled || result.IsCompleted)
            throw new IOException("The other side closed the connection during its handshake.");
    }
}

/// <summary>The local node's inputs to one handshake.</summary>
internal sealed record HandshakeSide(HandshakeHello Hello, ProtocolRange Protocol, int FrameBytesMax, ulong Nonce, IHandshakePolicy Policy)
{
    public ClusterSecret? Secret { get; init; }
}

/// <summary>The result of a handshake: the peer's hello and the negotiated parameters.</summary>
internal sealed record HandshakeOutcome(HandshakeHello Remote, byte Version, uint SendSeed, uint ReceiveSeed, int RemoteFrameBytesMax);
