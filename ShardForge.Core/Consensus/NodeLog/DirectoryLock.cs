using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>The lock on a directory of a node. It remembers what it created, so that a refused open leaves nothing behind.</summary>
internal sealed class DirectoryLock : IDisposable
{
    private const string FileName = "LOCK";

    private readonly IFileSystem _files;
    private readonly string _path, _name;

    /// <summary>The directory and its parents that did not exist, innermost first.</summary>
    private readonly List<string> _missing = [];
    private IDisposable? _held;
    private bool _isFileNew;

    private DirectoryLock(IFileSystem files, string path, string name) => (_files, _path, _name) = (files, path, name);

    private string FilePath => Path.Combine(_path, _name);

    /// <summary>Creates a directory if it is missing, and locks it.</summary>
    /// <exception cref="ConfigurationException">The directory is in use or unusable. The error names the given setting.</exception>
    public static DirectoryLock Take(IFileSystem files, string path, string setting) => TryTake(files, path, setting)
        ?? throw new ConfigurationException(setting, $"{path} is in use: another node, of this process or another one, holds its LOCK."
            + (setting == "DataDirectory" ? " To run two processes on one directory, set ShareDirectory in both." : ""));

    /// <summary>Like <see cref="Take"/>, but returns null if the directory is in use.</summary>
    public static DirectoryLock? TryTake(IFileSystem files, string path, string setting, string fileName = FileName)
    {
        DirectoryLock taken = new(files, path, fileName);
        try
        {
            return taken.TryLock() ? taken : null;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            taken.Undo();
            throw new ConfigurationException(setting, $"{path} cannot be used: {error.Message} Nothing was changed.", error);
        }
    }

    /// <summary>Makes a directory that has nothing but its lock yet durable, and sets its permissions, whoever has created it.</summary>
    public void Keep()
    {
        if (CountEntries(_path) != 1)
            return;
        DurableDirectory.FlushParents(_files, _path);
        if (_files.Beneath() is PhysicalFileSystem physical)
            physical.Permissions.Apply(_path);
    }

    /// <summary>Releases the lock, and removes the file and the directories that were created for it.</summary>
    public void Undo()
    {
        // Unix would delete the file under its next holder, so it goes while it is held. Windows deletes only a file that nobody holds.
        if (OperatingSystem.IsWindows())
            Dispose();
        if (_isFileNew)
            TryRemove(() => _files.Delete(FilePath));
        Dispose();
        foreach (string directory in _missing)
            TryRemove(() => DurableDirectory.DeleteIfEmpty(_files, directory));
    }

    public void Dispose() => Interlocked.Exchange(ref _held, null)?.Dispose();

    private static void TryRemove(Action remove)
    {
        try
        {
            remove();
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // It was never created, or somebody else uses it by now. The caller reports why the open was refused.
        }
    }

    private bool TryLock()
    {
        for (string? at = Path.GetFullPath(_path); at is not null && !_files.DirectoryExists(at); at = Path.GetDirectoryName(at))
            _missing.Add(at);
        DurableDirectory.Create(_files, _path);
        bool existed = _files.FileExists(FilePath);
        _held = _files.TryLock(FilePath);
        _isFileNew = _held is not null && !existed;
        return _held is not null;
    }

    private int CountEntries(string directory) => _files.ListFiles(directory).Count + _files.ListDirectories(directory).Count;
}
