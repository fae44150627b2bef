using NUnit.Framework;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests what happens between the steps of an ingestion, and what is left when one of them fails.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class IngestionStepTests : EngineBench
{
    [Test]
    public async Task Writes_commits_flushes_and_other_ingestions_wait_while_SSTables_are_installed()
    {
        await using LsmEngine engine = await OpenAsync(Unlogged);
        await WriteAsync(engine, "a=old");
        await using IStorageTransaction transaction = await engine.BeginTransactionAsync();
        await transaction.PutAsync("e"u8.ToArray(), "lost"u8.ToArray());
        string[] tables = [External("b=in"), External("c=in e=in")];
        string other = External("b=next");
        using HeldFileOperation held = Hold(FileOperationKind.Flush, "MANIFEST");
        Task ingestion = engine.IngestAsync(tables).AsTask();
        await held.ReachedAsync();
        Task commit = transaction.CommitAsync().AsTask();
        Task[] waiting = [ingestion, WriteAsync(engine, "c=new"), engine.FlushAsync().AsTask(), engine.IngestAsync([other]).AsTask()];
        await AssertPendingAsync([commit, .. waiting]);
        Assert.That(Dump(engine), Is.EqualTo("a=old"));
        held.Release();
        await Task.WhenAll(waiting).WaitAsync(TimeSpan.FromSeconds(30));

        Assert.That(await ErrorOfAsync(commit), Is.TypeOf<TransactionConflictException>());
        Assert.That(Dump(engine), Is.EqualTo("a=old b=next c=new e=in"));
        Assert.That(engine.GetStatistics().OpenSnapshots, Is.Zero);
    }

    [Test]
    public async Task An_ingestion_waits_for_older_memtables_and_can_be_cancelled_meanwhile([Values] bool cancels)
    {
        await using LsmEngine engine = await OpenAsync(Unlogged);
        string table = External("a=in b=in");
        using HeldFileOperation held = Hold(FileOperationKind.Flush, ".sst");
        await WriteAsync(engine, "a=1");
        Task flush = engine.FlushAsync().AsTask();
        await held.ReachedAsync();
        using CancellationTokenSource cancel = new();
        Task ingestion = engine.IngestAsync([table], cancel.Token).AsTask();
        await AssertPendingAsync(ingestion);
        if (cancels)
        {
            await cancel.CancelAsync();
            Assert.That(await ErrorOfAsync(ingestion), Is.InstanceOf<OperationCanceledException>());
        }

        held.Release();
        await Task.WhenAll(flush, cancels ? flush : ingestion);
        await WriteAsync(engine, "c=1");
        Assert.That(Dump(engine), Is.EqualTo(cancels ? "a=1 c=1" : "a=in b=in c=1"));
        await TestData.UntilAsync(() => Named(".sst").Length == (cancels ? 1 : 2), "only live SSTables are left");
    }

    [Test]
    public async Task An_ingestion_on_a_full_disk_leaves_no_file_and_its_memtable_is_flushed_as_usual([Values] bool hasMemtable)
    {
        await using LsmEngine engine = await OpenAsync(Unlogged);
        if (hasMemtable)
            await WriteAsync(engine, "a=1");
        string[] tables = [External("b=in"), External("c=in")];
        Files.FailWhen(On(FileOperationKind.Write, "MANIFEST"), FileFault.DiskFull);
        Assert.That(await ErrorOfAsync(engine.IngestAsync(tables).AsTask()), IsDiskFull);

        int live = hasMemtable ? 1 : 0;
        await TestData.UntilAsync(() => engine.GetStatistics().Flushes == live && Named(".sst").Length == live, "only the flush is left");
        Assert.That((Dump(engine), engine.GetStatistics().IngestedBytes), Is.EqualTo((hasMemtable ? "a=1" : "", 0L)));
        await engine.IngestAsync(tables);
        Assert.That(engine.GetStatistics().Levels[^1].Files, Is.EqualTo(2), "no reservation of the first attempt is left");
    }

    [Test]
    public async Task An_ingestion_whose_edit_is_in_doubt_keeps_its_files_for_the_next_open()
    {
        await using (LsmEngine engine = await OpenAsync(Logged))
        {
            await WriteAsync(engine, "a=1");
            string table = External("b=in");
            Files.FailWhen(On(FileOperationKind.Flush, "MANIFEST"));
            Assert.That(await ErrorOfAsync(engine.IngestAsync([table]).AsTask()), Is.Not.Null);
            Assert.That(() => WriteAsync(engine, "c=1"), Throws.InstanceOf<ShardForgeException>().With.Property("IsTransient").False);
            Assert.That(Dump(engine), Is.EqualTo("a=1"));
        }

        Assert.That(await DumpAsync(Logged), Is.AnyOf("a=1", "a=1 b=in"));
    }

    [Test]
    public async Task A_file_that_cannot_be_linked_or_opened_for_writing_is_copied([Values] bool isReadOnly)
    {
        await using (LsmEngine engine = await OpenAsync(Logged))
        {
            string value = new('x', 300_000), table = External($"a={value}", Quiet);
            Files.FailWhen(
                isReadOnly ? On(FileOperationKind.Open, ".sst") : On(FileOperationKind.Link, ".load"),
                isReadOnly ? FileFault.Denied : FileFault.Error);
            await engine.IngestAsync([table]);
            Store(table, [1]);
        }

        Files.PowerCut(2);
        Assert.That(await DumpAsync(Logged), Has.Length.EqualTo(300_002));
    }

    [Test]
    public async Task SSTables_for_another_suffix_or_time_to_live_are_refused_and_the_links_before_them_removed()
    {
        await using LsmEngine engine = await OpenAsync(Logged);
        string good = External("a=1");
        foreach (string bad in new[] { External("bb=1", suffixBytes: 1), External("b=1", new() { TimeToLive = TimeSpan.FromDays(1) }) })
            Assert.That(await ErrorOfAsync(engine.IngestAsync([good, bad]).AsTask()), Is.TypeOf<ArgumentException>());
        await engine.IngestAsync([]);
        Assert.That(engine.IngestAsync([good], new CancellationToken(canceled: true)).AsTask().IsCanceled);

        await TestData.UntilAsync(() => Named(".sst").Length == 0, "the links are deleted");
        Assert.That(Dump(engine), Is.Empty);
    }

    [Test]
    public async Task An_ingestion_counts_its_files_and_its_flush_and_releases_the_log_and_the_memtable()
    {
        await using LsmEngine engine = await OpenAsync(Logged);
        await WriteAsync(engine, "a=1");
        string log = Named(".log").Single();
        string[] tables = [External("b c=1 d"), External("e=1")];
        await engine.IngestAsync(tables);

        StorageStatistics statistics = engine.GetStatistics();
        Assert.That((statistics.IngestedBytes, statistics.Flushes), Is.EqualTo((tables.Sum(path => Read(path).LongLength), 1L)));
        Assert.That((statistics.Levels[^1].Entries, statistics.Levels[^1].Deletes), Is.EqualTo((4L, 2L)));
        await TestData.UntilAsync(() => !Files.FileExists(log), "the log of the flushed memtable is deleted");
    }

    [Test]
    public void An_SSTable_writer_needs_an_entry_and_takes_none_after_it_has_finished()
    {
        Files.CreateDirectory(Root);
        string path = Path.Combine(Root, "load.sst");
        Assert.Throws<ArgumentOutOfRangeException>(() => new LsmTableWriter(path, null, Files, -1).Dispose());
        Assert.Throws<ConfigurationException>(() => new LsmTableWriter(path, new() { BlockBytes = 1 }, Files).Dispose());
        Assert.That(Files.FileExists(path), Is.False);
        using LsmTableWriter writer = new(path, null, Files);
        Assert.Throws<InvalidOperationException>(writer.Finish);
        writer.Put([], []);
        writer.Finish();
        Assert.Throws<InvalidOperationException>(writer.Finish);
        Assert.Throws<InvalidOperationException>(() => writer.Delete([1]));
        writer.Dispose();
        Assert.Throws<ObjectDisposedException>(() => writer.Put([1], []));
        Assert.That(Files.FileExists(path));
    }
}
