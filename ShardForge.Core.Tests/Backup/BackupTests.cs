using System.Text;
using ShardForge.Backup;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Backup;

/// <summary>Tests backup, restore and point-in-time recovery through the public API, including restores into other clusters.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class BackupTests
{
    /// <summary>The engine of the tests that name none. The tests of an add-on engine set it.</summary>
    internal IStorageEngineFactory Engine { get; init; } = StorageEngines.Lsm();

    private ShardForgeConfig Config => new() { Durable = false, StorageEngine = Engine };

    [Category("Slow")]
    [Test]
    public async Task A_backup_restores_into_a_cluster_with_different_shards_nodes_and_engine()
    {
        using TempFolder folder = new();
        FolderObjectStore store = new(folder);
        BackupInfo made;
        Dictionary<string, string> expected = [];
        await using (ShardForgeTestCluster source = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 5, StorageEngine = Engine }))
        {
            for (int i = 0; i < 2_000; i++)
                await PutAsync(source[i % 3], expected, $"k{i:D5}", new string((char)('a' + (i % 26)), i % 700));
            await PutAsync(source[0], expected, "", "the empty key");
            await source[1].DeleteAsync("k00007");
            expected.Remove("k00007");
            made = await source[2].BackupAsync(store, new BackupOptions { Chain = "nightly" });
            await source[0].PutAsync("later", "is not in it");
        }

        Assert.That((made.IsFull, made.Keys), Is.EqualTo((true, (long)expected.Count)));
        await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 3, StorageEngine = StorageEngines.InMemory() });
        RestoreInfo restored = await target.RestoreAsync(store, new RestoreOptions { Chain = "nightly" });
        Assert.That((restored.Timestamp, restored.Keys), Is.EqualTo((made.Timestamp, made.Keys)));
        Assert.That(await ReadAsync(target), Is.EqualTo(expected));
        Assert.That((await Backups.VerifyAsync(store, "nightly", BackupCheck.Restore)).Problems, Is.Empty);
    }

    [Category("Slow")]
    [Test]
    public async Task Incremental_backups_carry_deletes_and_expiry_and_equal_a_full_backup()
    {
        using TempFolder folder = new();
        FolderObjectStore store = new(folder);
        await using ShardForgeCluster source = await ShardForgeCluster.OpenAsync(Config);
        Random random = new(TestContext.CurrentContext.Random.Next());
        Dictionary<string, string> expected = [];
        for (int round = 0; round < 5; round++)
        {
            for (int i = 0; i < 300; i++)
            {
                string key = $"k{random.Next(400):D3}";
                if (random.Next(4) == 0)
                {
                    await source.DeleteAsync(key);
                    expected.Remove(key);
                }
                else
                {
                    await PutAsync(source, expected, key, $"{round}/{i}");
                }
            }

            await source.PutAsync($"soon{round}", "gone", new WriteOptions { TimeToLive = TimeSpan.FromMilliseconds(1) });
            await source.PutAsync("stays", "a while", new WriteOptions { TimeToLive = TimeSpan.FromHours(1) });
            BackupInfo made = await source.BackupAsync(store, new BackupOptions { Chain = "steps" });
            Assert.That(made.IsFull, Is.EqualTo(round == 0));
        }

        expected["stays"] = "a while";
        await source.BackupAsync(store, new BackupOptions { Chain = "whole", Full = true });
        foreach (string chain in new[] { "steps", "whole" })
        {
            await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(Config with { ShardCount = 2 });
            await target.RestoreAsync(store, new RestoreOptions { Chain = chain });
            Assert.That(await ReadAsync(target), Is.EqualTo(expected), chain);
            ScanEntry kept = await target.ScanEntriesAsync(KeyRange.Prefix("stays")).FirstAsync();
            Assert.That(
                kept.ExpiresAt, Is.GreaterThan(DateTimeOffset.UtcNow.AddMinutes(50)).And.LessThan(DateTimeOffset.UtcNow.AddMinutes(61)),
                chain);
        }
    }

    [Category("Slow")]
    [Test]
    public async Task An_encrypted_backup_reveals_its_time_but_not_its_content()
    {
        using TempFolder folder = new();
        FolderObjectStore store = new(folder);
        await using ShardForgeCluster source = await ShardForgeCluster.OpenAsync(Config);
        await source.PutAsync("secretkey", "secretvalue");
        BackupEncryption encryption = BackupEncryption.FromPassphrase("correct horse");
        BackupInfo made = await source.BackupAsync(store, new BackupOptions { Chain = "c", Encryption = encryption });
        Assert.That(await Backups.ListAsync(store).ToListAsync(), Is.EqualTo(new[] { made }));
        foreach (string path in Directory.GetFiles(folder, "*", SearchOption.AllDirectories))
            Assert.That(Encoding.Latin1.GetString(await File.ReadAllBytesAsync(path)), Does.Not.Contain("secret"), path);

        await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(Config);
        foreach (BackupEncryption? wrong in new[] { null, BackupEncryption.FromPassphrase("battery staple") })
        {
            ConfigurationException refused = (await Assert.ThrowsAsync<ConfigurationException>(
                () => target.RestoreAsync(store, new RestoreOptions { Chain = "c", Encryption = wrong })))!;
            Assert.That(refused.Setting, Is.EqualTo("Encryption"));
        }

        await target.RestoreAsync(store, new RestoreOptions { Chain = "c", Encryption = BackupEncryption.FromPassphrase("correct horse") });
        Assert.That(await target.GetStringAsync("secretkey"), Is.EqualTo("secretvalue"));
    }

    [Category("Slow")]
    [Test]
    public async Task Every_corrupt_byte_of_a_backup_is_detected()
    {
        using TempFolder folder = new();
        FolderObjectStore store = new(folder);
        await using ShardForgeCluster source = await ShardForgeCluster.OpenAsync(Config with { ShardCount = 1 });
        await source.PutAsync("k", "v");
        await source.BackupAsync(store, new BackupOptions { Chain = "c" });
        using TempFolder away = new();
        int flipped = 0;
        foreach (string path in Directory.GetFiles(folder, "*", SearchOption.AllDirectories))
        {
            byte[] bytes = await File.ReadAllBytesAsync(path);
            for (int at = 0; at < bytes.Length; at++, flipped++)
            {
                bytes[at] ^= (byte)(1 << (at % 8));
                await File.WriteAllBytesAsync(path, bytes);
                Assert.That((await Backups.VerifyAsync(store, "c")).IsSound, Is.False, $"{path} at {at}");
                bytes[at] ^= (byte)(1 << (at % 8));
            }

            await File.WriteAllBytesAsync(path, bytes);
            File.Move(path, Path.Combine(away, "away"));
            Assert.That(
                (await Backups.VerifyAsync(store, "c")).IsSound, path.Contains("known", StringComparison.Ordinal) ? Is.True : Is.False,
                $"{path} is away");
            File.Move(Path.Combine(away, "away"), path);
        }

        Assert.That(flipped, Is.GreaterThan(500));
        Assert.That((await Backups.VerifyAsync(store, "c")).Problems, Is.Empty);
    }

    [Category("Slow")]
    [Test]
    public async Task The_archive_allows_point_in_time_recovery_to_any_time_since_the_last_backup()
    {
        using TempFolder folder = new();
        FolderObjectStore store = new(folder);
        await using ShardForgeCluster source = await ShardForgeCluster.OpenAsync(Config);
        await source.PutAsync("n", "0");
        await source.BackupAsync(store, new BackupOptions { Chain = "c" });
        List<(Timestamp At, Dictionary<string, string> State)> moments = [];
        await using (BackupArchive archive = await source.StartArchiveAsync(store, new ArchiveOptions { Chain = "c" }))
        {
            for (int i = 1; i <= 20; i++)
            {
                await using ShardForgeTransaction transaction = await source.BeginTransactionAsync();
                await transaction.PutAsync("n", $"{i}");
                await transaction.PutAsync($"k{i % 3}", $"{i}");
                if (i % 4 == 0)
                    await transaction.DeleteAsync("k1");
                await transaction.CommitAsync();
                moments.Add((transaction.CommitTimestamp!.Value, await ReadAsync(source)));
            }
        }

        foreach ((Timestamp at, Dictionary<string, string> state) in moments.Where(static (_, i) => i % 6 == 1))
        {
            await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(Config with { ShardCount = 2 });
            await target.RestoreAsync(store, new RestoreOptions { Chain = "c", AtTimestamp = at });
            Assert.That(await ReadAsync(target), Is.EqualTo(state));
        }

        await using ShardForgeCluster last = await ShardForgeCluster.OpenAsync(Config);
        await last.RestoreAsync(store, new RestoreOptions { Chain = "c" });
        Assert.That(await ReadAsync(last), Is.EqualTo(moments[^1].State));
        HistoryGoneException gone = (await Assert.ThrowsAsync<HistoryGoneException>(
            () => source.RestoreAsync(store, new RestoreOptions { Chain = "c", At = DateTimeOffset.UtcNow.AddHours(-3) })))!;
        Assert.That(gone.Message, Does.Contain("Nearest"));
        Assert.That((await Backups.VerifyAsync(store, "c", BackupCheck.Restore)).Problems, Is.Empty);
    }

    [Test]
    public async Task A_restore_leaves_a_non_empty_range_unchanged()
    {
        using TempFolder folder = new();
        FolderObjectStore store = new(folder);
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(Config);
        await db.PutAsync("a/1", "1");
        await db.PutAsync("b/1", "1");
        await db.BackupAsync(store, new BackupOptions { Chain = "c" });
        await db.PutAsync("a/1", "2");
        await Assert.ThrowsAsync<InvalidOperationException>(() => db.RestoreAsync(store, new RestoreOptions { Chain = "c" }));
        Assert.That(await db.GetStringAsync("a/1"), Is.EqualTo("2"));
        await db.DeleteRangeAsync(KeyRange.Prefix("a/"));
        RestoreInfo restored = await db.RestoreAsync(store, new RestoreOptions { Chain = "c", Range = KeyRange.Prefix("a/") });
        Assert.That((restored.Keys, await db.GetStringAsync("a/1")), Is.EqualTo((1L, "1")));
    }

    [Test]
    public async Task Pruning_removes_old_backups_with_their_files_and_keeps_the_last_restorable_one()
    {
        using TempFolder folder = new();
        FolderObjectStore store = new(folder);
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(Config);
        for (int i = 0; i < 6; i++)
        {
            await db.PutAsync("k", $"{i}");
            await db.BackupAsync(store, new BackupOptions { Chain = "c", Full = i % 2 == 0 });
        }

        Assert.That(await Backups.PruneAsync(store, "c", new BackupRetention()), Is.Zero);
        Assert.That(await Backups.PruneAsync(store, "c", new BackupRetention { KeepCount = 2 }), Is.EqualTo(2));
        Assert.That(await Backups.PruneAsync(store, "c", new BackupRetention { KeepCount = 0 }), Is.EqualTo(2));
        Assert.That(await Backups.ListAsync(store, "c").CountAsync(), Is.EqualTo(2));
        Assert.That((await Backups.VerifyAsync(store, "c", BackupCheck.Restore)).Problems, Is.Empty);
        Assert.That(await Backups.PruneAsync(store, "c", new BackupRetention { KeepCount = 0, Force = true }), Is.EqualTo(2));
        Assert.That(Directory.GetFiles(folder, "*", SearchOption.AllDirectories), Is.Empty);
    }

    private static async Task PutAsync(ShardForgeCluster db, Dictionary<string, string> expected, string key, string value)
    {
        await db.PutAsync(key, value);
        expected[key] = value;
    }

    private static async Task<Dictionary<string, string>> ReadAsync(ShardForgeCluster db)
    {
        Dictionary<string, string> read = [];
        await foreach ((string key, string value) in db.ScanStringsAsync())
            read.Add(key, value);
        return read;
    }
}
