using System.Diagnostics;

namespace ShardForge.Network;

/// <summary>Traffic counters for all connections with one peer. Thread-safe.</summary>
internal sealed class PeerCounters
{
    private const int SmoothingShift = 3;
    private int _incomingCount;
    private long _lastHeard, _roundTripTicks, _bytesSent, _framesReceived, _duplicates, _connects;

    public LinkProbation Probation { get; } = new();

    /// <summary>Whether the peer has an open link to this node.</summary>
    public bool IsLinkedBack => Volatile.Read(ref _incomingCount) > 0;

    /// <summary>The <see cref="Stopwatch.GetTimestamp"/> of the last valid frame, or 0 if there was none.</summary>
    public long LastHeard => Volatile.Read(ref _lastHeard);

    public long BytesSent => Volatile.Read(ref _bytesSent);

    /// <summary>Records that a link from the peer has opened or closed.</summary>
    public void LinkedBack(bool isOpen) => Interlocked.Add(ref _incomingCount, isOpen ? 1 : -1);

    public void Heard(int frames)
    {
        if (frames > 0)
            Volatile.Write(ref _lastHeard, Stopwatch.GetTimestamp());
        Interlocked.Add(ref _framesReceived, frames);
    }

    public void Sent(long bytes) => Interlocked.Add(ref _bytesSent, bytes);

    public void DroppedDuplicate() => Interlocked.Increment(ref _duplicates);

    public void Connected() => Interlocked.Increment(ref _connects);

    public void RoundTrip(TimeSpan measured)
    {
        long old = Volatile.Read(ref _roundTripTicks);
        long smoothed = old == 0 ? measured.Ticks : old + ((measured.Ticks - old) >> SmoothingShift);
        Volatile.Write(ref _roundTripTicks, Math.Max(smoothed, 1));
    }

    public PeerLinkStatistics ToStatistics(int requestsPending, long queuedBytes) => new()
    {
        RoundTrip = new TimeSpan(Volatile.Read(ref _roundTripTicks)),
        BytesSent = Volatile.Read(ref _bytesSent),
        FramesReceived = Volatile.Read(ref _framesReceived),
        DuplicatesDropped = Volatile.Read(ref _duplicates),
        Connects = Volatile.Read(ref _connects),
        RequestsPending = requestsPending,
        QueuedBytes = queuedBytes,
    };
}

/// <summary>Counters of the link to one peer, over all its connections since the address was set.</summary>
internal readonly record struct PeerLinkStatistics
{
    /// <summary>The smoothed round-trip time of pings, or zero before the first pong.</summary>
    public TimeSpan RoundTrip { get; init; }

    public long BytesSent { get; init; }

    public long FramesReceived { get; init; }

    public long DuplicatesDropped { get; init; }

    public long Connects { get; init; }

    public int RequestsPending { get; init; }

    public long QueuedBytes { get; init; }
}
