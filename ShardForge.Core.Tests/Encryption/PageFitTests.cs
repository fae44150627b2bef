using System.Buffers;
using System.Buffers.Binary;
using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Storage;
using ShardForge.Storage.Lsm.Table;
using ShardForge.Testing;

namespace ShardForge.Tests.Encryption;

public sealed class PageFitTests
{
    private const int TableBytes = 1_000_000, Reads = 300;

    private static readonly string s_directory = Path.GetFullPath("/tables");

    [TestCase(30, 30, 1.15)]
    [TestCase(200, 100, 1.15)]
    [TestCase(200, 10, 1.15)]
    [TestCase(1_000, 1_000, 2.0)]
    [TestCase(10_000, 5_000, 3.7)]
    public async Task A_point_read_decrypts_few_pages_and_the_file_grows_little(int valueBytes, int randomBytes, double pagesMax)
    {
        long bytesRead = 0;
        FaultyFileSystem stored = new()
        {
            BeforeOperation = operation => Interlocked.Add(ref bytesRead, operation.Kind == FileOperationKind.Read ? operation.Bytes : 0),
        };
        using StorageResources resources = new(new StorageResourceOptions { BlockCacheBytes = 0 });
        await using IStorageEngine plain = await FillAsync(new InMemoryFileSystem(), valueBytes, randomBytes),
            encrypted = await FillAsync(SealedFileSystem.Temporary(stored), valueBytes, randomBytes, resources);
        Random random = new(1);

        // The first round loads the index and the filter.
        for (int round = 0; round < 2; round++)
        {
            Interlocked.Exchange(ref bytesRead, 0);
            for (int read = 0; read < Reads; read++)
                Assert.That(encrypted.TryGet(Key(random.Next(TableBytes / valueBytes)), new ArrayBufferWriter<byte>()));
        }

        Assert.That((double)Interlocked.Read(ref bytesRead) / Reads / SealedLayout.PageBytes, Is.InRange(0.9, pagesMax));
        Assert.That(encrypted.GetStatistics().DiskBytes, Is.LessThan(1.12 * plain.GetStatistics().DiskBytes));
    }

    [Test]
    public async Task A_repair_finds_padded_blocks_without_the_index()
    {
        SealedFileSystem files = SealedFileSystem.Temporary(new InMemoryFileSystem());
        await (await FillAsync(files, valueBytes: 200, randomBytes: 100)).DisposeAsync();
        string table = files.ListFiles(s_directory).Single(static path => path.EndsWith(".sst", StringComparison.Ordinal));
        using (IFile file = files.Open(table, FileOpenMode.ReadWrite))
            file.Write("rot"u8, TableFormat.ReadFooter(file, file.Length).Index.Offset);
        StorageEngineContext context = new() { Directory = s_directory, FileSystem = files };
        string target = Path.GetFullPath("/repaired");
        await StorageEngines.RepairAsync(context, target);
        await using IStorageEngine repaired = await StorageEngines.Lsm().OpenAsync(context with { Directory = target });
        Assert.That(Enumerable.Range(0, TableBytes / 200).All(number => repaired.TryGet(Key(number), new ArrayBufferWriter<byte>())));
    }

    private static byte[] Key(int number)
    {
        byte[] key = new byte[sizeof(int)];
        BinaryPrimitives.WriteInt32BigEndian(key, number);
        return key;
    }

    private static async Task<IStorageEngine> FillAsync(
        IFileSystem files, int valueBytes, int randomBytes, StorageResources? resources = null)
    {
        IStorageEngine engine = await StorageEngines.Lsm().OpenAsync(
            new StorageEngineContext { Directory = s_directory, FileSystem = files, Resources = resources, WriteAheadLog = false });
        StorageBatch batch = new();
        Random random = new(1);
        byte[] value = new byte[valueBytes];
        for (int number = 0; number < TableBytes / valueBytes; number++)
        {
            random.NextBytes(value.AsSpan(0, randomBytes));
            batch.Put(Key(number), value);
        }

        await engine.WriteAsync(batch, StorageDurability.Buffered);
        await engine.FlushAsync();
        return engine;
    }
}
