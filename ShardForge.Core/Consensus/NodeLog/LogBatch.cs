namespace ShardForge.Consensus.NodeLog;

/// <summary>
/// Builds one batch: the records that reach the disk with one write and one fsync. <see cref="LogFormat"/> describes the format.
/// </summary>
/// <remarks>The buffer is reused for every batch. Only the log thread uses this class.</remarks>
internal sealed class LogBatch
{
    /// <summary>The least free space in which a fragment of a long record is placed.</summary>
    public const int PartRoomBytes = PartBytesMin + LogFormat.RecordHeaderBytes + LogFormat.FragmentHeadBytes;

    private const int PartBytesMin = 512;
    private byte[] _buffer = new byte[16 * LogFormat.BlockBytes];
    private LogSegment? _segment;
    private long _offset;
    private LogPosition _durable;
    private int _bytes, _bytesMax;

    /// <summary>The records that this batch completes, in disk order. A fragmented record is listed with its last fragment.</summary>
    public List<PendingRecord> Placed { get; } = [];

    public bool IsEmpty => _bytes == LogFormat.PromiseBytes;

    /// <summary>The free bytes in the batch.</summary>
    public int RoomBytes => (int)Math.Min(_bytesMax, _segment!.Bytes - _offset) - _bytes;

    /// <summary>The free bytes in the segment after the batch so far.</summary>
    public long SegmentRoomBytes => _segment!.Bytes - _offset - _bytes;

    /// <summary>Starts a batch at a block boundary that has room for at least one block.</summary>
    public void Begin(LogSegment segment, long offset, LogPosition durable, int bytesMax)
    {
        Invariant.Require(offset % segment.BlockBytes == 0 && offset + segment.BlockBytes <= segment.Bytes);
        // Recovery zeroes only this many bytes after the start of a torn batch.
        Invariant.Require(bytesMax <= segment.BatchBytesMax);
        Placed.Clear();
        _bytesMax = bytesMax;
        _segment = segment;
        _offset = offset;
        _durable = durable;
        _bytes = LogFormat.PromiseBytes;
    }

    /// <summary>Adds a whole record, or returns false if it does not fit.</summary>
    public bool TryPlace(PendingRecord record)
    {
        int recordBytes = LogFormat.RecordHeaderBytes + record.BodyBytes;
        if (recordBytes > RoomBytes)
            return false;
        Span<byte> target = Reserve(recordBytes);
        record.CopyBody(0, target[LogFormat.RecordHeaderBytes..]);
        record.Place = Seal(target, record.Owner.Replica, record.Kind);
        Placed.Add(record);
        return true;
    }

    /// <summary>Adds the next fragment of a long record. Returns its size, or 0 if not even a small fragment fits.</summary>
    public int PlacePart(ref PendingRecord record, int partBytesMax)
    {
        int left = record.BodyBytes - record.FragmentedBytes;
        const int headBytes = LogFormat.RecordHeaderBytes + LogFormat.FragmentHeadBytes;
        int part = Math.Min(Math.Min(left, partBytesMax), RoomBytes - headBytes);
        if (part < Math.Min(left, PartBytesMin))
            return 0;
        Span<byte> target = Reserve(headBytes + part);
        LogBody.WriteFragmentHead(target[LogFormat.RecordHeaderBytes..], record.BodyBytes, record.FragmentedBytes, record.Kind);
        record.CopyBody(record.FragmentedBytes, target[headBytes..]);
        record.FragmentedBytes += part;
        record.Parts ??= [];
        record.Parts.Add(Seal(target, record.Owner.Replica, LogRecordKind.Fragment));
        if (record.FragmentedBytes == record.BodyBytes)
        {
            record.Place = record.Parts[0];
            Placed.Add(record);
        }

        return part;
    }

    /// <summary>Writes the batch's promise record, and returns the batch padded with zeros to whole blocks.</summary>
    public ReadOnlySpan<byte> Finish()
    {
        LogFormat.WritePromise(_buffer, _segment!.Seed, _offset, new LogPromise(_durable, _bytes));
        int padded = (int)_segment.AlignUp(_bytes);
        Grow(padded);
        _buffer.AsSpan(_bytes, padded - _bytes).Clear();
        return _buffer.AsSpan(0, padded);
    }

    private RecordLocation Seal(Span<byte> target, ReplicaId replica, LogRecordKind kind)
    {
        long at = _offset + _bytes - target.Length;
        LogFormat.SealRecord(target, _segment!.Seed, at, replica, kind);
        return new RecordLocation(_segment, at, target.Length);
    }

    private Span<byte> Reserve(int bytes)
    {
        Grow(_bytes + bytes);
        Span<byte> target = _buffer.AsSpan(_bytes, bytes);
        _bytes += bytes;
        return target;
    }

    private void Grow(int bytes)
    {
        if (bytes > _buffer.Length)
            Array.Resize(ref _buffer, (int)_segment!.AlignUp(Math.Max(bytes, Math.Min(_bytesMax, 2 * _buffer.Length))));
    }
}
