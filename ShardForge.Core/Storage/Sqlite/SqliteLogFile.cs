using System.Buffers.Binary;
using ShardForge.Common;

namespace ShardForge.Storage.Sqlite;

/// <summary>Reads SQLite's WAL file directly (see "WAL-mode File Format" in SQLite's documentation).</summary>
/// <remarks>
/// <code>
/// file   | header 32 | frame | frame | ...                                                    big-endian
/// header | magic 4 | version 4 | page bytes 4 | checkpoint 4 | salts 8 | checksum 8 |
/// frame  | page 4 | database pages after a commit, else 0 4 | salts 8 | checksum 8 | page |
///   salts     a copy of the header's salts; a frame with other salts is left over from before the file was reset
///   checksum  cumulative over the header and all frames so far; the magic's last bit gives the byte order of its words
/// </code>
/// SQLite locks the -shm file and not this one, so opening and closing it here cannot release SQLite's locks.
/// </remarks>
internal sealed class SqliteLogFile(string path) : IDisposable
{
    private const int HeaderBytes = 32, FrameHeaderBytes = 24, PageBytesMax = 65_536, SaltsAt = 16, ChecksumAt = 24, FrameCommitAt = 4,
        FrameSaltsAt = 8, FrameChecksumAt = 16;
    private const uint Magic = 0x377F0682;      // a set last bit means that checksums use big-endian words

    private IFile? _file;
    private ulong _salts;
    private long _frames;

    /// <summary>Finds the last commit frame since the WAL was reset. Reads only the frames added since the previous call.</summary>
    public SqliteLogEnd FindEnd()
    {
        _file ??= PhysicalFileSystem.Instance.Open(path, FileOpenMode.Read);
        Span<byte> header = stackalloc byte[HeaderBytes];
        if (_file.Read(header, 0) < HeaderBytes)
            return default;
        int pageBytes = BinaryPrimitives.ReadInt32BigEndian(header[8..]);
        ulong salts = BinaryPrimitives.ReadUInt64BigEndian(header[SaltsAt..]);
        if (salts != _salts)
        {
            _salts = salts;
            _frames = 0;
        }

        // A large transaction that rolled back also leaves frames with these salts, which later ones overwrite. Only a commit makes earlier
        // frames final.
        Span<byte> frame = stackalloc byte[FrameHeaderBytes];
        for (long next = _frames;
            _file.Read(frame, FrameOffset(next, pageBytes)) == FrameHeaderBytes
            && BinaryPrimitives.ReadUInt64BigEndian(frame[FrameSaltsAt..]) == salts;)
        {
            next++;
            if (BinaryPrimitives.ReadUInt32BigEndian(frame[FrameCommitAt..]) != 0)
                _frames = next;
        }

        if (_frames == 0)
            return new(_salts, 0, 0, 0);
        byte[] last = new byte[FrameHeaderBytes + pageBytes];
        _file.Read(last, FrameOffset(_frames - 1, pageBytes));
        return new(_salts, _frames, BinaryPrimitives.ReadUInt32BigEndian(last), Crc32C.Compute(last.AsSpan(FrameHeaderBytes)));
    }

    /// <summary>Verifies the promised frames of the WAL, unless it has been reset since.</summary>
    /// <param name="databasePath">The database that the WAL belongs to.</param>
    /// <param name="promised">The end of the fsynced frames.</param>
    /// <returns>False if the frames are gone because SQLite has checkpointed them into the database.</returns>
    /// <exception cref="CorruptionException">The WAL is missing, or a promised frame is corrupt.</exception>
    public static bool Verify(string databasePath, SqliteLogEnd promised)
    {
        string path = databasePath + "-wal";
        (ulong salts, long frames) = (promised.Salts, promised.Frames);
        if (!File.Exists(path) || new FileInfo(path).Length == 0)
        {
            // Opening the database with another tool after a crash makes SQLite checkpoint and remove the WAL.
            if (IsInDatabase(databasePath, promised))
                return false;
            throw new CorruptionException(path, 0,
                $"The write-ahead file is missing; {frames:N0} frames of it were flushed, and the last of them is not in the database. "
                    + $"Where SQLite itself has removed the file, remove {SqliteLogPromise.FileName} too.");
        }

        using IFile file = PhysicalFileSystem.Instance.Open(path, FileOpenMode.Read);
        byte[] header = new byte[HeaderBytes];
        int read = file.Read(header, 0);
        uint magic = BinaryPrimitives.ReadUInt32BigEndian(header);
        int pageBytes = BinaryPrimitives.ReadInt32BigEndian(header.AsSpan(8));
        (uint, uint) sums = default;
        bool isBigEndian = (magic & 1) == 1;
        Add(ref sums, header.AsSpan(0, ChecksumAt), isBigEndian);
        if (read < HeaderBytes || (magic & ~1u) != Magic || sums != Checksum(header, ChecksumAt) || pageBytes is < 512 or > PageBytesMax)
            throw new CorruptionException(
                path, 0, $"The header of the write-ahead file is corrupt; {frames:N0} frames after it were flushed.");
        if (BinaryPrimitives.ReadUInt64BigEndian(header.AsSpan(SaltsAt)) != salts)
            return false;

        byte[] frame = new byte[FrameHeaderBytes + pageBytes];
        for (long index = 0; index < frames; index++)
        {
            long offset = FrameOffset(index, pageBytes);
            int bytes = file.Read(frame, offset);
            Add(ref sums, frame.AsSpan(0, 8), isBigEndian);
            Add(ref sums, frame.AsSpan(FrameHeaderBytes), isBigEndian);
            if (bytes < frame.Length || sums != Checksum(frame, FrameChecksumAt)
                || BinaryPrimitives.ReadUInt64BigEndian(frame.AsSpan(FrameSaltsAt)) != salts)
                throw new CorruptionException(
                    path, offset, $"Frame {index:N0} of the write-ahead file fails its checksum, and {frames:N0} frames were flushed.");
        }

        return true;
    }

    public void Dispose() => _file?.Dispose();

    private static bool IsInDatabase(string databasePath, SqliteLogEnd promised)
    {
        using IFile database = PhysicalFileSystem.Instance.Open(databasePath, FileOpenMode.Read);
        byte[] page = new byte[SqliteDatabase.PageBytes];
        return promised.LastPage > 0 && database.Read(page, (promised.LastPage - 1L) * page.Length) == page.Length
            && Crc32C.Compute(page) == promised.LastPageCrc;
    }

    private static long FrameOffset(long index, int pageBytes) => HeaderBytes + (index * (FrameHeaderBytes + pageBytes));

    private static (uint, uint) Checksum(ReadOnlySpan<byte> bytes, int at) =>
        (BinaryPrimitives.ReadUInt32BigEndian(bytes[at..]), BinaryPrimitives.ReadUInt32BigEndian(bytes[(at + 4)..]));

    private static void Add(ref (uint First, uint Second) sums, ReadOnlySpan<byte> bytes, bool isBigEndian)
    {
        for (int at = 0; at < bytes.Length; at += 8)
        {
            uint first = isBigEndian
                ? BinaryPrimitives.ReadUInt32BigEndian(bytes[at..])
                : BinaryPrimitives.ReadUInt32LittleEndian(bytes[at..]);
            uint second = isBigEndian
                ? BinaryPrimitives.ReadUInt32BigEndian(bytes[(at + 4)..])
                : BinaryPrimitives.ReadUInt32LittleEndian(bytes[(at + 4)..]);
            sums.First += first + sums.Second;
            sums.Second += second + sums.First;
        }
    }
}

/// <summary>A position in SQLite's WAL: the end of a commit.</summary>
/// <param name="Salts">The salts in the WAL header.</param>
/// <param name="Frames">The number of frames up to this position.</param>
/// <param name="LastPage">The page number in the last frame, or 0 if there are no frames.</param>
/// <param name="LastPageCrc">CRC-32C of that page.</param>
internal readonly record struct SqliteLogEnd(ulong Salts, long Frames, uint LastPage, uint LastPageCrc);
