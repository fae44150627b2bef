using ShardForge.Common;

namespace ShardForge.Testing;

/// <summary>
/// A file system for fault injection and crash testing. It tracks data that was not fsynced, and can lose, tear or reorder writes, fail
/// operations, fill up and slow down.
/// </summary>
/// <remarks>
/// It wraps another file system (in memory by default) and remembers the state that a power cut would restore: the durable content of each
/// block written since the file's last fsync (<see cref="FaultyContent"/>), and the name changes since each directory's last fsync
/// (<see cref="NameJournal"/>). Without a power cut it costs one read per block overwritten and nothing for bytes appended.
/// <para><see cref="PowerCut"/> rewrites the files to one of the states that a disk may legally be in: every 512-byte sector that was not
/// fsynced is independently kept, lost or torn, lengths likewise; changes of names are kept up to a point or one by one, as file systems
/// with and without a common journal do. The same seed gives the same choice. Handles, maps and locks from before the cut become
/// invalid.</para>
/// <para>Lock order: names, then one content. <see cref="BeforeOperation"/> runs outside both and may block, to slow things down, or
/// throw.</para>
/// </remarks>
public sealed class FaultyFileSystem : IFileSystem, IVolumes
{
    private readonly IFileSystem _inner;
    private readonly Lock _gate = new();
    private readonly NameJournal _journal;
    private readonly Dictionary<string, FaultyContent> _contents = new(StringComparer.Ordinal);
    private readonly Dictionary<string, IDisposable> _locks = new(StringComparer.Ordinal);
    private readonly bool _flushInner;
    private readonly List<string> _log = [];
    private long _operationCount, _failAt;
    private FileFault _fault;
    private Func<FileOperation, bool>? _failWhen;
    private volatile bool _powerIsOff;
    private int _life;

    /// <summary>Creates a file system over in-memory files.</summary>
    public FaultyFileSystem() : this(new InMemoryFileSystem(), System.IO.Path.GetFullPath("/.lost"), flushInner: false) { }

    /// <summary>Creates a file system over another one, such as the real one.</summary>
    /// <param name="inner">The underlying file system, which nothing else may change meanwhile.</param>
    /// <param name="lostDirectory">A directory of its own on the same volume, for files that are deleted and not yet durably so; created
    /// when needed.</param>
    /// <param name="flushInner">Whether an fsync reaches the disk. A simulated power cut does not need it, and tests are much faster
    /// without it.</param>
    public FaultyFileSystem(IFileSystem inner, string lostDirectory, bool flushInner)
    {
        _inner = inner;
        _flushInner = flushInner;
        _journal = new NameJournal(inner, InMemoryFileSystem.FullPath(lostDirectory), OnMoved, OnPurged);
    }

    /// <summary>The operating system whose durability rules for names and memory maps are simulated.</summary>
    internal SimulatedPlatform Platform { get; init; }

    /// <summary>
    /// Whether overwrites need free space too, as on btrfs and ZFS. Memory maps are then refused, because on a full disk they would crash
    /// the process.
    /// </summary>
    internal bool IsCopyOnWrite { get; init; }

    /// <summary>
    /// A hook that runs before each operation, outside all locks. Throw in it to fail the operation, or block to slow it down.
    /// </summary>
    public Action<FileOperation>? BeforeOperation { get; set; }

    /// <summary>The pause of the test node that owns the files, during which its log is not written.</summary>
    internal ProcessPause? Pause { get; init; }

    /// <summary>The number of operations so far.</summary>
    public long OperationCount => Interlocked.Read(ref _operationCount);

    /// <summary>Whether operations that change something are kept as lines for <see cref="TakeLog"/>.</summary>
    public bool KeepsLog { get; set; }

    /// <summary>The simulated disk's capacity in bytes. It can be set only for in-memory files.</summary>
    public long CapacityBytes
    {
        get => _inner is InMemoryFileSystem memory ? memory.CapacityBytes : long.MaxValue;
        set => (_inner as InMemoryFileSystem ?? throw new NotSupportedException("Only files in memory can be given a capacity.")).CapacityBytes = value;
    }

    /// <summary>
    /// Fails the <paramref name="n"/>-th operation from now (1 is the next), once. With <see cref="FileFault.PowerOff"/>, all later
    /// operations fail too.
    /// </summary>
    public void FailAt(long n, FileFault fault = FileFault.Error)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(n, 1);
        lock (_gate)
        {
            _failWhen = null;
            _fault = fault;
            _failAt = OperationCount + n;
        }
    }

    /// <summary>
    /// Fails the first operation that matches the predicate, once. With <see cref="FileFault.PowerOff"/>, all later operations fail too.
    /// </summary>
    public void FailWhen(Func<FileOperation, bool> fits, FileFault fault = FileFault.Error)
    {
        lock (_gate)
        {
            _failWhen = fits;
            _fault = fault;
            _failAt = 0;
        }
    }

    /// <summary>Cancels any planned failure.</summary>
    public void FailNothing()
    {
        lock (_gate)
        {
            _failWhen = null;
            _failAt = 0;
        }
    }

    /// <summary>Returns and clears the log of operations, oldest first.</summary>
    public IReadOnlyList<string> TakeLog()
    {
        lock (_log)
        {
            string[] lines = [.. _log];
            _log.Clear();
            return lines;
        }
    }

    /// <summary>Turns the power off: every operation throws <see cref="IOException"/>, until <see cref="PowerOn"/>.</summary>
    public void PowerOff() => _powerIsOff = true;

    /// <summary>
    /// Turns the power back on. The seed decides which unsynced data is kept, lost or torn. Earlier handles become invalid.
    /// </summary>
    public void PowerOn(int seed)
    {
        _powerIsOff = true;
        lock (_gate)
        {
            _life++;
            foreach (IDisposable held in _locks.Values)
                held.Dispose();
            _locks.Clear();
#pragma warning disable CA5394 // A seed that can be repeated is the point.
            Random random = new(seed);
#pragma warning restore CA5394
            HashSet<FaultyContent> contents = [.. _contents.Values];
            // File contents go first; an open file stays reachable through its handle whatever happens to its names.
            foreach (FaultyContent content in contents.OrderBy(static content => content.Order))
                content.CutPower(random);
            _journal.CutPower(random);
            foreach (FaultyContent content in contents.Where(static content => content.IsMapped && content.Names.Count > 0))
                Detach(content);
            foreach (FaultyContent content in contents)
                content.Close();
            _contents.Clear();
            _failWhen = null;
            _failAt = 0;
            _powerIsOff = false;
        }
    }

    /// <summary>Simulates a power cut: <see cref="PowerOff"/> followed by <see cref="PowerOn"/>.</summary>
    public void PowerCut(int seed) => PowerOn(seed);

    /// <summary>Simulates kill -9: earlier handles and locks become invalid, but all written data survives, fsynced or not.</summary>
    public void EndProcess()
    {
        _powerIsOff = true;
        lock (_gate)
        {
            _life++;
            foreach (IDisposable held in _locks.Values)
                held.Dispose();
            _locks.Clear();
            foreach (FaultyContent content in _contents.Values.ToHashSet())
            {
                content.HandleCount = 0;
                DropIfDoneLocked(content);
            }

            _powerIsOff = false;
        }
    }

    /// <inheritdoc/>
    public IFile Open(string path, FileOpenMode mode) => Open(path, mode, isDirect: false);

    /// <inheritdoc/>
    public IFile OpenDirect(string path) => Open(path, FileOpenMode.Read, isDirect: true);

    /// <inheritdoc/>
    /// <remarks>Each read counts as an operation. <see cref="BeforeOperation"/> runs on a reader thread, where it may block.</remarks>
    public Task ReadAsync(ReadOnlyMemory<FileRead> reads, Memory<int> bytesRead)
    {
        QueuedReads queued = new(reads, bytesRead);
        for (int index = 0; index < queued.Count; index++)
        {
            if (BeforeOperation is null && _inner is IReadQueue queue && queued[index].File is FaultyFile file)
                file.Start(queued, index, queue);
            else
                ReaderThreads.Start(queued, index);
        }

        return queued.Task;
    }

    private FaultyFile Open(string path, FileOpenMode mode, bool isDirect)
    {
        int life = _life;
        Check(FileOperationKind.Open, path, out _);
        string full = InMemoryFileSystem.FullPath(path);
        lock (_gate)
        {
            CheckLife(life);
            bool exists = _inner.FileExists(full);
            if (mode == FileOpenMode.Read && !_contents.ContainsKey(full))
                return new FaultyFile(this, path, life, content: null, isDirect ? _inner.OpenDirect(full) : _inner.Open(full, mode));
            if (!_contents.TryGetValue(full, out FaultyContent? content))
            {
                IFile file = _inner.Open(full, mode == FileOpenMode.CreateOrTruncate && exists ? FileOpenMode.ReadWrite : mode);
                content = new FaultyContent(file, exists, _operationCount, _flushInner);
                content.Names.Add(full);
                _contents.Add(full, content);
                if (!exists)
                    _journal.Created(full);
            }
            else if (mode == FileOpenMode.CreateNew)
            {
                throw new IOException($"Cannot create {path}: it is there already.");
            }

            content.HandleCount++;
            if (mode == FileOpenMode.CreateOrTruncate)
                content.SetLength(0);
            return new FaultyFile(this, path, life, content, mode == FileOpenMode.Read ? _inner.Open(full, mode) : null);
        }
    }

    /// <inheritdoc/>
    public bool FileExists(string path)
    {
        Check(FileOperationKind.Look, path, out _);
        return _inner.FileExists(path);
    }

    /// <inheritdoc/>
    public bool DirectoryExists(string path)
    {
        Check(FileOperationKind.Look, path, out _);
        return _inner.DirectoryExists(path);
    }

    /// <inheritdoc/>
    public void CreateDirectory(string path)
    {
        Check(FileOperationKind.CreateDirectory, path, out _);
        lock (_gate)
            _journal.CreateDirectory(InMemoryFileSystem.FullPath(path));
    }

    /// <inheritdoc/>
    public IReadOnlyList<string> ListFiles(string path)
    {
        Check(FileOperationKind.Look, path, out _);
        return _inner.ListFiles(path);
    }

    /// <inheritdoc/>
    public IReadOnlyList<string> ListDirectories(string path)
    {
        Check(FileOperationKind.Look, path, out _);
        return [.. _inner.ListDirectories(path).Where(directory => InMemoryFileSystem.FullPath(directory) != _journal.LostDirectory)];
    }

    /// <inheritdoc/>
    public void Rename(string path, string newPath)
    {
        Check(FileOperationKind.Rename, path, out _, newPath);
        lock (_gate)
        {
            _journal.Rename(InMemoryFileSystem.FullPath(path), InMemoryFileSystem.FullPath(newPath));
            FlushRenameLocked(path, newPath);
        }
    }

    /// <inheritdoc/>
    public void RenameDirectory(string path, string newPath)
    {
        Check(FileOperationKind.Rename, path, out _, newPath);
        lock (_gate)
        {
            _journal.RenameDirectory(InMemoryFileSystem.FullPath(path), InMemoryFileSystem.FullPath(newPath));
            FlushRenameLocked(path, newPath);
        }
    }

    /// <inheritdoc/>
    public void HardLink(string path, string newPath)
    {
        Check(FileOperationKind.Link, path, out _, newPath);
        lock (_gate)
            _journal.Link(InMemoryFileSystem.FullPath(path), InMemoryFileSystem.FullPath(newPath));
    }

    /// <inheritdoc/>
    public void Delete(string path)
    {
        Check(FileOperationKind.Delete, path, out _);
        lock (_gate)
            _journal.Delete(InMemoryFileSystem.FullPath(path));
    }

    /// <inheritdoc/>
    public void DeleteDirectory(string path)
    {
        Check(FileOperationKind.Delete, path, out _);
        lock (_gate)
            _journal.DeleteDirectory(InMemoryFileSystem.FullPath(path));
    }

    /// <inheritdoc/>
    public void FlushDirectory(string path)
    {
        Check(FileOperationKind.FlushDirectory, path, out _);
        lock (_gate)
        {
            if (_flushInner)
                _inner.FlushDirectory(path);
            else if (!_inner.DirectoryExists(path))
                throw new DirectoryNotFoundException($"Cannot flush {path}: there is no such directory.");
            if (Platform != SimulatedPlatform.Windows)
                _journal.Flush(InMemoryFileSystem.FullPath(path));
        }
    }

    /// <inheritdoc/>
    public IDisposable? TryLock(string path)
    {
        Check(FileOperationKind.Look, path, out _);
        string full = InMemoryFileSystem.FullPath(path);
        lock (_gate)
        {
            if (_locks.ContainsKey(full) || _inner.TryLock(full) is not { } held)
                return null;
            _locks.Add(full, held);
            return new HeldLock(this, full, held);
        }
    }

    /// <inheritdoc/>
    public long GetFreeBytes(string path)
    {
        Check(FileOperationKind.Look, path, out _);
        return _inner.GetFreeBytes(path);
    }

    long? IVolumes.GetTotalBytes(string directory) => _inner.TotalBytesOf(directory);

    VolumeTraits IVolumes.GetTraits(string directory)
    {
        VolumeTraits inner = _inner.TraitsOf(directory);
        return new VolumeTraits(inner.KeepsRoom && !IsCopyOnWrite, inner.MapsAgree && Platform == SimulatedPlatform.Linux);
    }

    /// <summary>Called after a file's fsync, which on Windows also makes its name durable.</summary>
    internal void OnFlushed(FaultyContent content)
    {
        if (Platform != SimulatedPlatform.Windows)
            return;
        lock (_gate)
        {
            foreach (string name in content.Names.ToArray())
                _journal.FlushName(name);
        }
    }

    /// <summary>
    /// Counts an operation and fails it if that is planned. A write or fsync fault is returned instead of thrown, so that the caller can
    /// apply its partial effect.
    /// </summary>
    internal void Check(FileOperationKind kind, string path, out Exception? partial, string? newPath = null, long offset = 0, int bytes = 0)
    {
        partial = null;
        FileOperation operation = new(Interlocked.Increment(ref _operationCount), kind, path, newPath, offset, bytes);
        Pause?.BlockLogThread();
        if (_powerIsOff)
            throw PowerIsOff(path);
        BeforeOperation?.Invoke(operation);
        bool fails = false;
        FileFault fault;
        lock (_gate)
        {
            fault = _fault;
            if (_failAt == operation.Number || _failWhen?.Invoke(operation) == true)
            {
                fails = true;
                _failAt = 0;
                _failWhen = null;
                _powerIsOff |= fault == FileFault.PowerOff;
            }
        }

        if (KeepsLog && kind is not (FileOperationKind.Look or FileOperationKind.Read))
        {
            lock (_log)
                _log.Add(operation + (fails ? " fails" : ""));
        }

        if (!fails)
            return;
        Exception error = fault switch
        {
            FileFault.Denied => new UnauthorizedAccessException($"{operation} is denied (planned)."),
            FileFault.DiskFull => DiskErrors.DiskFull(path, bytes, 0),
            FileFault.PowerOff => PowerIsOff(path),
            FileFault.Error when kind is FileOperationKind.Flush or FileOperationKind.FlushDirectory =>
                new FlushFailedException($"{operation} fails (planned)."),
            _ => new IOException($"{operation} fails (planned)."),
        };
        if (kind is not (FileOperationKind.Write or FileOperationKind.Flush))
            throw error;
        partial = error;
    }

    internal bool IsPowerOff => _powerIsOff;

    /// <summary>The number of files and name changes that a power cut would affect.</summary>
    internal int RememberedCount
    {
        get
        {
            lock (_gate)
                return _contents.Count + _journal.Count;
        }
    }

    internal void CheckLife(int life)
    {
        if (life != _life)
            throw new IOException("This handle is from before the power cut.");
    }

    internal void CloseHandle(int life, FaultyContent content)
    {
        lock (_gate)
        {
            if (life != _life)
                return;
            content.HandleCount--;
            DropIfDoneLocked(content);
        }
    }

    // A memory map from before the power cut must not reach the file afterwards, so the file's names get a copy.
    private void Detach(FaultyContent content)
    {
        byte[] bytes = new byte[content.File.Length];
        content.File.Read(bytes, 0);
        string? copy = null;
        foreach (string name in content.Names)
        {
            _inner.Delete(name);
            if (copy is not null)
            {
                _inner.HardLink(copy, name);
                continue;
            }

            using IFile file = _inner.Open(name, FileOpenMode.CreateNew);
            file.Write(bytes, 0);
            copy = name;
        }
    }

    private void FlushRenameLocked(string path, string newPath)
    {
        if (Platform != SimulatedPlatform.Windows)
            return;
        _journal.FlushName(InMemoryFileSystem.FullPath(newPath));
        _journal.FlushName(InMemoryFileSystem.FullPath(path));
    }

    private static IOException PowerIsOff(string path) => new($"The power is off ({path}).");

    private void DropIfDoneLocked(FaultyContent content)
    {
        if (content.HandleCount > 0 || (content.HasUnflushed && content.Names.Count > 0))
            return;
        foreach (string name in content.Names)
            _contents.Remove(name);
        content.Close();
    }

    // Called by the journal when a file's name is added, moved or removed.
    private void OnMoved(string? from, string? to, string? linkOf)
    {
        FaultyContent? content;
        if (linkOf is not null)
        {
            _contents.TryGetValue(linkOf, out content);
        }
        else if (from is not null && _contents.Remove(from, out content))
        {
            content.Names.Remove(from);
        }
        else
        {
            content = null;
        }

        // The replaced file loses the name even if the file that takes it is not tracked.
        if (to is not null && _contents.Remove(to, out FaultyContent? replaced) && !ReferenceEquals(replaced, content))
        {
            replaced.Names.Remove(to);
            DropIfDoneLocked(replaced);
        }

        if (to is not null && content is not null)
        {
            content.Names.Add(to);
            _contents[to] = content;
        }
        else if (content is not null)
        {
            DropIfDoneLocked(content);
        }
    }

    // Called when a directory tree has moved, or has been deleted permanently if the destination is null.
    private void OnPurged(string directory, string? to)
    {
        foreach (string path in _contents.Keys.Where(path => InMemoryFileSystem.IsInside(path, directory)).ToArray())
            OnMoved(path, to is null ? null : to + path[directory.Length..], linkOf: null);
    }

    private sealed class HeldLock(FaultyFileSystem owner, string path, IDisposable held) : IDisposable
    {
        public void Dispose()
        {
            lock (owner._gate)
            {
                if (!owner._locks.TryGetValue(path, out IDisposable? current) || !ReferenceEquals(current, held))
                    return;
                owner._locks.Remove(path);
                held.Dispose();
            }
        }
    }
}

/// <summary>The platforms whose documented rules for making a file name durable can be simulated.</summary>
internal enum SimulatedPlatform
{
    /// <summary>A name becomes durable with an fsync of its directory.</summary>
    Linux,

    /// <summary>Like Linux, but a memory map needs its own sync.</summary>
    MacOS,

    /// <summary>
    /// A rename is durable on return, and a new name with the fsync of its file. Syncing a directory does nothing, so a deleted name can
    /// always reappear.
    /// </summary>
    Windows,
}
