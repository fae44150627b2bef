using NUnit.Framework;
using ShardForge.Storage;
using ShardForge.Tests.Storage.Lsm;

namespace ShardForge.Tests.Storage;

/// <summary>Tests the refusal of odd arguments, settings and files.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class EngineInputTests : EngineBench
{
    [Test]
    public async Task Cancelled_calls_change_nothing_and_a_cancelled_commit_ends_its_transaction([Values("lsm", "InMemory")] string kind)
    {
        CancellationToken cancelled = new(canceled: true);
        byte[] key = "a"u8.ToArray();
        await using IStorageEngine engine = await Factory(kind).OpenAsync(Logged);
        await WriteAsync(engine, "a=1");
        await using IStorageTransaction transaction = await engine.BeginTransactionAsync();
        Task[] calls =
        [
            transaction.PutAsync(key, key, cancelled).AsTask(), transaction.DeleteAsync(key, cancelled).AsTask(),
            transaction.GetAsync(key, cancelled).AsTask(), engine.GetManyAsync([key], null, cancelled).AsTask(),
            engine.DeleteAsync(key, cancelled).AsTask(), engine.CheckpointAsync(Copy, cancelled).AsTask(),
        ];
        foreach (Task call in calls)
            Assert.That(await ErrorOfAsync(call), Is.InstanceOf<OperationCanceledException>());
        Assert.That(await transaction.GetAsync(key), Is.EqualTo("1"u8.ToArray()));
        await transaction.DeleteAsync(key);
        Assert.That(await ErrorOfAsync(transaction.CommitAsync(cancelled).AsTask()), Is.InstanceOf<OperationCanceledException>());

        Assert.That(await ErrorOfAsync(transaction.CommitAsync().AsTask()), Is.TypeOf<InvalidOperationException>());
        Assert.That((Dump(engine), engine.GetStatistics().OpenSnapshots, Files.DirectoryExists(Copy)), Is.EqualTo(("a=1", 0, false)));
    }

    [Test]
    public async Task A_bound_may_be_one_byte_longer_than_a_key_and_a_suffix_needs_room([Values("lsm", "InMemory")] string kind)
    {
        await using IStorageEngine engine = await Factory(kind).OpenAsync(Logged with { VersionSuffixBytes = 2 });
        byte[] longest = new byte[StorageBatch.KeyBytesMax + 1], tooLong = [.. longest, 0];
        using IStorageIterator iterator = engine.Scan(KeyRange.From(longest));
        Assert.That(iterator.Seek(longest), Is.False);
        Action[] refused =
        [
            () => iterator.Seek(tooLong), () => iterator.SeekForPrevious(tooLong), () => engine.Scan(KeyRange.From(tooLong)).Dispose(),
            () => engine.Scan(KeyRange.Between(longest, tooLong)).Dispose(), () => new StorageBatch().DeleteRange(longest, tooLong),
            () => new StorageBatch().DeleteRange(tooLong, [1]),
        ];
        foreach (Action call in refused)
            Assert.That(() => call(), Throws.TypeOf<LimitExceededException>());
        Assert.Throws<ArgumentException>(() => engine.TryGetVersion("abc"u8, 2, new byte[1], new System.Buffers.ArrayBufferWriter<byte>()));
    }

    [Test]
    public void A_malformed_batch_is_refused_as_a_whole()
    {
        StorageBatch batch = Batch("a=1");
        foreach (byte[] tail in new byte[][] { [0, 0, 0], [4, 0, 0], [1], [1, 1], [1, 1, 1, 7], [2, 0x80], [3, 1, 2, 7, 8] })
            Assert.Throws<InvalidDataException>(() => batch.Append([.. Batch("b").Encoded, .. tail]));

        batch.Append(Batch("b c..d").Encoded);
        Assert.That(batch.Count, Is.EqualTo(3));
        Assert.That(batch.Encoded.ToArray(), Is.EqualTo(Batch("a=1 b c..d").Encoded.ToArray()));
    }

    [Test]
    public void Settings_out_of_range_are_refused_by_name()
    {
        (string Name, Func<object> Create)[] wrong =
        [
            ("BlockCacheBytes", static () => new StorageResources(new() { BlockCacheBytes = -1 })),
            ("WriteBufferBytes", static () => new StorageResources(new() { WriteBufferBytes = 4095 })),
            ("BackgroundJobs", static () => new StorageResources(new() { BackgroundJobs = 0 })),
            ("CompactionBytesPerSecond", static () => new StorageResources(new() { CompactionBytesPerSecond = -1 })),
            ("RedoLogBytesMax", static () => StorageEngines.InMemory(new() { RedoLogBytesMax = 0 })),
            ("Compression", static () => StorageEngines.Lsm(new() { Compression = (LsmCompression)2 })),
            ("TimeToLive", static () => StorageEngines.Lsm(new() { TimeToLive = TimeSpan.FromTicks(9999) })),
            ("LevelZeroSlowdownTables", static () => StorageEngines.Lsm(new() { LevelZeroTables = 20 })),
            ("LevelZeroStopTables", static () => StorageEngines.Lsm(new() { LevelZeroSlowdownTables = 36 })),
        ];
        foreach ((string name, Func<object> create) in wrong)
            Assert.That(() => create(), Throws.TypeOf<ConfigurationException>().With.Property("Setting").EndsWith(name));
    }

    [Test]
    public async Task An_image_that_is_older_than_its_redo_log_is_corrupt_and_the_refused_directory_is_unlocked()
    {
        string image = Path.Combine(Root, "image");
        byte[] old;
        await using (IStorageEngine engine = await StorageEngines.InMemory().OpenAsync(Logged))
        {
            await FlushAsync(engine, "a=1");
            old = Read(image);
            await FlushAsync(engine, "b=1");
        }

        byte[] current = Read(image);
        foreach (byte[] wrong in new[] { old, current[..40] })
        {
            Store(image, wrong);
            Assert.That(async () => await StorageEngines.InMemory().OpenAsync(Logged), Throws.TypeOf<CorruptionException>());
        }

        Store(image, current);
        await using IStorageEngine reopened = await StorageEngines.InMemory().OpenAsync(Logged);
        Assert.That(Dump(reopened), Is.EqualTo("a=1 b=1"));
    }
}
