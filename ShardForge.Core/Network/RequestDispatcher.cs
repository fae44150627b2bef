using System.Text;

namespace ShardForge.Network;

/// <summary>Dispatches a connection's incoming requests to their handlers and sends the replies.</summary>
/// <remarks>
/// A reply uses this node's own outgoing connection to the requester if there is one and the request allows it, and otherwise the
/// connection that brought the request. All traffic to a node then shares one stream, which makes writes larger.
/// <para>The read loop dispatches, and replies can come from any thread. Running requests are limited in number and bytes. Beyond the
/// limits a request is rejected unprocessed, and its sender may retry.</para>
/// </remarks>
/// <param name="connection">The connection that brings the requests.</param>
/// <param name="options">The node's network options.</param>
/// <param name="handlers">The request handlers.</param>
/// <param name="ownLink">For an incoming connection, returns this node's outgoing link to the peer, if there is one.</param>
internal sealed class RequestDispatcher(
    PeerConnection connection, PeerNetworkOptions options, PeerHandlers handlers, Func<PeerLink?>? ownLink)
{
    private long _runningBytes;
    private int _runningCount;

    /// <summary>Requests that are being handled.</summary>
    public int RunningCount => Volatile.Read(ref _runningCount);

    /// <summary>
    /// Whether this node has an outgoing link to the peer, in which case the peer may send replies over this incoming connection.
    /// </summary>
    public bool HasOwnLink => ownLink?.Invoke() is not null;

    public void Dispatch(in FrameHeader header, PeerBuffer message)
    {
        if (handlers.Find(header.Code) is not IPeerRequestHandler handler)
        {
            message.Dispose();
            Answer(header, ReplyStatus.NoHandler, null);
            return;
        }

        if (_runningCount >= options.Limits.PeerRequestsMax || Volatile.Read(ref _runningBytes) > options.Limits.PeerQueueBytesMax)
        {
            message.Dispose();
            Answer(header, ReplyStatus.Overloaded, null);
            return;
        }

        ValueTask<PeerReply> task;
        try
        {
            PeerRequestKind kind = header.Kind == FrameKind.Request ? PeerRequestKind.Request : PeerRequestKind.OneWay;
            task = handler.HandleAsync(new PeerRequest(connection.Remote.NodeId, (PeerService)header.Code, message.Memory, header.Priority,
                kind, connection.Remote), connection.Ended);
        }
        catch (Exception error)
        {
            // A handler's exception becomes an error reply and must not break the link.
            message.Dispose();
            AnswerFailed(header, error);
            return;
        }

        if (task.IsCompletedSuccessfully)
        {
            PeerReply reply = task.Result;
            message.Dispose();
            AnswerReply(header, reply);
            return;
        }

        Interlocked.Increment(ref _runningCount);
        Interlocked.Add(ref _runningBytes, message.Length);
        handlers.Running.Enter();

        // Not awaited here: it never fails, and PeerHandlers.Running counts it.
        _ = FinishAsync(header, message, task);
    }

    private async Task FinishAsync(FrameHeader header, PeerBuffer message, ValueTask<PeerReply> task)
    {
        int bytes = message.Length;
        try
        {
            PeerReply reply = await task.ConfigureAwait(false);
            message.Dispose();
            AnswerReply(header, reply);
        }
        catch (Exception error)
        {
            message.Dispose();
            AnswerFailed(header, error);
        }
        finally
        {
            Interlocked.Decrement(ref _runningCount);
            Interlocked.Add(ref _runningBytes, -bytes);
            handlers.Running.Exit();
        }

        FlushAnswers();
    }

    private void AnswerReply(in FrameHeader request, PeerReply reply)
    {
        if (reply.Payload is PeerBuffer payload && payload.Length > options.MessageBytesMax)
        {
            string text = $"The reply of {payload.Length:N0} bytes is over the limit of {options.MessageBytesMax:N0}.";
            payload.Dispose();
            Answer(request, ReplyStatus.HandlerFailed, PeerBuffer.OfText(text));
            return;
        }

        Answer(request, ReplyStatus.Answered, reply.Payload);
    }

    private void AnswerFailed(in FrameHeader request, Exception error)
    {
        if (!connection.IsClosed)
            NetworkLog.HandlerFailed(options.Logger, (PeerService)request.Code, connection.Remote.NodeId, error);
        Answer(request, ReplyStatus.HandlerFailed, PeerBuffer.OfText(error.Message));
    }

    /// <summary>
    /// For an incoming connection, this node's outgoing connection to the same run of the peer, or null. A reply sent to an earlier run
    /// would be lost.
    /// </summary>
    public PeerConnection? OutgoingConnection =>
        ownLink?.Invoke()?.Connection is { } own && own.Remote.Run == connection.Remote.Run
            && own.Remote.InstanceId == connection.Remote.InstanceId ? own : null;

    /// <summary>Flushes the queued replies on both connections.</summary>
    public void FlushAnswers()
    {
        connection.Flush();
        OutgoingConnection?.Flush();
    }

    private void Answer(in FrameHeader request, ReplyStatus status, PeerBuffer? payload)
    {
        if (request.Kind != FrameKind.Request)
        {
            payload?.Dispose();
            return;
        }

        OutgoingMessage reply = new(FrameKind.Reply, request.Priority, (ushort)status, request.Correlation, payload);
        if ((request.Flags & FrameFlags.AnswerByOwnLink) == FrameFlags.None || OutgoingConnection?.TryAdd(reply) != true)
            Answer(reply);
    }

    private void Answer(in OutgoingMessage message)
    {
        if (connection.TryAdd(message))
            return;
        message.Payload?.Dispose();

        // Dropping a reply would leave its sender waiting on a live link, so a peer that does not read its replies is disconnected.
        connection.Close(new CloseCause(RefusalCode.NotReading, "The queue of answers is full: they are not read.", CloseKind.Lost));
    }
}
