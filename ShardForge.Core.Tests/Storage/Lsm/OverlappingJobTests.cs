using System.Buffers;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests what flushes, compactions, ingestions, purges and reads leave when one runs in the middle of another.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class OverlappingJobTests : EngineBench, IDisposable
{
    private readonly StorageResources _resources = new(new StorageResourceOptions { BackgroundJobs = 4, BlockCacheBytes = 1 << 20 });

    private StorageEngineContext Replica => Unlogged with { Resources = _resources };

    public void Dispose() => _resources.Dispose();

    [Test]
    public async Task An_SSTable_ingested_between_the_inputs_of_a_running_compaction_stays_above_its_output()
    {
        await using LsmEngine engine = await OpenAsync(Replica);
        await FlushAsync(engine, "a=1", "z=1");
        using HeldFileOperation output = Hold(FileOperationKind.Flush, ".sst");
        Task compaction = engine.CompactAsync().AsTask();
        await output.ReachedAsync();
        await engine.IngestAsync([External("m=in")]);
        output.Release();
        await compaction;
        await AssertDurableAsync(engine, "a=1 m=in z=1");
    }

    [Test]
    public async Task A_compaction_around_an_SSTable_that_is_being_ingested_waits_and_then_includes_it()
    {
        await using LsmEngine engine = await OpenAsync(Replica);
        await FlushAsync(engine, "a=1", "z=1");
        using HeldFileOperation edit = Hold(FileOperationKind.Flush, "MANIFEST");
        Task ingestion = engine.IngestAsync([External("m=in")]).AsTask();
        await edit.ReachedAsync();
        Task compaction = engine.CompactAsync().AsTask();
        await AssertPendingAsync(compaction);
        edit.Release();
        Assert.That(await ErrorOfAsync(Task.WhenAll(ingestion, compaction)), Is.Null);
        await AssertDurableAsync(engine, "a=1 m=in z=1");
    }

    [Test]
    public async Task A_transaction_conflicts_with_the_first_and_last_key_of_each_ingested_SSTable([Values("c", "d", "m", "x")] string key)
    {
        await using LsmEngine engine = await OpenAsync(Logged);
        await using IStorageTransaction transaction = await engine.BeginTransactionAsync();
        await transaction.PutAsync(TestData.Bytes(key), TestData.Bytes("lost"));
        await engine.IngestAsync([External("m=in"), External("w=in x=in"), External("c=in d=in")]);
        Assert.That(await ErrorOfAsync(CommitAsync()), Is.TypeOf<TransactionConflictException>());
        await engine.WriteAsync(Batch("z=1"));
        await AssertDurableAsync(engine, "c=in d=in m=in w=in x=in z=1");

        async Task CommitAsync() => await transaction.CommitAsync();
    }

    [Test]
    public async Task A_flush_keeps_the_logs_of_all_younger_memtables([Values(2, 3)] int waiting)
    {
        await using LsmEngine engine = await OpenAsync(Logged, Quiet with { ImmutableMemtablesMax = 4 });
        using HeldFileOperation first = Hold(FileOperationKind.Flush, ".sst");
        List<Task> flushes = [];
        for (int number = 0; number < waiting; number++)
        {
            await engine.WriteAsync(Batch($"k{number}=1"));

            // The compaction of an empty range only flushes the memtable.
            flushes.Add(engine.CompactAsync(KeyRange.Between(new byte[] { 1 }, new byte[] { 1 })).AsTask());
        }

        await engine.WriteAsync(Batch("z=1"));
        await first.ReachedAsync();
        using HeldFileOperation second = Hold(FileOperationKind.Flush, ".sst");
        first.Release();
        await second.ReachedAsync();
        Files.PowerOff();
        second.Release();
        await ErrorOfAsync(Task.WhenAll(flushes));
        await AssertDurableAsync(engine, waiting == 2 ? "k0=1 k1=1 z=1" : "k0=1 k1=1 k2=1 z=1");
    }

    [Test]
    public async Task The_new_manifest_of_a_rewrite_keeps_the_log_of_the_writes_made_meanwhile()
    {
        await using LsmEngine engine = await OpenAsync(Logged);
        await engine.WriteAsync(Batch("a=1 b=1 c=1"));
        await engine.RewriteAsync(long.MaxValue, _ => engine.WriteAsync(Batch("a=2 b")).AsTask(), static _ => { }, default);
        await engine.WriteAsync(Batch("d=1"));
        await AssertDurableAsync(engine, "a=2 c=1 d=1");
    }

    [Test]
    public async Task A_purge_keeps_the_tombstone_while_a_compaction_is_writing_the_deleted_keys()
    {
        await using LsmEngine engine = await OpenAsync(Replica);
        await FlushAsync(engine, "a=1 b=1", "b=2 c=1");
        using HeldFileOperation output = Hold(FileOperationKind.Flush, ".sst");
        Task compaction = engine.CompactAsync().AsTask();
        await output.ReachedAsync();
        await WriteAsync(engine, "b..c d=1");
        await engine.PurgeDeletedRangesAsync(default);
        output.Release();
        await compaction;
        Assert.That(Dump(engine), Is.EqualTo("a=1 c=1 d=1"));
        await engine.PurgeDeletedRangesAsync(default);
        Assert.That(engine.GetStatistics().RangeDeletes, Is.Zero);
        await AssertDurableAsync(engine, "a=1 c=1 d=1");
    }

    [Test]
    public async Task A_purge_keeps_a_tombstone_and_a_snapshot_that_came_after_its_start()
    {
        await using LsmEngine engine = await OpenAsync(Replica);
        await FlushAsync(engine, "a=1 b=1", "x=1 z=1");
        await WriteAsync(engine, "b..c y=1 z=2");
        using HeldFileOperation output = Hold(FileOperationKind.Flush, ".sst");
        Task purge = engine.PurgeDeletedRangesAsync(default);
        await output.ReachedAsync();
        using (IStorageSnapshot snapshot = engine.CreateSnapshot())
        {
            await WriteAsync(engine, "x..z z=3");
            output.Release();
            await purge;
            Assert.That(Get(engine, "a b x y z", snapshot), Is.EqualTo("a=1 x=1 y=1 z=2"));
        }

        await AssertDurableAsync(engine, "a=1 z=3");
    }

    [Test]
    public async Task A_purge_leaves_the_range_that_a_snapshot_between_two_tombstones_sees([Values] bool isFlushed)
    {
        await using LsmEngine engine = await OpenAsync(Replica);
        await FlushAsync(engine, "a=1", "m=1", "z=1");
        await WriteAsync(engine, "a..b");
        using IStorageSnapshot between = engine.CreateSnapshot();
        await WriteAsync(engine, "m..n");
        using IStorageSnapshot after = engine.CreateSnapshot();
        if (isFlushed)
            await engine.FlushAsync();
        await engine.PurgeDeletedRangesAsync(default);
        Assert.That((Get(engine, "a m z", between), Get(engine, "a m z", after)), Is.EqualTo(("m=1 z=1", "z=1")));
    }

    [Test]
    public async Task A_purged_SSTable_keeps_its_age_and_its_deletes_and_the_key_at_the_end_of_the_range()
    {
        await using LsmEngine engine = await OpenAsync(Replica);
        await FlushAsync(engine, "a=1 b=1", "a b=2 m=1", "b=3", "m=2 n=1", "l=1 m=3");
        await WriteAsync(engine, "m..n");
        await engine.PurgeDeletedRangesAsync(default);
        Assert.That(Get(engine, "a b l m n"), Is.EqualTo("b=3 l=1 n=1"));
        await AssertDurableAsync(engine, "b=3 l=1 n=1");
    }

    [Category("Slow")]
    [Test]
    public async Task Subcompactions_that_are_stopped_at_any_write_lose_and_resurrect_nothing([Values] bool isCancelled)
    {
        LsmOptions options = Quiet with { TableBytes = 1024 };
        for (int step = 1, left = 0; left <= 0; step++)
        {
            StorageEngineContext context = Replica with { Directory = Root + step };
            string expected;
            await using (LsmEngine engine = await OpenAsync(context, options))
            {
                foreach (int[] keys in Enumerable.Range(100, 120).Chunk(20))
                    await FlushAsync(engine, string.Join(' ', keys.Select(static key => $"{key}={new string('v', 30)}")));
                await FlushAsync(engine, "105 115..125 139..181 150=new 219");
                expected = Dump(engine);
                using CancellationTokenSource cancel = new();
                left = step;
                Files.FailWhen(each => each.Kind == FileOperationKind.Write && Interlocked.Decrement(ref left) == 0 && IsFault(),
                    FileFault.DiskFull);
                Exception? error = await ErrorOfAsync(engine.CompactAsync(KeyRange.All, cancel.Token).AsTask());
                Files.FailNothing();
                Assert.That(error, Is.Null.Or.InstanceOf(isCancelled ? typeof(OperationCanceledException) : typeof(OverloadedException)));
                if (isCancelled)
                    await engine.CompactAsync();
                Assert.That(Dump(engine), Is.EqualTo(expected), $"step {step}");

                bool IsFault()
                {
                    if (isCancelled)
                        cancel.Cancel();
                    return !isCancelled;
                }
            }

            Files.PowerCut(step);
            Assert.That(await DumpAsync(context), Is.EqualTo(expected), $"step {step}");
        }
    }

    [Test]
    public async Task A_read_of_more_keys_than_one_batch_sees_no_write_that_is_made_meanwhile()
    {
        string[] keys = [.. Enumerable.Range(1000, 600).Select(static key => $"{key}")];
        await using (LsmEngine earlier = await OpenAsync(Unlogged))
            await FlushAsync(earlier, string.Join(' ', keys.Select(static key => $"{key}={key}")));
        await using LsmEngine engine = await OpenAsync(Unlogged);
        using HeldFileOperation read = Hold(FileOperationKind.Read, ".sst");
        ReadOnlyMemory<byte>[] asked = [.. keys.Reverse().Select(static key => (ReadOnlyMemory<byte>)TestData.Bytes(key))];
        Task<byte[]?[]> values = Task.Run(() => engine.GetManyAsync(asked).AsTask());
        await read.ReachedAsync();
        await WriteAsync(engine, "1000=new 1300..1400 1598 1599=new");
        read.Release();
        Assert.That(await values, Is.EqualTo(asked.Select(static key => key.ToArray())));
    }

    [Test]
    public async Task No_filter_runs_while_any_snapshot_is_older_than_any_key_that_it_has_read([Values("m=2", "m")] string change)
    {
        await using LsmEngine engine = await OpenAsync(Replica with { CompactionFilter = new ReadingFilter() });
        await WriteAsync(engine, "a=1 m=1 x=1 z=1");
        using IStorageSnapshot before = engine.CreateSnapshot();
        await WriteAsync(engine, change);
        using IStorageSnapshot after = engine.CreateSnapshot();
        await engine.CompactAsync();
        Assert.That(Get(engine, "x", before), Is.EqualTo("x=1"));
        before.Dispose();
        await engine.CompactAsync();
        Assert.That(Get(engine, "x"), Is.Empty);
    }

    private static string Get(LsmEngine engine, string keys, IStorageSnapshot? snapshot = null) =>
        string.Join(' ', keys.Split(' ').Select(key => new ArrayBufferWriter<byte>() is var value
            && engine.TryGet(TestData.Bytes(key), value, snapshot) ? $"{key}={TestData.Text(value.WrittenSpan.ToArray())}" : null)
            .OfType<string>());

    private async Task AssertDurableAsync(LsmEngine engine, string expected)
    {
        Files.PowerOff();
        await engine.DisposeAsync();
        Files.PowerOn(1);
        await using LsmEngine again = await OpenAsync(Logged);
        Assert.That(Dump(again), Is.EqualTo(expected));
        Assert.That(Get(again, string.Join(' ', expected.Split(' ').Select(static entry => entry.Split('=')[0]))), Is.EqualTo(expected));
    }

    private sealed class ReadingFilter : ICompactionFilterSource, ICompactionFilter
    {
        public ICompactionFilter Begin(CompactionScope scope)
        {
            foreach (byte key in "amz"u8)
                scope.TryGetDurable([key], new ArrayBufferWriter<byte>());
            return this;
        }

        public CompactionVerdict Decide(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isBottom) =>
            key is [(byte)'x'] ? CompactionVerdict.Drop : CompactionVerdict.Keep;
    }
}
