namespace ShardForge.Sql.Session;

/// <summary>Tells whether the last timestamp that this node knows is recent enough to start a transaction at (R82). Thread-safe.</summary>
/// <remarks>
/// It must be above the commits of all strong table locks that were released here, or their epochs would fail the transaction (R47). That
/// holds if a timestamp was taken since the lock clock last moved. It must also be well within the history window.
/// </remarks>
internal sealed class RecentStart(TimeProvider timeProvider)
{
    private static readonly TimeSpan s_life = TimeSpan.FromSeconds(1);

    private volatile Tuple<long, long>? _last;      // the lock clock from before a timestamp was taken, and the time after that

    /// <summary>Records that a timestamp was just taken. <paramref name="lockClock"/> was read before it was requested.</summary>
    public void Note(long lockClock) => _last = new(lockClock, timeProvider.GetTimestamp());

    public bool IsValid(long lockClock) => _last is { } last && last.Item1 == lockClock && timeProvider.GetElapsedTime(last.Item2) < s_life;
}
