using System.Buffers.Binary;
using System.Text;
using ShardForge.Common;

namespace ShardForge.Storage;

/// <summary>
/// The <c>ENGINE</c> file, which records the engine kind and format version of a directory, so that another engine or an older library
/// refuses to open it.
/// </summary>
/// <remarks>
/// <code>
/// ENGINE | magic "SFENGINE" 8 | version 4 | name length 4 | name | crc 4 |        little-endian
///   version  the format version of the engine's files. Each engine has its own numbering, and refuses a version that it does not know
///   name     UTF-8, e.g. lsm; at most 255 bytes
///   crc      CRC-32C of the preceding fields
/// </code>
/// The marker is written atomically: temporary file, fsync, rename, directory fsync. An engine that writes the marker after its initial
/// files can tell an interrupted creation (no marker: start again) from a lost file (corruption). A directory with other files and no
/// marker belongs to no engine. Versions of this format: 1.
/// </remarks>
internal static class EngineMarker
{
    public const string FileName = "ENGINE", LockFileName = "LOCK";
    private const string TemporaryName = FileName + StorageFiles.TemporarySuffix;
    private const int HeaderBytes = 16, CrcBytes = 4, NameBytesMax = 255;

    private static ReadOnlySpan<byte> Magic => "SFENGINE"u8;

    /// <summary>Locks a directory and checks its marker, or creates the directory and the marker if they are missing.</summary>
    /// <param name="files">The file system.</param>
    /// <param name="directory">The engine's directory.</param>
    /// <param name="engineName">The engine's kind.</param>
    /// <param name="formatVersion">The newest format version that the engine can read and write.</param>
    /// <returns>The directory lock. Dispose it after the engine has closed its files.</returns>
    /// <exception cref="ConfigurationException">The directory is in use, belongs to another engine, has files but no marker, or has a newer
    /// format. Nothing was changed.</exception>
    /// <exception cref="CorruptionException">The marker is corrupt.</exception>
    public static IDisposable Acquire(IFileSystem files, string directory, string engineName, uint formatVersion) =>
        Acquire(files, directory, engineName, formatVersion, [], static () => { });

    /// <summary>
    /// Locks a directory and checks its marker. In a new directory, creates the engine's initial files and then the marker.
    /// </summary>
    /// <param name="files">The file system.</param>
    /// <param name="directory">The engine's directory. Created if missing.</param>
    /// <param name="engineName">The engine's kind.</param>
    /// <param name="formatVersion">The newest format version that the engine can read and write.</param>
    /// <param name="firstFiles">The names of files that an interrupted creation may have left behind. The first is the one with the
    /// data, which appears atomically, and is kept. The others are deleted.</param>
    /// <param name="create">Writes the initial files durably. Called only if there is neither a marker nor data.</param>
    /// <param name="createdVersion">The format version of a new directory, or null for the newest.</param>
    /// <returns>The directory lock. Dispose it after the engine has closed its files.</returns>
    public static IDisposable Acquire(
        IFileSystem files, string directory, string engineName, uint formatVersion, IReadOnlyList<string> firstFiles, Action create,
        uint? createdVersion = null)
    {
        // Also checked before locking, because locking creates a file and a refused directory must stay unchanged.
        _ = IsMarked(files, directory, engineName, formatVersion, firstFiles);
        DurableDirectory.Create(files, directory);
        string lockPath = Path.Combine(directory, LockFileName);
        IDisposable held = files.TryLock(lockPath)
            ?? throw new ConfigurationException(
                "DataDirectory", $"{directory} is in use: another engine or process holds {lockPath}. Nothing was changed.");
        try
        {
            // A killed process may have left names without an fsync, such as the marker's, on which the engine is about to rely. In a new
            // directory, the lock file is what shows, after a power failure, that the initial files are the engine's.
            bool isMarked = IsMarked(files, directory, engineName, formatVersion, firstFiles);
            if (isMarked || firstFiles.Count > 0)
                files.FlushDirectory(directory);
            if (!isMarked)
            {
                // A directory that has lost its marker looks like one whose creation was interrupted just before that.
                bool hasData = firstFiles is [var data, ..] && HasData(files, Path.Combine(directory, data));
                foreach (string name in firstFiles.Skip(hasData ? 1 : 0))
                    files.Delete(Path.Combine(directory, name));
                if (!hasData)
                    create();
                Write(files, directory, engineName, createdVersion ?? formatVersion);
            }

            return held;
        }
        catch
        {
            held.Dispose();
            throw;
        }
    }

    /// <summary>Durably writes the marker into a directory that has none, such as a checkpoint.</summary>
    public static void Write(IFileSystem files, string directory, string engineName, uint formatVersion)
    {
        StorageFiles.WriteAtomically(files, Path.Combine(directory, FileName), file => file.Write(Encode(engineName, formatVersion), 0));
    }

    /// <returns>True if the directory has a valid marker; false if it is missing or its creation never finished.</returns>
    private static bool IsMarked(
        IFileSystem files, string directory, string engineName, uint formatVersion, IReadOnlyList<string> firstFiles)
    {
        if (files.FileExists(Path.Combine(directory, FileName)))
        {
            Check(files, directory, engineName, formatVersion);
            return true;
        }

        foreach (string path in files.ListFiles(directory))
        {
            string name = Path.GetFileName(path);
            if (name is not (LockFileName or TemporaryName) && !(firstFiles.Contains(name) && IsLeftOver(files, directory, path)))
            {
                throw new ConfigurationException("DataDirectory",
                    $"{directory} has files and no {FileName} file, so no engine wrote it (found {name}). Give an empty directory; nothing was changed.");
            }
        }

        return false;
    }

    // Without a lock file no creation has begun here, so a file such as "data.db" is the user's, unless it is too short to hold data.
    private static bool IsLeftOver(IFileSystem files, string directory, string path) =>
        files.FileExists(Path.Combine(directory, LockFileName)) || !HasData(files, path);

    private static bool HasData(IFileSystem files, string path)
    {
        if (!files.FileExists(path))
            return false;
        using IFile file = files.Open(path, FileOpenMode.Read);
        return file.Length >= CrcBytes;
    }

    /// <summary>Validates an existing marker: checksum, engine name and format version.</summary>
    public static void Check(IFileSystem files, string directory, string engineName, uint formatVersion)
    {
        (string name, uint version) = Read(files, directory);
        if (!string.Equals(name, engineName, StringComparison.Ordinal))
            throw new ConfigurationException(
                "StorageEngine", $"{directory} was written by the engine '{name}' and cannot be opened with '{engineName}'. Nothing was "
                + "changed.");
        if (version > formatVersion)
        {
            throw new ConfigurationException("DataDirectory",
                $"{directory} has version {version} of the format of '{name}'; this library knows versions up to {formatVersion}. Nothing was changed.");
        }
    }

    /// <summary>Returns the name of the engine that wrote a directory, or null if the marker is missing or corrupt.</summary>
    public static string? FindName(IFileSystem files, string directory) => TryRead(files, directory)?.Name;

    /// <summary>Whether a marker, which may be corrupt, is as long as that of an engine.</summary>
    public static bool HasLengthOf(IFileSystem files, string directory, string engineName)
    {
        using IFile file = files.Open(Path.Combine(directory, FileName), FileOpenMode.Read);
        return file.Length == Encode(engineName, formatVersion: 0).Length;
    }

    /// <summary>Returns the format version of a directory, or 0 if the marker is missing or corrupt.</summary>
    public static uint FindVersion(IFileSystem files, string directory) => TryRead(files, directory)?.Version ?? 0;

    private static (string Name, uint Version)? TryRead(IFileSystem files, string directory)
    {
        try
        {
            return files.FileExists(Path.Combine(directory, FileName)) ? Read(files, directory) : null;
        }
        catch (CorruptionException)
        {
            return null;
        }
    }

    private static (string Name, uint Version) Read(IFileSystem files, string directory)
    {
        string path = Path.Combine(directory, FileName);
        using IFile file = files.Open(path, FileOpenMode.Read);
        Span<byte> bytes = stackalloc byte[HeaderBytes + NameBytesMax + CrcBytes + 1];
        bytes = bytes[..file.Read(bytes, 0)];
        if (bytes.Length < HeaderBytes + CrcBytes || !bytes.StartsWith(Magic))
            throw new CorruptionException(path, 0, $"{bytes.Length:N0} bytes are not an engine marker.");
        int nameBytes = BinaryPrimitives.ReadInt32LittleEndian(bytes[12..]);
        if (nameBytes < 0 || nameBytes != bytes.Length - HeaderBytes - CrcBytes)
            throw new CorruptionException(path, 12, $"Invalid name length {nameBytes:N0} in a marker of {bytes.Length:N0} bytes.");
        uint stored = BinaryPrimitives.ReadUInt32LittleEndian(bytes[^CrcBytes..]), computed = Crc32C.Compute(bytes[..^CrcBytes]);
        if (stored != computed)
            throw new CorruptionException(path, 0, $"CRC-32C stored {stored:x8}, computed {computed:x8}.");

        return (Encoding.UTF8.GetString(bytes.Slice(HeaderBytes, nameBytes)), BinaryPrimitives.ReadUInt32LittleEndian(bytes[8..]));
    }

    private static byte[] Encode(string engineName, uint formatVersion)
    {
        int nameBytes = Encoding.UTF8.GetByteCount(engineName);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(nameBytes, NameBytesMax);
        byte[] bytes = new byte[HeaderBytes + nameBytes + CrcBytes];
        Magic.CopyTo(bytes);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes.AsSpan(8), formatVersion);
        BinaryPrimitives.WriteInt32LittleEndian(bytes.AsSpan(12), nameBytes);
        Encoding.UTF8.GetBytes(engineName, bytes.AsSpan(HeaderBytes));
        BinaryPrimitives.WriteUInt32LittleEndian(
            bytes.AsSpan(HeaderBytes + nameBytes), Crc32C.Compute(bytes.AsSpan(0, HeaderBytes + nameBytes)));
        return bytes;
    }
}
