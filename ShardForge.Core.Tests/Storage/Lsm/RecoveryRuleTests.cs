using NUnit.Framework;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Table;
using ShardForge.Storage.Lsm.Wal;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests which files an open accepts, refuses and removes.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class RecoveryRuleTests : EngineBench
{
    // A bar begins the next log. "3" is a batch, "p3" a promise record, "x" a torn record, and "!" says that all before it was durable.
    [TestCase("1 2|3", "1 2 3")]
    [TestCase("1 x|2", "1 2")]
    [TestCase("1 x 3", "1")]
    [TestCase("1|3|2", "1")]
    [TestCase("1 p2!|p1 2", "1 2")]
    [TestCase("1 2!|4", "1 2")]
    [TestCase("1 x 3!", null)]
    [TestCase("1 x p3!", null)]
    [TestCase("1|3 4!", null)]
    [TestCase("1|3|4|5!", null)]
    [TestCase("1|p3!", null)]
    public void Logs_are_replayed_up_to_a_tear_or_gap_unless_a_later_record_says_that_it_was_durable(string logs, string? replayed)
    {
        Files.CreateDirectory(Root);
        List<ulong> numbers = [], found = [];
        foreach (string log in logs.Split('|'))
        {
            ulong number = (ulong)numbers.Count + 1;
            numbers.Add(number);
            List<byte> bytes = [.. WalFormat.Header(number)];
            foreach (string text in log.Split(' '))
            {
                byte[] payload = text[0] == 'p' ? [] : [7], record = new byte[WalFormat.RecordBytes(payload.Length)];
                WalFormat.WriteRecord(record, number, bytes.Count, text[0] == 'p' ? WalRecordKind.Promise : WalRecordKind.Batch,
                    (ulong)(text.TrimStart('p')[0] - '0'), text[^1] == '!' ? bytes.Count : 0, payload);
                record[4] ^= (byte)(text == "x" ? 1 : 0);
                bytes.AddRange(record);
            }

            Store(Path.Combine(Root, WalFormat.FileName(number)), [.. bytes]);
        }

        Assert.That(Replay, replayed is null ? Throws.TypeOf<CorruptionException>() : Is.EqualTo(replayed));

        string Replay()
        {
            new WalRecovery(Files, Root).Run(numbers, 1, cleanLog: null, (sequence, _) =>
            {
                found.Add(sequence);
                return 1;
            });
            return string.Join(' ', found);
        }
    }

    [Test]
    public void A_manifest_whose_edits_contradict_each_other_or_that_is_not_the_named_one_is_corrupt()
    {
        Files.CreateDirectory(Root);
        string path = Path.Combine(Root, ManifestFormat.FileName(1));
        TableSummary table = new(100, [1], [2], false, 1, 1, 1, 0, 0);
        Assert.Throws<CorruptionException>(() => ManifestState.Read(Files, Root, 1));
        VersionEdit[] wrong = [new() { Removed = { (1, 5) } }, new() { Added = { (0, 5, table) } }, new() { Added = { (7, 6, table) } }];
        foreach (VersionEdit edit in wrong)
        {
            using (ManifestWriter writer = ManifestWriter.Create(Files, path, 1, new() { Added = { (0, 5, table) } }))
                writer.Append(edit);
            Assert.Throws<CorruptionException>(() => ManifestState.Read(Files, Root, 1));
        }

        Store(path, ManifestFormat.Header(1));
        Assert.Throws<CorruptionException>(() => ManifestState.Read(Files, Root, 1));
        Assert.Throws<CorruptionException>(() => ManifestFormat.CheckHeader(path, 1, ManifestFormat.Header(2)));
        byte[] encoded = wrong[1].Encode();
        for (int length = 1; length < encoded.Length; length++)
            Assert.Throws<CorruptionException>(() => VersionEdit.Decode(encoded.AsSpan(0, length), path, 0));
        Assert.Throws<ConfigurationException>(() => VersionEdit.Decode([99, 1], path, 0));
    }

    [Test]
    public async Task An_open_removes_the_files_that_nothing_names_and_keeps_those_of_others()
    {
        await using (LsmEngine engine = await OpenAsync(Logged))
            await WriteAsync(engine, "a=1");
        string[] own = [.. Named(".log"), .. Create("000900.sst", "000901.sst", "MANIFEST-000902")];
        string[] foreign = Create("1.log", "00001.sst", "notes.log", "backup.sst", "MANIFEST-old", "000903.txt");

        await using LsmEngine reopened = await OpenAsync(Unlogged);
        Assert.That(own.Where(Files.FileExists), Is.Empty);
        Assert.That(foreign.Where(Files.FileExists), Is.EqualTo(foreign));
        Assert.That(Named("000903.sst"), Has.Length.EqualTo(1), "a file number is never reused");
        Assert.That(Dump(reopened), Is.EqualTo("a=1"));

        string[] Create(params string[] names)
        {
            string[] paths = [.. names.Select(static name => Path.Combine(Root, name))];
            Array.ForEach(paths, path => Store(path, [1]));
            return paths;
        }
    }

    [Test]
    public async Task A_missing_file_fails_the_open_which_changes_nothing_and_is_found_by_a_verification(
        [Values("CURRENT", "MANIFEST", ".sst", ".log")] string name)
    {
        await using (LsmEngine engine = await OpenAsync(Unlogged))
            await FlushAsync(engine, "a=1");
        await using (LsmEngine engine = await OpenAsync(Logged))
            await FlushAsync(engine, "b=1");
        string path = Named(name).Single();
        byte[] bytes = Read(path);
        Files.Delete(path);
        string[] before = Named("");

        Assert.That(await ErrorOfAsync(OpenAsync(Logged)), Is.TypeOf<CorruptionException>().And.Property("Path").EqualTo(path));
        Assert.That((await StorageEngines.VerifyAsync(Logged)).Damage.Select(static damage => damage.Path), Is.EqualTo([path]));
        Assert.That(Named(""), Is.EqualTo(before));
        Store(path, bytes);
        Assert.That(await DumpAsync(Logged), Is.EqualTo("a=1 b=1"));
    }

    [Test]
    public async Task A_long_log_is_replayed_in_memtables_of_the_set_size_and_a_failed_replay_leaves_no_SSTable()
    {
        await using (LsmEngine engine = await OpenAsync(Logged))
        {
            foreach (char key in "abc")
                await WriteAsync(engine, $"{key}={new string('x', 5000)} z={key}");
        }

        LsmOptions small = Quiet with { MemtableBytes = 4096 };
        Files.FailWhen(On(FileOperationKind.Write, "MANIFEST"), FileFault.DiskFull);
        Assert.That(await ErrorOfAsync(OpenAsync(Unlogged, small)), Is.Not.Null);
        Assert.That(Named(".sst"), Is.Empty);

        using TestLog log = new();
        await using LsmEngine reopened = await OpenAsync(Unlogged with { LoggerFactory = log }, small);
        Assert.That(Named(".sst"), Has.Length.GreaterThanOrEqualTo(3));
        Assert.That(log.Has(" 6 operations replayed"));
        Assert.That(Dump(reopened), Does.EndWith("z=c"));
    }

    [Test]
    public async Task The_version_suffix_is_fixed_when_a_directory_is_made_and_copies_keep_it([Values] bool repairs)
    {
        Assert.That(await ErrorOfAsync(OpenAsync(Logged with { VersionSuffixBytes = -1 })), Is.TypeOf<ConfigurationException>());
        await using (LsmEngine engine = await OpenAsync(Logged with { VersionSuffixBytes = 2 }))
        {
            if (!repairs)
                await engine.CheckpointAsync(Copy);
        }

        if (repairs)
            await StorageEngines.RepairAsync(Logged, Copy);
        using TestLog log = new();
        await DumpAsync(Logged with { Directory = Copy, VersionSuffixBytes = 2, LoggerFactory = log });
        Assert.That(log.With(" 4001: "), Is.Empty);
        await DumpAsync(Logged with { Directory = Copy, VersionSuffixBytes = 3, LoggerFactory = log });
        Assert.That(log.With(" 4001: "), Has.One.Contains("suffix of 2 bytes"));
    }

    [TestCase(false, false, 1u)]
    [TestCase(false, true, 2u)]
    [TestCase(true, true, 1u)]
    public async Task Only_a_standalone_engine_upgrades_its_marker_on_request_and_copies_keep_it(bool inNode, bool upgrades, uint version)
    {
        StorageEngineContext replica = Unlogged with { MayPartitionTables = static () => false };
        await DumpAsync(replica);
        await using (LsmEngine engine = await OpenAsync(inNode ? replica : Unlogged, Quiet with { UpgradeFormat = upgrades }))
            await engine.CheckpointAsync(Copy);
        string repaired = Path.GetFullPath("/repaired");
        await StorageEngines.RepairAsync(Logged, repaired);

        Assert.That(new[] { Root, Copy, repaired }.Select(path => EngineMarker.FindVersion(Files, path)), Is.All.EqualTo(version));
    }

    [Test]
    [Category("Slow")]
    public async Task A_flush_replaces_a_long_manifest_by_one_with_the_same_state()
    {
        string first, key = new('k', 65_000);
        await using (LsmEngine engine = await OpenAsync(Unlogged))
        {
            first = Named("MANIFEST").Single();
            for (int number = 0; number < 33; number++)
                await FlushAsync(engine, $"{key}={number}");
            await TestData.UntilAsync(() => !Files.FileExists(first), "the long manifest is deleted");
            await FlushAsync(engine, "a=1");
        }

        Assert.That(Named("MANIFEST"), Has.Length.EqualTo(1));
        Assert.That(await DumpAsync(Unlogged), Is.EqualTo($"a=1 {key}=32"));
    }
}
