using System.Buffers.Binary;
using ShardForge.Common;

namespace ShardForge.Storage.Sqlite;

/// <summary>
/// A durability watermark (promise) for SQLite's WAL, in a separate file. Without it, SQLite would treat corruption in the WAL as a torn
/// tail and silently drop committed data.
/// </summary>
/// <remarks>
/// <code>
/// data.promise | slot 4096 | slot 4096 |                      written in turn; the valid one with the higher number counts
/// slot         | magic "SFSQLPRM" 8 | version 4 | crc 4 | number 8 | salts 8 | frames 8 | page 4 | page crc 4 | zeros |      little-endian
///   salts     copied from the write-ahead file's header; they change when SQLite resets the file
///   frames    the number of fsynced frames at the start of the write-ahead file, or 0 if nothing is promised
///   page      the page number and CRC-32C of the last fsynced frame; if the database has that page, a checkpoint copied it
/// </code>
/// The promise is written after the fsync that it records and is not fsynced itself, so a power failure may leave an older one. It is
/// durably withdrawn before SQLite removes or truncates the WAL (at disposal and in a compaction).
/// <para>The check runs at open, before SQLite sees the WAL. If the WAL has the promise's salts, every promised frame must pass its
/// checksum. Other salts mean that the WAL was reset, which SQLite does only after a full checkpoint. A missing WAL is corruption, unless
/// the last promised page is in the database because another tool has opened it. Corruption beyond the promise looks like a torn
/// tail.</para>
/// Used only by the engine's writer thread. Versions of the format: 1.
/// </remarks>
internal sealed class SqliteLogPromise : IDisposable
{
    public const string FileName = "data.promise";
    private const int Version = 1, SlotBytes = 4096, UsedBytes = 48;

    private readonly IFile _file;
    private readonly SqliteLogFile _log;
    private long _number;
    private bool _promises;

    private SqliteLogPromise(IFile file, string databasePath, long number)
    {
        _file = file;
        _log = new SqliteLogFile(databasePath + "-wal");
        _number = number;
    }

    private static ReadOnlySpan<byte> Magic => "SFSQLPRM"u8;

    /// <summary>Opens the promise file and verifies the WAL against it. Must run before SQLite opens the database.</summary>
    /// <exception cref="CorruptionException">A promised part of the WAL is missing or corrupt.</exception>
    public static SqliteLogPromise Open(IFileSystem files, string databasePath)
    {
        string path = Path.Combine(Path.GetDirectoryName(databasePath)!, FileName);
        IFile file = files.Open(path, files.FileExists(path) ? FileOpenMode.ReadWrite : FileOpenMode.CreateNew);
        try
        {
            (long number, SqliteLogEnd promised) = Read(file);
            // Preallocate both slots, so that writing a promise cannot hit a full disk later.
            if (file.Length < SlotBytes + UsedBytes)
                file.Preallocate(SlotBytes + UsedBytes);
            SqliteLogPromise promise = new(file, databasePath, number) { _promises = promised.Frames > 0 };
            if (promised.Frames > 0 && !SqliteLogFile.Verify(databasePath, promised))
                promise.Withdraw();
            return promise;
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    /// <summary>Withdraws the promise, then closes the last connection, which makes SQLite checkpoint and remove the WAL.</summary>
    /// <param name="promise">The promise to withdraw and dispose; may be null.</param>
    /// <param name="session">The last open connection, which is disposed.</param>
    public static void Close(SqliteLogPromise? promise, SqliteSession session)
    {
        try
        {
            promise?.Withdraw();
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The promise could not be withdrawn, so the WAL must stay too. The next open uses both.
            session.KeepLogAtClose();
        }

        promise?.Dispose();
        session.Dispose();
    }

    /// <summary>Records that the whole WAL is durable. Call it after an fsync.</summary>
    public void Promise()
    {
        SqliteLogEnd end = _log.FindEnd();
        Write(end);
        _promises = end.Frames > 0;
    }

    /// <summary>Durably withdraws the promise. Call it before SQLite removes or truncates the WAL.</summary>
    public void Withdraw()
    {
        if (!_promises)
            return;

        // Clear both slots, so that if one is torn the other holds no old promise.
        Write(default);
        Write(default);
        _file.Flush();
        _promises = false;
    }

    public void Dispose()
    {
        _log.Dispose();
        _file.Dispose();
    }

    private static (long Number, SqliteLogEnd Promised) Read(IFile file)
    {
        (long Number, SqliteLogEnd Promised) newest = default;
        Span<byte> slot = stackalloc byte[UsedBytes];
        for (int index = 0; index < 2; index++)
        {
            if (file.Read(slot, index * SlotBytes) < UsedBytes || !slot.StartsWith(Magic)
                || BinaryPrimitives.ReadUInt32LittleEndian(slot[12..]) != SlotCrc(slot))
            {
                continue;
            }

            if (BinaryPrimitives.ReadUInt32LittleEndian(slot[8..]) > Version)
                throw new ConfigurationException(
                    "DataDirectory", $"{file.Path} is of a newer format; this library knows versions up to {Version}. Nothing was "
                    + "changed.");
            long number = BinaryPrimitives.ReadInt64LittleEndian(slot[16..]);
            if (number > newest.Number)
            {
                newest = (number, new SqliteLogEnd(BinaryPrimitives.ReadUInt64LittleEndian(slot[24..]), BinaryPrimitives.ReadInt64LittleEndian(slot[32..]),
                    BinaryPrimitives.ReadUInt32LittleEndian(slot[40..]), BinaryPrimitives.ReadUInt32LittleEndian(slot[44..])));
            }
        }

        return newest;
    }

    private void Write(SqliteLogEnd promised)
    {
        Span<byte> slot = stackalloc byte[UsedBytes];
        Magic.CopyTo(slot);
        BinaryPrimitives.WriteUInt32LittleEndian(slot[8..], Version);
        BinaryPrimitives.WriteInt64LittleEndian(slot[16..], ++_number);
        BinaryPrimitives.WriteUInt64LittleEndian(slot[24..], promised.Salts);
        BinaryPrimitives.WriteInt64LittleEndian(slot[32..], promised.Frames);
        BinaryPrimitives.WriteUInt32LittleEndian(slot[40..], promised.LastPage);
        BinaryPrimitives.WriteUInt32LittleEndian(slot[44..], promised.LastPageCrc);
        BinaryPrimitives.WriteUInt32LittleEndian(slot[12..], SlotCrc(slot));
        _file.Write(slot, _number % 2 * SlotBytes);
    }

    private static uint SlotCrc(ReadOnlySpan<byte> slot) => Crc32C.Append(Crc32C.Compute(slot[..12]), slot[16..UsedBytes]);
}
