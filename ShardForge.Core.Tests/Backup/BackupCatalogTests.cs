using ShardForge.Backup;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Produce;
using static ShardForge.Tests.Backup.WrittenChain;

namespace ShardForge.Tests.Backup;

/// <summary>Tests how manifests are written and read, who owns a chain, and where a backup or a restore starts in it.</summary>
public sealed class BackupCatalogTests
{
    [Test]
    public async Task A_backup_is_listed_only_with_whole_objects_and_loses_its_progress_if_the_store_allows([Values] bool isWriteOnce)
    {
        WrittenChain chain = new();
        BackupManifest backup = await chain.DraftAsync(0);
        await chain.Catalog.NoteProgressAsync(backup, default);
        byte[] table = chain.Objects[TableOf(backup, 1)];
        chain.Objects[TableOf(backup, 1)] = table[1..];
        await Assert.ThatAsync(() => chain.Catalog.AddAsync(backup, default), Throws.TypeOf<IOException>());
        Assert.That(await chain.ListedAsync(), Is.Empty);

        chain.Objects[TableOf(backup, 1)] = table;
        chain.Memory.Writing = static (_, bytes) => Task.FromResult(bytes[..^1]);
        chain.Memory.Written = static _ => throw new IOException();
        chain.Requesting = static _ => Task.Delay(1);
        await Assert.ThatAsync(() => chain.Catalog.AddAsync(backup, default), Throws.TypeOf<IOException>());
        Assert.That(await chain.ListedAsync(), Is.Empty, "the torn manifest is removed");

        (chain.Memory.Writing, chain.Memory.Written) = (null, null);
        chain.Requesting = request => isWriteOnce && request.EndsWith("progress.json", StringComparison.Ordinal)
            ? throw new UnauthorizedAccessException() : Task.Delay(1);
        await chain.Catalog.NoteProgressAsync(backup, default);
        await chain.Catalog.AddAsync(backup, default);
        Assert.That(chain.Objects.ContainsKey($"{backup.Folder}/progress.json"), Is.EqualTo(isWriteOnce));
        Assert.That(chain.Objects.Keys, Has.Member($"c/known/{backup.Name}"));
    }

    [Test]
    public async Task A_manifest_under_another_name_is_corrupt_and_one_of_a_later_format_is_refused()
    {
        WrittenChain chain = new();
        BackupManifest first = await chain.BackUpAsync(0), second = await chain.BackUpAsync(1);
        string[] early = await chain.ArchiveAsync(0, 2), late = await chain.ArchiveAsync(0, 3);
        byte[] manifest = chain.Objects[$"{first.Folder}/manifest.json"];
        chain.Objects[$"{second.Folder}/manifest.json"] = chain.Objects[$"d/{first.Name}/manifest.json"] = manifest;
        chain.Objects[late[2]] = chain.Objects[early[2]];
        Assert.That((await Backups.VerifyAsync(chain, "c")).Problems,
            Has.Count.EqualTo(2).And.One.Contains("it is the manifest of").And.One.Contains("do not match its name"));
        Assert.That((await Backups.VerifyAsync(chain, "d")).Problems.Single(), Does.Contain("it is the manifest of"));

        ArchiveSegment segment = new() { Format = 2, Cluster = Ours, After = 1, UpTo = 2, Objects = [] };
        await chain.Catalog.AddSegmentAsync("e", segment, default);
        chain.Objects[$"f/{first.Name}/manifest.json"] = CheckedJson.Write(first with { Format = 2 }, CatalogJson.Default.BackupManifest);
        chain.Objects[$"g/{first.Name}/manifest.json"] = CheckedJson.Write(segment, CatalogJson.Default.ArchiveSegment);
        foreach (string name in new[] { "e", "f", "g" })
            await Assert.ThatAsync(() => Backups.VerifyAsync(chain, name), Throws.TypeOf<ConfigurationException>(), name);
        foreach (string name in new[] { "", ".c", "c/d", "ä", new string('c', 101) })
            await Assert.ThatAsync(() => Backups.VerifyAsync(chain, name), Throws.TypeOf<ConfigurationException>(), name);
        Assert.That((await Backups.VerifyAsync(chain, "A-b_1." + new string('c', 94))).IsSound, Is.False);
    }

    [Test]
    public async Task Without_a_readable_backup_the_last_readable_segment_tells_the_owner()
    {
        WrittenChain chain = new();
        chain.Flip($"{(await chain.BackUpAsync(0)).Folder}/manifest.json");
        await Assert.ThatAsync(() => CheckAsync(Ours, null, takesOver: false), Throws.TypeOf<CorruptionException>());
        await CheckAsync(Ours, null, takesOver: true);

        await chain.ArchiveAsync(0, 1);
        await chain.ArchiveAsync(1, 2, Theirs, key: Key("k"));
        chain.Flip((await chain.ArchiveAsync(2, 3))[2]);
        await CheckAsync(Theirs, Key("k"), takesOver: false);
        await CheckAsync(Ours, Key("new"), takesOver: true);
        await Assert.ThatAsync(() => CheckAsync(Ours, Key("k"), takesOver: false), Throws.Exception.With.Message.Contains("cluster"));
        await Assert.ThatAsync(() => CheckAsync(Theirs, Key("new"), takesOver: false), Throws.TypeOf<ConfigurationException>());
        await Assert.ThatAsync(() => CheckAsync(Theirs, null, takesOver: true), Throws.TypeOf<ConfigurationException>());

        async Task CheckAsync(string cluster, BackupEncryption? key, bool takesOver) =>
            await ChainOwnership.CheckAsync(await chain.ReadAsync(), cluster, key, takesOver, default);
    }

    [Test]
    public async Task The_newest_draft_is_resumed_that_is_intact_and_has_the_same_cluster_key_range_and_base()
    {
        WrittenChain chain = new();
        BackupManifest old = await chain.BackUpAsync(0);
        await NoteAsync(1);
        BackupManifest last = await chain.BackUpAsync(2);
        BackupOptions options = new() { Chain = "c" };
        Assert.That(await FindAsync(options), Is.Null, "a finished backup has superseded it");

        await NoteAsync(3);
        BackupManifest full = await NoteAsync(4), increment = await NoteAsync(5, last);
        await NoteAsync(6, old);
        await NoteAsync(7, cluster: Theirs);
        BackupManifest encrypted = await NoteAsync(8, key: Key("k"));
        chain.Lose(TableOf(await NoteAsync(9), 1));
        chain.Flip(TableOf(await NoteAsync(10), 1));
        chain.Flip($"{(await NoteAsync(11)).Folder}/progress.json");
        await chain.Catalog.MarkPrunedAsync("c", (await NoteAsync(12)).Name, Hour(13).Time, default);
        await NoteAsync(21);
        Assert.That(await FindAsync(options), Is.EqualTo(increment.Name));
        Assert.That(await FindAsync(options with { Full = true }), Is.EqualTo(full.Name));
        Assert.That(await FindAsync(options with { Encryption = Key("k") }), Is.EqualTo(encrypted.Name));
        Assert.That(await FindAsync(options with { Encryption = Key("other") }), Is.Null);
        Assert.That(await FindAsync(options with { Range = KeyRange.Prefix("a") }), Is.Null);

        async Task<string?> FindAsync(BackupOptions asked) =>
            (await new BackupStart(await chain.ReadAsync(), asked, Ours, static _ => true).FindUnfinishedAsync(last, Hour(20), default))
            ?.Name;

        async Task<BackupManifest> NoteAsync(int hour, BackupManifest? follows = null, string cluster = Ours, BackupEncryption? key = null)
        {
            BackupManifest draft = await chain.DraftAsync(hour, follows, cluster, key, isFinished: false);
            await chain.Catalog.NoteProgressAsync(draft, default);
            return draft;
        }
    }

    [Test]
    public async Task A_sample_of_a_backup_stays_within_its_budget_and_begins_at_another_table_each_time()
    {
        WrittenChain chain = new();
        BackupManifest backup = await chain.BackUpAsync(0);
        chain.Flip(TableOf(backup, 1));
        ChainState state = await chain.ReadAsync();
        long one = backup.Objects.Max(static part => part.Bytes), both = backup.Objects.Sum(static part => part.Bytes);
        Assert.That(await state.FindCorruptionAsync([backup], one, default, first: 4), Is.Null);
        Assert.That((await state.FindCorruptionAsync([backup], one, default, first: 5))?.Path, Is.EqualTo(TableOf(backup, 1)));
        Assert.That((await state.FindCorruptionAsync([backup], both, default, first: 4))?.Path, Is.EqualTo(TableOf(backup, 1)));
    }
}
