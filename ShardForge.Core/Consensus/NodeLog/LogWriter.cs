using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;
using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>The log thread: takes the queued records, writes them as one batch with one fsync, and notifies the replicas.</summary>
/// <remarks>
/// The durable position is the end of the last fsynced batch and never decreases. The log rolls to a new segment only when its last batch
/// is durable, so each batch's promise can cover everything before it (R29).
/// <para>With many writers, the thread pauses briefly to collect more records (<see cref="GroupCommitDelay"/>). Single-member groups send
/// no responses that could be batched, so for them it waits for <see cref="ReturningWriters"/> instead.</para>
/// <para>A write that finds the disk full is retried, and appends are refused meanwhile (R34). Any other write error, and any fsync error,
/// stops the log (R35): the kernel may have dropped the dirty pages, and a second fsync could succeed without them.</para>
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "Its thread disposes what it owns when it ends.")]
internal sealed partial class LogWriter
{
    /// <summary>The reserve divided by this number is the share that only compaction marks may use.</summary>
    public const int MarksPart = 4;

    private const int CachedCountMin = 64 * 1024;
    private readonly NodeLog _log;
    private readonly GroupCommit _queue;
    private readonly NodeLogOptions _options;
    private readonly LogSegmentStore _store;
    private readonly LogSegmentSupply _supply;
    private readonly List<LogSegment> _segments;                            // oldest first, the current one last
    private readonly Queue<LogEntry> _cached = [];                          // durable entries in memory, oldest first
    private readonly List<TaskCompletionSource> _due = [];
    private readonly LogBatch _batch = new();
    private readonly GroupCommitDelay _pace;
    private readonly ReturningWriters _returning = new();
    private readonly Thread _thread;
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _cachedCountMax = CachedCountMin, _expectedCount;
    private List<PendingRecord> _work = [], _rest = [];
    private LogSegment _current;
    private long _offset, _batchNumber;
    private LogPosition _durable;
    private bool _owesPromise, _hasEndFile, _isStuck;
    private volatile bool _isOutOfRoom;
    private long _durablePosition, _retainedBytes, _flushCount;

    public LogWriter(NodeLog log, GroupCommit queue, LogSegmentStore store, NodeLogOptions options, LogRecovery recovered)
    {
        _log = log;
        _queue = queue;
        _options = options;
        _store = store;
        _segments = recovered.Segments;
        _current = _segments[^1];
        _offset = recovered.End.Offset;
        _durable = recovered.Durable;
        _hasEndFile = recovered.HasEndFile;

        // A segment whose first batch was torn does not count. The next recovery would not find it begun, and the position must never fall.
        _durablePosition = _segments.FindLast(segment => segment.Number == _durable.Segment)!.StartPosition + _durable.Offset;
        _removedIds = recovered.RemovedIds;
        _retainedBytes = RetainedNow();
        _pace = new GroupCommitDelay(ShortSleep.IsSupported ? options.GatherPause : TimeSpan.Zero, Stopwatch.Frequency);
        _supply = new LogSegmentSupply(store, options, recovered.Ready, queue.Wake, () => HasBacklog);
        _thread = LastResort.NewThread($"shardforge-log {options.NodeName}", Run);
    }

    public Task Ended => _ended.Task;

    public long DurablePosition => Volatile.Read(ref _durablePosition);

    public long FlushCount => Volatile.Read(ref _flushCount);

    public long RetainedBytes => Volatile.Read(ref _retainedBytes);

    /// <summary>The bytes that can still be written on a full disk, or the maximum value while new segments can be allocated.</summary>
    public long RoomBytes => _isOutOfRoom ? 0 : _supply.IsDiskFull && _supply.ReadyBytes == 0
        ? Volatile.Read(ref _current).Bytes - Interlocked.Read(ref _offset) - _queue.WaitingBytes
        : long.MaxValue;

    /// <summary>Whether accepted records need a segment that does not exist yet.</summary>
    /// <remarks>A replica's compaction marks wait behind such a record, so until it is written, no flush frees anything.</remarks>
    public bool HasBacklog => _queue.WaitingBytes is > 0 and long waiting && waiting + (CommandReserveBytes / MarksPart) > AllocatedBytes;

    /// <summary>Whether the accepted records take more than an eighth of the disk's reserve, and the log is still writing them.</summary>
    public bool IsBehind => _options.DiskReserveBytes > 0 && _queue.WaitingBytes > _options.DiskReserveBytes / 8 && !_supply.IsDiskFull
        && !_isOutOfRoom && _queue.Failure is null;

    /// <summary>The size limit of an atomic group of records, which must fit into one batch and into any later empty segment.</summary>
    public int AtomicBytesMax =>
        (int)Math.Min(BatchBytesMax - LogFormat.PromiseBytes, Math.Min(Volatile.Read(ref _current).Bytes, _options.SegmentBytes) / 4);

    public void Start()
    {
        try
        {
            _thread.UnsafeStart();
        }
        catch (OutOfMemoryException)
        {
            // No thread could be started. Stop the supply's thread, which is already running.
            _supply.Dispose();
            throw;
        }
    }

    /// <summary>Returns the free space that the accepted records need with one more command, and with room for a drop after them.</summary>
    public long NeededFor(long bytes)
    {
        // The reserve is that of the last segment. No further one is requested while a small one is ready, so waiting for it would not end.
        long reserved = _supply.ReadyBytes is > 0 and long ready ? Math.Min(_options.ReserveBytes, ready / 4) : CommandReserveBytes;
        long lacking = _queue.WaitingBytes + bytes + (2 * reserved) - AllocatedBytes;
        return lacking > 0 ? lacking + _options.FirstSegmentBytes + _options.StartBytes : 0;
    }

    /// <summary>Refuses a command whose segments would not fit on the disk, because no record of its replica could pass it (R34).</summary>
    /// <remarks>A command that is large beside the reserve also needs the space for its flush.</remarks>
    public void RequireSpaceFor(long bytes)
    {
        if (NeededFor(bytes) + (bytes > _options.DiskReserveBytes / 2 ? bytes : 0) is not (> 0 and long needed)
            || _options.Reserve()?.SpareBytes is not { } spare || needed <= spare)
            return;
        if (_options.HasRoom())
            _options.DiskIsFull?.Invoke();
        throw new OverloadedException(
            $"The disk of the log in {_store.Directory} is full: {spare:N0} bytes are left, {needed:N0} are needed. Nothing was written.")
        { Reason = OverloadReason.DiskFull };
    }

    private long AllocatedBytes => Volatile.Read(ref _current).Bytes - Interlocked.Read(ref _offset) + _supply.ReadyBytes;

    // The segment may have been created with other settings, and its header bounds how far recovery looks for a torn batch.
    private int BatchBytesMax => Math.Min(_options.BatchBytesMax, _current.BatchBytesMax);

    private void Run()
    {
        try
        {
            WriteAll();
            if (_queue.State == GroupCommitState.Closing)
            {
                // Free what we can, because the next start reads every remaining segment.
                _supply.FreeRest();
                LogEndFile.Write(_store.Files, _store.Directory, _current.LogId, _durable);
            }
        }
        catch (Exception error)
        {
            // The records of these waiters are durable, and no replica knows the waiters any more.
            foreach (TaskCompletionSource waiter in _due)
                waiter.TrySetResult();
            FailLog(error);
        }
        finally
        {
            _supply.Dispose();
            foreach (LogSegment segment in _segments)
                segment.Dispose();
            _ended.TrySetResult();
        }
    }

    private unsafe void FailLog(Exception error)
    {
        FullHeap.Retry(_log, error, &Step);
        static void Step(NodeLog log, Exception error) => log.Fail(error);
    }

    private void WriteAll()
    {
        Prepare();
        while (true)
        {
            GroupCommitState state = _queue.State;
            if (state == GroupCommitState.Killed)
                return;
            if (_isStuck)
            {
                if (state == GroupCommitState.Closing && _supply.IsDiskFull)
                    throw new IOException(
                        $"The node log in {_store.Directory} was closed while its disk was full: {_work.Count:N0} records were not "
                        + "written.");
                _queue.WaitForWake(_options.FullDiskRetryDelay);
                _isStuck = false;
            }

            bool idles = _owesPromise && _options.IdleDelay != Timeout.InfiniteTimeSpan;
            bool came = _queue.Take(_work, _work.Count > 0 ? TimeSpan.Zero : idles ? _options.IdleDelay : Timeout.InfiniteTimeSpan);
            if (came && _pace.ShouldPause(_work.Count) && HasReplicatedWork())
            {
                ShortSleep.For(_pace.Pause);
                _queue.Take(_work, TimeSpan.Zero);
            }

            if (_work.Count > 0)
                WriteBatch();
            else if (state == GroupCommitState.Closing && !TryLeaveOldSegments())
                return;
            else if (idles && !came)
                WriteIdlePromise();
            if (Volatile.Read(ref _isShrinkWanted) && Interlocked.Exchange(ref _isShrinkWanted, value: false) && !_leavesOld)
                Shrink();
            Trim();
            if (_expectedCount > 0)
                _returning.Note(_queue.WaitForWriters(_expectedCount, _pace.Patience));
            else if (came && Environment.ProcessorCount > 1)
                _queue.StayAwake(_pace.Awake);
            _expectedCount = 0;
        }
    }

    private bool HasReplicatedWork() => _work.Exists(static record => record.Owner.SingleMemberConfiguration is null);

    private void WriteBatch()
    {
        if (_current.Bytes - _offset < _current.BlockBytes && !TryRoll())
        {
            _isStuck = true;
            return;
        }

        _batch.Begin(_current, _offset, _durable, BatchBytesMax);
        bool segmentIsFull = PlaceAll();
        if (!_batch.IsEmpty)
        {
            long begun = Stopwatch.GetTimestamp();
            WriteAndFlush();
            _options.Instruments.LogFlushed(begun);
            int writerCount = Math.Max(1, _batch.Placed.Count - _queue.TakenCompanionCount);
            _pace.Note(writerCount, begun, Stopwatch.GetTimestamp());
            if (_rest.Count == 0 && !HasReplicatedWork())
                _expectedCount = _returning.Expect(writerCount, _queue.WriterCount);
            _queue.TakenCompanionCount = 0;
            Complete();
            _owesPromise = true;
        }

        (_work, _rest) = (_rest, _work);
        _rest.Clear();
        if (_batch.IsEmpty || segmentIsFull)
            _isStuck = !TryRoll() && _work.Count > 0;
        Prepare();
    }

    // Places the records that fit into the batch, and defers the rest in each replica's order. Returns true if the segment is full.
    private bool PlaceAll()
    {
        _batchNumber++;
        // An unfragmented record must fit into a batch and into any empty segment.
        int fragmentBytes = (int)Math.Min(_options.FragmentBytes, Math.Min(_current.Bytes, BatchBytesMax) / 4), largeBytes = _options.LargeBytesPerBatch;
        bool endsInSegment = _current.Bytes - _offset <= BatchBytesMax, segmentIsFull = false;
        long reserved = _supply.IsDiskFull && _supply.ReadyBytes == 0 ? ReserveOf(_current) / MarksPart : 0;
        for (int i = 0; i < _work.Count; i++)
        {
            PendingRecord record = _work[i];
            ReplicaLog owner = record.Owner;
            if (record.AtomicGroupCount > 0)
            {
                segmentIsFull |= !PlaceAtomicGroup(CollectionsMarshal.AsSpan(_work).Slice(i, record.AtomicGroupCount), reserved)
                    && endsInSegment;
                i += record.AtomicGroupCount - 1;
                continue;
            }

            if (owner.DeferredIn == _batchNumber)
            {
                _rest.Add(record);
                continue;
            }

            // On a full disk, the remaining space is for votes and for the compaction marks that free segments (R34).
            bool mayPlace = reserved == 0 || record.Kind != LogRecordKind.Entry || _batch.SegmentRoomBytes - record.BodyBytes > reserved;
            if (mayPlace && record.BodyBytes <= fragmentBytes && record.FragmentedBytes == 0)
            {
                if (_batch.TryPlace(record))
                    continue;
                segmentIsFull |= endsInSegment;
            }
            else if (mayPlace)
            {
                int part = 1;
                while (record.FragmentedBytes < record.BodyBytes && largeBytes > 0 && part > 0)
                {
                    part = _batch.PlacePart(ref record, Math.Min(fragmentBytes, largeBytes));
                    largeBytes -= part;
                    segmentIsFull |= part == 0 && _batch.SegmentRoomBytes < LogBatch.PartRoomBytes;
                }

                if (record.FragmentedBytes == record.BodyBytes)
                    continue;
            }

            owner.DeferredIn = _batchNumber;
            _rest.Add(record);
        }

        return segmentIsFull;
    }

    // R57: places all of the records or defers them all. Returns false if they were deferred because the batch is full.
    private bool PlaceAtomicGroup(ReadOnlySpan<PendingRecord> records, long reserved)
    {
        long bytes = 0;
        bool isTheirTurn = true;
        foreach (ref readonly PendingRecord record in records)
        {
            bytes += LogFormat.RecordHeaderBytes + record.BodyBytes;
            isTheirTurn &= record.Owner.DeferredIn != _batchNumber;
        }

        bool mayPlace = isTheirTurn && (reserved == 0 || _batch.SegmentRoomBytes - bytes > reserved), fits = bytes <= _batch.RoomBytes;
        foreach (ref readonly PendingRecord record in records)
        {
            if (mayPlace && fits)
            {
                Invariant.Require(_batch.TryPlace(record));
                continue;
            }

            record.Owner.DeferredIn = _batchNumber;
            _rest.Add(record);
        }

        return !mayPlace || fits;
    }

    private void WriteAndFlush()
    {
        if (_hasEndFile)
        {
            // R31: the end file must be durably removed before the log grows past the position in it.
            LogEndFile.Remove(_store.Files, _store.Directory);
            _hasEndFile = false;
        }

        ReadOnlySpan<byte> bytes = _batch.Finish();
        WriteOnceThereIsRoom(bytes);
        _current.File.Flush();
        Interlocked.Add(ref _offset, bytes.Length);
        Volatile.Write(ref _flushCount, _flushCount + 1);
        _durable = new LogPosition(_current.Number, _offset);
        Volatile.Write(ref _durablePosition, _current.StartPosition + _offset);
    }

    // On a copy-on-write volume (see VolumeTraits) even an overwrite can find the disk full. Nothing was fsynced or acknowledged, so the
    // whole batch is retried until there is space.
    private void WriteOnceThereIsRoom(ReadOnlySpan<byte> bytes)
    {
        while (true)
        {
            try
            {
                _current.File.Write(bytes, _offset);
                break;
            }
            catch (IOException error) when (DiskErrors.IsDiskFull(error))
            {
                if (_queue.State != GroupCommitState.Open)
                    throw;
            }

            if (!_isOutOfRoom)
                NodeLogMessages.DiskIsFull(_options.Logger, _store.Directory);
            _isOutOfRoom = true;
            _options.DiskIsFull?.Invoke();
            _queue.WaitForWake(_options.FullDiskRetryDelay);
        }

        if (_isOutOfRoom)
            NodeLogMessages.HasRoomAgain(_options.Logger, _store.Directory);
        _isOutOfRoom = false;
    }

    // The batch is durable: update the live counts and the cache, then complete the waiters outside all locks.
    private void Complete()
    {
        long bodyBytes = 0;
        foreach (PendingRecord record in _batch.Placed)
        {
            bodyBytes += record.BodyBytes;
            CountState(record);
            record.Owner.OnDurable(record, _due);
            // Configuration entries are never evicted, so one in this queue would block the eviction of all later entries.
            if (record is { Kind: LogRecordKind.Entry, Entry: { IsDropped: false, Kind: not RaftEntryKind.Configuration } entry })
                _cached.Enqueue(entry);

            // A long entry was not found if the segment of its first fragment was searched while the rest was still being written.
            if (record is { Entry: { IsDropped: false, Parts: [var first, ..] } late } && first.Segment.Number <= _movedFor)
                _moving.Enqueue(late);
        }

        _queue.Done(bodyBytes);
        EvictOld();
        foreach (TaskCompletionSource waiter in _due)
            waiter.TrySetResult();
        _due.Clear();
        foreach (PendingRecord record in _batch.Placed)
            record.Owner.NotifyDurable();
    }

    private void EvictOld()
    {
        // The flags are read without the lock. A stale value only postpones an eviction.
        while (_cached.TryPeek(out LogEntry? entry) && (entry.IsDropped || !entry.IsCached || _log.CachedBytes > _options.CacheBytesMax))
        {
            _cached.Dequeue();
            entry.Owner.Evict(entry);
        }

        // Prune the queue, because evicted entries pile up behind one that stays cached.
        if (_cached.Count < _cachedCountMax)
            return;
        LogEntry[] kept = [.. _cached.Where(static entry => entry is { IsDropped: false, IsCached: true })];
        _cached.Clear();
        foreach (LogEntry entry in kept)
            _cached.Enqueue(entry);
        _cachedCountMax = Math.Max(CachedCountMin, 2 * kept.Length);
    }

    // R29: an idle log writes an empty batch, whose promise confirms that the last real batch is durable.
    private void WriteIdlePromise()
    {
        _owesPromise = false;
        // On a full disk the end of the reserve is for records that free segments, so the last batch stays unconfirmed for now.
        if (RoomBytes - LogFormat.BlockBytes < CommandReserveBytes / MarksPart)
            return;
        if (_current.Bytes - _offset < _current.BlockBytes && !TryRoll())
            return;
        _batch.Begin(_current, _offset, _durable, BatchBytesMax);
        WriteAndFlush();
    }

    private bool TryRoll()
    {
        if (!_supply.IsWanted)
            _supply.Want(NextHeader());
        LogSegment? next = _supply.TryTake();
        if (next is null)
            return false;
        Invariant.Require(next.Number == _current.Number + 1);
        _segments.Add(next);
        Volatile.Write(ref _current, next);
        // The durable position stays at the end of the previous segment, so the first promise here covers that segment's last batch.
        Interlocked.Exchange(ref _offset, next.BlockBytes);
        OnRolled();
        // Listeners may have been disposed before the log closes.
        if (_queue.State == GroupCommitState.Open)
            _log.TellSegmentBegan(next.Number);
        return true;
    }

    // Requests the next segment when a quarter of this one is used, so that it is ready in time and a full disk is noticed early.
    private void Prepare()
    {
        if (_offset > _current.Bytes / 4 && !_supply.IsWanted)
            _supply.Want(NextHeader());
    }

    private LogSegmentHeader NextHeader() => new(_current.LogId, _current.Number + 1,
        Math.Clamp(2 * _current.Bytes, _options.FirstSegmentBytes, SegmentBytesMax), _current.StartPosition
            + _current.Bytes, _options.BatchBytesMax);

    // Two whole segments would take all of a released reserve, and leave nothing for the flushes that free them. A third of one still holds
    // the largest atomic group.
    private int SegmentBytesMax =>
        _options.HasRoom() ? _options.SegmentBytes : Math.Max(_options.FirstSegmentBytes, _options.SegmentBytes / 3);

    public long ReserveOf(LogSegment segment) => Math.Min(_options.ReserveBytes, segment.Bytes / 4);

    public long CommandReserveBytes => ReserveOf(Volatile.Read(ref _current));

    private long RetainedNow() => _segments.Sum(static segment => segment.Bytes);
}
