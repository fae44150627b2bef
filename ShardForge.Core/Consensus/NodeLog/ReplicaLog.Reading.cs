namespace ShardForge.Consensus.NodeLog;

/// <summary>The read path: recent entries come from the cache, and others from segments, which are pinned during the read.</summary>
internal sealed partial class ReplicaLog
{
    private long _letGoIndex;               // evicted up to here; only applied entries, which are never truncated

    public ReplicaLogLease Read(LogIndex first, LogIndex last, long bytesMax)
    {
        ReplicaLogEntry[] entries;
        List<LogReadRequest>? onDisk = null;
        lock (_gate)
        {
            CheckReadLocked(first, last);
            int count = CountLocked(first.Value, last.Value, bytesMax, int.MaxValue);
            entries = new ReplicaLogEntry[count];
            for (int i = 0; i < count; i++)
            {
                LogEntry entry = _entries[first.Value - _compactedIndex - 1 + i];
                entries[i] = new ReplicaLogEntry(entry.Term, entry.Kind, entry.Payload);
                if (!entry.IsCached)
                    (onDisk ??= []).Add(new LogReadRequest(entry, entry.Place, entry.Parts, i));
            }

            // Pin under the lock: while an entry is in the log, its segment cannot have been freed.
            if (onDisk is not null)
                Pin(onDisk, static segment => segment.Pin());
        }

        if (onDisk is not null)
            ReadPinned(onDisk, entries);
        return new Lease(first, entries);
    }

    private static void ReadPinned(List<LogReadRequest> onDisk, ReplicaLogEntry[] entries)
    {
        try
        {
            LogSegmentReader.ReadEntries(onDisk, (position, payload) => entries[position] = entries[position] with { Payload = payload });
        }
        finally
        {
            Pin(onDisk, static segment => segment.Unpin());
        }
    }

    public void EvictPayloads(LogIndex index)
    {
        lock (_gate)
        {
            long last = Math.Min(index.Value, _durableIndex);
            for (long at = Math.Max(_letGoIndex, _compactedIndex) + 1; at <= last; at++)
                EvictLocked(_entries[at - _compactedIndex - 1]);
            _letGoIndex = Math.Max(_letGoIndex, last);
        }
    }

    public int CountWithin(LogIndex first, LogIndex last, long bytesMax, int countMax)
    {
        lock (_gate)
        {
            CheckReadLocked(first, last);
            return CountLocked(first.Value, last.Value, bytesMax, countMax);
        }
    }

    private void CheckReadLocked(LogIndex first, LogIndex last)
    {
        CheckUsableLocked();
        if (first.Value <= _compactedIndex || last.Value > _lastIndex || first > last)
            throw new ArgumentOutOfRangeException(
                nameof(first), $"{first} to {last}", $"The log of {Replica} has entries {_compactedIndex + 1} to {_lastIndex}.");
    }

    private static void Pin(List<LogReadRequest> requests, Action<LogSegment> pin)
    {
        foreach (LogReadRequest request in requests)
        {
            foreach (RecordLocation part in request.Parts ?? [request.Place])
                pin(part.Segment);
        }
    }

    private int CountLocked(long first, long last, long bytesMax, int countMax)
    {
        long bytes = 0;
        int count = 0;
        for (long index = first; index <= last && count < countMax; index++, count++)
        {
            bytes += _entries[index - _compactedIndex - 1].PayloadBytes;
            if (count > 0 && bytes > bytesMax)
                break;
        }

        return count;
    }

    // The payloads are shared with the log or were allocated for this read, so there is nothing to release.
    private sealed class Lease(LogIndex first, ReplicaLogEntry[] entries) : ReplicaLogLease
    {
        public override LogIndex First => first;

        public override ReadOnlyMemory<ReplicaLogEntry> Entries => entries;

        public override void Dispose() { }
    }
}
