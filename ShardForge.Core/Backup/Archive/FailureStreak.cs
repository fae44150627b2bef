namespace ShardForge.Backup.Archive;

/// <summary>Tells a lasting failure of the archive from a transient one, such as an election or a throttled request.</summary>
/// <remarks>One loop reports the outcomes, and any thread may read <see cref="Lasting"/>.</remarks>
internal sealed class FailureStreak(TimeProvider time)
{
    private const int FailuresMin = 3;

    private static readonly TimeSpan s_durationMin = TimeSpan.FromSeconds(15);

    private volatile string? _lasting;
    private long _begun;
    private int _count;

    /// <summary>The latest error if the failures have gone on for a while, or if no retry can help. Otherwise null.</summary>
    public string? Lasting => _lasting;

    public void Note(Exception error)
    {
        if (_count++ == 0)
            _begun = time.GetTimestamp();
        if (error is ConfigurationException or ObjectDisposedException
            || (_count >= FailuresMin && time.GetElapsedTime(_begun) >= s_durationMin))
            _lasting = error.Message;
    }

    /// <summary>Ends the streak, because an attempt has succeeded.</summary>
    public void End() => (_lasting, _count) = (null, 0);
}
