namespace ShardForge.Transactions;

/// <summary>Decides which rounds of history collection a single idle node runs, since each one writes (R181). It has no clock.</summary>
/// <remarks><code>
/// while there are writes                      every round
/// until two horizons after the last write     four rounds in a history window, which free what the last writes have left
/// from then on                                one round a day
/// </code></remarks>
internal sealed class IdlePace
{
    private static readonly TimeSpan s_longestPause = TimeSpan.FromDays(1);

    private TimeSpan _activeAt, _ranAt;
    private long _appliedMax = -1;

    /// <summary>Returns whether this round has to run.</summary>
    /// <param name="now">The time on a monotonic clock.</param>
    /// <param name="applied">The sum of the applied indexes of all shards.</param>
    /// <param name="shardCount">The number of shards, each of which gets one entry from a round.</param>
    /// <param name="historyWindow">The history window.</param>
    /// <param name="horizon">How long transaction records are kept.</param>
    public bool IsDue(TimeSpan now, long applied, int shardCount, TimeSpan historyWindow, TimeSpan horizon)
    {
        bool isActive = applied > _appliedMax;
        if (isActive)
            _activeAt = now;
        bool isCollected = now - _activeAt > 2 * (historyWindow > horizon ? historyWindow : horizon);
        bool isDue = isActive || now - _ranAt >= (isCollected ? s_longestPause : historyWindow / 4);
        (_ranAt, _appliedMax) = isDue ? (now, applied + shardCount) : (_ranAt, applied);
        return isDue;
    }

    /// <summary>Makes the next round run, as after a write.</summary>
    public void Wake() => _appliedMax = -1;
}
