using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>
/// Crash recovery of the node log: reads the segments and decides where the log ends (R29). Recovery changes nothing on disk;
/// <see cref="LogRepair"/> does that once no check can refuse the open.
/// </summary>
/// <remarks>
/// Batches are read in order up to the <em>break</em>: the first boundary without a complete, valid batch. Then:
/// <code>
/// the next segment starts with a promise
///   that names the break                    → the log moved on to that segment: continue there
/// there is an end file, and it names
///   a position after the break              → corruption
///   the break                               → the log was closed cleanly here
///   a position before the break             → the file is stale, because a power failure undid its removal: ignore it
/// a later boundary, here or in any later
///   segment, has a promise beyond the break → corruption: the missing batch was durable
/// otherwise                                 → a torn write of an unacknowledged batch: truncate
/// </code>
/// A batch is recovered completely or not at all. After a failed fsync the last batch may exist only in the page cache, so it is written
/// again before anything relies on it.
/// </remarks>
internal sealed class LogRecovery : IDisposable
{
    private readonly string _directory;
    private readonly Action<ReplicaId, ReadOnlySpan<byte>>? _commandFound;
    private readonly Dictionary<ReplicaId, RecoveredReplica> _replicas = [];

    private LogRecovery(string directory, Action<ReplicaId, ReadOnlySpan<byte>>? commandFound) =>
        (_directory, _commandFound) = (directory, commandFound);

    /// <summary>The log's segments in order. The last is the current one.</summary>
    public List<LogSegment> Segments { get; private set; } = [];

    /// <summary>An empty, preallocated segment after the current one, or null.</summary>
    public LogSegment? Ready { get; private set; }

    /// <summary>Further empty segments, which a crash may have left.</summary>
    public List<LogSegment> Surplus { get; } = [];

    /// <summary>Whether there is an end file. Even a stale one must be removed before the first append.</summary>
    public bool HasEndFile { get; private set; }

    /// <summary>
    /// Whether the log ends where the end file says. Any bytes after that are then normally stale contents of a recycled file.
    /// </summary>
    public bool EndsWhereClosed { get; private set; }

    /// <summary>The position of the next batch.</summary>
    public LogPosition End { get; private set; }

    /// <summary>The end of the last batch. This equals the next batch's position, unless that is at the start of a new segment.</summary>
    public LogPosition Durable { get; private set; }

    /// <summary>The start of the last batch, which no later promise confirms as durable, or null if there is no such batch.</summary>
    public LogPosition? Unpromised { get; private set; }

    /// <summary>That batch as it is stored, beneath any encryption.</summary>
    public (byte[] Bytes, long Offset) UnpromisedStored { get; private set; }

    public Dictionary<ReplicaId, LogSegment> RemovedIds { get; } = [];

    public IEnumerable<RecoveredReplica> Replicas => _replicas.Values.Where(static replica => !replica.IsRemoved);

    /// <summary>Recovers the log, or returns null if the directory holds none.</summary>
    public static LogRecovery? Read(LogSegmentStore store, Action<ReplicaId, ReadOnlySpan<byte>>? commandFound = null)
    {
        LogRecovery recovery = new(store.Directory, commandFound);
        List<LogSegment> segments = store.OpenAll();
        if (segments.Count == 0)
        {
            if (LogEndFile.Exists(store.Files, store.Directory))
                throw new CorruptionException(store.Directory, 0, "the node log has an end file, but no segment.");
            return null;
        }

        try
        {
            LogPosition? end = LogEndFile.Read(store.Files, store.Directory, segments[0].LogId);
            recovery.HasEndFile = end is not null;
            recovery.ReadBatches(segments, end);
            foreach (RecoveredReplica replica in recovery._replicas.Values)
                replica.Complete(store.Directory);
            return recovery;
        }
        catch
        {
            segments.ForEach(static segment => segment.Dispose());
            throw;
        }
    }

    /// <summary>Closes the segments. Call this only if no log has taken ownership of them.</summary>
    public void Dispose()
    {
        Segments.ForEach(static segment => segment.Dispose());
        Ready?.Dispose();
        Surplus.ForEach(static segment => segment.Dispose());
    }

    private void ReadBatches(List<LogSegment> segments, LogPosition? end)
    {
        int at = 0;
        Durable = new(segments[0].Number, segments[0].BlockBytes);
        while (true)
        {
            End = ReadSegment(new LogBatchReader(segments[at]), isFirst: at == 0);
            if (at + 1 == segments.Count || !new LogBatchReader(segments[at + 1])
                .TryReadPromise(segments[at + 1].BlockBytes, out LogPromise promise) || promise.Durable != End)
                break;
            Durable = End;
            at++;
        }

        if (End < end)
            throw Corruption(segments[at], End, $"the log was closed at offset {end.Value.Offset:N0} of segment {end.Value.Segment}");
        // An end file that matches the break may still be stale, with a corrupt batch after it. The following batch then starts within the
        // maximum batch size or at the start of the next segment. Search no further, so that a start after a clean close is fast.
        EndsWhereClosed = End == end;
        if (EndsWhereClosed)
            Unpromised = null;
        if (FindPromiseBeyond(segments, at, End, EndsWhereClosed ? segments[at].AlignUp(segments[at].BatchBytesMax) : long.MaxValue)
            is { } later)
            throw Corruption(
                segments[at], End, $"the batch at offset {later.Offset:N0} of segment {later.Segment} promises that it was durable");

        Segments = segments.GetRange(0, at + 1);
        Ready = at + 1 < segments.Count ? segments[at + 1] : null;
        Surplus.AddRange(segments.Skip(at + 2));
        if (Unpromised is { } last)
            UnpromisedStored = segments[at].File.ReadStored(last.Offset, End.Offset);
    }

    // Replays the batches of a segment, and returns the boundary after the last valid one.
    private LogPosition ReadSegment(LogBatchReader reader, bool isFirst)
    {
        LogSegment segment = reader.Segment;
        LogPosition at = new(segment.Number, segment.BlockBytes);
        Unpromised = null;
        while (reader.TryReadBatch(at.Offset, out LogPromise promise, out ReadOnlySpan<byte> batch))
        {
            // The first batch of the oldest segment names the end of a segment that was freed.
            if (promise.Durable != Durable
                && !(isFirst && at.Offset == segment.BlockBytes && promise.Durable.Segment == segment.Number - 1))
                throw new CorruptionException(
                    segment.Path, at.Offset, $"the batch expects the log before it to end at {promise.Durable}, but it ends at {Durable}.");
            Apply(segment, at.Offset, batch);
            Unpromised = at;
            at = Durable = new LogPosition(segment.Number, at.Offset + segment.AlignUp(promise.BatchBytes));
        }

        return at;
    }

    private void Apply(LogSegment segment, long offset, ReadOnlySpan<byte> batch)
    {
        for (int at = LogFormat.PromiseBytes; at < batch.Length;)
        {
            LogFormat.TryReadRecord(batch[at..], segment.Seed, offset + at, out LogRecordView record, out _);
            RecordLocation place = new(segment, offset + at, record.RecordBytes);
            if (record.Kind == LogRecordKind.RemovedIds && record.Replica.IsNone)
                ApplyRemovedIds(record, place);
            else
                ApplyRecord(record, place);
            at += record.RecordBytes;
        }
    }

    private void ApplyRecord(in LogRecordView record, RecordLocation place)
    {
        if (!_replicas.TryGetValue(record.Replica, out RecoveredReplica? replica))
            _replicas.Add(record.Replica, replica = new RecoveredReplica(record.Replica, _commandFound));
        replica.Apply(record, place);
        if (replica.IsRemoved)
            RemovedIds[record.Replica] = replica.StateSegment!;
    }

    private void ApplyRemovedIds(in LogRecordView record, RecordLocation place)
    {
        if (record.Body.Length % 8 != 0)
            throw new CorruptionException(
                place.Segment.Path, place.Offset, $"the list of removed replica ids has an invalid size: {record.Body.Length:N0} bytes.");
        for (int i = 0; i < record.Body.Length / 8; i++)
            RemovedIds[LogBody.ReadRemovedId(record.Body, i)] = place.Segment;
    }

    private static LogPosition? FindPromiseBeyond(List<LogSegment> segments, int at, LogPosition broken, long bytesMax)
    {
        for (; at < segments.Count; at++)
        {
            LogSegment segment = segments[at];
            LogBatchReader reader = new(segment);
            long first = segment.Number == broken.Segment ? broken.Offset + segment.BlockBytes : segment.BlockBytes;
            long end = bytesMax == long.MaxValue
                ? segment.Bytes
                : Math.Min(segment.Bytes, segment.Number == broken.Segment ? broken.Offset + bytesMax + 1 : segment.BlockBytes + 1);
            for (long offset = first; offset < end; offset += segment.BlockBytes)
            {
                if (reader.TryReadPromise(offset, out LogPromise promise) && promise.Durable > broken)
                    return new LogPosition(segment.Number, offset);
            }
        }

        return null;
    }

    private CorruptionException Corruption(LogSegment segment, LogPosition broken, string why) => new(segment.Path, broken.Offset,
        $"there is no valid batch here, but {why}. The node log in {_directory} was left as it is: restore the disk, "
        + "or let the node join again as a replacement.");
}

/// <summary>Reads the batches of one segment through a read-ahead buffer.</summary>
internal sealed class LogBatchReader(LogSegment segment)
{
    private const int WindowBytes = 1024 * 1024;
    private byte[] _window = [];
    private long _windowOffset;
    private int _windowLength;

    public LogSegment Segment => segment;

    public bool TryReadPromise(long offset, out LogPromise promise)
    {
        promise = default;
        return offset + segment.BlockBytes <= segment.Bytes && LogFormat.TryReadPromise(
            Peek(offset, LogFormat.PromiseBytes), segment.Seed, offset, out promise);
    }

    /// <summary>Reads the batch at a block boundary, if it is complete and valid.</summary>
    public bool TryReadBatch(long offset, out LogPromise promise, out ReadOnlySpan<byte> batch)
    {
        batch = default;
        if (!TryReadPromise(offset, out promise) || offset + promise.BatchBytes > segment.Bytes)
            return false;
        batch = Peek(offset, promise.BatchBytes);
        int at = LogFormat.PromiseBytes;
        while (at < batch.Length)
        {
            if (!LogFormat.TryReadRecord(batch[at..], segment.Seed, offset + at, out LogRecordView record, out _))
                return false;
            at += record.RecordBytes;
        }

        return at == batch.Length && batch.Length == promise.BatchBytes;
    }

    private ReadOnlySpan<byte> Peek(long offset, int bytes)
    {
        if (offset < _windowOffset || offset + bytes > _windowOffset + _windowLength)
        {
            int wanted = (int)Math.Min(Math.Max(bytes, WindowBytes), segment.Bytes - offset);
            if (_window.Length < wanted)
                _window = new byte[wanted];
            _windowLength = segment.File.Read(_window.AsSpan(0, wanted), offset);
            _windowOffset = offset;
        }

        int start = (int)(offset - _windowOffset);
        return _window.AsSpan(start, Math.Min(bytes, _windowLength - start));
    }
}
