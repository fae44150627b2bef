namespace ShardForge.Consensus.NodeLog;

/// <summary>Moves the log into new files for a purge, so that no byte of an entry that was dropped before stays on disk (R263).</summary>
/// <remarks>
/// The segment after the current one may be a recycled file already, so the log rolls past it. The entries that are still live are then
/// rewritten (R30), and the old segments are deleted instead of being recycled.
/// </remarks>
internal sealed partial class LogWriter
{
    private long _renewedFrom;

    /// <summary>Begins a renewal, and returns the number of the first new segment. Any thread may call this.</summary>
    public long BeginRenewal()
    {
        // Recycling ends before the current segment is read, so that only the next one can have been prepared from an old file.
        _store.RecycledFrom = long.MaxValue;
        long first = _store.RecycledFrom = Volatile.Read(ref _current).Number + 2;
        Volatile.Write(ref _renewedFrom, first);
        _queue.Wake();
        return first;
    }

    private void Renew()
    {
        long first = Volatile.Read(ref _renewedFrom);
        if (_segments[0].Number >= first || _queue.State != GroupCommitState.Open || _supply.IsDiskFull)
            return;
        if (_current.Number < first)
        {
            // Recovery follows the log into a segment only through the first batch of the one before.
            if (_offset == _current.BlockBytes)
            {
                _batch.Begin(_current, _offset, _durable, BatchBytesMax);
                WriteAndFlush();
            }

            if (TryRoll())
                _queue.Wake();
        }
        else if (_segments[0] is { LiveEntryCount: > 0 } oldest && oldest.Number > _movedFor)
        {
            _movedFor = oldest.Number;
            foreach (ReplicaLog replica in _log.AllReplicas())
                replica.FindEntriesIn(oldest, _moving);
        }
    }
}
