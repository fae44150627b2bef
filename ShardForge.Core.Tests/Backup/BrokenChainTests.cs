using System.Formats.Tar;
using System.IO.Compression;
using ShardForge.Backup;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Backup;

/// <summary>Tests backup, verification, restore and pruning of chains that have lost a file, or belong to another cluster or key.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class BrokenChainTests
{
    private static readonly BackupOptions s_next = new() { Chain = "c" }, s_full = s_next with { Full = true };
    private static readonly BackupRetention s_one = new() { KeepCount = 1 };

    // Shared, so that each key is derived from its passphrase only once.
    private static readonly BackupEncryption s_right = BackupEncryption.FromPassphrase("right");
    private static readonly BackupEncryption s_wrong = BackupEncryption.FromPassphrase("rihgt");

    public enum Harm
    {
        LostTable,
        ShortTable,
        FlippedBit,
        LostManifest,
        LostWithMarker,
    }

    [Test]
    public async Task A_backup_after_a_broken_one_is_full_and_restores([Values] Harm harm, [Values(0, 1)] int broken)
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        List<BackupInfo> made = [await PutAndBackUpAsync(db, store, "0"), await PutAndBackUpAsync(db, store, "1")];
        await PutAndBackUpAsync(db, store, "2");
        string file = Break(store, made[broken].Name, harm);
        Assert.That((await Backups.VerifyAsync(store, "c")).Problems, Has.Some.Contains(file));
        await Assert.ThatAsync(() => RestoreAsync(store), Throws.TypeOf<CorruptionException>().With.Message.Contains(file));
        Assert.That((await PutAndBackUpAsync(db, store, "3")).IsFull);
        Assert.That(await RestoreAsync(store), Is.EqualTo("3"));
    }

    [Test]
    public async Task Pruning_keeps_the_last_restorable_backup([Values] Harm harm, [Values] bool byAge)
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        await PutAndBackUpAsync(db, store, "0");
        BackupInfo sound = await PutAndBackUpAsync(db, store, "1", s_full);
        Break(store, (await PutAndBackUpAsync(db, store, "2", s_full)).Name, harm);
        Assert.That(await Backups.PruneAsync(store, "c", byAge ? new BackupRetention { KeepFor = TimeSpan.Zero } : s_one), Is.EqualTo(1));
        Assert.That(await RestoreAsync(store, at: sound.Timestamp), Is.EqualTo("1"));
    }

    [Test]
    public async Task A_pruned_backup_is_listed_again_when_no_other_is_restorable()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        BackupInfo old = await PutAndBackUpAsync(db, store, "0"), kept = await PutAndBackUpAsync(db, store, "1", s_full);
        Assert.That(await Backups.PruneAsync(store, "c", s_one), Is.EqualTo(1));
        string file = Break(store, kept.Name, Harm.LostTable);
        Assert.That((await Backups.ListAsync(store).SingleAsync()).Problem, Does.Contain(file));
        await Assert.ThatAsync(() => ArchiveAsync(db, store, "2"), Throws.TypeOf<CorruptionException>().With.Message.Contains(file));
        await Assert.ThatAsync(
            () => Backups.PruneAsync(store, "c", s_one), Throws.TypeOf<CorruptionException>().With.Message.Contains(file));
        Assert.That(await RestoreAsync(store, at: old.Timestamp), Is.EqualTo("0"));
    }

    [Test]
    public async Task An_incremental_backup_whose_base_is_pruned_meanwhile_becomes_full()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        BackupInfo first = await PutAndBackUpAsync(db, store, "0");
        store.Written = _ => store.Objects[$"c/pruned/{first.Name}"] = [];
        Assert.That((await PutAndBackUpAsync(db, store, "1")).IsFull);
        Assert.That(await RestoreAsync(store), Is.EqualTo("1"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_lost_segment_is_reported_and_no_restore_silently_stops_before_it([Values(0, 1, 2)] int lost)
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        await PutAndBackUpAsync(db, store, "0");
        for (int i = 1; i <= 3; i++)
            await ArchiveAsync(db, store, $"{i}");
        string segment = store.Objects.Keys.Where(IsSegment).Order(StringComparer.Ordinal).ElementAt(lost);
        store.Objects.TryRemove(segment, out _);
        Assert.That((await Backups.VerifyAsync(store, "c", BackupCheck.Files)).Problems, Has.One.Contains(segment));
        await Assert.ThatAsync(() => RestoreAsync(store), Throws.TypeOf<CorruptionException>().With.Message.Contains(segment));

        // The cluster still has the history, so the archive sends it again.
        await ArchiveAsync(db, store, "4");
        Assert.That((await Backups.VerifyAsync(store, "c", BackupCheck.Restore)).Problems, Is.Empty);
        Assert.That(await RestoreAsync(store), Is.EqualTo("4"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_restore_uses_the_archive_to_bypass_a_broken_backup()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        await PutAndBackUpAsync(db, store, "0");
        await ArchiveAsync(db, store, "1");
        Break(store, (await PutAndBackUpAsync(db, store, "2", s_full)).Name, Harm.LostTable);
        await ArchiveAsync(db, store, "3");
        Assert.That(await RestoreAsync(store), Is.EqualTo("3"));
    }

    [Category("Slow")]
    [Test]
    public async Task An_archive_without_a_backup_reports_that_nothing_is_restorable()
    {
        await using ShardForgeCluster db = await OpenAsync();
        BackupArchive archive = await ArchiveAsync(db, new MemoryStore(), "1");
        Assert.That(archive.RestorableUntil.IsZero);
        Assert.That(archive.Problem, Does.Contain("no backup"));
    }

    [Category("Slow")]
    [Test]
    public async Task An_encrypted_chain_accepts_nothing_without_its_key()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        await PutAndBackUpAsync(db, store, "0", s_next with { Encryption = s_right });
        store.Puts.Clear();
        Func<Task>[] refused =
        [
            () => db.BackupAsync(store, s_next), () => db.BackupAsync(store, s_full),
            () => db.BackupAsync(store, s_next with { Encryption = s_wrong }),
            () => ArchiveAsync(db, store, "1"), () => ArchiveAsync(db, store, "1", s_wrong),
            () => Backups.VerifyAsync(store, "c", BackupCheck.Files, s_wrong),
            () => Backups.PruneAsync(store, "c", s_one with { Encryption = s_wrong }),
        ];
        foreach (Func<Task> call in refused)
            await Assert.ThatAsync(() => call(), Throws.TypeOf<ConfigurationException>().With.Property("Setting").EqualTo("Encryption"));
        Assert.That(store.Puts, Is.Empty);
        Assert.That((await PutAndBackUpAsync(db, store, "2", s_next with { Encryption = s_right })).IsFull, Is.False);
        await db.BackupAsync(store, s_full with { Encryption = s_wrong });
        Assert.That(await Backups.PruneAsync(store, "c", s_one with { Encryption = s_right }), Is.Zero, "the last one that it opens stays");
    }

    [Category("Slow")]
    [Test]
    public async Task A_running_archive_stops_when_the_chain_gets_a_key()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        await PutAndBackUpAsync(db, store, "0");
        await using BackupArchive plain = await db.StartArchiveAsync(store, new ArchiveOptions { Chain = "c" });
        await Assert.ThrowsAsync<ConfigurationException>(() => db.BackupAsync(store, s_next with { Encryption = s_right }));
        await PutAndBackUpAsync(db, store, "1", s_full with { Encryption = s_right });
        await db.PutAsync("k", "secret");
        await plain.DisposeAsync();
        Assert.That(plain.Problem, Does.Contain("is encrypted"));
        Assert.That(store.Objects.Values.Select(System.Text.Encoding.Latin1.GetString), Has.None.Contains("secret"));
        await ArchiveAsync(db, store, "2", s_right);
        Assert.That(await RestoreAsync(store, s_right), Is.EqualTo("2"));
    }

    [Test]
    public async Task Another_cluster_takes_a_chain_over_only_with_a_full_backup_and_the_old_data_stays()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync(), empty = await OpenAsync();
        BackupInfo real = await PutAndBackUpAsync(db, store, "0");
        await Assert.ThrowsAsync<ConfigurationException>(() => empty.BackupAsync(store, s_next));
        await Assert.ThrowsAsync<ConfigurationException>(() => empty.StartArchiveAsync(store, new ArchiveOptions { Chain = "c" }));
        await empty.BackupAsync(store, s_full);
        await Assert.ThrowsAsync<ConfigurationException>(() => db.BackupAsync(store, s_next));
        Assert.That(await Backups.PruneAsync(store, "c", s_one), Is.Zero);
        Assert.That((await Backups.VerifyAsync(store, "c")).Problems, Is.Empty);
        Assert.That((await empty.RestoreAsync(store, new RestoreOptions { Chain = "c" })).Warnings, Has.One.Contains("also has backups"));
        Assert.That(await RestoreAsync(store, at: real.Timestamp), Is.EqualTo("0"));
        Assert.That(await Backups.PruneAsync(store, "c", s_one with { Force = true }), Is.EqualTo(1));
    }

    [Test]
    public async Task Backups_of_two_clusters_copied_into_one_store_are_distinguished()
    {
        MemoryStore store = new(), other = new();
        await using ShardForgeCluster db = await OpenAsync(), stranger = await OpenAsync();
        BackupInfo real = await PutAndBackUpAsync(db, store, "0");
        await PutAndBackUpAsync(stranger, other, "foreign");
        foreach ((string name, byte[] bytes) in other.Objects)
            store.Objects[name] = bytes;
        Assert.That((await Backups.VerifyAsync(store, "c")).Problems, Has.One.Contains(real.Name));
        await Assert.ThrowsAsync<ConfigurationException>(() => RestoreAsync(store));
        await Assert.ThrowsAsync<ConfigurationException>(() => stranger.BackupAsync(store, s_next));
        Assert.That(await Backups.PruneAsync(store, "c", s_one), Is.Zero);
    }

    [Category("Slow")]
    [Test]
    public async Task A_backup_of_a_range_neither_replaces_a_wider_one_nor_restores_other_keys_from_the_archive()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        await db.PutAsync("a", "1");
        await db.BackupAsync(store, s_next);
        await Assert.ThrowsAsync<ConfigurationException>(() => db.BackupAsync(store, s_next with { Range = KeyRange.Prefix("a") }));
        await db.BackupAsync(store, s_full with { Range = KeyRange.Prefix("a") });
        await ArchiveAsync(db, store, "outside");
        Assert.That(await RestoreAsync(store), Is.Null);
    }

    [Test]
    public async Task Key_counts_equal_the_number_of_live_keys()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync(), target = await OpenAsync();
        for (int i = 0; i < 10; i++)
            await db.PutAsync($"k{i}", Convert.ToHexString(System.Security.Cryptography.RandomNumberGenerator.GetBytes(40_000)));
        int tables = 0;
        store.Writing = (name, bytes) => name.EndsWith(".sst", StringComparison.Ordinal) && ++tables == 4
            ? throw new IOException() : Task.FromResult(bytes);
        await Assert.ThrowsAsync<IOException>(() => db.BackupAsync(store, s_next with { TableBytesMax = 1 }));
        await db.PutAsync("k0", "changed");
        await db.DeleteAsync("k1");
        Assert.That((await db.BackupAsync(store, s_next)).Keys, Is.EqualTo(9), "a backup that was resumed");
        await db.DeleteAsync("k2");
        await db.PutAsync("k3", "changed");
        await db.BackupAsync(store, s_next);
        RestoreInfo restored = await target.RestoreAsync(store, new RestoreOptions { Chain = "c" });
        Assert.That((restored.Keys, restored.TotalKeys), Is.EqualTo((8L, 8L)));
    }

    // Written by version 0.2.0: the directory of a node, and the chains that the assertions describe.
    [Category("Slow")]
    [Test]
    public async Task Chains_of_the_last_release_can_be_verified_restored_and_continued()
    {
        using TempFolder folder = new();
        await using (GZipStream packed = new(
            File.OpenRead(Path.Combine(AppContext.BaseDirectory, "Backup", "released.tar.gz")), CompressionMode.Decompress))
            await TarFile.ExtractToDirectoryAsync(packed, folder, overwriteFiles: false);
        FolderObjectStore store = new(Path.Combine(folder, "store"));
        await File.WriteAllTextAsync(Path.Combine(folder, "store", "plain", "notes (copy).txt"), "somebody's own file");
        Assert.That((await Backups.VerifyAsync(store, "plain", BackupCheck.Restore)).Problems, Is.Empty);
        Assert.That((await Backups.VerifyAsync(store, "sealed", BackupCheck.Restore, s_right)).Problems, Is.Empty);
        Assert.That(await RestoreAsync(store, chain: "plain", key: "a"), Is.EqualTo("4"), "full, incremental and three segments");
        Assert.That(await RestoreAsync(store, s_right, chain: "sealed", key: "a"), Is.EqualTo("4"));
        Assert.That((await Backups.VerifyAsync(store, "forgotten")).Problems, Has.One.Contains("plain text in an encrypted chain"));
        Assert.That(await Backups.PruneAsync(store, "taken", s_one), Is.Zero, "an empty cluster made the newest backup");
        await Assert.ThrowsAsync<ConfigurationException>(() => RestoreAsync(store, chain: "taken"));

        string middle = Directory.GetFiles(Path.Combine(folder, "store", "plain", "archive")).Order(StringComparer.Ordinal).ElementAt(1);
        File.Delete(middle);
        Assert.That((await Backups.VerifyAsync(store, "plain")).Problems, Has.One.Contains("gap"));
        await Assert.ThrowsAsync<CorruptionException>(() => RestoreAsync(store, chain: "plain"));

        // The next backup is incremental while the node's hold of 15 days lasts, and full afterwards.
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { DataDirectory = Path.Combine(folder, "node"), ShardCount = 1 });
        BackupInfo next = await PutAndBackUpAsync(db, store, "new", s_next with { Chain = "plain" });
        if (next.Timestamp.Time - (await Backups.ListAsync(store, "plain").FirstAsync()).Timestamp.Time < TimeSpan.FromDays(14))
            Assert.That(next.IsFull, Is.False);
        Assert.That(await RestoreAsync(store, chain: "plain"), Is.EqualTo("new"));
    }

    private static bool IsSegment(string name) =>
        name.StartsWith("c/archive/", StringComparison.Ordinal) && name.EndsWith(".json", StringComparison.Ordinal);

    private static Task<ShardForgeCluster> OpenAsync() => ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });

    /// <returns>The file that an error has to name.</returns>
    private static string Break(MemoryStore store, string backup, Harm harm)
    {
        string file = harm is Harm.LostManifest or Harm.LostWithMarker ? $"c/{backup}/manifest.json"
            : store.Objects.Keys.Single(name => name.StartsWith($"c/{backup}/tables/", StringComparison.Ordinal));
        if (harm == Harm.ShortTable)
            store.Objects[file] = store.Objects[file][..^1];
        else if (harm == Harm.FlippedBit)
            store.Objects[file][3] ^= 1;
        else
            store.Objects.TryRemove(file, out _);
        if (harm == Harm.LostWithMarker)
            store.Objects.TryRemove($"c/known/{backup}", out _);
        return file;
    }

    private static async Task<BackupInfo> PutAndBackUpAsync(
        ShardForgeCluster db, IObjectStore store, string value, BackupOptions? options = null)
    {
        await db.PutAsync("k", value);
        return await db.BackupAsync(store, options ?? s_next);
    }

    /// <summary>Writes a value and sends it in a segment of its own.</summary>
    private static async Task<BackupArchive> ArchiveAsync(
        ShardForgeCluster db, IObjectStore store, string value, BackupEncryption? encryption = null)
    {
        await using BackupArchive archive = await db.StartArchiveAsync(store, new ArchiveOptions { Chain = "c", Encryption = encryption });
        await db.PutAsync("k", value);
        return archive;
    }

    private static async Task<string?> RestoreAsync(
        IObjectStore store, BackupEncryption? encryption = null, Timestamp? at = null, string chain = "c", string key = "k")
    {
        await using ShardForgeCluster target = await OpenAsync();
        await target.RestoreAsync(store, new RestoreOptions { Chain = chain, Encryption = encryption, AtTimestamp = at });
        return await target.GetStringAsync(key);
    }
}
