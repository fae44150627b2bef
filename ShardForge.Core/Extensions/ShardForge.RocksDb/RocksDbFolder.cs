using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge.RocksDb;

/// <summary>Owns the directory that holds RocksDB's files.</summary>
/// <remarks>
/// <code>
/// directory | ENGINE | LOCK | rocksdb/ |      the subdirectory is an ordinary RocksDB database, with a LOCK file of its own
/// </code>
/// In a new directory the database is created first and the marker last. A marker without a database is therefore corruption, and is never
/// taken for an empty engine.
/// </remarks>
internal sealed class RocksDbFolder : IDisposable
{
    public const uint Version = 1;

    private readonly IDisposable? _lock;

    private RocksDbFolder(string path, IDisposable? directoryLock)
    {
        Path = path;
        _lock = directoryLock;
    }

    /// <summary>The full path of the database.</summary>
    public string Path { get; }

    /// <summary>Whether the database is in a private directory, which has no marker.</summary>
    public bool IsTemporary => _lock is null;

    public static string DatabaseIn(string directory) =>
        System.IO.Path.Combine(System.IO.Path.GetFullPath(directory), AddOnEngines.RocksDbName);

    /// <summary>Locks a directory, and creates it if it is new.</summary>
    /// <param name="files">The file system, which must keep its files in the operating system's.</param>
    /// <param name="directory">The engine's directory.</param>
    /// <param name="create">Creates the database at a path. It is called only for a new directory.</param>
    public static RocksDbFolder Open(IFileSystem files, string directory, Action<string> create)
    {
        string path = DatabaseIn(directory);
        if (!files.FileExists(System.IO.Path.Combine(directory, EngineMarker.FileName)) && HasData(path))
            throw new CorruptionException(
                System.IO.Path.Combine(directory, EngineMarker.FileName), 0, $"it is missing, but {path} has data. Nothing was changed.");
        IDisposable held = EngineMarker.Acquire(files, directory, AddOnEngines.RocksDbName, Version, [], () =>
        {
            DurableDirectory.Create(files, path);
            RequireReal(path);
            create(path);
        });
        return new RocksDbFolder(path, held);
    }

    /// <exception cref="CorruptionException">The marker of an engine's directory is corrupt or missing.</exception>
    public static void CheckMarker(IFileSystem files, string directory)
    {
        string marker = System.IO.Path.Combine(directory, EngineMarker.FileName);
        if (!files.FileExists(marker))
            throw new CorruptionException(marker, 0, "it is missing.");
        EngineMarker.Check(files, directory, AddOnEngines.RocksDbName, Version);
    }

    /// <summary>Creates a private directory that is deleted when the engine closes.</summary>
    public static RocksDbFolder CreateTemporary() => new(Directory.CreateTempSubdirectory("shardforge-rocksdb-").FullName, null);

    /// <exception cref="ConfigurationException">A directory that the file system has created does not exist for RocksDB.</exception>
    public static void RequireReal(string path)
    {
        if (!Directory.Exists(path))
            throw new ConfigurationException("DataDirectory", $"RocksDB needs real files, and {path} is in memory. Set a data directory.");
    }

    /// <summary>Gives a database's files the permissions of its directory. RocksDB creates them readable for everybody.</summary>
    public static void RestrictFiles(string path)
    {
        if (OperatingSystem.IsWindows())
            return;
        FilePermissions permissions = FilePermissions.Like(path);
        foreach (FileInfo file in new DirectoryInfo(path).EnumerateFiles())
        {
            if (!file.Attributes.HasFlag(FileAttributes.ReparsePoint) && file.UnixFileMode != permissions.OfFiles)
                permissions.Apply(file.FullName);
        }
    }

    /// <summary>Fills this temporary directory with another engine's database. SSTables never change, so links to them suffice.</summary>
    /// <returns>False if that engine was never created.</returns>
    public bool TryCopyFrom(IFileSystem files, string directory)
    {
        if (!files.FileExists(System.IO.Path.Combine(directory, EngineMarker.FileName)) && !HasData(DatabaseIn(directory)))
            return false;
        EngineMarker.Check(files, directory, AddOnEngines.RocksDbName, Version);
        foreach (string file in files.ListFiles(DatabaseIn(directory)))
        {
            // Windows allows symbolic links only with a privilege.
            string copy = System.IO.Path.Combine(Path, System.IO.Path.GetFileName(file));
            if (file.EndsWith(".sst", StringComparison.Ordinal) && !OperatingSystem.IsWindows())
                File.CreateSymbolicLink(copy, file);
            else
                File.Copy(file, copy);
        }

        return true;
    }

    public void Dispose()
    {
        if (_lock is null)
            Directory.Delete(Path, recursive: true);
        else
            _lock.Dispose();
    }

    private static bool HasData(string path) => Directory.Exists(path)
        && new DirectoryInfo(path).EnumerateFiles().Any(static file => file is { Extension: ".sst" or ".log", Length: > 0 });
}
