namespace ShardForge.Network;

/// <summary>A connection's outgoing message queue, which schedules frames by priority and fragments large messages.</summary>
/// <remarks>
/// The queue does no I/O; the connection holds its lock around every call and writes the frames. The most urgent priority goes first, but
/// after <see cref="FairnessBytes"/> a waiting lower priority gets one frame. Within a priority, each fragment of a large message is
/// followed by up to a frame's worth of small messages, and large messages go one at a time. Invariants: <see cref="Bytes"/> and
/// <see cref="Count"/> cover what has not been fully taken, and at most one message per priority is partly sent.
/// </remarks>
internal sealed class SendQueue(int frameBytesMax, long bytesMax, int countMax)
{
    /// <summary>The bytes that higher priorities may send before a waiting lower priority gets one frame.</summary>
    internal const int FairnessBytes = 1024 * 1024;

    private readonly Lane[] _lanes = [new(), new(), new(), new()];
    private int _sinceOthersBytes;
    private int _favoured;

    public long Bytes { get; private set; }

    public int Count { get; private set; }

    public bool IsEmpty => Count == 0;

    /// <summary>Queues a message. Returns false if the queue is full, in which case the caller still owns the payload.</summary>
    public bool TryAdd(in OutgoingMessage message)
    {
        // An empty queue accepts a message larger than the queue limit, because messages have their own size limit.
        int bytes = message.Payload?.Length ?? 0;
        if (Count >= countMax || (Bytes + bytes > bytesMax && Count > 0))
            return false;
        Add(message);
        return true;
    }

    /// <summary>Queues a message regardless of the limits, for the few frames whose number is bounded in another way.</summary>
    public void Add(in OutgoingMessage message)
    {
        int bytes = message.Payload?.Length ?? 0;
        Lane lane = _lanes[(int)message.Priority];
        (FrameFormat.HeaderBytes + bytes <= frameBytesMax ? lane.Small : lane.Large).Enqueue(message);
        Bytes += bytes;
        Count++;
    }

    /// <summary>Takes the next frame to write. Returns false if the queue is empty.</summary>
    public bool TryNext(out OutgoingFrame frame)
    {
        while (!IsEmpty)
        {
            if (!TryNextOf(PickLane(), out frame))
                continue;
            _sinceOthersBytes += FrameFormat.HeaderBytes + frame.PayloadBytes;
            return true;
        }

        frame = default;
        return false;
    }

    /// <summary>Drops all queued messages.</summary>
    public void Clear()
    {
        foreach (Lane lane in _lanes)
        {
            while (lane.Small.TryDequeue(out OutgoingMessage message) || lane.Large.TryDequeue(out message))
                message.Payload?.Dispose();
            lane.SentOfLarge = 0;
        }

        Bytes = 0;
        Count = 0;
    }

    private int PickLane()
    {
        int first = 0;
        while (_lanes[first].IsEmpty)
            first++;
        if (_sinceOthersBytes < FairnessBytes)
            return first;

        _sinceOthersBytes = 0;
        for (int step = 1; step < _lanes.Length; step++)
        {
            int lane = (_favoured + step) % _lanes.Length;
            if (lane <= first || _lanes[lane].IsEmpty)
                continue;
            _favoured = lane;
            return lane;
        }

        return first;
    }

    /// <summary>Takes the next frame of one priority. Returns false if the next message was abandoned before any of it was sent.</summary>
    private bool TryNextOf(int priority, out OutgoingFrame frame)
    {
        Lane lane = _lanes[priority];
        bool large = lane.Large.Count > 0 && (lane.Small.Count == 0 || lane.SmallSinceFragmentBytes >= frameBytesMax);
        return large ? TryNextFragment(lane, out frame) : TryNextSmall(lane, out frame);
    }

    private bool TryNextSmall(Lane lane, out OutgoingFrame frame)
    {
        OutgoingMessage message = lane.Small.Dequeue();
        int bytes = message.Payload?.Length ?? 0;
        Bytes -= bytes;
        Count--;
        frame = new OutgoingFrame(message, FrameFlags.Whole, 0, bytes);
        if (message.Call is { IsAbandoned: true })
        {
            message.Payload?.Dispose();
            return false;
        }

        lane.SmallSinceFragmentBytes += FrameFormat.HeaderBytes + bytes;
        return true;
    }

    private bool TryNextFragment(Lane lane, out OutgoingFrame frame)
    {
        OutgoingMessage message = lane.Large.Peek();
        int offset = lane.SentOfLarge, waitingBytes = message.Payload!.Length - offset;
        if (message.Call is { IsAbandoned: true })
        {
            frame = new OutgoingFrame(message, FrameFlags.Last | FrameFlags.Abandoned, offset, 0);
            Finish(lane, waitingBytes);
            if (offset > 0)
                return true;                                                     // the frame now owns the message's buffer
            message.Payload.Dispose();
            return false;
        }

        int room = frameBytesMax - FrameFormat.HeaderBytes - (offset == 0 ? FrameFormat.TotalBytes : 0);
        int bytes = Math.Min(room, waitingBytes);
        FrameFlags flags = (offset == 0 ? FrameFlags.First : FrameFlags.None) | (bytes == waitingBytes ? FrameFlags.Last : FrameFlags.None);
        Invariant.Check(flags != FrameFlags.Whole);
        frame = new OutgoingFrame(message, flags, offset, bytes);
        lane.SmallSinceFragmentBytes = 0;
        if (bytes == waitingBytes)
        {
            Finish(lane, bytes);
            return true;
        }

        lane.SentOfLarge += bytes;
        Bytes -= bytes;
        return true;
    }

    private void Finish(Lane lane, int bytes)
    {
        lane.Large.Dequeue();
        lane.SentOfLarge = 0;
        Bytes -= bytes;
        Count--;
    }

    private sealed class Lane
    {
        public readonly Queue<OutgoingMessage> Small = new();

        /// <summary>Messages that need several frames. The first is partly sent if <see cref="SentOfLarge"/> is above zero.</summary>
        public readonly Queue<OutgoingMessage> Large = new();

        public int SentOfLarge;
        public int SmallSinceFragmentBytes;

        public bool IsEmpty => Small.Count == 0 && Large.Count == 0;
    }
}

/// <summary>A queued message. The queue owns its payload.</summary>
internal readonly record struct OutgoingMessage(
    FrameKind Kind, PeerPriority Priority, ushort Code, ulong Correlation, PeerBuffer? Payload, PeerCall? Call = null);

/// <summary>A frame to write. The taker of a message's last frame owns the payload.</summary>
internal readonly record struct OutgoingFrame(OutgoingMessage Message, FrameFlags Flags, int PayloadOffset, int PayloadBytes)
{
    public bool IsLast => (Flags & FrameFlags.Last) != FrameFlags.None;

    public bool IsAbandoned => (Flags & FrameFlags.Abandoned) != FrameFlags.None;

    /// <summary>The length of the whole message if this is the first of several fragments; otherwise null.</summary>
    public int? TotalBytes => Flags == FrameFlags.First ? Message.Payload!.Length : null;

    public ReadOnlySpan<byte> Payload => Message.Payload is null ? default : Message.Payload.Span.Slice(PayloadOffset, PayloadBytes);

    public int FrameBytes => FrameFormat.HeaderBytes + (TotalBytes is null ? 0 : FrameFormat.TotalBytes) + PayloadBytes;
}
