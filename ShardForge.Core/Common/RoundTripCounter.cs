namespace ShardForge.Common;

/// <summary>Counts the requests that one SQL statement sends to other nodes. It flows with the execution context. Thread-safe.</summary>
internal sealed class RoundTripCounter
{
    private static readonly AsyncLocal<RoundTripCounter?> s_current = new();

    private int _count;

    public int Count => Volatile.Read(ref _count);

    /// <summary>Counts one request, if the caller works for a statement.</summary>
    public static void Note()
    {
        if (s_current.Value is { } counter)
            Interlocked.Increment(ref counter._count);
    }

    /// <summary>Makes this the counter of the calling async method and of everything that it starts.</summary>
    public void Enter() => s_current.Value = this;
}
