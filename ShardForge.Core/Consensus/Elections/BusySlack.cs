namespace ShardForge.Consensus.Elections;

/// <summary>
/// Extra time that an overloaded node adds to its election and request timeouts. The node detects overload from the lateness of its own
/// heartbeat timer.
/// </summary>
/// <remarks>
/// An overloaded node processes its leaders' heartbeats late. Starting elections for hundreds of groups would add load, the votes would be
/// late too, and the cluster would never leave the election storm. Leases do not grow with the slack (R04), so each node can choose its
/// own.
/// <para>The class has no clock and does no I/O. Calls must not overlap.</para>
/// </remarks>
internal sealed class BusySlack(TimeSpan electionTimeout)
{
    // More slack would not help: a longer delay means a stalled node, and a split vote is only retried after the slack has passed.
    private readonly TimeSpan _slack = electionTimeout * 4;
    private TimeSpan _lateAt;

    /// <summary>The current slack, which is zero on a node that keeps up.</summary>
    public TimeSpan Value { get; private set; }

    /// <summary>Records a tick of the heartbeat timer.</summary>
    /// <param name="gap">The time since the previous tick. A gap of an election timeout or more counts as overload.</param>
    /// <param name="now">The time on a monotonic clock.</param>
    /// <returns>Whether <see cref="Value"/> changed.</returns>
    public bool Note(TimeSpan gap, TimeSpan now)
    {
        TimeSpan before = Value;
        if (gap >= electionTimeout)
        {
            Value = _slack;
            _lateAt = now;
        }
        else if (now - _lateAt >= _slack)
        {
            Value = TimeSpan.Zero;
        }

        return Value != before;
    }
}
