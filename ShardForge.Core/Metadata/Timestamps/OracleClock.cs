using ShardForge.Metadata.History;

namespace ShardForge.Metadata.Timestamps;

/// <summary>
/// The physical clock behind the oracle's timestamps (R01). It follows the monotonic clock, and is slewed towards the wall clock.
/// </summary>
/// <remarks>
/// While the cluster runs, this clock advances at between half and twice the speed of the monotonic clock. If the wall clock jumps by an
/// hour, or a new leader's clock is an hour off, history neither freezes nor ages by an hour: a ten-minute horizon lasts at least five
/// minutes. A frozen test clock freezes it, and the timestamps' counter keeps increasing.
/// <para><b>After a restart</b> of the whole cluster, only the wall clock knows the downtime. The first leader steps forward to it at once,
/// and follows forward jumps for <see cref="SettlingTime"/>. For example, a computer without a clock battery stops at 22:00 and starts at
/// 08:00. Its clock shows 22:00 until NTP sets it half a minute later. Slewing at double speed would not catch up until 18:00.</para>
/// <para>A step forward is safe, because skipping timestamps preserves their order. The step ages neither history
/// (<see cref="HistoryAge"/>) nor open snapshots (<c>OpenSnapshots</c> uses the monotonic clock). Abort markers and commit records (R18)
/// are dropped sooner, but the old requests that could need them are refused by the same timestamps. Values with a TTL expire at the true
/// time.</para>
/// <para><b>Timestamps never go back.</b> If they are ahead, they run at half speed until the wall clock catches up. Anything kept for a
/// span of timestamps (history, commit records, values with a TTL) is then kept for at most twice that span.</para>
/// <para>A leader that has followed another one in this run continues from the cluster's time, and steps forward only by its own elapsed
/// monotonic time. One limitation remains: a node with a wrong clock that starts and is elected just as the only leader is lost takes
/// itself for the first leader.</para>
/// <para>The oracle's lock guards this class.</para>
/// </remarks>
internal sealed class OracleClock(TimeProvider timeProvider)
{
    /// <summary>
    /// How long after the node's start the clock follows forward jumps. NTP normally sets a machine's clock within minutes.
    /// </summary>
    internal static readonly TimeSpan SettlingTime = TimeSpan.FromMinutes(10);

    /// <summary>Slewing forward adds at most the elapsed monotonic time, which gives double speed.</summary>
    private const int ForwardDivisor = 1;

    /// <summary>Slewing backward subtracts at most half of the elapsed monotonic time, which gives half speed.</summary>
    private const int BackwardDivisor = 2;

    private readonly TimeProvider _timeProvider = timeProvider;
    private readonly long _openedAt = timeProvider.GetTimestamp();
    private long _measuredAt = timeProvider.GetTimestamp();
    private long _heardAt = timeProvider.GetTimestamp();
    private long _ticks;
    private bool _hasFollowed;

    /// <summary>Whether another node has led since this one started.</summary>
    public bool HasFollowed => _hasFollowed;

    /// <summary>Records that another node leads, so this node's wall clock no longer defines the cluster's time.</summary>
    public void NoteOtherLeader() => _hasFollowed = true;

    /// <summary>Records that the cluster's time was just observed.</summary>
    public void NoteTime() => _heardAt = _timeProvider.GetTimestamp();

    /// <summary>Continues from the last known cluster time.</summary>
    /// <param name="milliseconds">The last known time in Unix milliseconds, or null for a new cluster, which starts at the wall
    /// clock.</param>
    public void Restart(long? milliseconds)
    {
        _measuredAt = _timeProvider.GetTimestamp();
        long wall = WallTicks();
        if (milliseconds is not { } known)
        {
            _ticks = wall;
            return;
        }

        _ticks = known * TimeSpan.TicksPerMillisecond;
        long passed = IsSettling(_measuredAt) ? long.MaxValue : _timeProvider.GetElapsedTime(_heardAt, _measuredAt).Ticks;
        _ticks += Math.Clamp(wall - _ticks, 0, passed);
    }

    /// <summary>The current time in Unix milliseconds, which never decreases.</summary>
    public long Milliseconds()
    {
        long now = _timeProvider.GetTimestamp();
        long elapsed = _timeProvider.GetElapsedTime(_measuredAt, now).Ticks;
        // If less than a tick has passed, leave the remainder for the next call.
        if (elapsed > 0)
        {
            _measuredAt = now;
            long behind = WallTicks() - (_ticks + elapsed);
            long forwardMax = behind > elapsed && IsSettling(now) ? behind : elapsed / ForwardDivisor;
            _ticks += elapsed + Math.Clamp(behind, -(elapsed / BackwardDivisor), forwardMax);
        }

        return _ticks / TimeSpan.TicksPerMillisecond;
    }

    private bool IsSettling(long now) => !_hasFollowed && _timeProvider.GetElapsedTime(_openedAt, now) < SettlingTime;

    /// <summary>The wall clock in ticks since 1970, clamped at zero.</summary>
    private long WallTicks() => Math.Max(0, (_timeProvider.GetUtcNow() - DateTimeOffset.UnixEpoch).Ticks);
}
