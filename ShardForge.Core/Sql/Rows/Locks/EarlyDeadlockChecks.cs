using ShardForge.Sql.Catalog.Sessions;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>Decides which row lock waits of a node look for a deadlock long before <c>deadlock_timeout</c> (R64). Thread-safe.</summary>
/// <remarks>
/// While a deadlock lasts, other sessions queue up behind its members, so a workload that deadlocks often would mostly stand still. A check
/// asks all nodes, so a node makes early ones only after it has seen a deadlock, and at a limited rate.
/// </remarks>
internal sealed class EarlyDeadlockChecks(TimeProvider clock)
{
    /// <summary>The time after the start of a wait at which it may check.</summary>
    public static readonly TimeSpan Delay = TimeSpan.FromMilliseconds(40);

    private static readonly TimeSpan s_defaultTimeout = TimeSpan.FromSeconds(1), s_shortLimit = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan s_memory = TimeSpan.FromMinutes(1), s_gap = TimeSpan.FromMilliseconds(50);

    // The checks that may start at once. All sessions that queue up behind a deadlock want one at about the same time.
    private const int BurstMax = 4;

    private readonly Lock _gate = new();
    private long? _deadlockAt;
    private long _countedAt;
    private double _allowance;

    /// <summary>The number of deadlocks that early checks have ended.</summary>
    public int Ended { get; private set; }

    public bool AreWanted
    {
        get
        {
            lock (_gate)
                return _deadlockAt is { } at && clock.GetElapsedTime(at) < s_memory;
        }
    }

    /// <summary>Whether a session has neither chosen the time of its check, nor a timeout that could end a deadlock before it.</summary>
    public static bool AreAllowedBy(SettingsView settings) =>
        settings.DeadlockTimeout == s_defaultTimeout && !IsShort(settings.LockTimeout) && !IsShort(settings.StatementTimeout);

    public void NoteDeadlock(bool wasEarly)
    {
        lock (_gate)
            (_deadlockAt, Ended) = (clock.GetTimestamp(), Ended + (wasEarly ? 1 : 0));
    }

    public bool TryStart()
    {
        lock (_gate)
        {
            long now = clock.GetTimestamp();
            (_allowance, _countedAt) = (Math.Min(BurstMax, _allowance + (clock.GetElapsedTime(_countedAt, now) / s_gap)), now);
            if (_allowance < 1)
                return false;
            _allowance--;
            return true;
        }
    }

    private static bool IsShort(TimeSpan limit) => limit > TimeSpan.Zero && limit < s_shortLimit;
}
