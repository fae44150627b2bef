using System.Data.Common;
using ShardForge.Common;
using ShardForge.Node;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Batched reads, through io_uring where this machine allows it and through reader threads, and what is built on them.</summary>
public sealed class QueuedReadTests
{
    private const int Keys = 4_000;

    [Test]
    public async Task A_batch_reads_what_single_reads_would([Values] bool usesIoUring, [Values] bool isFaulty, [Values] bool isDirect)
    {
        using TempFolder folder = new();
        IFileSystem files = FilesOf(folder, usesIoUring, isFaulty);
        Random random = new(1);
        byte[] content = new byte[300_001];
        random.NextBytes(content);
        string path = Path.Combine(folder, "file");
        await File.WriteAllBytesAsync(path, content);
        using IFile file = isDirect ? files.OpenDirect(path) : files.Open(path, FileOpenMode.Read);

        // There are more reads than the queue is deep, and some are empty or reach beyond the end.
        FileRead[] reads =
        [
            .. Enumerable.Range(0, 700).Select(_ => new FileRead(file, random.Next(content.Length + 2_000), new byte[random.Next(9_000)])),
            new(file, 5, Memory<byte>.Empty), new(file, content.Length, new byte[1]), new(file, 0, new byte[400_000]),
        ];
        int[] bytesRead = new int[reads.Length];
        await files.ReadAsync(reads, bytesRead);
        await files.ReadAsync(ReadOnlyMemory<FileRead>.Empty, Memory<int>.Empty);
        foreach ((int index, FileRead read) in reads.Index())
        {
            int offset = (int)Math.Min(read.Offset, content.Length), bytes = Math.Min(read.Buffer.Length, content.Length - offset);
            Assert.That(bytesRead[index], Is.EqualTo(bytes), $"read {index}");
            Assert.That(read.Buffer.Span[..bytes].SequenceEqual(content.AsSpan(offset, bytes)), $"read {index}");
        }
    }

    [Test]
    public async Task A_failed_read_fails_its_batch_after_the_others_have_ended([Values] bool usesIoUring)
    {
        using TempFolder folder = new();
        FaultyFileSystem files = (FaultyFileSystem)FilesOf(folder, usesIoUring, isFaulty: true);
        string path = Path.Combine(folder, "file");
        await File.WriteAllBytesAsync(path, new byte[100]);
        using IFile file = files.OpenDirect(path);
        FileRead[] reads = [new(file, 0, new byte[10]), new(file, 50, new byte[10]), new(file, 95, new byte[10])];
        int[] bytesRead = new int[3];
        files.FailWhen(static operation => operation is { Kind: FileOperationKind.Read, Offset: 50 });
        await Assert.ThatAsync(() => files.ReadAsync(reads, bytesRead), Throws.InstanceOf<IOException>());
        Assert.That(bytesRead, Is.EqualTo(new[] { 10, -1, 5 }));

        IFileSystem plain = FilesOf(folder, usesIoUring, isFaulty: false);
        IFile closed = plain.OpenDirect(path);
        closed.Dispose();
        await Assert.ThatAsync(() => plain.ReadAsync(new FileRead[] { new(closed, 0, new byte[1]) }, new int[1]),
            Throws.InstanceOf<ObjectDisposedException>());
        await Assert.ThatAsync(() => plain.ReadAsync(new FileRead[1], new int[1]), Throws.ArgumentException);
    }

    [TestCase(null, "Seccomp:\t0\n", true)]
    [TestCase(null, "Name:\tdotnet\nSeccomp:\t2\n", false)]
    [TestCase(null, null, false)]
    [TestCase("1", "Seccomp:\t2\n", true)]
    [TestCase("0", "Seccomp:\t0\n", false)]
    public void Io_uring_is_not_tried_where_a_seccomp_filter_could_end_the_process(string? variable, string? status, bool isAllowed) =>
        Assert.That(IoUringReader.IsAllowed(variable, () => status), Is.EqualTo(isAllowed));

    [Test]
    public async Task Direct_reads_return_what_was_written(
        [Values] bool usesIoUring, [Values] bool isFaulty, [Values(0, 200_000)] int cacheBytes)
    {
        using TempFolder folder = new();
        using StorageResources resources = new(new StorageResourceOptions { BlockCacheBytes = cacheBytes, DirectReads = true });
        await using IStorageEngine engine = await FillAsync(FilesOf(folder, usesIoUring, isFaulty), folder, resources);

        // The newer SSTable deletes every third key, and the compaction reads both ahead.
        StorageBatch deletes = new();
        for (int number = 0; number < Keys; number += 3)
            deletes.Delete(KeyOf(number));
        await engine.WriteAsync(deletes, StorageDurability.Buffered);
        await engine.FlushAsync();
        for (int round = 0; round < 2; round++)
        {
            int[] numbers = [.. Enumerable.Range(0, 700).Select(static index => index * 7_919 % (Keys + 50)), 1, 1];
            byte[]?[] values = await engine.GetManyAsync([.. numbers.Select(static number => (ReadOnlyMemory<byte>)KeyOf(number))]);
            Assert.That(values.Select(Show), Is.EqualTo(numbers.Select(static number => Show(Expected(number)))));
            Assert.That(Show(await engine.GetAsync(KeyOf(3_001))), Is.EqualTo(Show(ValueOf(3_001))));
            using (IStorageIterator entries = engine.Scan(KeyRange.All))
            {
                foreach (int number in Enumerable.Range(0, Keys).Where(static number => number % 3 != 0))
                    Assert.That(entries.MoveNext() && entries.Value.SequenceEqual(ValueOf(number)), $"key {number}");
                Assert.That(entries.MoveNext(), Is.False);
            }

            await engine.CompactAsync();
        }

        static byte[]? Expected(int number) => number < Keys && number % 3 != 0 ? ValueOf(number) : null;
    }

    [Test]
    public async Task A_failed_block_read_reaches_the_caller_and_the_next_read_succeeds()
    {
        using StorageResources resources = new(new StorageResourceOptions { BlockCacheBytes = 0 });
        FaultyFileSystem files = new() { BeforeOperation = static _ => { } };
        await using IStorageEngine engine = await FillAsync(files, Path.GetFullPath("/reads"), resources);
        ReadOnlyMemory<byte>[] keys = [KeyOf(1), KeyOf(2_000), KeyOf(3_000)];
        await engine.GetManyAsync(keys);
        files.FailWhen(static operation => operation.Kind == FileOperationKind.Read);
        await Assert.ThatAsync(() => engine.GetManyAsync(keys).AsTask(), Throws.InstanceOf<IOException>());
        Assert.That(await engine.GetManyAsync(keys), Has.None.Null);
    }

    [Test]
    public async Task A_read_that_waits_for_the_disk_can_be_cancelled_and_its_engine_closed()
    {
        using StorageResources resources = new(new StorageResourceOptions { BlockCacheBytes = 0 });
        using SlowDisk disk = new();
        await using IStorageEngine engine = await FillAsync(disk.Files, Path.GetFullPath("/reads"), resources);
        await engine.GetAsync(KeyOf(0));
        using CancellationTokenSource cancel = new();
        disk.Hold();
        Task<byte[]?> cancelled = engine.GetAsync(KeyOf(1_000), cancel.Token).AsTask(), closed = engine.GetAsync(KeyOf(2_000)).AsTask();
        await disk.UntilWaitingAsync(2);
        await cancel.CancelAsync();
        await Assert.ThatAsync(() => cancelled, Throws.InstanceOf<OperationCanceledException>());
        await engine.DisposeAsync();
        disk.Release();
        await Assert.ThatAsync(() => closed, Throws.InstanceOf<ObjectDisposedException>());
    }

    [Test]
    public async Task A_node_has_many_reads_in_flight_and_no_pool_thread_waits_for_them()
    {
        using SlowDisk disk = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            DataDirectory = Path.GetFullPath("/reads"),
            ShardCount = 1,
            LocalAdministration = false,
            OperationTimeout = HealthWaits.Patience,
            StorageResources = new StorageResourceOptions { BlockCacheBytes = 0 },
        }, new NodeEnvironment { FileSystem = disk.Files, DiskReserveBytes = 0 }, CancellationToken.None);
        WriteBatch batch = new();
        for (int number = 0; number < Keys; number++)
            batch.Put(KeyOf(number), ValueOf(number));
        await db.WriteAsync(batch);
        await using DbCommand create = db.Sql.CreateCommand(
            "create table t (id int primary key, tag int, pad text); create index on t (tag);"
            + "insert into t select n, n % 300, repeat(md5(n::text), 12) from generate_series(1, 3000) n; analyze t");
        create.CommandTimeout = 0;
        await create.ExecuteNonQueryAsync();
        await using DbCommand lookup = db.Sql.CreateCommand("select sum(length(pad)) from t where tag = 150");
        lookup.CommandTimeout = 0;
        await db.Admin.CompactAsync();
        await lookup.ExecuteScalarAsync();

        // Each of these keys is in a block of its own.
        int[] numbers = [.. Enumerable.Range(1, 8).Select(static index => index * 400)];
        disk.Hold();
        Task<byte[]?>[] gets = [.. numbers.Select(number => db.GetAsync(KeyOf(number)).AsTask())];
        await disk.UntilWaitingAsync(numbers.Length);
        disk.Release();
        Assert.That((await Task.WhenAll(gets)).Select(Show), Is.EqualTo(numbers.Select(static number => Show(ValueOf(number)))));

        disk.Hold();
        Task<byte[]?[]> many = db.GetManyAsync([.. numbers.Select(static number => (ReadOnlyMemory<byte>)KeyOf(number))]).AsTask();
        await disk.UntilWaitingAsync(numbers.Length);
        disk.Release();
        Assert.That(await many, Has.None.Null);

        long queued = db.Node.Telemetry.Read()!.QueuedReads!.Value;
        Assert.That(await lookup.ExecuteScalarAsync(), Is.EqualTo(10 * 12 * 32));
        Assert.That(db.Node.Telemetry.Read()!.QueuedReads, Is.GreaterThanOrEqualTo(queued + 10), "the rows behind the index entries");
    }

    private static byte[] KeyOf(int number) => Bytes($"key-{number:D6}");

    private static byte[] ValueOf(int number)
    {
        byte[] value = new byte[200];
        new Random(number).NextBytes(value);
        return value;
    }

    private static string? Show(byte[]? value) => value is null ? null : Convert.ToHexString(value);

    private static IFileSystem FilesOf(string folder, bool usesIoUring, bool isFaulty)
    {
        PhysicalFileSystem files = new(FilePermissions.Private) { UsesIoUring = usesIoUring };
        return isFaulty ? new FaultyFileSystem(files, Path.Combine(folder, "lost"), flushInner: false) : files;
    }

    private static async Task<IStorageEngine> FillAsync(IFileSystem files, string folder, StorageResources resources)
    {
        IStorageEngine engine = await StorageEngines.Lsm().OpenAsync(new StorageEngineContext
        {
            Directory = Path.Combine(folder, "engine"),
            FileSystem = files,
            Resources = resources,
            WriteAheadLog = false,
        });
        StorageBatch batch = new();
        for (int number = 0; number < Keys; number++)
            batch.Put(KeyOf(number), ValueOf(number));
        await engine.WriteAsync(batch, StorageDurability.Buffered);
        await engine.CompactAsync();
        return engine;
    }

    /// <summary>A disk that can hold up the reads of SSTables that are made outside the thread pool.</summary>
    private sealed class SlowDisk : IDisposable
    {
        private volatile TaskCompletionSource? _held;
        private int _waiting;

        public SlowDisk() => Files = new FaultyFileSystem { BeforeOperation = Wait };

        public FaultyFileSystem Files { get; }

        public void Hold()
        {
            Volatile.Write(ref _waiting, 0);
            _held = new TaskCompletionSource();
        }

        public void Release() => _held?.TrySetResult();

        public Task UntilWaitingAsync(int count) =>
            UntilAsync(() => Volatile.Read(ref _waiting) >= count, HealthWaits.Patience, $"{count} reads wait at once");

        public void Dispose() => Release();

        private void Wait(FileOperation operation)
        {
            if (operation.Kind != FileOperationKind.Read || Thread.CurrentThread.IsThreadPoolThread || _held is not { } held
                || !operation.Path.EndsWith(".sst", StringComparison.Ordinal))
                return;
            Interlocked.Increment(ref _waiting);
            held.Task.Wait(HealthWaits.Patience);
        }
    }
}
