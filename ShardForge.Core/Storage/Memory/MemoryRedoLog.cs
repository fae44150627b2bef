using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Common;

namespace ShardForge.Storage.Memory;

/// <summary>
/// The redo log of the in-memory engine: one record for each batch since the last image, so that a write can be durable without a new
/// image.
/// </summary>
/// <remarks>
/// <code>
/// redo   | header 32 | zeros | sector | sector | ...                    sectors of 4,096 bytes
/// sector | record | record | ... | zeros |                       a record may go on over many; zeros pad only the sector of an fsync
/// header | magic "SFMEMLOG" 8 | version 4 | crc 4 | base sequence 8 | zeros 8 |      little-endian
///   base     the sequence number of the last write before this log. Unless it is 0, an image with at least that sequence exists
/// record | length 4 | crc 4 | sequence 8 | durable offset 8 | operations |
///   length   the number of bytes after the crc, at least 16
///   crc      CRC-32C of the header's crc, the record's offset, the length, and all after the crc
///   sequence the batch's number, one more than in the previous record; a record without operations repeats the previous number
///   durable  the offset up to which the file was fsynced when this record was written, so nothing below it can be torn
/// </code>
/// Records after an fsync start in a new sector, because a power failure can tear the sector being written, including its durable bytes. An
/// invalid record is a torn tail and is truncated, unless a later record promises that it was durable, which makes it corruption. Each
/// fsync is therefore followed by an empty record that carries its promise. Corruption that no promise covers looks like a torn tail. After
/// an image is written, the log is replaced atomically rather than emptied. Used only by the engine's writer thread. Versions of the
/// format: 1.
/// </remarks>
internal sealed class MemoryRedoLog : IDisposable
{
    public const string FileName = "redo";
    internal const uint Version = 1;
    internal const int HeaderBytes = 32, SectorBytes = 4096;
    internal const int RecordHeaderBytes = 24;

    /// <summary>The maximum size of the log. Recovery reads it into one array, and an fsync needs some extra room.</summary>
    internal static readonly long BytesMax = Array.MaxLength - (4 * SectorBytes);

    private const int LengthAndCrcBytes = 8, LengthMin = RecordHeaderBytes - LengthAndCrcBytes;

    private readonly IFile _file;
    private readonly uint _headerCrc;
    private readonly ArrayBufferWriter<byte> _pending = new();
    private long _writtenOffset, _durableOffset;

    private MemoryRedoLog(IFile file, uint headerCrc, long endOffset, long lastSequence)
    {
        LastSequence = lastSequence;
        _file = file;
        _headerCrc = headerCrc;
        _durableOffset = endOffset;
        _writtenOffset = NextSector(endOffset);
    }

    private static ReadOnlySpan<byte> Magic => "SFMEMLOG"u8;

    /// <summary>The sequence number of the last write in the log, or the base sequence number if the log is empty.</summary>
    public long LastSequence { get; private set; }

    /// <summary>The file's length, including records that are not written yet.</summary>
    public long Length => _writtenOffset + _pending.WrittenCount;

    /// <summary>Whether the log has no records.</summary>
    public bool IsEmpty => Length == SectorBytes;

    /// <summary>Durably replaces the log with an empty one.</summary>
    public static MemoryRedoLog Create(IFileSystem files, string directory, long baseSequence)
    {
        string path = Path.Combine(directory, FileName);
        byte[] header = new byte[HeaderBytes];
        Magic.CopyTo(header);
        BinaryPrimitives.WriteUInt32LittleEndian(header.AsSpan(8), Version);
        BinaryPrimitives.WriteInt64LittleEndian(header.AsSpan(16), baseSequence);
        uint crc = HeaderCrc(header);
        BinaryPrimitives.WriteUInt32LittleEndian(header.AsSpan(12), crc);
        StorageFiles.WriteAtomically(files, path, file => file.Write(header, 0));
        return new MemoryRedoLog(files.Open(path, FileOpenMode.ReadWrite), crc, HeaderBytes, baseSequence);
    }

    /// <summary>Replays the log on top of an image, truncates a torn tail, and reopens the log for appending.</summary>
    /// <param name="files">The file system.</param>
    /// <param name="directory">A directory that has a log.</param>
    /// <param name="image">The state read from the image.</param>
    /// <param name="state">Receives the image's state with the log's writes applied.</param>
    /// <exception cref="CorruptionException">The log is corrupt before its tail, or the image that it continues from is
    /// missing.</exception>
    public static MemoryRedoLog Recover(IFileSystem files, string directory, MemoryState image, out MemoryState state)
    {
        IFile file = files.Open(Path.Combine(directory, FileName), FileOpenMode.ReadWrite);
        try
        {
            if (file.Length > Array.MaxLength)
                throw new CorruptionException(file.Path, 0, $"The log has {file.Length:N0} bytes, more than any that was written.");
            byte[] log = new byte[file.Length];
            log = log[..file.Read(log, 0)];
            (long baseSequence, uint headerCrc) = ReadHeader(file.Path, log);
            if (baseSequence > image.Sequence)
                throw new CorruptionException(
                    file.Path, 16, $"The log goes on from write {baseSequence:N0}, and the image ends at {image.Sequence:N0}.");
            int end = Replay(file.Path, log, headerCrc, baseSequence, image, out state, out long lastSequence);
            if (end < log.Length)
                file.SetLength(end);

            // Fsync before the first append, so that the truncated tail cannot reappear and the previous process's writes are as durable as
            // the next record will promise. Rewrite the bytes first, because a failed fsync leaves its pages marked clean.
            file.Write(log.AsSpan(0, end), 0);
            file.Flush();
            return new MemoryRedoLog(file, headerCrc, end, lastSequence);
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    /// <summary>Buffers a record for the next <see cref="Write"/>.</summary>
    public void Append(ReadOnlySpan<byte> encodedBatch, long sequence)
    {
        long offset = Length;
        Invariant.Check(_durableOffset <= offset);
        Invariant.Check(sequence == LastSequence + (encodedBatch.IsEmpty ? 0 : 1));      // RecordView.Follows checks the same
        int recordBytes = RecordHeaderBytes + encodedBatch.Length;
        Span<byte> record = _pending.GetSpan(recordBytes)[..recordBytes];
        BinaryPrimitives.WriteInt32LittleEndian(record, recordBytes - LengthAndCrcBytes);
        BinaryPrimitives.WriteInt64LittleEndian(record[8..], sequence);
        BinaryPrimitives.WriteInt64LittleEndian(record[16..], _durableOffset);
        encodedBatch.CopyTo(record[RecordHeaderBytes..]);
        BinaryPrimitives.WriteUInt32LittleEndian(record[4..], RecordCrc(record, offset, _headerCrc));
        _pending.Advance(recordBytes);
        LastSequence = sequence;
    }

    /// <summary>Writes the buffered records to the OS, where they survive a process crash.</summary>
    /// <returns>Bytes written.</returns>
    public int Write()
    {
        int bytes = _pending.WrittenCount;
        _file.Write(_pending.WrittenSpan, _writtenOffset);
        _writtenOffset += bytes;
        _pending.ResetWrittenCount();
        return bytes;
    }

    /// <summary>Fsyncs the written records and appends an empty record that promises them. A failure is permanent.</summary>
    /// <returns>Bytes written.</returns>
    public int Flush()
    {
        Invariant.Require(_pending.WrittenCount == 0);
        _file.Flush();
        _durableOffset = _writtenOffset;
        _writtenOffset = NextSector(_writtenOffset);
        Append([], LastSequence);
        return Write();
    }

    public void Dispose() => _file.Dispose();

    private static (long BaseSequence, uint Crc) ReadHeader(string path, ReadOnlySpan<byte> log)
    {
        if (log.Length < HeaderBytes || !log.StartsWith(Magic))
            throw new CorruptionException(path, 0, "The file has no valid redo log header.");
        uint stored = BinaryPrimitives.ReadUInt32LittleEndian(log[12..]), computed = HeaderCrc(log[..HeaderBytes]);
        if (stored != computed)
            throw new CorruptionException(path, 0, $"CRC-32C of the header stored {stored:x8}, computed {computed:x8}.");
        uint version = BinaryPrimitives.ReadUInt32LittleEndian(log[8..]);
        if (version > Version)
            throw new ConfigurationException(
                "DataDirectory", $"{path} has version {version} of the redo log's format; this library knows versions up to {Version}. "
                + "Nothing was changed.");
        return (BinaryPrimitives.ReadInt64LittleEndian(log[16..]), stored);
    }

    /// <returns>The offset after the last valid record.</returns>
    private static int Replay(
        string path, ReadOnlySpan<byte> log, uint headerCrc, long baseSequence, MemoryState image, out MemoryState state,
        out long lastSequence)
    {
        SortedMapEditor editor = new(image.Map);
        lastSequence = baseSequence;
        int offset = HeaderBytes;
        while (TryReadNext(log, ref offset, headerCrc, lastSequence, out RecordView record))
        {
            lastSequence = record.Sequence;
            if (lastSequence > image.Sequence)
                MemoryState.Apply(editor, record.Operations);
            offset += RecordHeaderBytes + record.Operations.Length;
        }

        if (FindPromise(log, offset, headerCrc, lastSequence) is { } promiseOffset)
            throw new CorruptionException(
                path, offset, $"A record that was durable is corrupt: the record at {promiseOffset:N0} was written after its fsync.");
        state = new MemoryState(editor.ToMap(), Math.Max(lastSequence, image.Sequence));
        return offset;
    }

    /// <summary>Reads the next record, skipping the zero padding at the end of a sector.</summary>
    /// <param name="log">The file's bytes.</param>
    /// <param name="offset">On entry, the end of the previous record; on success, the start of this one.</param>
    /// <param name="headerCrc">The file header's checksum.</param>
    /// <param name="lastSequence">The previous record's sequence number, which this record must follow.</param>
    /// <param name="record">Receives the record.</param>
    private static bool TryReadNext(ReadOnlySpan<byte> log, ref int offset, uint headerCrc, long lastSequence, out RecordView record)
    {
        if (TryReadRecord(log, offset, headerCrc, out record) && record.Follows(lastSequence))
            return true;
        long sector = NextSector(offset);
        if (sector >= log.Length || log[offset..(int)sector].ContainsAnyExcept((byte)0)
            || !TryReadRecord(log, (int)sector, headerCrc, out record) || !record.Follows(lastSequence))
        {
            return false;
        }

        offset = (int)sector;
        return true;
    }

    private static long NextSector(long offset) => (offset + SectorBytes - 1) / SectorBytes * SectorBytes;

    /// <summary>Searches after an invalid record for one that promises that it was durable.</summary>
    private static int? FindPromise(ReadOnlySpan<byte> log, int brokenOffset, uint headerCrc, long sequence)
    {
        for (int offset = brokenOffset + 1; offset <= log.Length - RecordHeaderBytes; offset++)
        {
            // Check the fields for plausibility before paying for the checksum.
            long candidate = BinaryPrimitives.ReadInt64LittleEndian(log[(offset + 8)..]);
            long durableOffset = BinaryPrimitives.ReadInt64LittleEndian(log[(offset + 16)..]);
            if (candidate >= sequence && candidate - sequence <= log.Length && durableOffset > brokenOffset && durableOffset <= offset
                && TryReadRecord(log, offset, headerCrc, out _))
            {
                return offset;
            }
        }

        return null;
    }

    private static bool TryReadRecord(ReadOnlySpan<byte> log, int offset, uint headerCrc, out RecordView record)
    {
        record = default;
        ReadOnlySpan<byte> rest = log[offset..];
        if (rest.Length < RecordHeaderBytes)
            return false;
        int length = BinaryPrimitives.ReadInt32LittleEndian(rest);
        if (length < LengthMin || length > rest.Length - LengthAndCrcBytes)
            return false;
        ReadOnlySpan<byte> bytes = rest[..(LengthAndCrcBytes + length)];
        if (BinaryPrimitives.ReadUInt32LittleEndian(bytes[4..]) != RecordCrc(bytes, offset, headerCrc))
            return false;
        record = new RecordView(bytes);
        return true;
    }

    private static uint HeaderCrc(ReadOnlySpan<byte> header) => Crc32C.Append(Crc32C.Compute(header[..12]), header[16..HeaderBytes]);

    private static uint RecordCrc(ReadOnlySpan<byte> record, long offset, uint headerCrc) =>
        Crc32C.Append(Crc32C.Append(Crc32C.Append(headerCrc, (ulong)offset), record[..4]), record[LengthAndCrcBytes..]);

    private readonly ref struct RecordView(ReadOnlySpan<byte> record)
    {
        private readonly ReadOnlySpan<byte> _record = record;

        public long Sequence => BinaryPrimitives.ReadInt64LittleEndian(_record[8..]);

        public bool Follows(long sequence) => Sequence == sequence + (Operations.IsEmpty ? 0 : 1);

        public ReadOnlySpan<byte> Operations => _record[RecordHeaderBytes..];
    }
}
