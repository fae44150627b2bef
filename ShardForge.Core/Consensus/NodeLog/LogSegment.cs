using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>An open segment file, with counts of the records in it that are still needed (live).</summary>
/// <remarks>
/// Only the log thread uses the counts. Readers pin a segment from any thread, always through a live entry, so a segment without live
/// records gets no new readers.
/// </remarks>
internal sealed class LogSegment(string path, IFile file, in LogSegmentHeader header) : IDisposable
{
    private int _readerCount;

    public string Path { get; } = path;

    public IFile File { get; } = file;

    public Guid LogId { get; } = header.LogId;

    public long Number { get; } = header.Number;

    public long Bytes { get; } = header.Bytes;

    /// <summary>The unit to which batches are padded. The header takes the first block.</summary>
    public int BlockBytes { get; } = LogFormat.BlockBytesOf(file);

    public long StartPosition { get; } = header.StartPosition;

    /// <summary>The maximum batch size in this segment, which bounds how far a torn write can extend.</summary>
    public int BatchBytesMax { get; } = header.BatchBytesMax;

    public uint Seed { get; } = LogFormat.Seed(header.LogId, header.Number);

    /// <summary>The number of live entries and entry fragments in this segment.</summary>
    public int LiveEntryCount { get; set; }

    public long LiveBytes { get; set; }

    /// <summary>The number of replicas, existing or removed, whose latest state record is in this segment.</summary>
    public int LiveStateCount { get; set; }

    public bool IsNeeded => LiveEntryCount > 0 || LiveStateCount > 0;

    public bool HasReaders => Volatile.Read(ref _readerCount) > 0;

    /// <summary>Reads the header of a segment's file.</summary>
    public static LogSegmentHeader ReadHeader(IFile file, string path)
    {
        byte[] block = new byte[LogFormat.BlockBytesOf(file)];
        return LogFormat.ReadHeader(block.AsSpan(0, file.Read(block, 0)), path, block.Length);
    }

    public long AlignUp(long bytes) => (bytes + BlockBytes - 1) / BlockBytes * BlockBytes;

    public void Pin() => Interlocked.Increment(ref _readerCount);

    public void Unpin() => Interlocked.Decrement(ref _readerCount);

    public void Dispose() => File.Dispose();
}

/// <summary>The disk position and size of a record.</summary>
internal readonly record struct RecordLocation(LogSegment Segment, long Offset, int RecordBytes);
