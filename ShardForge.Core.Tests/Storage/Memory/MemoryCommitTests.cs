using System.Buffers.Binary;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Storage.Lsm;

namespace ShardForge.Tests.Storage.Memory;

/// <summary>Tests how the in-memory engine orders its group commits, transactions, images and checkpoints.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class MemoryCommitTests : EngineBench
{
    [Test]
    public async Task A_group_is_fsynced_for_any_of_its_writes_and_logs_only_the_first_of_two_rival_commits([Range(1, 4)] int seed)
    {
        await using IStorageEngine engine = await OpenMemoryAsync(Logged);
        await using IStorageTransaction winner = await engine.BeginTransactionAsync(), loser = await engine.BeginTransactionAsync();
        await winner.PutAsync(TestData.Bytes("k"), TestData.Bytes("winner"));
        await loser.PutAsync(TestData.Bytes("j"), TestData.Bytes("loser"));
        await loser.PutAsync(TestData.Bytes("k"), TestData.Bytes("loser"));
        using HeldFileOperation fsync = Hold(FileOperationKind.Flush, "redo");
        Task first = engine.WriteAsync(Batch("a=1")).AsTask();
        await fsync.ReachedAsync();
        Task before = WriteAsync(engine, "b=1"), won = winner.CommitAsync().AsTask(), lost = loser.CommitAsync().AsTask();
        Task flushed = engine.WriteAsync(Batch("y=1")).AsTask(), after = WriteAsync(engine, "b=1");
        Assert.That(Dump(engine), Is.Empty, "a write is visible only once it is durable");
        fsync.Release();
        await Task.WhenAll(first, before, won, flushed, after);
        Assert.That(await ErrorOfAsync(lost), Is.TypeOf<TransactionConflictException>());
        Assert.That(Dump(engine), Is.EqualTo("a=1 b=1 k=winner y=1"));
        Assert.That(await CutPowerAsync(engine, Logged, seed), Is.EqualTo("a=1 b=1 k=winner y=1"));
    }

    [Test]
    public async Task A_transaction_that_begins_during_the_fsync_of_a_write_sees_it_or_conflicts_with_it()
    {
        await using IStorageEngine engine = await OpenMemoryAsync(Logged);
        using HeldFileOperation fsync = Hold(FileOperationKind.Flush, "redo");
        Task write = engine.WriteAsync(Batch("k=1")).AsTask();
        await fsync.ReachedAsync();
        Task<IStorageTransaction> begin = engine.BeginTransactionAsync().AsTask();
        fsync.Release();
        await write;
        await using IStorageTransaction transaction = await begin;
        bool isSeen = await transaction.GetAsync(TestData.Bytes("k")) is not null;
        await transaction.PutAsync(TestData.Bytes("k"), TestData.Bytes("2"));
        Assert.That(await ErrorOfAsync(transaction.CommitAsync().AsTask()), isSeen ? Is.Null : Is.TypeOf<TransactionConflictException>());
    }

    [Test]
    public async Task A_checkpoint_has_the_writes_queued_before_it_and_takes_durable_writes_of_its_own()
    {
        await using IStorageEngine engine = await OpenMemoryAsync(Logged);
        using HeldFileOperation fsync = Hold(FileOperationKind.Flush, "redo");
        Task first = engine.WriteAsync(Batch("a=1 b=1 c=1")).AsTask();
        await fsync.ReachedAsync();
        Task queued = WriteAsync(engine, "a..c d=1"), checkpoint = engine.CheckpointAsync(Copy).AsTask();
        fsync.Release();
        await Task.WhenAll(first, queued, checkpoint);
        await engine.WriteAsync(Batch("e=1"));
        Assert.That(await CutPowerAsync(engine, Logged, 1), Is.EqualTo("c=1 d=1 e=1"));
        await using IStorageEngine copy = await OpenMemoryAsync(Logged with { Directory = Copy });
        await copy.WriteAsync(Batch("c f=1"));
        Assert.That(await CutPowerAsync(copy, Logged with { Directory = Copy }, 2), Is.EqualTo("d=1 f=1"));
    }

    [Test]
    public async Task A_log_that_is_older_than_the_image_is_neither_replayed_nor_continued([Values] bool hasLog)
    {
        string redo = Path.Combine(Root, "redo");
        byte[] stale;
        await using (IStorageEngine engine = await OpenMemoryAsync(Logged))
        {
            await engine.WriteAsync(Batch("a=1 b=1 x..z"));
            stale = Read(redo);
            await FlushAsync(engine, "a=2 b y=1");
        }

        // A power failure leaves this if it comes after the image's rename and takes the buffered tail of the old log.
        Store(redo, stale);
        await using IStorageEngine again = await OpenMemoryAsync(Logged with { WriteAheadLog = hasLog });
        await again.WriteAsync(Batch("c=1"));
        if (!hasLog)
            await again.FlushAsync();
        Assert.That(await CutPowerAsync(again, Logged, 1), Is.EqualTo("a=2 c=1 y=1"));
    }

    [Test]
    public async Task An_image_of_several_blocks_is_read_whole_and_is_corrupt_if_it_ends_after_an_earlier_block()
    {
        string all = string.Join(' ', "abcde".Select(static key => $"{key}={new string(key, 40_000)}"));
        await using IStorageEngine engine = await OpenMemoryAsync(Unlogged);
        await FlushAsync(engine, all);
        Assert.That(await CutPowerAsync(engine, Unlogged, 1), Is.EqualTo(all));
        string image = Path.Combine(Root, "image");
        byte[] bytes = Read(image);
        for (int end = 40; end < bytes.Length; end += 8 + BinaryPrimitives.ReadInt32LittleEndian(bytes.AsSpan(end)))
        {
            Store(image, bytes[..end]);
            Assert.That(await ErrorOfAsync(OpenMemoryAsync(Unlogged)), Is.TypeOf<CorruptionException>(), $"at {end}");
        }
    }

    [Test]
    public async Task A_transaction_conflicts_with_a_range_delete_that_has_since_left_the_log([Values("lsm", "memory")] string kind)
    {
        await using IStorageEngine engine = await Factory(kind).OpenAsync(Logged);
        await WriteAsync(engine, "k=1");
        await using IStorageTransaction older = await engine.BeginTransactionAsync();
        await FlushAsync(engine, "j..l");
        await engine.CompactAsync();
        await using (IStorageTransaction younger = await engine.BeginTransactionAsync())
        {
            await younger.PutAsync(TestData.Bytes("j"), TestData.Bytes("younger"));
            await younger.CommitAsync();
        }

        await older.PutAsync(TestData.Bytes("k"), TestData.Bytes("older"));
        Assert.That(await ErrorOfAsync(CommitAsync()), Is.TypeOf<TransactionConflictException>());
        Assert.That(Dump(engine), Is.EqualTo("j=younger"));

        async Task CommitAsync() => await older.CommitAsync();
    }

    private static async Task<IStorageEngine> OpenMemoryAsync(StorageEngineContext context) => await Factory("memory").OpenAsync(context);

    private async Task<string> CutPowerAsync(IStorageEngine engine, StorageEngineContext context, int seed)
    {
        Files.PowerOff();
        await engine.DisposeAsync();
        Files.PowerOn(seed);
        await using IStorageEngine again = await OpenMemoryAsync(context);
        return Dump(again);
    }
}
