using System.Text;
using ShardForge.Backup;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Restore;
using ShardForge.Testing;

namespace ShardForge.Tests.Backup;

/// <summary>Tests which backups and archive segments may be combined in a chain.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class ChainTests
{
    private static readonly string s_cluster = new('a', 32), s_other = new('b', 32);

    [Category("Slow")]
    [Test]
    public async Task An_incremental_backup_needs_a_base_with_the_same_range_and_key()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await db.PutAsync("a/1", "1");
        await db.PutAsync("b/1", "1");
        BackupOptions all = new() { Chain = "c" }, some = all with { Range = KeyRange.Prefix("a/") };
        Assert.That((await db.BackupAsync(store, some)).IsFull);
        Assert.That((await db.BackupAsync(store, all)).IsFull, "b/1 is not in the one before");
        Assert.That((await db.BackupAsync(store, all)).IsFull, Is.False);
        BackupEncryption first = BackupEncryption.FromPassphrase("first"), second = BackupEncryption.FromPassphrase("second");
        Assert.That((await db.BackupAsync(store, all with { Encryption = first, Full = true })).IsFull);
        Assert.That((await db.BackupAsync(store, all with { Encryption = first })).IsFull, Is.False);
        await Assert.ThrowsAsync<ConfigurationException>(() => db.BackupAsync(store, all with { Encryption = second }));
        Assert.That((await db.BackupAsync(store, all with { Encryption = second, Full = true })).IsFull);
        await db.PutAsync("a/2", "2");
        Assert.That((await db.BackupAsync(store, all with { Encryption = second })).IsFull, Is.False);

        await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await target.RestoreAsync(store, new RestoreOptions { Chain = "c", Encryption = second });
        Assert.That(await target.ScanStringsAsync().CountAsync(), Is.EqualTo(3));
    }

    [Test]
    public async Task Chains_with_the_same_name_in_two_stores_are_independent()
    {
        MemoryStore[] stores = [new(), new()];
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        for (int i = 0; i < 6; i++)
        {
            await db.PutAsync("k", $"{i}");
            Assert.That((await db.BackupAsync(stores[i % 2], new BackupOptions { Chain = "c" })).IsFull, Is.EqualTo(i < 2), $"{i}");
        }
    }

    [Category("Slow")]
    [Test]
    public async Task A_corrupt_backup_does_not_affect_the_others()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        List<BackupInfo> made = [];
        for (int i = 0; i < 3; i++)
        {
            await db.PutAsync("k", $"{i}");
            made.Add(await db.BackupAsync(store, new BackupOptions { Chain = "c", Full = true }));
        }

        store.Objects[$"c/{made[0].Name}/manifest.json"][100] ^= 1;
        store.Objects.TryRemove($"c/{made[2].Name}/manifest.json", out _);
        await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        CorruptionException damage = (await Assert.ThrowsAsync<CorruptionException>(
            () => target.RestoreAsync(store, new RestoreOptions { Chain = "c" }), "the newest is lost"))!;
        Assert.That(damage.Message, Does.Contain(made[2].Name));
        await target.RestoreAsync(store, new RestoreOptions { Chain = "c", AtTimestamp = made[1].Timestamp });
        Assert.That(await target.GetStringAsync("k"), Is.EqualTo("1"));
        Assert.That(await Backups.PruneAsync(store, "c", new BackupRetention { KeepCount = 1 }), Is.Zero);
        Assert.That((await db.BackupAsync(store, new BackupOptions { Chain = "c", Full = true })).IsFull);
        await using BackupArchive archive = await db.StartArchiveAsync(store, new ArchiveOptions { Chain = "c" });
        await db.PutAsync("k", "3");
        await archive.DisposeAsync();
        Assert.That(archive.Problem, Is.Null);
    }

    [Test]
    public async Task A_store_write_that_succeeded_but_reported_failure_counts_as_done()
    {
        MemoryStore store = new();
        store.Written = name =>
        {
            if (name.EndsWith(".json", StringComparison.Ordinal))
                throw new IOException("The answer got lost, and the name is taken.");
        };
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await db.PutAsync("k", "1");
        BackupInfo made = await db.BackupAsync(store, new BackupOptions { Chain = "c" });
        Assert.That(await Backups.ListAsync(store).ToListAsync(), Is.EqualTo(new[] { made }));
        Assert.That((await Backups.VerifyAsync(store, "c")).Problems, Is.Empty);
    }

    [Test]
    public void Point_in_time_recovery_ignores_the_changes_of_another_cluster()
    {
        BackupManifest full = Backup("f", 100);
        ArchiveSpan[] spans = [Span(90, 120, s_cluster), Span(110, 130, s_other), Span(120, 125, s_cluster)];
        Assert.That(RestorePlan.Find("c", [full], spans, target: null).Target, Is.EqualTo(new Timestamp(125)));
        Assert.Throws<HistoryGoneException>(
            () => RestorePlan.Find("c", [full], spans, new RestoreTarget(new Timestamp(130), new Timestamp(130))));
    }

    [Test]
    public void An_incremental_backup_belongs_to_its_base_and_not_to_the_preceding_full_backup()
    {
        // i1 began and ended while f2 was being made, so its base is f1.
        BackupManifest f1 = Backup("1", 100), f2 = Backup("2", 200), i1 = Backup("3", 300, f1), i2 = Backup("4", 400, f2);
        BackupManifest lost = Backup("5", 500, Backup("0", 50));
        BackupManifest[] all = [f1, f2, i1, i2, lost];
        Assert.That(ReadableChain.GroupsOf(all), Is.EqualTo(new[] { new[] { f1, i1 }, [f2, i2] }));
        Assert.That(new ReadableChain(all, []).Newest, Is.SameAs(i2));
        Assert.That(new ReadableChain([f1, f2, i1], []).Newest, Is.SameAs(f2), "f1 may go, and i1 with it");
        Pruning pruning = new(new BackupCatalog(new MemoryStore()), "c", new BackupRetention { KeepCount = 1 }, TimeProvider.System);
        Assert.That(pruning.Choose(all), Is.EqualTo(new[] { f1, i1 }));
    }

    [Test]
    public async Task A_volume_without_hard_links_stores_objects_atomically_and_creates_each_name_once()
    {
        bool failsRename = false;
        FaultyFileSystem files = new()
        {
            BeforeOperation = operation =>
            {
                if (operation.Kind == FileOperationKind.Link || (failsRename && operation.Kind == FileOperationKind.Rename))
                    throw new IOException("This volume cannot do that.");
            },
        };
        FolderObjectStore store = new("/backup", files);
        int done = 0, refused = 0;
        await Task.WhenAll(Enumerable.Range(0, 8).Select(async i =>
        {
            try
            {
                await store.PutAsync("c/manifest.json", new MemoryStream(Encoding.UTF8.GetBytes($"{i}")), onlyIfAbsent: true);
                Interlocked.Increment(ref done);
            }
            catch (IOException)
            {
                Interlocked.Increment(ref refused);
            }
        }));
        Assert.That((done, refused), Is.EqualTo((1, 7)));
        failsRename = true;
        await Assert.ThrowsAsync<IOException>(
            () => store.PutAsync("c/other.json", new MemoryStream(new byte[10]), onlyIfAbsent: true));
        Assert.That(await store.ListAsync().Select(static it => it.Name).ToListAsync(), Is.EqualTo(new[] { "c/manifest.json" }));
    }

    private static BackupManifest Backup(string name, ulong at, BackupManifest? follows = null) => new()
    {
        Chain = "c",
        Name = name,
        Cluster = s_cluster,
        Timestamp = at,
        After = follows?.Timestamp,
        Follows = follows?.Name,
        Keys = 1,
        Bytes = 1,
        Objects = [],
        Details = [],
    };

    private static ArchiveSpan Span(ulong after, ulong upTo, string cluster) =>
        ArchiveSpan.Parse(ArchiveSpan.NameOf(
            new ArchiveSegment { Cluster = cluster, After = after, UpTo = upTo, Objects = [] }, Guid.NewGuid()))!;
}
