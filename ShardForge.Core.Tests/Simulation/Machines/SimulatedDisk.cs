using ShardForge.Common;
using ShardForge.Testing;

namespace ShardForge.Tests.Simulation;

/// <summary>A volume with a node's data directory. It outlives processes, and can be moved to another machine.</summary>
internal sealed class SimulatedDisk
{
    public const string DataDirectory = "/data";

    private readonly InMemoryFileSystem _memory = new();
    private readonly Dice _dice;
    private byte[] _corrupt = [];

    public SimulatedDisk(Dice dice)
    {
        (_dice, TakesOtherEngine) = (dice, dice.OneIn(2));
        Files = new(_memory, "/.lost", flushInner: false) { BeforeOperation = Delay };
    }

    public FaultyFileSystem Files { get; }

    /// <summary>Whether the directory belongs to another cluster.</summary>
    public bool IsForeign { get; init; }

    /// <summary>Whether the directory has the in-memory engine in a run that mixes engines.</summary>
    public bool TakesOtherEngine { get; private init; }

    /// <summary>Whether an fsync has failed since the last boot, so that the page cache has bytes which the disk will never get.</summary>
    public bool NeedsReboot { get; private set; }

    /// <summary>Leaves only so many bytes free, until the result is disposed.</summary>
    public IDisposable Fill(long freeBytes)
    {
        _memory.CapacityBytes += freeBytes - _memory.GetFreeBytes(DataDirectory);
        return new Undo(() => _memory.CapacityBytes = long.MaxValue);
    }

    /// <summary>Makes one of the next operations of a kind fail, unless the result is disposed before.</summary>
    public IDisposable FailOne(FileOperationKind kind)
    {
        Files.FailWhen(operation =>
        {
            bool fails = operation.Kind == kind && _dice.OneIn(3);
            NeedsReboot |= fails && kind is FileOperationKind.Flush or FileOperationKind.FlushDirectory;
            return fails;
        });
        return new Undo(Files.FailNothing);
    }

    /// <summary>Flips a bit in some SSTable, and returns its path, or null if there is none.</summary>
    public string? Corrupt()
    {
        if (_dice.Some(ListTables(DataDirectory), 1) is not [string path] || Read(path) is not [_, ..] bytes)
            return null;
        int offset = _dice.Below(bytes.Length);
        bytes[offset] ^= (byte)(1 << _dice.Below(8));
        using IFile file = _memory.Open(path, FileOpenMode.ReadWrite);
        file.Write(bytes.AsSpan(offset, 1), offset);
        _corrupt = bytes;
        return path;
    }

    /// <summary>Returns a path of the corrupt SSTable, which a split may have linked under another, or null if it is gone.</summary>
    public string? FindCorruptFile() => ListTables(DataDirectory).FirstOrDefault(path => Read(path).AsSpan().StartsWith(_corrupt));

    /// <summary>Loses or tears what was not fsynced.</summary>
    public void CutPower()
    {
        long capacity = _memory.CapacityBytes;
        _memory.CapacityBytes = long.MaxValue;
        Files.PowerCut(_dice.Below(int.MaxValue));
        (_memory.CapacityBytes, NeedsReboot) = (capacity, false);
    }

    /// <summary>Returns a copy of this moment, like a volume snapshot.</summary>
    public SimulatedDisk Copy()
    {
        SimulatedDisk copy = new(_dice.Split()) { TakesOtherEngine = TakesOtherEngine };
        if (_memory.DirectoryExists(DataDirectory))
            CopyDirectory(DataDirectory, copy._memory);
        return copy;
    }

    private IEnumerable<string> ListTables(string path) => !_memory.DirectoryExists(path) ? [] : _memory.ListFiles(path)
        .Where(static file => file.EndsWith(".sst", StringComparison.Ordinal)).Concat(_memory.ListDirectories(path).SelectMany(ListTables));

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

    private void Delay(FileOperation operation)
    {
        if (operation.Kind is FileOperationKind.Look or FileOperationKind.Read or FileOperationKind.Write or FileOperationKind.Open)
            return;
        Probes.Pass(Probes.Disk);
        if (operation.Kind is FileOperationKind.Flush or FileOperationKind.FlushDirectory)
            Scheduler.Sleep(_dice.Milliseconds(0.1, Scheduler.Current.Process.Host.DiskLatency.TotalMilliseconds));
    }
}
