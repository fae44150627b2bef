using System.Collections.Concurrent;
using ShardForge.Backup;
using ShardForge.Backup.Catalog;
using ShardForge.Tests.Metadata;
using static ShardForge.Tests.Backup.WrittenChain;

namespace ShardForge.Tests.Backup;

/// <summary>Tests what pruning unlists, when it deletes, and what it must keep.</summary>
public sealed class RetentionTests
{
    private static readonly BackupRetention s_one = new() { KeepCount = 1 }, s_forced = s_one with { Force = true };

    [TestCase(null, 0, 3)]
    [TestCase(null, 5, 3)]
    [TestCase(null, 6, 2)]
    [TestCase(null, 15, 2)]
    [TestCase(null, 36, 0)]
    [TestCase(1, 16, 1)]
    [TestCase(3, 5, 1)]
    [TestCase(9, null, 0)]
    public async Task The_window_counts_from_the_newest_backup_and_the_larger_limit_wins(int? count, int? hours, int groupsRemoved)
    {
        WrittenChain chain = new();
        for (int hour = 0; hour <= 30; hour += 10)
            await chain.BackUpAsync(hour + 5, await chain.BackUpAsync(hour));
        string[] all = await chain.ListedAsync();
        BackupRetention policy = new() { KeepCount = count, KeepFor = hours is null ? null : TimeSpan.FromHours(hours.Value) };
        Assert.That(await Backups.PruneAsync(chain, "c", policy), Is.EqualTo(2 * groupsRemoved));
        Assert.That(await chain.ListedAsync(), Is.EqualTo(all.Skip(2 * groupsRemoved)));
    }

    [Test]
    public async Task A_backup_and_its_segments_are_deleted_a_day_after_a_valid_mark([Values("valid", "corrupt", "future")] string mark)
    {
        (WrittenChain chain, ScriptedTime time) = (new(), new());
        BackupManifest old = await chain.BackUpAsync(0);
        string[] early = await chain.ArchiveAsync(0, 5), late = await chain.ArchiveAsync(5, 11);
        await chain.BackUpAsync(10);
        Assert.That(await PruneAsync(), Is.EqualTo(1));
        if (mark == "corrupt")
            chain.Flip($"c/pruned/{old.Name}");
        time.Advance(TimeSpan.FromDays(mark == "future" ? -9 : mark == "corrupt" ? 9 : 0));
        string[] before = [.. chain.Objects.Keys];
        Assert.That(await PruneAsync(), Is.Zero);
        time.Advance(TimeSpan.FromDays(1) - TimeSpan.FromSeconds(1));
        await PruneAsync();
        Assert.That(chain.Objects.Keys, Is.EquivalentTo(before));

        string[] kept = [.. before.Except(chain.NamesOf(old)).Except(early)];
        time.Advance(TimeSpan.FromSeconds(1));
        await PruneAsync();
        Assert.That(chain.Objects.Keys, Is.EquivalentTo(kept).And.SupersetOf(late));

        Task<int> PruneAsync() => new Pruning(chain.Catalog, "c", s_one, time).RunAsync(default);
    }

    [Test]
    public async Task Drafts_are_deleted_after_a_week_and_the_files_of_the_user_never()
    {
        WrittenChain chain = new();
        BackupManifest abandoned = await chain.DraftAsync(0), recent = await chain.DraftAsync(1);
        await chain.Catalog.NoteProgressAsync(abandoned, default);
        string[] gone = chain.NamesOf(abandoned);
        await chain.BackUpAsync((7 * 24) + 1);
        await chain.DraftAsync(30 * 24);
        foreach (string name in new[] { $"{abandoned.Folder}/notes.txt", $"{abandoned.Folder}.copy/manifest.json", "c/pruned/x", "c/x" })
            chain.Objects[name] = [1];
        string[] kept = [.. chain.Objects.Keys.Except(gone)];
        Assert.That(await Backups.PruneAsync(chain, "c", s_forced), Is.Zero);
        Assert.That(chain.Objects.Keys, Is.EquivalentTo(kept).And.Member(TableOf(recent, 0)));
    }

    [Test]
    public async Task A_failure_of_any_request_is_thrown_leaves_a_sound_chain_and_is_resumed()
    {
        WrittenChain chain = new();
        BackupManifest old = await chain.BackUpAsync(0);
        await chain.BackUpAsync(2, await chain.BackUpAsync(1, old));
        await chain.ArchiveAsync(0, 5);
        BackupManifest kept = await chain.BackUpAsync(10);
        KeyValuePair<string, byte[]>[] whole = chain.Objects.ToArray();
        for (int failing = 1; ; failing++)
        {
            Array.ForEach(whole, each => chain.Objects[each.Key] = each.Value);
            int requests = 0;
            chain.Requesting = _ => Interlocked.Increment(ref requests) == failing ? throw new IOException() : Task.CompletedTask;
            Task pruning = Backups.PruneAsync(chain, "c", s_forced);
            await pruning.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            chain.Requesting = null;
            if (requests < failing)
                break;
            Assert.That(pruning.Exception?.InnerException, Is.TypeOf<IOException>(), $"request {failing}");
            Assert.That((await Backups.VerifyAsync(chain, "c")).Problems, Is.Empty, $"request {failing}");
            await Backups.PruneAsync(chain, "c", s_forced);
            Assert.That(chain.NamesOf(old), Is.Empty, $"request {failing}");
            Assert.That(chain.Objects.Keys, Is.EquivalentTo(chain.NamesOf(kept)), $"request {failing}");
        }

        Assert.That(chain.Objects.Keys, Is.EquivalentTo(chain.NamesOf(kept)));
    }

    [Test]
    public async Task Segments_are_judged_by_the_oldest_backup_of_their_own_cluster()
    {
        WrittenChain chain = new();
        await chain.BackUpAsync(2, cluster: Theirs);
        string[] needed = await chain.ArchiveAsync(2, 4, Theirs), useless = await chain.ArchiveAsync(5, 6);
        string[] lost = await chain.ArchiveAsync(6, 7), corrupt = await chain.ArchiveAsync(7, 8);
        await chain.BackUpAsync(10);
        chain.Lose(lost[..3]);
        chain.Flip(corrupt[2]);
        string[] kept = [.. chain.Objects.Keys.Except([.. useless, .. lost, .. corrupt[2..]])];
        Assert.That(await Backups.PruneAsync(chain, "c", s_one), Is.Zero);
        Assert.That(chain.Objects.Keys, Is.EquivalentTo(kept).And.SupersetOf(needed));
    }

    [Test]
    public async Task An_archive_without_backups_and_a_corrupt_manifest_are_removed_only_by_force()
    {
        WrittenChain chain = new();
        string[] segment = await chain.ArchiveAsync(0, 1);
        await Backups.PruneAsync(chain, "c", s_one);
        Assert.That(chain.Objects.Keys, Is.EquivalentTo(segment));
        await Backups.PruneAsync(chain, "c", s_forced);
        Assert.That(chain.Objects, Is.Empty);

        BackupManifest unknown = await chain.BackUpAsync(2);
        chain.Flip($"{unknown.Folder}/manifest.json");
        await Assert.ThatAsync(() => Backups.PruneAsync(chain, "c", s_one), Throws.TypeOf<CorruptionException>());
        BackupManifest sound = await chain.BackUpAsync(3);
        Assert.That(await Backups.PruneAsync(chain, "c", s_one), Is.Zero);
        Assert.That(await Backups.PruneAsync(chain, "c", s_forced), Is.EqualTo(1));
        Assert.That(chain.Objects.Keys, Is.EquivalentTo(chain.NamesOf(sound)));
    }

    [Test]
    public async Task A_backup_that_the_key_does_not_open_does_not_count()
    {
        WrittenChain chain = new();
        foreach ((int hour, string key) in new[] { (0, "first"), (1, "mine"), (2, "other"), (3, "other") })
            await chain.BackUpAsync(hour, key: Key(key));
        string[] all = await chain.ListedAsync();
        await Assert.ThatAsync(
            () => Backups.PruneAsync(chain, "c", s_one with { Encryption = Key("wrong") }), Throws.TypeOf<ConfigurationException>());
        Assert.That(await Backups.PruneAsync(chain, "c", new BackupRetention { KeepCount = 2, Encryption = Key("mine") }), Is.Zero);
        Assert.That(await Backups.PruneAsync(chain, "c", s_one with { Encryption = Key("mine") }), Is.EqualTo(1));
        Assert.That(await chain.ListedAsync(), Is.EqualTo(all[1..]));
    }

    [Test]
    public async Task Each_cluster_is_read_back_to_its_newest_intact_backup_and_only_if_something_is_to_go()
    {
        WrittenChain chain = new();
        List<BackupManifest> all = [];
        for (int hour = 0; hour < 6; hour++)
            all.Add(await chain.BackUpAsync(hour, cluster: hour < 3 ? Theirs : Ours));
        chain.Flip(TableOf(all[2], 1));
        chain.Flip(TableOf(all[5], 1));
        ConcurrentQueue<string> read = new();
        chain.Memory.Reading = name =>
        {
            if (name.EndsWith(".sst", StringComparison.Ordinal))
                read.Enqueue(name.Split('/')[1]);
            return Task.CompletedTask;
        };
        await Backups.PruneAsync(chain, "c", new BackupRetention { KeepCount = 6 });
        Assert.That(read, Is.Empty);
        await Backups.PruneAsync(chain, "c", s_one);
        Assert.That(read.Distinct(), Is.EquivalentTo(new[] { all[1].Name, all[2].Name, all[4].Name, all[5].Name }));
        Assert.That(await chain.ListedAsync(), Is.EqualTo(new[] { all[1].Name, all[4].Name, all[5].Name }));

        chain.Flip(TableOf(all[1], 0));
        chain.Flip(TableOf(all[4], 0));
        await Assert.ThatAsync(() => Backups.PruneAsync(chain, "c", s_one), Throws.TypeOf<CorruptionException>());
        Assert.That(await chain.ListedAsync(), Has.Length.EqualTo(6), "all that were unlisted are back");
    }
}
