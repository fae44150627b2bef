using ShardForge.Common;
using ShardForge.Node.Cold;
using ShardForge.Testing;

namespace ShardForge.Tests.Simulation;

/// <summary>The volumes with a node's directories. They outlive processes, and can be moved to another machine.</summary>
internal sealed class SimulatedDisk
{
    public const string DataDirectory = "/data";

    private const string Root = "/", LostFiles = "/.lost";

    private readonly InMemoryFileSystem _memory = new();
    private readonly Dice _dice;
    private byte[] _corrupt = [];

    /// <param name="dice">The source of all choices.</param>
    /// <param name="isPrepared">Whether somebody has just made the data directory, without an fsync.</param>
    public SimulatedDisk(Dice dice, bool isPrepared = false)
    {
        (_dice, TakesOtherEngine) = (dice, dice.OneIn(2));
        Files = new(_memory, LostFiles, flushInner: false);
        if (isPrepared)
            Files.CreateDirectory(DataDirectory);
        (Files.BeforeOperation, Durability) = (Prepare, new(Files));
    }

    public FaultyFileSystem Files { get; }

    public Durability Durability { get; }

    /// <summary>The directories that can be given to the replicas.</summary>
    public string[] ShardDirectories { get; private init; } = [DataDirectory, "/disk1", "/disk2"];

    /// <summary>Whether the directory belongs to another cluster.</summary>
    public bool IsForeign { get; init; }

    /// <summary>Whether the directory has the in-memory engine in a run that mixes engines.</summary>
    public bool TakesOtherEngine { get; private init; }

    /// <summary>Whether an fsync has failed since the last boot, so that the page cache has bytes which the disk will never get.</summary>
    public bool NeedsReboot => Durability.HasFailedFsync;

    /// <summary>Whether a node may start on this disk while its cold store is down.</summary>
    public bool HasUsedColdStorage => new ColdLedger(_memory, DataDirectory).Exists;

    /// <summary>Leaves only so many bytes free, until the result is disposed.</summary>
    public IDisposable Fill(long freeBytes)
    {
        _memory.CapacityBytes += freeBytes - _memory.GetFreeBytes(DataDirectory);
        return new Undo(() => _memory.CapacityBytes = long.MaxValue);
    }

    /// <summary>Makes all changes of names durable, as a file system's journal does every few seconds. That frees deleted files.</summary>
    public void CommitJournal() => Durability.Unsynced.Commit();

    /// <summary>Tells what takes the space, in KiB.</summary>
    public string DescribeSpace() => $"{_memory.GetFreeBytes(DataDirectory) >> 10} KiB free; " + string.Join(", ", ListFiles(Root, "")
        .GroupBy(static path => path.EndsWith("/reserve", StringComparison.Ordinal) ? path : Path.GetDirectoryName(path))
        .Select(files => $"{files.Key} {files.Sum(path => (long)Read(path).Length) >> 10} in {files.Count()}"));

    /// <summary>Makes one of the next operations of a kind fail, unless the result is disposed before.</summary>
    public IDisposable FailOne(FileOperationKind kind)
    {
        Files.FailWhen(operation =>
        {
            bool fails = operation.Kind == kind && _dice.OneIn(3);
            Durability.HasFailedFsync |= fails && kind is FileOperationKind.Flush or FileOperationKind.FlushDirectory;
            if (fails)
                Durability.ForgiveDebts();
            return fails;
        });
        return new Undo(Files.FailNothing);
    }

    /// <summary>Flips a bit in some SSTable, and returns its path, or null if there is none.</summary>
    public string? Corrupt()
    {
        if (_dice.Some(ListFiles(Root, ".sst"), 1) is not [string path] || Read(path) is not [_, ..] bytes)
            return null;
        int offset = _dice.Below(bytes.Length);

        // Nothing reads the zeros that fill up the header of an encrypted file.
        if (offset is >= SealedLayout.HeaderUsedBytes and < SealedLayout.HeaderBytes && bytes.AsSpan(1).StartsWith("SFSEAL"u8))
            offset = SealedLayout.HeaderBytes + _dice.Below(bytes.Length - SealedLayout.HeaderBytes);
        bytes[offset] ^= (byte)(1 << _dice.Below(8));
        using IFile file = _memory.Open(path, FileOpenMode.ReadWrite);
        file.Write(bytes.AsSpan(offset, 1), offset);
        _corrupt = bytes;
        return path;
    }

    /// <summary>Flips a bit in the last byte of a file with one of some endings, and returns its path, or null if there is none.</summary>
    public string? CorruptEnd(params string[] endings)
    {
        if (_dice.Some(endings.SelectMany(ending => ListFiles(Root, ending)).Where(IsInUse), 1) is not [string path])
            return null;
        _corrupt = Read(path);
        _corrupt[^1] ^= (byte)(1 << _dice.Below(8));
        using IFile file = _memory.Open(path, FileOpenMode.ReadWrite);
        file.Write(_corrupt, 0);
        return path;

        // A directory that the node has forgotten may still have its identity.
        bool IsInUse(string each) => each.StartsWith(DataDirectory, StringComparison.Ordinal)
            || IsLocked($"{Path.GetDirectoryName(each)}/LOCK");
    }

    /// <summary>Takes the identity file from one of the replicas' disks until the result is disposed, like an unmounted volume.</summary>
    public IDisposable? Unmount()
    {
        string path = $"{_dice.Pick(ShardDirectories[1..])}/disk";
        if (!_memory.FileExists(path) || Durability.Unsynced.HasChange(path))
            return null;
        _memory.Rename(path, "/unmounted");
        return new Undo(() =>
        {
            if (!_memory.FileExists(path) && !Durability.Unsynced.HasChange(path))
                _memory.Rename("/unmounted", path);
        });
    }

    /// <summary>Flips a bit in some file of a directory, cuts it short or deletes it. Returns its path, or null if there is none.</summary>
    public string? Damage(string directory)
    {
        if (_dice.Some(ListFiles(directory, "").Where(each => Read(each).Length > 0), 1) is not [string path])
            return null;
        byte[] bytes = Read(path);
        int length = bytes.AsSpan().LastIndexOfAnyExcept((byte)0) + 1;

        // Headers, indexes and footers are short, and lie at the ends.
        int reach = Math.Min(length, _dice.Pick(32, 300, length, length)), offset = _dice.Below(Math.Max(1, reach));
        offset = _dice.OneIn(3) || length == 0 ? offset : length - 1 - offset;
        using (IFile file = _memory.Open(path, FileOpenMode.ReadWrite))
        {
            if (_dice.OneIn(6))
                file.SetLength(offset);
            else
                file.Write([(byte)(bytes[offset] ^ (1 << _dice.Below(8)))], offset);
        }

        if (_dice.OneIn(10))
            _memory.Delete(path);
        return path;
    }

    /// <summary>Returns a path of the corrupt file, which a split may have linked under another, or null if it is gone.</summary>
    public string? FindCorruptFile(string ending = ".sst") =>
        ListFiles(Root, ending).FirstOrDefault(path => Read(path).AsSpan().StartsWith(_corrupt));

    /// <summary>Picks a byte that the log has written. The result flips a bit of it, and returns the path, or null if it is gone.</summary>
    public Func<string?> PlanCorruptionOfLog()
    {
        if (_dice.Some(ListFiles(Root, ".seg"), 1) is not [string path] || Read(path) is not [_, ..] bytes)
            return static () => null;

        // The header is short, and says what the rest means.
        int offset = _dice.Below(Math.Clamp(bytes.AsSpan().LastIndexOfAnyExcept((byte)0), 1, _dice.OneIn(4) ? 64 : int.MaxValue));
        return () =>
        {
            if (!_memory.FileExists(path))
                return null;
            using IFile file = _memory.Open(path, FileOpenMode.ReadWrite);
            file.Write([(byte)(bytes[offset] ^ (1 << _dice.Below(8)))], offset);
            return path;
        };
    }

    /// <summary>Loses or tears what was not fsynced.</summary>
    public void CutPower()
    {
        long capacity = _memory.CapacityBytes;
        _memory.CapacityBytes = long.MaxValue;
        Files.PowerCut(_dice.Below(int.MaxValue));
        (_memory.CapacityBytes, Durability.HasFailedFsync) = (capacity, false);
    }

    /// <summary>Returns a copy of this moment, like a volume snapshot.</summary>
    public SimulatedDisk Copy() => Copy(ShardDirectories, lost: null);

    /// <summary>Returns a copy in which one of the replicas' disks has made way for an empty one with another path.</summary>
    public SimulatedDisk WithoutShardDirectory()
    {
        string lost = _dice.Pick(ShardDirectories[1..]);
        return Copy([.. ShardDirectories.Select(each => each == lost ? $"{lost}x" : each)], lost);
    }

    private SimulatedDisk Copy(string[] shardDirectories, string? lost)
    {
        SimulatedDisk copy = new(_dice.Split()) { TakesOtherEngine = TakesOtherEngine, ShardDirectories = shardDirectories };
        foreach (string directory in ListDirectories(Root).Where(each => each != lost))
            CopyDirectory(directory, copy._memory);
        return copy;
    }

    private IEnumerable<string> ListDirectories(string path) => _memory.ListDirectories(path).Where(static each => each != LostFiles);

    private IEnumerable<string> ListFiles(string path, string end) => _memory.ListFiles(path)
        .Where(file => file.EndsWith(end, StringComparison.Ordinal)).Concat(ListDirectories(path).SelectMany(each => ListFiles(each, end)));

    private byte[] Read(string path)
    {
        using IFile file = _memory.Open(path, FileOpenMode.Read);
        byte[] bytes = new byte[file.Length];
        file.Read(bytes, 0);
        return bytes;
    }

    private void CopyDirectory(string path, InMemoryFileSystem target)
    {
        target.CreateDirectory(path);
        foreach (string directory in _memory.ListDirectories(path))
            CopyDirectory(directory, target);
        foreach (string file in _memory.ListFiles(path))
        {
            using IFile to = target.Open(file, FileOpenMode.CreateNew);
            to.Write(Read(file), 0);
        }
    }

    private bool IsLocked(string path)
    {
        using IDisposable? held = _memory.FileExists(path) ? _memory.TryLock(path) : new Undo(static () => { });
        return held is null;
    }

    private void Prepare(FileOperation operation)
    {
        Delay(operation);
        Durability.Check(operation);
    }

    private void Delay(FileOperation operation)
    {
        if (operation.Kind is FileOperationKind.Look or FileOperationKind.Read or FileOperationKind.Write or FileOperationKind.Open)
            return;
        Events.Raise(operation.Kind == FileOperationKind.FlushDirectory && Durability.Unsynced.DescribePending(operation.Path) is { } name
            ? Events.BeforeFsync + name : $"{operation.Kind} *{Path.GetExtension(operation.Path)}");
        Probes.Pass(Probes.Disk);
        if (operation.Kind is FileOperationKind.Flush or FileOperationKind.FlushDirectory)
            Scheduler.Sleep(_dice.Milliseconds(0.1, Scheduler.Current.Process.Host.DiskLatency.TotalMilliseconds));
    }
}
