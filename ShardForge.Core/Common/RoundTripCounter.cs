namespace ShardForge.Common;

/// <summary>Counts the requests that one SQL statement sends to other nodes. It flows with the execution context. Thread-safe.</summary>
internal sealed class RoundTripCounter
{
    private static readonly AsyncLocal<RoundTripCounter?> s_current = new();

    // A counter that is created under another one extends that one's chain of requests.
    private readonly RoundTripCounter _outermost;
    private readonly int _chainBefore;
    private int _count, _innerCount, _chain;

    public RoundTripCounter()
    {
        _outermost = s_current.Value?._outermost ?? this;
        _chainBefore = Volatile.Read(ref _outermost._chain);
    }

    public static RoundTripCounter? Current => s_current.Value;

    /// <summary>The number of requests, whether they ran in parallel or not.</summary>
    public int Count => Volatile.Read(ref _count);

    /// <summary>For an outermost counter, the number of requests of the counters under it.</summary>
    public int InnerCount => Volatile.Read(ref _innerCount);

    /// <summary>The length of the longest chain of requests in which each was sent after the previous one was answered.</summary>
    public int Sequential => Volatile.Read(ref _outermost._chain) - _chainBefore;

    /// <summary>Counts one request, if the caller works for a statement. Dispose the result when the answer has arrived.</summary>
    public static Trip Begin()
    {
        if (s_current.Value is not { } counter)
            return default;
        Interlocked.Increment(ref counter._count);
        if (counter._outermost != counter)
            Interlocked.Increment(ref counter._outermost._innerCount);
        return new Trip(counter._outermost, Volatile.Read(ref counter._outermost._chain) + 1);
    }

    /// <summary>Stops counting in the calling async method, for background work that no statement waits for.</summary>
    public static void Leave()
    {
        if (s_current.Value is not null)
            s_current.Value = null;
    }

    /// <summary>Makes this the counter of the calling async method and of everything that it starts.</summary>
    public void Enter() => s_current.Value = this;

    /// <summary>A request in flight, with its position in the chain.</summary>
    internal readonly struct Trip(RoundTripCounter? outermost, int position) : IDisposable
    {
        public void Dispose()
        {
            while (outermost is not null && Volatile.Read(ref outermost._chain) is var known && known < position)
                Interlocked.CompareExchange(ref outermost._chain, position, known);
        }
    }
}
