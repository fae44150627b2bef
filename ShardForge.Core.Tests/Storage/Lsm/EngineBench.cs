using NUnit.Framework;
using NUnit.Framework.Constraints;
using ShardForge.Common;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>A base for tests of one engine on faulty files. Data is text: <c>a=1</c> puts, <c>a</c> deletes, <c>a..c</c> too.</summary>
internal abstract class EngineBench
{
    protected static string Root { get; } = Path.GetFullPath("/db");

    protected static string Copy { get; } = Path.GetFullPath("/copy");

    /// <summary>Options with which no compaction starts by itself. The leveled style would compact early.</summary>
    protected static LsmOptions Quiet { get; } = new()
    {
        BlockBytes = 128,
        CompactionStyle = LsmCompactionStyle.Tiered,
        LevelZeroTables = 100,
        LevelZeroSlowdownTables = 1000,
        LevelZeroStopTables = 2000,
        Compression = LsmCompression.None,
    };

    protected static Constraint IsDiskFull => Is.TypeOf<OverloadedException>().And.Property("Reason").EqualTo(OverloadReason.DiskFull);

    protected FaultyFileSystem Files { get; } = new();

    protected StorageEngineContext Logged => new() { Directory = Root, FileSystem = Files };

    protected StorageEngineContext Unlogged => Logged with { WriteAheadLog = false };

    protected static async Task<LsmEngine> OpenAsync(StorageEngineContext context, LsmOptions? options = null) =>
        (LsmEngine)await StorageEngines.Lsm(options ?? Quiet).OpenAsync(context);

    protected static IStorageEngineFactory Factory(string kind) => kind == "lsm" ? StorageEngines.Lsm(Quiet) : StorageEngines.InMemory();

    protected static StorageBatch Batch(string operations)
    {
        StorageBatch batch = new();
        foreach (string operation in operations.Split(' '))
        {
            if (operation.Split('=') is [string key, string value])
                batch.Put(TestData.Bytes(key), TestData.Bytes(value));
            else if (operation.Split("..") is [string start, string end])
                batch.DeleteRange(TestData.Bytes(start), TestData.Bytes(end));
            else
                batch.Delete(TestData.Bytes(operation));
        }

        return batch;
    }

    protected static Task WriteAsync(IStorageEngine engine, string operations) =>
        engine.WriteAsync(Batch(operations), StorageDurability.Buffered).AsTask();

    protected static async Task FlushAsync(IStorageEngine engine, params string[] batches)
    {
        foreach (string operations in batches)
        {
            await WriteAsync(engine, operations);
            await engine.FlushAsync();
        }
    }

    protected static string Dump(IStorageEngine engine)
    {
        List<string> entries = [];
        using IStorageIterator iterator = engine.Scan(KeyRange.All);
        while (iterator.MoveNext())
            entries.Add($"{TestData.Text(iterator.Key.ToArray())}={TestData.Text(iterator.Value.ToArray())}");
        return string.Join(' ', entries);
    }

    protected static async Task<string> DumpAsync(StorageEngineContext context)
    {
        await using LsmEngine engine = await OpenAsync(context);
        return Dump(engine);
    }

    protected static async Task AssertPendingAsync(params Task[] tasks)
    {
        await Task.Delay(30);
        Assert.That(tasks.Select(static task => task.IsCompleted), Is.All.False);
    }

    protected static async Task<Exception?> ErrorOfAsync(Task task)
    {
        await Task.WhenAny(task).WaitAsync(TimeSpan.FromSeconds(30));
        return task.IsCanceled ? new OperationCanceledException() : task.Exception?.InnerException;
    }

    protected static Func<FileOperation, bool> On(FileOperationKind kind, string name) =>
        operation => operation.Kind == kind && Path.GetFileName(operation.Path).Contains(name, StringComparison.Ordinal);

    protected string[] Named(string name) =>
        [.. Files.ListFiles(Root).Where(path => Path.GetFileName(path).Contains(name, StringComparison.Ordinal)).Order()];

    protected byte[] Read(string path)
    {
        using IFile file = Files.Open(path, FileOpenMode.Read);
        byte[] bytes = new byte[file.Length];
        file.Read(bytes, 0);
        return bytes;
    }

    protected void Store(string path, byte[] bytes)
    {
        using IFile file = Files.Open(path, FileOpenMode.CreateOrTruncate);
        file.Write(bytes, 0);
    }

    protected void Flip(string path, Index at)
    {
        byte[] bytes = Read(path);
        bytes[at] ^= 0x55;
        Store(path, bytes);
    }

    protected string External(string operations, LsmOptions? options = null, int suffixBytes = 0)
    {
        string directory = Path.GetFullPath("/out");
        DurableDirectory.Create(Files, directory);
        string path = Path.Combine(directory, $"{Files.ListFiles(directory).Count}.load");
        using LsmTableWriter writer = new(path, options, Files, suffixBytes);
        for (StorageBatchReader reader = Batch(operations).GetReader(); reader.MoveNext();)
        {
            if (reader.Kind == StorageOperationKind.Put)
                writer.Put(reader.Key, reader.Value);
            else
                writer.Delete(reader.Key);
        }

        writer.Finish();
        return path;
    }

    /// <summary>Blocks the next operation that fits. Declare the result after the engine, so that it is released first.</summary>
    protected HeldFileOperation Hold(FileOperationKind kind, string name)
    {
        HeldFileOperation held = new(On(kind, name));
        Files.BeforeOperation += held.Pass;
        return held;
    }
}

/// <summary>Blocks the first file operation that fits, until it is released or disposed.</summary>
internal sealed class HeldFileOperation(Func<FileOperation, bool> fits) : IDisposable
{
    private readonly TaskCompletionSource _reached = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly object _gate = new();
    private bool _isReleased;

    public Task ReachedAsync() => _reached.Task.WaitAsync(TimeSpan.FromSeconds(30));

    public void Pass(FileOperation operation)
    {
        if (!fits(operation) || !_reached.TrySetResult())
            return;
        lock (_gate)
        {
            while (!_isReleased)
                Monitor.Wait(_gate);
        }
    }

    public void Release()
    {
        lock (_gate)
        {
            _isReleased = true;
            Monitor.PulseAll(_gate);
        }
    }

    public void Dispose() => Release();
}
