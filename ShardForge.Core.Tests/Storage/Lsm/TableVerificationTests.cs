using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Table;
using ShardForge.Storage.Lsm.Verify;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests the exact findings of verifications and scrubs, and the order of the data that a repair saves.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class TableVerificationTests : EngineBench
{
    [Test]
    public void A_change_in_any_block_of_an_SSTable_is_found([Values] bool isPartitioned)
    {
        (string path, TableSummary summary) = WriteTable(number: 5, isPartitioned);
        Assert.That(Check(path, 5, summary), Is.Empty);
        for (int at = TableFormat.HeaderBytes; at < summary.Bytes; at += 3)
        {
            Flip(path, at);
            Assert.That(Check(path, 5, summary), Is.Not.Empty, $"byte {at}");
            Flip(path, at);
        }
    }

    [Test]
    public void An_intact_SSTable_that_is_not_the_one_in_the_manifest_is_found()
    {
        (string path, TableSummary summary) = WriteTable(number: 5, isPartitioned: true);
        Assert.That(Check(path, 6, summary), Has.One.Contains("table 5"));
        Assert.That(Check(path, 5, summary with { Entries = 11 }), Has.One.Contains("11 entries"));
        Assert.That(Check(path, 5, summary with { Bytes = 7 }), Has.One.Contains("7 bytes"));
    }

    [Test]
    public async Task An_external_SSTable_with_sequence_numbers_or_range_tombstones_is_not_ingested([Values] bool hasSequences)
    {
        await using LsmEngine engine = await OpenAsync(Logged);
        (string path, _) = WriteTable(LsmFiles.ExternalTableId(5, hasExpiry: false), isPartitioned: false, hasSequences ? 1UL : 0);
        Assert.That(await ErrorOfAsync(engine.IngestAsync([path]).AsTask()),
            Is.TypeOf(hasSequences ? typeof(CorruptionException) : typeof(ArgumentException)));
        Assert.That(Dump(engine), Is.Empty);
    }

    [Test]
    public async Task A_verification_counts_the_files_bytes_and_entries_of_SSTables_and_logs()
    {
        await BuildAsync();
        StorageVerification found = await StorageEngines.VerifyAsync(Logged);

        string[] counted = [.. Named(".sst"), .. Named(".log"), .. Named("MANIFEST")];
        Assert.That(found.Damage, Is.Empty);
        Assert.That((found.Files, found.Entries), Is.EqualTo((counted.Length + 2, 10L)));
        Assert.That(found.Bytes, Is.EqualTo(counted.Sum(path => Read(path).Length)));
    }

    [TestCase(null, true)]
    [TestCase("CURRENT", true)]
    [TestCase("MANIFEST", false)]
    public async Task A_repair_keeps_the_order_of_puts_deletes_and_range_deletes(string? corrupt, bool hasManifest)
    {
        await BuildAsync();
        if (corrupt is not null)
            Flip(Named(corrupt).Single(), 20);
        StorageRepair repair = await StorageEngines.RepairAsync(Logged, Copy);

        Assert.That((repair.ManifestWasIntact, repair.EntriesSaved, repair.OperationsSaved), Is.EqualTo((hasManifest, 7L, 3L)));
        Assert.That(repair.Damage, Has.Count.EqualTo(corrupt is null ? 0 : 1));
        StorageEngineContext copy = Logged with { Directory = Copy };
        if (!hasManifest)
            Assert.That(Files.ListFiles(Copy), Has.One.EndsWith(".sst"), "the SSTables are merged");
        Files.PowerCut(3);
        Assert.That(await DumpAsync(copy), Is.EqualTo("a=2 d=3 f=5"));
    }

    [Test]
    public async Task A_repair_keeps_ingested_values_above_older_ones_and_drops_an_SSTable_without_intact_entries()
    {
        await using (LsmEngine engine = await OpenAsync(Unlogged))
        {
            await FlushAsync(engine, "z=lost", "a=1 b=1 a..b");
            await engine.IngestAsync([External("a=in b=in")]);
        }

        Flip(Named(".sst")[0], 18);
        await StorageEngines.RepairAsync(Logged, Copy);
        Assert.That((await StorageEngines.VerifyAsync(Logged with { Directory = Copy })).Damage, Is.Empty);
        await using LsmEngine repaired = await OpenAsync(Unlogged with { Directory = Copy });
        await repaired.CompactAsync();
        Assert.That(Dump(repaired), Is.EqualTo("a=in b=in"));
    }

    [Test]
    public async Task A_file_that_lost_its_end_since_the_close_is_found([Values("MANIFEST", ".log")] string name)
    {
        await BuildAsync();
        string path = Named(name).Single();
        Store(path, Read(path)[..^30]);

        Assert.That((await StorageEngines.VerifyAsync(Logged)).Damage.Select(static damage => damage.Path), Is.EqualTo([path]));
    }

    [TestCase("lsm", "ENGINE")]
    [TestCase("lsm", "CURRENT")]
    [TestCase("lsm", "MANIFEST")]
    [TestCase("lsm", ".sst")]
    [TestCase("InMemory", "image")]
    public async Task A_scrub_reports_progress_can_be_cancelled_and_names_a_corrupt_file(string kind, string name)
    {
        await using IStorageEngine engine = await Factory(kind).OpenAsync(Unlogged);
        await FlushAsync(engine, "a=1", "b=2");
        long bytes = 0;
        engine.Scrub(step => bytes += step);
        Assert.That(bytes, Is.Positive);
        Assert.Catch<OperationCanceledException>(() => engine.Scrub(static _ => { }, new CancellationToken(canceled: true)));

        // No promise record vouches for the last edit of this manifest, so only the open engine knows that it was durable.
        string path = Named(name)[0];
        if (name == "MANIFEST")
            Store(path, Read(path)[..^20]);
        else
            Flip(path, name == "image" ? ^1 : 18);
        Assert.That(() => engine.Scrub(static _ => { }), Throws.TypeOf<CorruptionException>().With.Property("Path").EqualTo(path));
    }

    private async Task BuildAsync()
    {
        await using (LsmEngine engine = await OpenAsync(Unlogged))
            await FlushAsync(engine, "a=1 b=1 c=1 d=1", "a=2 b c..e", "d=3");
        await using (LsmEngine engine = await OpenAsync(Logged))
        {
            await WriteAsync(engine, "e=4 f=5");
            await WriteAsync(engine, "e");
        }
    }

    private (string Path, TableSummary Summary) WriteTable(ulong number, bool isPartitioned, ulong sequence = 1)
    {
        string path = Path.GetFullPath("/table");
        using IFile file = Files.Open(path, FileOpenMode.CreateNew);
        SstWriter writer = new(file, number, Quiet, 0, static _ => { }) { IsPartitioned = isPartitioned };
        for (byte key = 0; key < 10; key++)
            writer.Add([key], EntryTrailer.Of(sequence, EntryKind.Put), new byte[20]);
        writer.AddTombstones([new([20], [30], 1)]);
        return (path, writer.Finish());
    }

    private List<string> Check(string path, ulong number, TableSummary summary)
    {
        List<StorageDamage> damage = [];
        new TableCheck(Files, path, number, summary, damage, CancellationToken.None).Run(sink: null);
        return damage.ConvertAll(static each => each.Reason);
    }
}
