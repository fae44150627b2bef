using ShardForge.Backup;
using ShardForge.Backup.Catalog;
using static ShardForge.Tests.Backup.WrittenChain;

namespace ShardForge.Tests.Backup;

/// <summary>Tests the problems and warnings that verifying and listing a chain report.</summary>
public sealed class ChainVerificationTests
{
    [Test]
    public async Task Every_damaged_object_is_named_once_and_a_check_of_files_reads_no_table()
    {
        WrittenChain chain = new();
        BackupManifest full = await chain.BackUpAsync(0), increment = await chain.BackUpAsync(1, full);
        string[] first = await chain.ArchiveAsync(0, 2), second = await chain.ArchiveAsync(2, 3), third = await chain.ArchiveAsync(3, 4);
        string[] flipped = [TableOf(full, 1), TableOf(increment, 0), first[0], first[1], second[3], third[3]];
        string[] visible = [TableOf(full, 0), second[1], third[2], $"c/known/{full.Name}", $"c/known/{increment.Name}"];
        chain.Lose(visible[0]);
        chain.Objects[visible[1]] = [1];
        Array.ForEach([.. flipped, .. visible[2..]], chain.Flip);

        // The answers come late, so that a check which is not awaited would be missing from the result.
        chain.Requesting = static _ => Task.Delay(1);
        foreach (BackupCheck check in new[] { BackupCheck.Files, BackupCheck.Content })
        {
            string[] named = check == BackupCheck.Files ? visible : [.. visible, .. flipped];
            BackupVerification found = await Backups.VerifyAsync(chain, "c", check);
            Assert.That(found.IsSound, Is.False);
            Assert.That(found.Problems.Select(static problem => problem.Split(" of ", 2)[1].Split(':')[0]), Is.EquivalentTo(named));
        }
    }

    [Test]
    public async Task A_pause_of_the_archive_is_a_problem_until_a_backup_follows_and_a_loss_stays_one([Values] bool isLoss)
    {
        WrittenChain chain = new();
        await chain.BackUpAsync(0);
        await chain.ArchiveAsync(0, 4, isFirst: true);
        await chain.ArchiveAsync(1, 2);
        await chain.ArchiveAsync(4, 5);
        await chain.ArchiveAsync(7, 9, isFirst: !isLoss);
        chain.Requesting = static _ => Task.Delay(1);
        string gap = $"a gap from {Hour(5).Time:O} to {Hour(7).Time:O}";
        Assert.That((await Backups.VerifyAsync(chain, "c", BackupCheck.Files)).Problems.Single(),
            Does.Contain(gap).And.Contain(isLoss ? "is missing" : "Make a backup"));
        await chain.BackUpAsync(7);
        BackupVerification after = await Backups.VerifyAsync(chain, "c", BackupCheck.Files);
        Assert.That(isLoss ? after.Warnings : after.Problems, Is.Empty);
        Assert.That((isLoss ? after.Problems : after.Warnings).Single(), Does.Contain(gap));
    }

    [Test]
    public async Task Older_keys_are_warnings_and_later_plain_text_or_other_keys_are_problems()
    {
        WrittenChain chain = new();
        BackupManifest plain = await chain.BackUpAsync(0), old = await chain.BackUpAsync(1, key: Key("old"));
        await chain.BackUpAsync(2, key: Key("new"));
        BackupVerification found = await Backups.VerifyAsync(chain, "c", BackupCheck.Files, Key("new"));
        Assert.That(found.Problems, Is.Empty);
        Assert.That(found.Warnings,
            Is.EqualTo(new[] { $"{plain.Folder} is not encrypted.", $"{old.Folder} needs another passphrase or key." }));
        Assert.That((await Backups.VerifyAsync(chain, "c")).Warnings.Single(), Does.Contain("no passphrase or key was given"));
        await Assert.ThatAsync(
            () => Backups.VerifyAsync(chain, "c", BackupCheck.Files, Key("old")), Throws.TypeOf<ConfigurationException>());

        await chain.ArchiveAsync(0, 2, isFirst: true, key: Key("old"));
        string[] other = await chain.ArchiveAsync(2, 3, key: Key("other"));
        Assert.That((await Backups.VerifyAsync(chain, "c", BackupCheck.Files, Key("new"))).Problems.Single(), Does.Contain(other[2]));
        string[] open = await chain.ArchiveAsync(3, 4, isFirst: null);
        BackupManifest leaked = await chain.BackUpAsync(5);
        string[] foreign = await chain.ArchiveAsync(6, 7, Theirs);
        Assert.That((await Backups.VerifyAsync(chain, "c")).Problems.Select(static problem => problem.Split(' ')[0]),
            Is.EquivalentTo(new[] { leaked.Folder, open[2], foreign[2] }));
    }

    [Test]
    public async Task A_trial_restore_compares_the_count_and_the_content_with_the_manifests()
    {
        WrittenChain chain = new();
        BackupManifest full = await chain.DraftAsync(0) with { Keys = 3 };
        await chain.Catalog.AddAsync(full, default);
        Assert.That((await Backups.VerifyAsync(chain, "c", BackupCheck.Restore)).Problems,
            Is.EqualTo(new[] { $"{full.Folder}: 2 keys were restored of 3." }));
        BackupManifest increment = await chain.DraftAsync(1, full) with { Details = full.Details };
        await chain.Catalog.AddAsync(increment, default);
        Assert.That((await Backups.VerifyAsync(chain, "c", BackupCheck.Content)).Problems, Is.Empty);
        Assert.That((await Backups.VerifyAsync(chain, "c", BackupCheck.Restore)).Problems.Single(),
            Does.StartWith($"{increment.Folder}: the content"));
    }

    [Test]
    public async Task A_listing_throws_for_a_corrupt_manifest_after_all_chains_and_names_what_a_base_lacks()
    {
        WrittenChain chain = new();
        BackupManifest full = await chain.BackUpAsync(0);
        await chain.BackUpAsync(2, await chain.BackUpAsync(1, full));
        chain.Lose(TableOf(full, 1));
        chain.Objects[$"b/known/{full.Name}"] = chain.Objects["not a chain/x/y"] = chain.Objects["readme"] = [1];
        List<string?> problems = [];
        await Assert.ThatAsync(async () =>
        {
            await foreach (BackupInfo backup in Backups.ListAsync(chain))
                problems.Add(backup.Problem);
        }, Throws.TypeOf<CorruptionException>().With.Property("Path").EqualTo($"b/{full.Name}/manifest.json"));
        Assert.That(problems, Has.Count.EqualTo(3).And.All.Contains(TableOf(full, 1)));
        Assert.That((await Backups.VerifyAsync(chain, "none")).Problems.Single(), Does.Contain("has no backup"));
    }
}
