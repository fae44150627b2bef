using ShardForge.Common;

namespace ShardForge.Admin;

/// <summary>
/// A copy-on-write overlay over the real file system. All writes stay in memory, so a stopped node can be opened without modifying its
/// directory.
/// </summary>
/// <remarks>
/// A file is copied whole at its first write. Deleted and renamed paths are recorded in a set. The class is thread-safe as long as each
/// name is created and removed by one thread at a time, which holds for all callers.
/// </remarks>
internal sealed class OverlayFileSystem(IFileSystem real) : IFileSystem, IVolumes
{
    private readonly IFileSystem _real = real;
    private readonly InMemoryFileSystem _written = new();
    private readonly HashSet<string> _gone = new(StringComparer.Ordinal);
    private readonly Lock _gate = new();

    public IFile Open(string path, FileOpenMode mode)
    {
        if (_written.FileExists(path))
            return _written.Open(path, mode);
        bool isReal = IsReal(path) && _real.FileExists(path);
        switch (mode)
        {
            case FileOpenMode.Read or FileOpenMode.ReadWrite when !isReal:
                throw new FileNotFoundException($"There is no file {path}.", path);
            case FileOpenMode.Read:
                return _real.Open(path, FileOpenMode.Read);
            case FileOpenMode.ReadWrite:
                return new CopiedFile(this, path);
            case FileOpenMode.CreateNew when isReal:
                throw new IOException($"Cannot create {path}: it is there already.");
            default:
                _written.CreateDirectory(Path.GetDirectoryName(path)!);
                return _written.Open(path, mode);
        }
    }

    public bool FileExists(string path) => _written.FileExists(path) || (IsReal(path) && _real.FileExists(path));

    public bool DirectoryExists(string path) => _written.DirectoryExists(path) || (IsReal(path) && _real.DirectoryExists(path));

    public void CreateDirectory(string path) => _written.CreateDirectory(path);

    public IReadOnlyList<string> ListFiles(string path) => Both(_written.ListFiles(path), _real.ListFiles(path));

    public IReadOnlyList<string> ListDirectories(string path) => Both(_written.ListDirectories(path), _real.ListDirectories(path));

    public void Rename(string path, string newPath)
    {
        if (!_written.FileExists(path))
            Copy(path);
        _written.CreateDirectory(Path.GetDirectoryName(newPath)!);
        _written.Rename(path, newPath);
        Forget(path);
    }

    public void RenameDirectory(string path, string newPath) =>
        throw new NotSupportedException("A directory that is only read is not renamed.");

    public void HardLink(string path, string newPath) =>
        throw new NotSupportedException("In a directory that is only read, no file gets a second name.");

    public void Delete(string path)
    {
        _written.Delete(path);
        Forget(path);
    }

    public void DeleteDirectory(string path)
    {
        _written.DeleteDirectory(path);
        Forget(path);
    }

    public void FlushDirectory(string path) { }

    public IDisposable? TryLock(string path)
    {
        _written.CreateDirectory(Path.GetDirectoryName(path)!);
        return _written.TryLock(path);
    }

    public long GetFreeBytes(string path) => _written.GetFreeBytes(path);

    public VolumeTraits GetTraits(string directory) => new(KeepsRoom: false, MapsAgree: false);

    private string[] Both(IReadOnlyList<string> written, IReadOnlyList<string> real) =>
        [.. written.Concat(real.Where(IsReal)).Distinct(StringComparer.Ordinal)];

    private void Forget(string path)
    {
        lock (_gate)
            _gone.Add(Path.GetFullPath(path));
    }

    /// <summary>Whether the real path is still visible, because neither it nor a parent directory was deleted in the overlay.</summary>
    private bool IsReal(string path)
    {
        lock (_gate)
        {
            if (_gone.Count == 0)
                return true;
            for (string? at = Path.GetFullPath(path); at is not null; at = Path.GetDirectoryName(at))
            {
                if (_gone.Contains(at))
                    return false;
            }

            return true;
        }
    }

    private void Copy(string path)
    {
        _written.CreateDirectory(Path.GetDirectoryName(path)!);
        using IFile source = _real.Open(path, FileOpenMode.Read);
        using IFile target = _written.Open(path, FileOpenMode.CreateNew);
        byte[] buffer = new byte[1024 * 1024];
        target.SetLength(source.Length);
        for (long offset = 0; source.Read(buffer, offset) is > 0 and int count; offset += count)
        {
            // Blocks of zeros are skipped, since unwritten regions take no memory.
            if (buffer.AsSpan(0, count).ContainsAnyExcept((byte)0))
                target.Write(buffer.AsSpan(0, count), offset);
        }
    }

    /// <summary>Reads the real file until the first write, and the in-memory copy afterwards.</summary>
    private sealed class CopiedFile(OverlayFileSystem files, string path) : IFile
    {
        private readonly Lock _gate = new();
        private readonly IFile _real = files._real.Open(path, FileOpenMode.Read);
        private volatile IFile? _copy;

        public string Path => path;

        public long Length => Now.Length;

        private IFile Now => _copy ?? _real;

        public int Read(Span<byte> buffer, long offset) => Now.Read(buffer, offset);

        public void Write(ReadOnlySpan<byte> bytes, long offset) => Copied().Write(bytes, offset);

        public void SetLength(long bytes) => Copied().SetLength(bytes);

        public void Preallocate(long bytes) => Copied().Preallocate(bytes);

        public void Flush() { }

        public IMappedRegion Map(long bytes) => Copied().Map(bytes);

        public void Dispose()
        {
            _real.Dispose();
            _copy?.Dispose();
        }

        private IFile Copied()
        {
            lock (_gate)
            {
                if (_copy is null)
                {
                    if (!files._written.FileExists(path))
                        files.Copy(path);
                    _copy = files._written.Open(path, FileOpenMode.ReadWrite);
                }

                return _copy;
            }
        }
    }
}
