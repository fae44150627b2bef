using ShardForge.Backup;
using ShardForge.Testing;
using ShardForge.Tests.Backup;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Disks;

namespace ShardForge.Tests.Encryption;

/// <summary>An encrypted node writes no plain backup, archive or replica unless it is asked to by name.</summary>
public sealed class PlainCopyTests
{
    private static readonly BackupOptions s_plain = new() { Chain = "c", BytesPerSecond = 0 };
    private static readonly BackupEncryption s_key = BackupEncryption.FromKeyWrapper(new TestKey("backup"));
    private static readonly ShardForgeConfig s_config = NodeParts.Config with { Encryption = TestKey.Options("a") };

    [Test]
    public async Task A_backup_or_archive_without_a_key_is_refused()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await NodeParts.OpenAsync(new(), s_config);
        Func<Task>[] calls =
        [
            () => db.BackupAsync(store, s_plain), () => db.Admin.BackupAsync(store, s_plain),
            () => db.StartArchiveAsync(store, new() { Chain = "c" }), () => db.Admin.RunArchiveAsync(store, "s", new() { Chain = "c" }),
            () => db.BackupAsync(store, s_plain with { Unencrypted = true, Encryption = s_key }),
        ];
        foreach (Func<Task> call in calls)
            await Assert.ThatAsync(call, Throws.TypeOf<ConfigurationException>().With.Message.Contains("--unencrypted"));
        Assert.That(await store.ListAsync().CountAsync(), Is.Zero);
    }

    [Test]
    public async Task The_first_backup_with_a_key_after_plain_ones_is_full()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await NodeParts.OpenAsync(new(), s_config);
        await db.BackupAsync(store, s_plain with { Unencrypted = true });
        await db.BackupAsync(store, s_plain with { Encryption = s_key });
        await db.BackupAsync(store, s_plain with { Encryption = s_key });

        Assert.That((await Backups.ListAsync(store).ToListAsync()).Select(static backup => (backup.IsFull, backup.IsEncrypted)),
            Is.EqualTo([(true, false), (true, true), (false, true)]));
    }

    [Test]
    public async Task A_store_without_a_key_stops_the_start_unless_it_says_unencrypted()
    {
        BackupStoreOptions store = new() { Store = new MemoryStore() };
        await Assert.ThatAsync(() => OpenAsync(store), Throws.TypeOf<ConfigurationException>().With.Message.Contains("Unencrypted"));

        await using ShardForgeCluster db = await OpenAsync(store with { Unencrypted = true });
        await db.Admin.SetSettingAsync("backup.store", "nas");
        Assert.That((await db.Admin.BackupNowAsync()).IsDone);

        static Task<ShardForgeCluster> OpenAsync(BackupStoreOptions store) => NodeParts.OpenAsync(
            new(), s_config with { BackupStores = new Dictionary<string, BackupStoreOptions> { ["nas"] = store } });
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_without_a_key_joins_an_encrypted_cluster_only_if_the_cluster_allows_it([Values] bool beginsPlain)
    {
        bool hasKeys = !beginsPlain;
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(HealthWaits.Mortal with
        {
            Durable = true,
            ShardCount = 1,
            Configure = (node, config) => config with { Encryption = node < 3 && hasKeys ? TestKey.Options("a") : null },
        });
        hasKeys = true;
        for (int node = 0; beginsPlain && node < 3; node++)
        {
            await cluster.KillAsync(node);
            await cluster.RestartAsync(node);
        }

        await Task.WhenAll(Enumerable.Range(0, 3).Select(node => cluster[node].WaitUntilReadyAsync()));
        await Assert.ThatAsync(() => cluster.AddNodeAsync(), Throws.Exception.With.Message.Contains("node.allow-unencrypted"));
        Assert.That((await cluster[0].Admin.GetPurgeAsync()).Nodes, Has.Count.EqualTo(3));
        Assert.That(await cluster[0].Admin.GetSettingHistoryAsync(), Is.Empty);

        ShardForgeCluster client = cluster[await cluster.AddClientNodeAsync()];
        await Assert.ThatAsync(() => client.BackupAsync(new MemoryStore(), s_plain), Throws.TypeOf<ConfigurationException>());

        await cluster[0].Admin.SetSettingAsync("node.allow-unencrypted", "on");
        Assert.That((await cluster[await cluster.AddNodeAsync()].Admin.GetPurgeAsync()).Nodes, Has.Count.EqualTo(4));
    }

    [Category("Slow")]
    [Test]
    public Task A_founder_without_a_key_takes_no_replica_from_encrypted_ones() => Assert.ThatAsync(
        () => ShardForgeTestCluster.StartAsync(HealthWaits.Mortal with
        {
            Durable = true,
            ShardCount = 1,
            Configure = static (node, config) => config with { Encryption = node < 2 ? TestKey.Options("a") : null },
        }),
        Throws.TypeOf<ConfigurationException>().With.Message.Contains("has no key"));
}
