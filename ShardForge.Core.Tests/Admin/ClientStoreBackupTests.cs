using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Tests.Backup;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Admin;

/// <summary>Tests backups into a store that only the admin client can reach, and the node cannot.</summary>
[Parallelizable(ParallelScope.All)]
internal sealed class ClientStoreBackupTests
{
    [Category("Slow")]
    [Test]
    public async Task A_backup_to_a_store_of_the_admin_client_can_be_restored()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data, ShardCount = 2 });
        byte[] large = new byte[LentStore.PartBytes / 2];
        Random.Shared.NextBytes(large);
        for (int i = 0; i < 5; i++)
            await db.PutAsync(Bytes($"{i}"), large);
        await using AdminConnection admin = (await AdminConnection.TryOpenAsync(data))!;
        MemoryStore store = new();
        BackupInfo made = await admin.BackupAsync(store, new BackupOptions { Chain = "nightly" });
        Assert.That(made.Keys, Is.EqualTo(5));
        Assert.That((await Backups.VerifyAsync(store, "nightly", BackupCheck.Restore)).IsSound);

        await db.DeleteRangeAsync(KeyRange.All);
        Assert.That((await admin.RestoreAsync(store, new RestoreOptions { Chain = "nightly" })).Keys, Is.EqualTo(5));
        Assert.That(await db.GetAsync(Bytes("4")), Is.EqualTo(large));
        await Assert.ThrowsAsync<InvalidOperationException>(
            () => admin.RestoreAsync(store, new RestoreOptions { Chain = "nightly" }), "it is not empty");
    }

    [Category("Slow")]
    [Test]
    public async Task Store_errors_are_reported_to_the_client_and_the_node_continues()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data });
        await db.PutAsync(Bytes("a"), Bytes("1"));
        await using AdminConnection admin = (await AdminConnection.TryOpenAsync(data))!;
        ShardForgeException refused = (await Assert.CatchAsync<ShardForgeException>(
            () => admin.BackupAsync(new FullStore(), new BackupOptions { Chain = "nightly" })))!;
        Assert.That(refused.Message, Does.Contain("The bucket is full."));
        Assert.That((await admin.BackupAsync(new MemoryStore(), new BackupOptions { Chain = "nightly", Full = true })).Keys, Is.EqualTo(1));
    }

    private sealed class FullStore : IObjectStore
    {
        public Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default) =>
            throw new IOException("The bucket is full.");

        public Task<Stream> OpenReadAsync(
            string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default) =>
            throw new FileNotFoundException("There is nothing.");

        public IAsyncEnumerable<StoredObject> ListAsync(string prefix = "", CancellationToken cancellationToken = default) =>
            AsyncEnumerable.Empty<StoredObject>();

        public Task DeleteAsync(string name, CancellationToken cancellationToken = default) => Task.CompletedTask;
    }
}
