using ShardForge.Common;

namespace ShardForge.Metadata.Timestamps;

/// <summary>
/// Monitors the offset (clock skew) between the cluster's time and this node's clock, and logs when it exceeds the limit and when it
/// recovers.
/// </summary>
/// <remarks>A single loop measures the offset. Any thread may read <see cref="Offset"/>.</remarks>
/// <param name="options">The node's options.</param>
/// <param name="timestamps">The node's source of timestamps.</param>
/// <param name="soleOracle">Returns the oracle of a single node, which tells its time without writing a window (R181).</param>
/// <param name="stop">Cancelled when the node stops.</param>
internal sealed class ClockOffsetWatch(
    MetadataOptions options, TimestampClient timestamps, Func<TimestampOracle?> soleOracle, CancellationToken stop)
{
    private static readonly TimeSpan s_interval = TimeSpan.FromSeconds(5);

    private long _offsetTicks;

    /// <summary>
    /// The cluster's time minus this node's wall clock, as measured a few seconds ago. The offset is positive if the cluster is ahead.
    /// </summary>
    public TimeSpan Offset => TimeSpan.FromTicks(Volatile.Read(ref _offsetTicks));

    public async Task RunAsync()
    {
        bool wasOff = false;
        while (true)
        {
            try
            {
                Timestamp now = (options.TimeProvider == TimeProvider.System ? soleOracle()?.NoteRunning() : null)
                    ?? await timestamps.NextAsync(stop).ConfigureAwait(false);
                Volatile.Write(ref _offsetTicks, (now.Time - options.TimeProvider.GetUtcNow()).Ticks);
            }
            catch (Exception error)
                when (error is ShardForgeException || (error is ObjectDisposedException && stop.IsCancellationRequested))
            {
                // The oracle did not answer, so keep the last known offset.
            }

            bool isOff = ClockOffsetException.IsExcessive(Offset);
            if (isOff && !wasOff)
                MetadataLog.ClockIsOff(options.Logger, options.NodeId, ClockOffsetException.Describe(Offset, options.NodeId));
            else if (wasOff && !isOff)
                MetadataLog.ClockIsRight(options.Logger, options.NodeId);
            wasOff = isOff;
            await LoopTime.NextRoundAsync(s_interval, stop).ConfigureAwait(false);
        }
    }
}
