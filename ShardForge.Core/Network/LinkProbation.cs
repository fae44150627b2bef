namespace ShardForge.Network;

/// <summary>Decides whether the link to a peer has been sound for long enough to rely on (R117). It has no clock. Thread-safe.</summary>
/// <remarks>
/// A <em>lapse</em> is a connection that fell silent, or three stalls within four seconds. After a lapse the link is on probation until it
/// has had none for three seconds. That time doubles with each lapse that comes after a probation, so a link that fails every ten seconds
/// soon stays on probation.
/// </remarks>
internal sealed class LinkProbation
{
    private const int DoublingsMax = 6;

    // TCP sends a lost packet again after 200 ms at the earliest.
    private static readonly TimeSpan s_stall = TimeSpan.FromMilliseconds(180), s_stallWindow = TimeSpan.FromSeconds(4);
    private static readonly TimeSpan s_firstProbation = TimeSpan.FromSeconds(3), s_forgivenAfter = TimeSpan.FromMinutes(5);

    private readonly Lock _gate = new();
    private TimeSpan? _soundFrom, _usualRoundTrip, _lastStall, _stallBefore;
    private int _doublings;
    private bool _isSilent;

    public bool IsSound(TimeSpan now)
    {
        lock (_gate)
            return IsSoundLocked(now);
    }

    /// <summary>Records that a connection was closed because nothing arrived. The probation begins with the next pong.</summary>
    public void OnSilent(TimeSpan now)
    {
        lock (_gate)
        {
            LapseLocked(now);
            _isSilent = true;
        }
    }

    /// <summary>Records the answer to a ping.</summary>
    /// <param name="roundTrip">The time since the ping was sent.</param>
    /// <param name="now">The time on a monotonic clock.</param>
    /// <param name="isBusy">Whether this node is overloaded, so that a late pong says nothing about the link.</param>
    public void OnPong(TimeSpan roundTrip, TimeSpan now, bool isBusy)
    {
        lock (_gate)
        {
            if (_isSilent)
                LapseLocked(now);
            _isSilent = false;

            // The usual time falls at once and rises slowly, so it follows a longer route but not a lost packet.
            TimeSpan usual = _usualRoundTrip ?? roundTrip;
            _usualRoundTrip = roundTrip < usual ? roundTrip : usual + ((roundTrip - usual) / 16);

            // The pings that were sent during one stall are all late, and count once.
            if (isBusy || roundTrip - usual < s_stall || now - roundTrip < _lastStall)
                return;
            if (now - _stallBefore < s_stallWindow)
                LapseLocked(now);
            (_stallBefore, _lastStall) = (_lastStall, now);
        }
    }

    private bool IsSoundLocked(TimeSpan now) => !_isSilent && !(now < _soundFrom);

    private void LapseLocked(TimeSpan now)
    {
        if (IsSoundLocked(now))
            _doublings = now - _soundFrom < s_forgivenAfter ? Math.Min(_doublings + 1, DoublingsMax) : 0;
        _soundFrom = now + (s_firstProbation * (1 << _doublings));
    }
}
