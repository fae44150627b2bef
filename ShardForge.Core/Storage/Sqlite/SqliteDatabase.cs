using System.Buffers.Binary;
using ShardForge.Common;

namespace ShardForge.Storage.Sqlite;

/// <summary>Creates, opens and verifies the SQLite engine's database file.</summary>
/// <remarks><code>
/// data.db           SQLite database; application_id "SFKV", user_version 1, pages of 4,096 bytes, incremental vacuum
/// data.db-wal, -shm SQLite's own, while the database is open and after the end of the process
/// data.promise      how much of data.db-wal was fsynced (SqliteLogPromise)
/// table kv          k BLOB primary key (ordered as unsigned bytes) | c INTEGER checksums (SqliteRow) | v BLOB       WITHOUT ROWID
/// table meta        id 1 | flushes INTEGER: raised by each FlushAsync, so that there is something to fsync
/// </code>
/// Versions of the format: 1.
/// </remarks>
internal static class SqliteDatabase
{
    public const string FileName = "data.db";
    public const uint Version = 1;
    private const uint ApplicationId = 0x53464B56;
    private const long PagesMax = 4_294_967_294;
    internal const int PageBytes = 4096;
    private const int HeaderBytes = 100, VersionAt = 60, ApplicationIdAt = 68;

    /// <summary>
    /// Makes SQLite use <c>F_FULLFSYNC</c> for commits and checkpoints on macOS, where a plain <c>fsync</c> leaves data in the drive's
    /// cache. Has no effect elsewhere.
    /// </summary>
    internal const string FullFlushes = "PRAGMA fullfsync = ON; PRAGMA checkpoint_fullfsync = ON;";

    /// <summary>Atomically creates an empty database file, under a temporary name first.</summary>
    public static void Create(string directory, SqliteOptions options)
    {
        string path = Path.Combine(directory, FileName), temporary = path + StorageFiles.TemporarySuffix;
        using (SqliteSession session = SqliteSession.Open(temporary, options, SqliteAccess.Create))
        {
            session.Execute($"""
                PRAGMA page_size = {PageBytes};
                PRAGMA auto_vacuum = INCREMENTAL;
                PRAGMA synchronous = FULL;
                {FullFlushes}
                PRAGMA application_id = {ApplicationId};
                PRAGMA user_version = {Version};
                CREATE TABLE kv (k BLOB NOT NULL PRIMARY KEY, c INTEGER NOT NULL, v BLOB NOT NULL) WITHOUT ROWID;
                CREATE TABLE meta (id INTEGER PRIMARY KEY, flushes INTEGER NOT NULL);
                INSERT INTO meta VALUES (1, 0);
                """);
        }

        // SQLite gives its write-ahead and shared-memory files the permissions of the database.
        FilePermissions.Like(directory).Apply(temporary);
        PhysicalFileSystem.Instance.Rename(temporary, path);
        PhysicalFileSystem.Instance.FlushDirectory(directory);
    }

    /// <summary>Checks the database header and the WAL file, then opens the write connection.</summary>
    /// <param name="folder">The database's location.</param>
    /// <param name="options">The engine's settings.</param>
    /// <param name="files">The file system for the promise file.</param>
    /// <param name="promise">Receives the record of how much of the WAL is durable, or null if the folder is not durable.</param>
    /// <param name="cancellationToken">Stops the check.</param>
    /// <exception cref="ConfigurationException">The database belongs to another application or has a newer format. Nothing was
    /// changed.</exception>
    /// <exception cref="CorruptionException">The file is missing, not a database, or corrupt.</exception>
    public static SqliteSession Open(
        SqliteFolder folder, SqliteOptions options, IFileSystem files, out SqliteLogPromise? promise, CancellationToken cancellationToken)
    {
        string path = Path.Combine(folder.WorkDirectory, FileName);
        CheckHeader(PhysicalFileSystem.Instance, path);
        promise = folder.IsDurable ? SqliteLogPromise.Open(files, path) : null;
        bool hasLog = new FileInfo(path + "-wal") is { Exists: true, Length: > 0 };
        SqliteSession? session = null;
        try
        {
            session = SqliteSession.Open(path, options, SqliteAccess.Write);
            session.Execute(FullFlushes);
            session.Execute("PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA journal_size_limit = 67108864;");
            session.Execute($"PRAGMA max_page_count = {Math.Min(options.DatabaseBytesMax / PageBytes, PagesMax)}");
            if (hasLog)
                TakeLogIn(session, promise);
            if (new FileInfo(path).Length <= options.VerifyOnOpenBytesMax)
                Verify(session, cancellationToken);
            return session;
        }
        catch
        {
            if (session is not null)
                SqliteLogPromise.Close(promise, session);
            else
                promise?.Dispose();
            throw;
        }
    }

    /// <summary>
    /// Checkpoints the WAL that the previous process left. After a failed fsync it may exist only in the page cache, as clean pages that no
    /// later fsync would write.
    /// </summary>
    private static void TakeLogIn(SqliteSession session, SqliteLogPromise? promise)
    {
        promise?.Withdraw();
        try
        {
            session.Execute("PRAGMA wal_checkpoint(TRUNCATE)");
        }
        catch (ShardForgeException error) when (error.IsTransient)
        {
            // The disk is full. Reads continue from both files, and the next fsync writes a new promise.
        }
    }

    /// <summary>Verifies the file's structure, and the checksum and order of every row.</summary>
    private static void Verify(SqliteSession session, CancellationToken cancellationToken)
    {
        using (SqliteStatement check = new(session, "PRAGMA integrity_check(1)"))
        {
            if (check.Step() && check.Text(0) is { } result && result != "ok")
                throw new CorruptionException(session.Path, 0, $"The structure of the database is corrupt: {result}.");
        }

        using SqliteStatement rows = new(session, "SELECT k, c, v FROM kv ORDER BY k");
        byte[]? last = null;
        while (rows.Step())
        {
            cancellationToken.ThrowIfCancellationRequested();
            ReadOnlySpan<byte> key = rows.Blob(SqliteSession.KeyColumn);
            SqliteRow.Check(session.Path, key, rows.Blob(SqliteSession.ValueColumn), rows.Integer(SqliteSession.ChecksumColumn));
            if (last is not null && key.SequenceCompareTo(last) <= 0)
                throw new CorruptionException(
                    session.Path, 0, $"Key {Convert.ToHexString(key[..Math.Min(key.Length, 16)])} is out of order.");
            last = key.ToArray();
        }
    }

    /// <summary>Checks the application id and format version in the database header. Changes nothing.</summary>
    /// <exception cref="ConfigurationException">The database belongs to another application or has a newer format.</exception>
    /// <exception cref="CorruptionException">The file is missing or not a database.</exception>
    public static void CheckHeader(IFileSystem files, string path)
    {
        // SQLite would treat an empty or missing file as a new database, but here both mean lost data.
        if (!files.FileExists(path))
            throw new CorruptionException(path, 0, "The database file is missing; the engine wrote one when it created the directory.");
        using IFile file = files.Open(path, FileOpenMode.Read);
        Span<byte> header = stackalloc byte[HeaderBytes];
        if (file.Read(header, 0) < HeaderBytes || !header.StartsWith("SQLite format 3\0"u8))
            throw new CorruptionException(path, 0, $"The file has {file.Length:N0} bytes and no valid SQLite database header.");

        // Read the two fields (big-endian, and never updated) without SQLite, so that a refused open changes nothing.
        uint applicationId = BinaryPrimitives.ReadUInt32BigEndian(header[ApplicationIdAt..]),
            version = BinaryPrimitives.ReadUInt32BigEndian(header[VersionAt..]);
        if (applicationId != ApplicationId)
            throw new ConfigurationException(
                "StorageEngine", $"{path} is a SQLite database of another application (application_id {applicationId:x8}). Nothing was "
                + "changed.");
        if (version > Version)
            throw new ConfigurationException(
                "DataDirectory", $"{path} has version {version} of the format; this library knows versions up to {Version}. Nothing was "
                + "changed.");
    }
}
