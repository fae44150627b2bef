using ShardForge.Metadata.History;

namespace ShardForge.Metadata.Timestamps;

/// <summary>The physical part of the oracle's timestamps (R01): follows the monotonic clock, and is slewed towards the wall
/// clock.</summary>
/// <remarks>
/// While the cluster runs, this clock moves in one second of monotonic time by at least half a second and at most two. So a wall clock that
/// jumps by an hour, or a new leader whose clock is off by one, makes history neither stand still nor age by an hour: the horizon of ten
/// minutes stays one of at least five. A clock that is frozen freezes it; the counter goes on.
/// <para><b>After a start</b> of the whole cluster nobody knows how long it was off but the wall clock. The first leader goes forward to it
/// at once, and for <see cref="SettlingTime"/> follows it forward wherever it is set to. An example of why: a small computer without a
/// battery for its clock is switched off at 22:00 and on at 8:00. It begins at 22:00, and is set to 8:00 by the network half a minute
/// later. At double speed the timestamps would be right at 18:00, and never on a day of eight hours.</para>
/// <para>What a step forward may do to others: order is kept, since it only skips timestamps. History does not age by it
/// (<see cref="HistoryAge"/>), nor do the snapshots that are open (<c>OpenSnapshots</c> counts with the monotonic clock). Marks and records
/// of transactions (R18) go earlier, and so does the right of requests that are older to meet them: both are compared with the same
/// timestamps. What expires, expires by the true time.</para>
/// <para><b>Backwards</b> timestamps cannot go. Those that ran ahead go at half speed, not slower, until the wall clock has caught up:
/// whatever is kept for a span of timestamps (history, records of transactions, values that expire) is kept for twice that span at
/// most.</para>
/// <para>A leader that has known another one in this run goes on from the cluster's time, and makes up at once only for what has passed on
/// its own monotonic clock since. A node whose clock is wrong, and that is opened and elected in the moment in which the only leader is
/// lost, is taken for the first: a limit.</para>
/// <para>Threads: one at a time (the oracle's lock).</para></remarks>
internal sealed class OracleClock(TimeProvider timeProvider)
{
    /// <summary>From the start of the node on: networks set the clocks of their machines within minutes.</summary>
    internal static readonly TimeSpan SettlingTime = TimeSpan.FromMinutes(10);

    /// <summary>Slewing forward adds at most the whole of a span of monotonic time: double speed.</summary>
    private const int ForwardDivisor = 1;

    /// <summary>Slewing backward takes at most half of a span of monotonic time: half speed.</summary>
    private const int BackwardDivisor = 2;

    private readonly TimeProvider _timeProvider = timeProvider;
    private readonly long _openedAt = timeProvider.GetTimestamp();
    private long _measuredAt = timeProvider.GetTimestamp();
    private long _heardAt = timeProvider.GetTimestamp();
    private long _ticks;
    private bool _hasFollowed;

    /// <summary>Another node leads: there is a cluster's time that this node's wall clock does not decide.</summary>
    public void NoteOtherLeader() => _hasFollowed = true;

    /// <summary>The cluster's time was told just now.</summary>
    public void NoteTime() => _heardAt = _timeProvider.GetTimestamp();

    /// <summary>Goes on from where the cluster's time was last known to be.</summary>
    /// <param name="milliseconds">Since 1970; null: the cluster is new, so it starts with the wall clock.</param>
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

    /// <summary>Now, in milliseconds since 1970; never lower than the last answer.</summary>
    public long Milliseconds()
    {
        long now = _timeProvider.GetTimestamp();
        long elapsed = _timeProvider.GetElapsedTime(_measuredAt, now).Ticks;
        // Less than a tick since the last look: the time is kept for the next one.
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

    /// <summary>Since 1970; a wall clock from before is taken for its start.</summary>
    private long WallTicks() => Math.Max(0, (_timeProvider.GetUtcNow() - DateTimeOffset.UnixEpoch).Ticks);
}
