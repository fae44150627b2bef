namespace ShardForge;

/// <summary>Lets other threads ask a change feed for a progress mark before one is due. Thread-safe.</summary>
internal sealed class FeedDemand
{
    private readonly Lock _gate = new();
    private TaskCompletionSource? _wake;
    private Timestamp _wanted;

    /// <summary>Asks for a position at or after a timestamp that the oracle has issued.</summary>
    public void Ask(Timestamp position)
    {
        TaskCompletionSource? wake;
        lock (_gate)
            (_wanted, wake) = (Timestamp.Later(_wanted, position), _wake);
        wake?.TrySetResult();
    }

    /// <summary>Sets what ends the feed's next wait. The feed calls this before it takes a round's timestamp.</summary>
    public void WakeWith(TaskCompletionSource wake)
    {
        lock (_gate)
            _wake = wake;
    }

    public bool IsBeyond(Timestamp delivered)
    {
        lock (_gate)
            return _wanted > delivered;
    }
}
