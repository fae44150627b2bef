namespace ShardForge.Consensus.NodeLog;

/// <summary>The in-memory record of a log entry: its index, term and position on disk, and its payload while that is cached.</summary>
/// <remarks>
/// The replica's lock guards the entry. The log thread sets the disk positions before the entry is durable, and others read them only
/// afterwards.
/// </remarks>
internal sealed class LogEntry(ReplicaLog owner)
{
    public ReplicaLog Owner { get; } = owner;

    public LogIndex Index { get; private set; }

    public Term Term { get; private set; }

    public RaftEntryKind Kind { get; private set; }

    public int PayloadBytes { get; private set; }

    /// <summary>The payload, which is valid only while <see cref="IsCached"/> is true.</summary>
    public ReadOnlyMemory<byte> Payload { get; private set; }

    public bool IsCached { get; private set; }

    /// <summary>Whether the entry was compacted or truncated from the replica's log.</summary>
    public bool IsDropped { get; private set; }

    public bool IsDurable { get; set; }

    /// <summary>The sequence number of the replica's record that carries the entry. The entry is durable when that record is.</summary>
    public long Ticket { get; private set; }

    /// <summary>The disk position of the entry's record, or of its first fragment.</summary>
    public RecordLocation Place { get; private set; }

    /// <summary>The positions of all fragments (R36), or null if the entry is a single record.</summary>
    public RecordLocation[]? Parts { get; private set; }

    public int BodyBytes => LogFormat.EntryHeadBytes + PayloadBytes;

    /// <summary>Initializes a preallocated entry. Call this once, before the entry is shared.</summary>
    public LogEntry Initialize(LogIndex index, Term term, RaftEntryKind kind, int payloadBytes, long ticket)
    {
        (Index, Term, Kind, PayloadBytes, Ticket) = (index, term, kind, payloadBytes, ticket);
        return this;
    }

    public void SetPlace(RecordLocation place, RecordLocation[]? parts)
    {
        Place = place;
        Parts = parts;
    }

    public void Cache(ReadOnlyMemory<byte> payload)
    {
        Payload = payload;
        IsCached = true;
    }

    /// <summary>Drops the cached payload.</summary>
    /// <returns>The number of bytes released.</returns>
    public int Evict()
    {
        int bytes = IsCached ? PayloadBytes : 0;
        Payload = default;
        IsCached = false;
        return bytes;
    }

    public void Drop() => IsDropped = true;

    public bool LiesIn(LogSegment segment)
    {
        if (!IsDurable)
            return false;
        if (Parts is null)
            return ReferenceEquals(Place.Segment, segment);
        foreach (RecordLocation part in Parts)
        {
            if (ReferenceEquals(part.Segment, segment))
                return true;
        }

        return false;
    }

    // Hold and Release maintain the live counts of the entry's segments. Only the log thread calls them.
    public void Hold()
    {
        foreach (RecordLocation part in Parts ?? [Place])
        {
            part.Segment.LiveEntryCount++;
            part.Segment.LiveBytes += part.RecordBytes;
        }
    }

    public void Release()
    {
        foreach (RecordLocation part in Parts ?? [Place])
        {
            part.Segment.LiveEntryCount--;
            part.Segment.LiveBytes -= part.RecordBytes;
            Invariant.Check(part.Segment.LiveEntryCount >= 0);
        }
    }
}

/// <summary>A log record that is queued or being written.</summary>
internal struct PendingRecord
{
    public required ReplicaLog Owner { get; init; }

    public required LogRecordKind Kind { get; init; }

    /// <summary>The record's sequence number within its replica. Records are written, and become durable, in this order.</summary>
    public required long Ticket { get; init; }

    /// <summary>The entry that the record carries. The body is encoded from it, unless the entry is being rewritten.</summary>
    public LogEntry? Entry { get; init; }

    /// <summary>The encoded body, for all records other than new entries.</summary>
    public byte[]? Body { get; init; }

    /// <summary>The entries whose disk space can be released once this record is durable.</summary>
    public IReadOnlyList<LogEntry>? Released { get; init; }

    /// <summary>On the first record of an atomic group, the number of records that must share one batch (R57). Otherwise 0.</summary>
    public int AtomicGroupCount { get; set; }

    /// <summary>The bytes of the body that were already placed as fragments.</summary>
    public int FragmentedBytes { get; set; }

    /// <summary>The disk positions of the fragments placed so far.</summary>
    public List<RecordLocation>? Parts { get; set; }

    /// <summary>The record's disk position, once it is placed in a batch.</summary>
    public RecordLocation Place { get; set; }

    public readonly int BodyBytes => Body?.Length ?? Entry!.BodyBytes;

    /// <summary>Copies the bytes of the body from offset <paramref name="at"/> until the target is full.</summary>
    public readonly void CopyBody(int at, Span<byte> target)
    {
        if (Body is not null)
        {
            Body.AsSpan(at, target.Length).CopyTo(target);
            return;
        }

        LogEntry entry = Entry!;
        if (at < LogFormat.EntryHeadBytes)
        {
            Span<byte> head = stackalloc byte[LogFormat.EntryHeadBytes];
            LogBody.WriteEntryHead(head, entry.Index, entry.Term, entry.Kind);
            int count = Math.Min(target.Length, LogFormat.EntryHeadBytes - at);
            head.Slice(at, count).CopyTo(target);
            target = target[count..];
            at += count;
        }

        entry.Payload.Span.Slice(at - LogFormat.EntryHeadBytes, target.Length).CopyTo(target);
    }
}
