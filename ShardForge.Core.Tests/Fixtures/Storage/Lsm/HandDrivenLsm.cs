using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>An engine without a log on a simulated disk, which flushes and compacts only when the test says so.</summary>
internal sealed class HandDrivenLsm : IAsyncDisposable
{
    private readonly StorageResources _resources;

    public HandDrivenLsm(long blockCacheBytes = 0, ColdTier? cold = null)
    {
        _resources = new(new StorageResourceOptions { BlockCacheBytes = blockCacheBytes }) { Cold = cold };
        Context = new() { Directory = Path.GetFullPath("/engine"), FileSystem = Files, Resources = _resources, WriteAheadLog = false };
    }

    public FaultyFileSystem Files { get; } = new();

    public StorageEngineContext Context { get; set; }

    public LsmOptions Options { get; set; } = new() { LevelZeroTables = 100, LevelZeroSlowdownTables = 200, LevelZeroStopTables = 300 };

    public LsmEngine Engine { get; private set; } = null!;

    public string[] Tables => [.. Files.ListFiles(Context.Directory!).Where(IsTable).Order(StringComparer.Ordinal)];

    public static bool IsTable(string path) => path.EndsWith(".sst", StringComparison.Ordinal);

    /// <summary>Opens the engine, after closing it if it is open.</summary>
    public async Task OpenAsync()
    {
        if (Engine is not null)
            await Engine.DisposeAsync();
        Engine = (LsmEngine)await StorageEngines.Lsm(Options).OpenAsync(Context);
    }

    public async Task PutAsync(int first, int end)
    {
        StorageBatch batch = new();
        for (int number = first; number < end; number++)
            batch.Put(KeyOf(number), ValueOf(number));
        await Engine.WriteAsync(batch, StorageDurability.Buffered);
    }

    public async Task AddTableAsync(int first, int end)
    {
        await PutAsync(first, end);
        await Engine.FlushAsync();
    }

    public async Task DeleteAsync(int first, int end)
    {
        StorageBatch batch = new();
        batch.DeleteRange(KeyOf(first), KeyOf(end));
        await Engine.WriteAsync(batch, StorageDurability.Buffered);
    }

    /// <summary>Returns the numbers of the keys in a range.</summary>
    public List<int> Scan(KeyRange range = default, StorageScanOptions? options = null)
    {
        List<int> numbers = [];
        using IStorageIterator entries = Engine.Scan(range, options);
        while (entries.MoveNext())
            numbers.Add(int.Parse(entries.Key[^6..]));
        return numbers;
    }

    public Task UntilTablesAsync(int count) =>
        TestData.UntilAsync(() => Tables.Length == count, HealthWaits.Patience, $"{count} SSTables are on the disk");

    public async ValueTask DisposeAsync()
    {
        if (Engine is not null)
            await Engine.DisposeAsync();
        _resources.Dispose();
    }
}
