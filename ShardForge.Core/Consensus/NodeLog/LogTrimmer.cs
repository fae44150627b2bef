using System.Runtime.InteropServices;

namespace ShardForge.Consensus.NodeLog;

/// <summary>Garbage collection of the node log: frees unneeded segments, and keeps a slow replica from pinning disk space (R30).</summary>
/// <remarks>
/// Segments are freed oldest first. A segment can go once its live records were dropped or durably copied to the end of the log. Live
/// records are entries, each replica's latest state record, and the ids of removed replicas. An old segment that is still live is handled
/// as follows:
/// <code>
/// only states and ids are live      → they are rewritten at once
/// entries are live, log over budget → at each segment roll, for as many of the oldest segments as exceed the budget:
///   first time                      → their replicas are asked to compact
///   at most half of the log, or of the segment, is live
///                                   → its entries are rewritten, a few with each batch
///   more is live                    → rewriting would free too little, so entries kept only for lagging members are given up
/// </code>
/// The log thus stays within its budget, or within twice what the replicas themselves need if that is more. Each roll frees one segment
/// with entries, or several sparse ones; the rewritten entries fill at most half of the new segment.
/// <para>On a disk without room, all old segments get these steps (R34). Such a log may never roll again, so the node repeats them by
/// <see cref="WantShrink"/>.</para>
/// <para>At a clean close usually little is live. The live records are rewritten into a fresh segment, so that the next start has little to
/// read.</para>
/// <para>All of this runs on the log thread.</para>
/// </remarks>
internal sealed partial class LogWriter
{
    /// <summary>The most bytes of entries rewritten in one batch, since clients' writes wait behind them.</summary>
    private const int MovedBytesPerBatch = 512 * 1024;

    /// <summary>
    /// A log smaller than this is left as it is at close, because it recovers quickly. A close also rewrites at most this much.
    /// </summary>
    private const int CloseBytesMax = 1024 * 1024;

    /// <summary>How many times a close waits for the next segment to be ready.</summary>
    private const int CloseWaitsMax = 10;

    private readonly Dictionary<ReplicaId, LogSegment> _removedIds;
    private readonly Queue<LogEntry> _moving = [];                          // entries to rewrite; some may be dropped meanwhile
    private long _askedFor, _movedFor, _carriedFor;                         // the last segment for which each step was done
    private bool _leavesOld;                                                // the log is closing and rewrites its live entries
    private bool _isShrinkWanted;

    /// <summary>Has the log thread try again to free old segments. Any thread may call this.</summary>
    public void WantShrink()
    {
        Volatile.Write(ref _isShrinkWanted, true);
        _queue.Wake();
    }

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

        Renew();
        if (_moving.Count > 0 && (_leavesOld || _queue.State == GroupCommitState.Open))
            MoveSome();
    }

    /// <summary>
    /// Shrinks the log before a clean close. If little is live, queues it for rewriting at the end of the log (in a new segment if the
    /// current one is long), so that the older segments can be freed. Returns true if there is more to write.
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

    // Rolls to a small segment, unless a larger one was already requested. If that fails, the next start just reads a little more.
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
        Shrink();
    }

    private void Shrink()
    {
        long neededBytes = 0;
        foreach (LogSegment segment in _segments)
            neededBytes += segment.LiveBytes;
        _supply.LiveBytes = neededBytes;
        long over = _retainedBytes - _options.RetainedBytesMax - (_options.RetainedBytesPerReplica * _log.ReplicaCount);
        bool isOverBudget = over > 0;
        if (_supply.IsDiskFull || !_options.HasRoom())
            over = _retainedBytes;
        if (over <= 0 || _segments.Count == 1 || _segments[0].LiveEntryCount == 0)
            return;

        bool isMostlyNeeded = 2 * neededBytes > _retainedBytes;
        int toGo = 0;
        for (long left = over; left > 0 && toGo < _segments.Count - 1; toGo++)
            left -= _segments[toGo].Bytes;
        Span<LogSegment> old = CollectionsMarshal.AsSpan(_segments)[..toGo];
        old = old[Move(old, isMostlyNeeded)..];
        // Entries that are merely queued for rewriting are not given up.
        if (old.Length > 0)
            AskFor(old[^1].Number, givesUp: old[0].Number <= _askedFor && ((isOverBudget && isMostlyNeeded) || _supply.IsDiskFull));
    }

    /// <returns>How many of the segments will be freed by rewriting their entries.</returns>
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
                continue;                                                   // already queued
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
        while (bytes < MovedBytesPerBatch && _moving.TryPeek(out LogEntry? entry)
            && (entry.IsDropped || HasRoomToMove(bytes + entry.BodyBytes)))
        {
            _moving.Dequeue();
            if (entry.IsDropped)
                continue;
            bytes += entry.BodyBytes;
            // Only this thread moves entries, so the position is stable, and the segment stays until the entry has moved.
            onDisk.Add(new LogReadRequest(entry, entry.Place, entry.Parts, entries.Count));
            entries.Add(entry);
        }

        LogSegmentReader.ReadEntries(onDisk, (at, payload) => entries[at].Owner.Rewrite(entries[at], payload));
    }

    // On a full disk, rewriting must not use the reserve, which is for votes and compaction marks. Nor may it count on segments that do
    // not exist yet: an entry is rewritten as a whole, and its replica can append nothing until that is done.
    private bool HasRoomToMove(long bytes) =>
        (_options.HasRoom() ? RoomBytes : Math.Min(RoomBytes, AllocatedBytes - _queue.WaitingBytes)) is var room
        && (room == long.MaxValue || room - bytes - LogFormat.BlockBytes > CommandReserveBytes);

    private void AskFor(long lastSegment, bool givesUp)
    {
        _askedFor = Math.Max(_askedFor, lastSegment);
        foreach (ReplicaLog replica in _log.AllReplicas())
        {
            if (replica.LastEntryInSegments(lastSegment, givesUp) is { } upTo)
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

    // Tracks which segment holds the latest state record of each replica and of each removed id.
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
