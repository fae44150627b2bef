using System.Buffers.Binary;
using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>The on-disk format of the node log: segments, batches and records. <see cref="LogBody"/> describes the record bodies.</summary>
/// <remarks><code>
/// segment | header 4,096 | batch | batch | ... | zeros, or stale bytes of a recycled file |        fixed size, never grown
/// header  | magic 8 | version 4 | crc 4 | log id 16 | number 8 | bytes 8 | start position 8 | batch bytes max 4 | zeros
///   crc      CRC-32C of the other header fields. Magic, version and crc have the same offsets in every version
///   position the size of all earlier segments, so start position + offset only increases over the log's life
/// batch   | promise | record | record | ... | zeros to the next multiple of 4,096 |     one write and one fsync; atomic
/// record  | length 4 | crc 4 | replica id 8 | kind 1 | body |                                       little-endian
///   length   the bytes after the crc, so at least 9
///   crc      CRC-32C of log id, segment number, offset in the segment, length, and everything after the crc. So neither a stale
///            record in a recycled file, nor a copy of a log file inside a user's value, is mistaken for a record (R29)
/// </code>
/// The <em>promise</em> record is the batch header: it holds the batch's length and the log's durable end when the batch was started. The
/// only format version is 1. In an encrypted segment, the header and the blocks have the size of its pages instead of 4,096 (R261).
/// </remarks>
internal static class LogFormat
{
    public const int BlockBytes = 4096, Version = 1;
    public const int RecordHeaderBytes = 17, PromiseBodyBytes = 20, PromiseBytes = RecordHeaderBytes + PromiseBodyBytes;
    public const int FragmentHeadBytes = 9, EntryHeadBytes = 17;
    private const ulong Magic = 0x0147_4F4C_4B52_4853;                      // "SHRKLOG" 1
    private const int CrcAt = 4, ReplicaAt = 8, KindAt = 16;
    private const int HeaderUsedBytes = 60, HeaderCrcAt = 12;

    /// <summary>The size of the header of a segment in this file, and the unit to which its batches are padded.</summary>
    public static int BlockBytesOf(IFile file) => file.PageBytes > 1 ? file.PageBytes : BlockBytes;

    /// <summary>The initial value of every record checksum in a segment.</summary>
    public static uint Seed(Guid logId, long number)
    {
        Span<byte> id = stackalloc byte[16];
        logId.TryWriteBytes(id, bigEndian: true, out _);
        return Crc32C.Append(Crc32C.Compute(id), (ulong)number);
    }

    public static void WriteHeader(Span<byte> block, in LogSegmentHeader header)
    {
        block.Clear();
        BinaryPrimitives.WriteUInt64LittleEndian(block, Magic);
        BinaryPrimitives.WriteInt32LittleEndian(block[8..], Version);
        header.LogId.TryWriteBytes(block[16..], bigEndian: true, out _);
        BinaryPrimitives.WriteInt64LittleEndian(block[32..], header.Number);
        BinaryPrimitives.WriteInt64LittleEndian(block[40..], header.Bytes);
        BinaryPrimitives.WriteInt64LittleEndian(block[48..], header.StartPosition);
        BinaryPrimitives.WriteInt32LittleEndian(block[56..], header.BatchBytesMax);
        BinaryPrimitives.WriteUInt32LittleEndian(block[HeaderCrcAt..], HeaderCrc(block));
    }

    /// <summary>
    /// Parses a segment header. Throws <see cref="CorruptionException"/> if it is corrupt, and <see cref="ConfigurationException"/> for an
    /// unknown version.
    /// </summary>
    public static LogSegmentHeader ReadHeader(ReadOnlySpan<byte> block, string path, int blockBytes = BlockBytes)
    {
        if (block.Length < HeaderUsedBytes || BinaryPrimitives.ReadUInt64LittleEndian(block) != Magic)
            throw new CorruptionException(path, 0, "this is not a segment of a node log.");
        uint stored = BinaryPrimitives.ReadUInt32LittleEndian(block[HeaderCrcAt..]), computed = HeaderCrc(block);
        if (stored != computed)
            throw new CorruptionException(path, 0, $"segment header: CRC-32C stored {stored:x8}, computed {computed:x8}.");
        int version = BinaryPrimitives.ReadInt32LittleEndian(block[8..]);
        if (version != Version)
            throw new ConfigurationException(
                "DataDirectory", $"{path} has log format {version}; this build reads {Version}. Nothing was changed.");
        LogSegmentHeader header = new(new Guid(block.Slice(16, 16), bigEndian: true), BinaryPrimitives.ReadInt64LittleEndian(block[32..]),
            BinaryPrimitives.ReadInt64LittleEndian(block[40..]), BinaryPrimitives.ReadInt64LittleEndian(block[48..]),
                BinaryPrimitives.ReadInt32LittleEndian(block[56..]));
        if (header.Bytes < 2 * blockBytes || header.Bytes % blockBytes != 0 || header.Number < 1 || header.StartPosition < 0
            || header.BatchBytesMax < BlockBytes)
            throw new CorruptionException(path, 0, $"the segment header has invalid values: {header}.");
        return header;
    }

    /// <summary>Writes a record's header, with its checksum, in front of a body that is already in place.</summary>
    public static void SealRecord(Span<byte> record, uint seed, long offset, ReplicaId replica, LogRecordKind kind)
    {
        BinaryPrimitives.WriteInt32LittleEndian(record, record.Length - ReplicaAt);
        BinaryPrimitives.WriteUInt64LittleEndian(record[ReplicaAt..], replica.Value);
        record[KindAt] = (byte)kind;
        BinaryPrimitives.WriteUInt32LittleEndian(record[CrcAt..], RecordCrc(record, seed, offset));
        Invariant.Check(TryReadRecord(record, seed, offset, out _, out _));     // paired with LogRecovery and LogSegmentReader
    }

    /// <summary>Reads the record at the start of <paramref name="bytes"/>, which may extend past it.</summary>
    /// <returns>False if there is no valid record, in which case <paramref name="reason"/> says why.</returns>
    public static bool TryReadRecord(ReadOnlySpan<byte> bytes, uint seed, long offset, out LogRecordView record, out LogRecordFault reason)
    {
        record = default;
        reason = LogRecordFault.Length;
        if (bytes.Length < RecordHeaderBytes)
            return false;
        int length = BinaryPrimitives.ReadInt32LittleEndian(bytes);
        if (length < RecordHeaderBytes - ReplicaAt || length > bytes.Length - ReplicaAt)
            return false;
        bytes = bytes[..(ReplicaAt + length)];
        reason = LogRecordFault.Checksum;
        if (BinaryPrimitives.ReadUInt32LittleEndian(bytes[CrcAt..]) != RecordCrc(bytes, seed, offset))
            return false;
        record = new LogRecordView(
            new ReplicaId(BinaryPrimitives.ReadUInt64LittleEndian(bytes[ReplicaAt..])), (LogRecordKind)bytes[KindAt],
            bytes[RecordHeaderBytes..]);
        reason = LogRecordFault.None;
        return true;
    }

    /// <summary>Reads the promise record (the batch header) at the start of a batch.</summary>
    public static bool TryReadPromise(ReadOnlySpan<byte> bytes, uint seed, long offset, out LogPromise promise)
    {
        promise = default;
        // Check length and kind first, so that a search over many blocks rarely computes a checksum.
        if (bytes.Length < PromiseBytes || BinaryPrimitives.ReadInt32LittleEndian(bytes) != PromiseBytes - ReplicaAt
            || bytes[KindAt] != (byte)LogRecordKind.Promise)
            return false;
        if (!TryReadRecord(bytes[..PromiseBytes], seed, offset, out LogRecordView record, out _))
            return false;
        promise = new LogPromise(new LogPosition(
            BinaryPrimitives.ReadInt64LittleEndian(record.Body), BinaryPrimitives.ReadInt64LittleEndian(record.Body[8..])),
            BinaryPrimitives.ReadInt32LittleEndian(record.Body[16..]));
        return promise.BatchBytes >= PromiseBytes;
    }

    public static void WritePromise(Span<byte> record, uint seed, long offset, in LogPromise promise)
    {
        Span<byte> body = record[RecordHeaderBytes..PromiseBytes];
        BinaryPrimitives.WriteInt64LittleEndian(body, promise.Durable.Segment);
        BinaryPrimitives.WriteInt64LittleEndian(body[8..], promise.Durable.Offset);
        BinaryPrimitives.WriteInt32LittleEndian(body[16..], promise.BatchBytes);
        SealRecord(record[..PromiseBytes], seed, offset, default, LogRecordKind.Promise);
    }

    private static uint RecordCrc(ReadOnlySpan<byte> record, uint seed, long offset) =>
        Crc32C.Append(Crc32C.Append(Crc32C.Append(seed, (ulong)offset), record[..CrcAt]), record[ReplicaAt..]);

    private static uint HeaderCrc(ReadOnlySpan<byte> block) =>
        Crc32C.Append(Crc32C.Compute(block[..HeaderCrcAt]), block[16..HeaderUsedBytes]);
}

/// <summary>The kind of a log record. The values are stored, so they never change, and an unknown value is refused (R42).</summary>
internal enum LogRecordKind : byte
{
    None = 0,

    /// <summary>
    /// The batch header, which promises that everything before the position that it names was durable before the batch was written (R29).
    /// </summary>
    Promise = 1,
    Entry = 2,

    /// <summary>
    /// A part of a long record (R36). A replica's fragments are consecutive, but other replicas' records may lie between them.
    /// </summary>
    Fragment = 3,
    HardState = 4,

    /// <summary>Removes the entries after an index, which a newer leader has replaced.</summary>
    Truncation = 5,

    /// <summary>Discards the entries up to an index, which are durable in the state machine.</summary>
    CompactionMark = 6,

    /// <summary>
    /// A copy of an older entry, written so that its segment can be freed. The copy fills its index and never truncates (R30).
    /// </summary>
    RewrittenEntry = 7,
    ReplicaCreated = 8,
    ReplicaRemoved = 9,

    /// <summary>Records that a snapshot replaced the state, and names the new current generation (R33).</summary>
    Generation = 10,

    /// <summary>A copy of a replica's state apart from its entries, written so that an old segment can be freed (R30).</summary>
    CarriedState = 11,

    /// <summary>
    /// A copy of the ids of removed replicas, written so that an old segment can be freed (R30). The record's own replica id is 0.
    /// </summary>
    RemovedIds = 12,
}

/// <summary>The reason why bytes are not a valid record.</summary>
internal enum LogRecordFault
{
    None,
    Length,
    Checksum,
}

/// <summary>A parsed record that points into the buffer from which it was read.</summary>
internal readonly ref struct LogRecordView(ReplicaId replica, LogRecordKind kind, ReadOnlySpan<byte> body)
{
    public ReplicaId Replica { get; } = replica;

    public LogRecordKind Kind { get; } = kind;

    public ReadOnlySpan<byte> Body { get; } = body;

    public int RecordBytes => LogFormat.RecordHeaderBytes + Body.Length;
}

/// <summary>A position in the log: a segment number and the offset of a batch boundary.</summary>
internal readonly record struct LogPosition(long Segment, long Offset) : IComparable<LogPosition>
{
    public int CompareTo(LogPosition other) => Segment != other.Segment ? Segment.CompareTo(other.Segment) : Offset.CompareTo(other.Offset);

    public static bool operator <(LogPosition left, LogPosition right) => left.CompareTo(right) < 0;

    public static bool operator >(LogPosition left, LogPosition right) => left.CompareTo(right) > 0;

    public static bool operator <=(LogPosition left, LogPosition right) => left.CompareTo(right) <= 0;

    public static bool operator >=(LogPosition left, LogPosition right) => left.CompareTo(right) >= 0;
}

/// <summary>A batch header: the log's durable end when the batch was started, and the batch's length without padding.</summary>
internal readonly record struct LogPromise(LogPosition Durable, int BatchBytes);

/// <summary>The contents of a segment's first block.</summary>
internal readonly record struct LogSegmentHeader(Guid LogId, long Number, long Bytes, long StartPosition, int BatchBytesMax);
