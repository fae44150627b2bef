using System.Buffers;
using System.Diagnostics;
using System.IO.Pipelines;
using System.Text;
using ShardForge.Common;

namespace ShardForge.Network;

/// <summary>A connection's read loop: parses frames, assembles messages, and passes them to request handlers or waiting calls.</summary>
/// <remarks>
/// Frames have sequence numbers: a duplicate is dropped, and a gap closes the connection. There is one loop, and the code that it calls
/// must not block.
/// </remarks>
internal sealed class FrameReader(
    PeerConnection connection, ITransportConnection transport, HandshakeOutcome handshake, PeerNetworkOptions options,
    PeerCounters counters, PeerCalls calls, RequestDispatcher requests) : IDisposable
{
    /// <summary>The code of a ping whose pong may use the responder's own connection.</summary>
    public const ushort PongByOwnLink = 1;

    // Behind more traffic than this, a pong would measure the queue and not the link.
    private const int QuietBytesMax = 16 * 1024;

    private readonly MessageAssembler _assembler = new(options.MessageBytesMax);
    private ulong _expectedSequence;
    private long _sentAtPing;

    public void Dispose() => _assembler.Dispose();

    /// <summary>Reads until the connection ends.</summary>
    /// <returns>The reason why the connection ended.</returns>
    /// <exception cref="PeerProtocolException">The peer violated the protocol.</exception>
    public async Task<CloseCause> RunAsync()
    {
        PipeReader input = transport.Input;
        while (true)
        {
            ReadResult result = await input.ReadAsync(CancellationToken.None).ConfigureAwait(false);
            if (result.IsCanceled || connection.IsClosed)
            {
                input.AdvanceTo(result.Buffer.End);
                return new CloseCause(RefusalCode.None, "The connection was ended.", CloseKind.Lost);
            }

            ReadOnlySequence<byte> buffer = result.Buffer;
            CloseCause? goodbye;
            try
            {
                goodbye = Process(ref buffer);
            }
            finally
            {
                input.AdvanceTo(buffer.Start, result.Buffer.End);
            }

            if (goodbye is not null)
                return goodbye;

            // Pongs and the replies of synchronous handlers are flushed here, in one write per read.
            requests.FlushAnswers();
            if (result.IsCompleted)
            {
                string text = buffer.IsEmpty ? "The other side closed it." : "The other side closed it inside a frame.";
                return new CloseCause(RefusalCode.None, text, CloseKind.Lost);
            }
        }
    }

    /// <returns>The close cause if the peer sent a goodbye; otherwise null.</returns>
    private CloseCause? Process(ref ReadOnlySequence<byte> buffer)
    {
        // Requests that arrive together share a timestamp request, an fsync and a write to each node.
        using DeferredWakes together = DeferredWakes.Begin(isOfOneWriter: false);
        int frames = 0;
        CloseCause? goodbye = null;
        while (goodbye is null
            && FrameFormat.TryRead(
                ref buffer, handshake.ReceiveSeed, handshake.Version, options.FrameBytesMax, out FrameHeader header,
                out ReadOnlySequence<byte> payload))
        {
            if (header.Sequence < _expectedSequence)
            {
                counters.DroppedDuplicate();
                continue;
            }

            if (header.Sequence > _expectedSequence)
                throw new PeerProtocolException(
                    RefusalCode.SequenceGap, $"Frame {header.Sequence:N0} came where frame {_expectedSequence:N0} was expected.");
            _expectedSequence++;
            frames++;
            goodbye = Handle(header, payload);
        }

        if (frames > 0)
            connection.OnHeard();
        counters.Heard(frames);
        return goodbye;
    }

    private PeerConnection ChoosePongPath(in FrameHeader ping)
    {
        (long before, _sentAtPing) = (_sentAtPing, counters.BytesSent);
        return ping.Code == PongByOwnLink && _sentAtPing - before < QuietBytesMax
            && requests.OutgoingConnection is { IsClosed: false, QueuedBytes: < QuietBytesMax } own ? own : connection;
    }

    private CloseCause? Handle(in FrameHeader header, in ReadOnlySequence<byte> payload)
    {
        switch (header.Kind)
        {
            case FrameKind.Ping:
                // If the queue is full the pong is dropped; the queued frames show just as well that this node is alive.
                ChoosePongPath(header).TryAdd(
                    new OutgoingMessage(FrameKind.Pong, PeerPriority.Control, 0, header.Correlation, Payload: null));
                return null;
            case FrameKind.Pong:
                long sent = (long)header.Correlation, now = Stopwatch.GetTimestamp();
                if (sent <= 0 || sent > now)
                    return null;
                (connection.Direction == LinkDirection.Outgoing ? connection : requests.OutgoingConnection)?.OnPong();
                TimeSpan roundTrip = Stopwatch.GetElapsedTime(sent, now);
                counters.RoundTrip(roundTrip);
                counters.Probation.OnPong(roundTrip, Stopwatch.GetElapsedTime(0, now), isBusy: options.BusySlack() > TimeSpan.Zero);
                options.Instruments.LinkAnswered(roundTrip);
                return null;
            case FrameKind.Goodbye:
                return new CloseCause((RefusalCode)header.Code, Encoding.UTF8.GetString(payload), CloseKind.ByPeer);
            default:
                break;
        }

        bool isAnswer = header.Kind == FrameKind.Reply;
        bool isOutgoing = connection.Direction == LinkDirection.Outgoing;
        if (!connection.IsTwoWay && (isAnswer ? !isOutgoing && !requests.HasOwnLink : isOutgoing))
            throw new PeerProtocolException(RefusalCode.UnknownFrame, $"A {header.Kind} frame is not allowed in this direction.");
        if (!_assembler.TryComplete(header, payload, out PeerBuffer? message))
            return null;
        if (!isAnswer)
            requests.Dispatch(header, message!);
        else if ((isOutgoing || connection.IsTwoWay ? calls : requests.OutgoingConnection?.Calls) is { } askers)
            askers.Complete(header, message!);
        else
            message!.Dispose();                                                  // its calls have failed
        return null;
    }
}
