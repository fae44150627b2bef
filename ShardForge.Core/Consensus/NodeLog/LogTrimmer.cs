using System.Runtime.InteropServices;

namespace ShardForge.Consensus.NodeLog;

/// <summary>Gets rid of old segments: frees what nobody needs, and sees to it that a slow replica does not pin the disk (R30).</summary>
/// <remarks>
/// A segment may go when all that is needed in it has been dropped or lies durably further on: entries, the record that last told a
/// replica's whole state, the ids of removed replicas. Segments go oldest first. What happens to old ones that are still needed:
/// <code>
/// only for states and ids           → they are written again, at once
/// for entries, log over budget      → each time that a new segment is begun, for as many of the oldest as are over the budget:
///   not asked before                → their replicas are asked to compact
///   half of the log is needed, or less, or half of the segment
///                                   → its entries are written again further on, a few with each batch
///   more is needed                  → writing again would free too little: entries that are there only for members that are behind are given up
/// </code>
/// So the log stays within its budget, or within twice what the replicas themselves need where that is more. Of segments with entries in
/// them one goes for each that is begun, and more where little is needed in them: what is written again fills no more than half of a new
/// one.
/// <para>At a clean close little is needed, as a rule: that is written again in a fresh segment, so that the next start does not read what
/// nobody needs.</para>
/// <para>On the log thread only.</para></remarks>
internal sealed partial class LogWriter
{
    /// <summary>What is written again with one batch: callers wait behind it.</summary>
    private const int MovedBytesPerBatch = 512 * 1024;

    /// <summary>Less than this is read again quickly; and what is written again at a close is no more.</summary>
    private const int CloseBytesMax = 1024 * 1024;

    /// <summary>How often a close looks whether the next segment is ready.</summary>
    private const int CloseWaitsMax = 10;

    private readonly Dictionary<ReplicaId, LogSegment> _removedIds;
    private readonly Queue<LogEntry> _moving = [];                          // to be written again; some may have been dropped meanwhile
    private long _askedFor, _movedFor, _carriedFor;                         // numbers of segments: up to there it was done
    private bool _leavesOld;                                                // the log closes, and has begun to write again what is needed

    private void Trim()
    {
        while (_segments.Count > 1 && !_segments[0].IsNeeded && !_segments[0].HasReaders)
        {
            LogSegment oldest = _segments[0];
            _segments.RemoveAt(0);
            Volatile.Write(ref _retainedBytes, RetainedNow());
            _supply.Free(oldest);
        }

        LogSegment pinned = _segments[0];
        if (_segments.Count > 1 && pinned.LiveEntryCount == 0 && pinned.LiveStateCount > 0 && _carriedFor != pinned.Number)
        {
            _carriedFor = pinned.Number;
            CarryStates(pinned);
        }

        if (_moving.Count > 0 && (_leavesOld || _queue.State == GroupCommitState.Open))
            MoveSome();
    }

    /// <summary>
    /// Before a clean close, once all is written: where little of the log is needed, that is written again at its end, in the next segment
    /// if this one is long, and the older ones go. True: there is more to write.
    /// </summary>
    private bool TryLeaveOldSegments()
    {
        if (_leavesOld || _retainedBytes - _current.Bytes + _offset <= CloseBytesMax)
            return false;
        long neededBytes = 0;
        foreach (LogSegment segment in _segments)
            neededBytes += segment.LiveBytes;
        if (neededBytes > CloseBytesMax || _supply.IsDiskFull)
            return false;

        LogSegment[] old = [.. _segments];
        if (_offset <= CloseBytesMax || !TryRollForClose())
            old = old[..^1];
        _leavesOld = true;
        _moving.Clear();
        foreach (LogSegment segment in old)
        {
            foreach (ReplicaLog replica in _log.AllReplicas())
                replica.FindEntriesIn(segment, _moving);
        }

        return true;
    }

    // Into a small one, as in a fresh log, unless the next one was asked for before. Without it the start reads a little more.
    private bool TryRollForClose()
    {
        if (!_supply.IsWanted)
            _supply.Want(NextHeader() with { Bytes = _options.FirstSegmentBytes });
        for (int i = 0; i < CloseWaitsMax && _supply is { ReadyBytes: 0, IsDiskFull: false }
            && _queue.State == GroupCommitState.Closing; i++)
            _queue.WaitForWake(_options.FullDiskRetryDelay);
        return _supply.ReadyBytes > 0 && TryRoll();
    }

    private void OnRolled()
    {
        Volatile.Write(ref _retainedBytes, RetainedNow());
        Trim();
        long over = _retainedBytes - _options.RetainedBytesMax - (_options.RetainedBytesPerReplica * _log.ReplicaCount);
        if (_supply.IsDiskFull)
            over = Math.Max(over, 1);
        if (over <= 0 || _segments.Count == 1 || _segments[0].LiveEntryCount == 0)
            return;

        long neededBytes = 0;
        foreach (LogSegment segment in _segments)
            neededBytes += segment.LiveBytes;
        bool isMostlyNeeded = 2 * neededBytes > _retainedBytes;
        int toGo = 0;
        for (long left = over; left > 0 && toGo < _segments.Count - 1; toGo++)
            left -= _segments[toGo].Bytes;
        Span<LogSegment> old = CollectionsMarshal.AsSpan(_segments)[..toGo];
        old = old[Move(old, isMostlyNeeded)..];
        // What only waits for its turn to be written again is kept.
        if (old.Length > 0)
            AskFor(old[^1].Number, givesUp: old[0].Number <= _askedFor && (isMostlyNeeded || _supply.IsDiskFull));
    }

    /// <returns>How many of the segments go by that.</returns>
    private int Move(ReadOnlySpan<LogSegment> old, bool isMostlyNeeded)
    {
        long movedBytes = 0;
        int count = 0;
        for (; count < old.Length && old[count].Number <= _askedFor; count++)
        {
            LogSegment segment = old[count];
            if (isMostlyNeeded && 2 * segment.LiveBytes > segment.Bytes)
                break;
            if (count > 0 && 2 * (movedBytes + segment.LiveBytes) > _current.Bytes)
                break;
            if (segment.Number > _movedFor && !HasRoomToMove(movedBytes + segment.LiveBytes))
                break;
            movedBytes += segment.LiveBytes;
            if (segment.Number <= _movedFor)
                continue;                                                   // on its way
            _movedFor = segment.Number;
            NodeLogMessages.Rewriting(_options.Logger, _store.Directory, segment.LiveBytes, segment.Number);
            foreach (ReplicaLog replica in _log.AllReplicas())
                replica.FindEntriesIn(segment, _moving);
        }

        return count;
    }

    private void MoveSome()
    {
        List<LogEntry> entries = [];
        List<LogReadRequest> onDisk = [];
        long bytes = 0;
        while (bytes < MovedBytesPerBatch && _moving.TryPeek(out LogEntry? entry) && HasRoomToMove(bytes + entry.BodyBytes))
        {
            _moving.Dequeue();
            if (entry.IsDropped)
                continue;
            bytes += entry.BodyBytes;
            // Only this thread moves entries, so the place holds; and while it is not moved, its segment stays.
            onDisk.Add(new LogReadRequest(entry, entry.Place, entry.Parts, entries.Count));
            entries.Add(entry);
        }

        LogSegmentReader.ReadEntries(onDisk, (at, payload) => entries[at].Owner.Rewrite(entries[at], payload));
    }

    // With a full disk the reserve is for votes and for the marks that free segments.
    private bool HasRoomToMove(long bytes) =>
        RoomBytes is var room && (room == long.MaxValue || room - bytes - LogFormat.BlockBytes > CommandReserveBytes);

    private void AskFor(long lastSegment, bool givesUp)
    {
        _askedFor = Math.Max(_askedFor, lastSegment);
        foreach (ReplicaLog replica in _log.AllReplicas())
        {
            if (replica.AskFor(lastSegment, givesUp) is { } upTo)
                _log.WantCompaction(new WantedCompaction(replica.Replica, upTo));
        }
    }

    private void CarryStates(LogSegment oldest)
    {
        foreach (ReplicaLog replica in _log.AllReplicas())
        {
            if (ReferenceEquals(replica.StateSegment, oldest))
                replica.CarryState();
        }

        if (_removedIds.ContainsValue(oldest))
            _log.System.CarryRemovedIds(_removedIds.Keys);
    }

    // Where each replica's state, and each removed id, was told last.
    private void CountState(in PendingRecord record)
    {
        LogSegment segment = record.Place.Segment;
        switch (record.Kind)
        {
            case LogRecordKind.ReplicaCreated or LogRecordKind.CarriedState:
                MoveState(record.Owner, segment);
                break;
            case LogRecordKind.ReplicaRemoved:
                MoveState(record.Owner, to: null);
                _removedIds.Add(record.Owner.Replica, segment);
                segment.LiveStateCount++;
                break;
            case LogRecordKind.RemovedIds:
                for (int i = 0; i < record.BodyBytes / 8; i++)
                {
                    ReplicaId id = LogBody.ReadRemovedId(record.Body, i);
                    _removedIds[id].LiveStateCount--;
                    _removedIds[id] = segment;
                    segment.LiveStateCount++;
                }

                break;
        }
    }

    private static void MoveState(ReplicaLog replica, LogSegment? to)
    {
        if (replica.StateSegment is { } from)
            from.LiveStateCount--;
        if (to is not null)
            to.LiveStateCount++;
        replica.StateSegment = to;
    }
}
