using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Cold;

/// <summary>A view of a file system in which every stub that is opened for reading has the bytes of its SSTable.</summary>
internal sealed class ColdFileSystem(IFileSystem inner, ColdObjects objects) : IFileSystem, IVolumes
{
    private readonly SequentialColdReader _reader = new(objects, CancellationToken.None);

    public IFile Open(string path, FileOpenMode mode) => mode == FileOpenMode.Read && path.EndsWith(".sst", StringComparison.Ordinal)
        ? ColdFile.Open(inner, path, _reader)
        : inner.Open(path, mode);

    public bool FileExists(string path) => inner.FileExists(path);

    public bool DirectoryExists(string path) => inner.DirectoryExists(path);

    public void CreateDirectory(string path) => inner.CreateDirectory(path);

    public IReadOnlyList<string> ListFiles(string path) => inner.ListFiles(path);

    public IReadOnlyList<string> ListDirectories(string path) => inner.ListDirectories(path);

    public void Rename(string path, string newPath) => inner.Rename(path, newPath);

    public void RenameDirectory(string path, string newPath) => inner.RenameDirectory(path, newPath);

    public void HardLink(string path, string newPath) => inner.HardLink(path, newPath);

    public void Delete(string path) => inner.Delete(path);

    public void DeleteDirectory(string path) => inner.DeleteDirectory(path);

    public void FlushDirectory(string path) => inner.FlushDirectory(path);

    public IDisposable? TryLock(string path) => inner.TryLock(path);

    public long GetFreeBytes(string path) => inner.GetFreeBytes(path);

    public VolumeTraits GetTraits(string directory) => inner.TraitsOf(directory);

    public long? GetTotalBytes(string directory) => inner.TotalBytesOf(directory);
}

/// <summary>Reads objects from start to end in large requests, past the cache, which such reads would only flush. Thread-safe.</summary>
internal sealed class SequentialColdReader(ColdObjects objects, CancellationToken cancellationToken) : IColdReader
{
    /// <summary>The number of objects that can be read in parallel without fetching anything twice.</summary>
    private const int WindowsMax = 4;

    private readonly Lock _gate = new();
    private readonly List<Window> _windows = [];

    /// <inheritdoc cref="ColdObjects.CheckAsync"/>
    public void Check(ColdStub stub) => objects.CheckAsync(stub, cancellationToken).GetAwaiter().GetResult();

    public void Read(ColdStub stub, Span<byte> target, long offset)
    {
        for (int bytes; !target.IsEmpty; target = target[bytes..], offset += bytes)
        {
            Window window = Find(stub.Name, offset) ?? Fetch(stub, (int)(offset / ColdStub.ChunkBytes));
            int at = (int)(offset - window.Offset);
            bytes = Math.Min(target.Length, window.Bytes.Length - at);
            window.Bytes.AsSpan(at, bytes).CopyTo(target);
        }
    }

    private Window? Find(string name, long offset)
    {
        lock (_gate)
            return _windows.Find(window => window.Name == name && offset >= window.Offset && offset < window.Offset + window.Bytes.Length);
    }

    private Window Fetch(ColdStub stub, int first)
    {
        long offset = (long)first * ColdStub.ChunkBytes;
        byte[] bytes;
        try
        {
            bytes = objects.FetchAsync(stub, first, ColdObjects.ChunksMax, cancellationToken).GetAwaiter().GetResult();
        }
        catch (CorruptionException error) when (error.Offset > offset)
        {
            // Only a later chunk is corrupt.
            int count = (int)((error.Offset - offset) / ColdStub.ChunkBytes);
            bytes = objects.FetchAsync(stub, first, count, cancellationToken).GetAwaiter().GetResult();
        }

        lock (_gate)
        {
            if (_windows.RemoveAll(window => window.Name == stub.Name) == 0 && _windows.Count == WindowsMax)
                _windows.RemoveAt(0);
            _windows.Add(new(stub.Name, offset, bytes));
            return _windows[^1];
        }
    }

    private sealed record Window(string Name, long Offset, byte[] Bytes);
}
