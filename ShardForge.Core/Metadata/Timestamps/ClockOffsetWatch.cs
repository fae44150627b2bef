namespace ShardForge.Metadata.Timestamps;

/// <summary>Watches how far the cluster's time is from this node's clock, and logs when they begin or cease to differ too much.</summary>
/// <remarks>Threads: one loop; <see cref="Offset"/> may be read by any.</remarks>
internal sealed class ClockOffsetWatch(MetadataOptions options, TimestampClient timestamps, CancellationToken stop)
{
    private static readonly TimeSpan s_interval = TimeSpan.FromSeconds(5);

    private long _offsetTicks;

    /// <summary>The cluster's time minus this node's wall clock, a few seconds ago; positive: the cluster is ahead.</summary>
    public TimeSpan Offset => TimeSpan.FromTicks(Volatile.Read(ref _offsetTicks));

    public async Task RunAsync()
    {
        bool wasOff = false;
        while (true)
        {
            try
            {
                Timestamp now = await timestamps.NextAsync(stop).ConfigureAwait(false);
                Volatile.Write(ref _offsetTicks, (now.Time - options.TimeProvider.GetUtcNow()).Ticks);
            }
            catch (Exception error)
                when (error is ShardForgeException || (error is ObjectDisposedException && stop.IsCancellationRequested))
            {
                // No answer this time: the last known offset counts until the next.
            }

            bool isOff = ClockOffsetException.IsExcessive(Offset);
            if (isOff && !wasOff)
                MetadataLog.ClockIsOff(options.Logger, options.NodeId, ClockOffsetException.Describe(Offset, options.NodeId));
            else if (wasOff && !isOff)
                MetadataLog.ClockIsRight(options.Logger, options.NodeId);
            wasOff = isOff;
            await Task.Delay(s_interval, stop).ConfigureAwait(false);
        }
    }
}
