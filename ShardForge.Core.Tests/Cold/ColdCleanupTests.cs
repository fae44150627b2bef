using ShardForge.Backup;
using ShardForge.Backup.Stores;
using ShardForge.Node.Cold;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Disks;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Cold;

/// <summary>What a node removes from its cold storage, and when it believes that an object is gone.</summary>
public sealed class ColdCleanupTests
{
    [Test]
    public async Task A_refused_first_start_deletes_the_object_with_which_it_has_tried_the_store([Values("list", "read")] string step)
    {
        FlakyStore store = new() { Step = each => _ = each == step ? throw new IOException("Not allowed.") : 0 };
        await Assert.ThatAsync(() => NodeParts.OpenAsync(new(), NodeParts.Config with { ColdStorage = new() { Store = store } }),
            Throws.InstanceOf<ConfigurationException>());
        Assert.That(await store.NamesAsync(), Is.Empty);
    }

    [Test]
    public async Task A_node_that_has_brought_all_data_back_keeps_its_ledger_until_its_last_marker_is_deleted()
    {
        FaultyFileSystem files = new();
        FlakyStore store = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(
            files, NodeParts.Config with { ColdStorage = new() { Store = new FlakyStore(), BringBack = true } });
        await NewSweep().RenewMarkerAsync(default);

        store.Step = static step => _ = step == "delete" ? throw new IOException("The connection is lost.") : 0;
        await Assert.ThatAsync(() => NewSweep().RunAsync(isPurge: false), Throws.Exception);
        Assert.That(new ColdLedger(files, "/data").Exists);

        store.Step = null;
        Assert.That(await NewSweep().RunAsync(isPurge: false));
        Assert.That((new ColdLedger(files, "/data").Exists, (await store.NamesAsync()).Length), Is.EqualTo((false, 0)));

        ColdSweep NewSweep() => new(node.Core(), node.OpenReplicas(), store, new(new ColdStore(store), default), "p/");
    }

    [Category("Slow")]
    [Test]
    public async Task A_purge_of_the_store_waits_while_deletions_are_forbidden_and_ends_when_the_unnamed_objects_are_gone()
    {
        FlakyStore store = new();
        await using ShardForgeCluster db = await OpenAsync(ConfigOf("/data", store), Quick with { FileSystem = new FaultyFileSystem() });
        await db.FillAsync(500);
        await db.CoolAsync();
        string named = db.NamedObjects()[0], prefix = named[..(named.LastIndexOf('/') + 1)];
        await store.PutAsync($"{prefix}owner-other", new MemoryStream([1]));
        await store.PutAsync($"{prefix}abc.sst", new MemoryStream([1]));

        using CancellationTokenSource cancel = new();
        Task forbidden = db.Node.Cold!.PurgeAsync(cancel.Token);
        await db.UntilProblemAsync(HealthProblemKinds.ColdStorage);
        await db.SettleAsync();
        await cancel.CancelAsync();
        await Assert.ThatAsync(() => forbidden, Throws.InstanceOf<OperationCanceledException>());
        Assert.That(await store.NamesAsync("/abc.sst"), Is.Not.Empty);

        await store.DeleteAsync($"{prefix}owner-other");
        await db.Node.Cold.PurgeAsync(default).WaitAsync(HealthWaits.Patience);
        Assert.That(await store.NamesAsync("/abc.sst"), Is.Empty);
        await db.CheckAsync(500);
    }

    [Category("Slow")]
    [Test]
    public async Task An_object_that_is_only_missing_from_the_listing_has_no_replica_rebuilt_until_it_is_really_lost()
    {
        StaleListing listing = new(new FlakyStore());
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(HealthWaits.Mortal with
        {
            Durable = true,
            ShardCount = 1,
            Configure = (node, config) => config with
            {
                ColdStorage = node == 2 ? new() { Store = listing, After = TimeSpan.Zero } : null,
                ScrubBytesPerSecond = null,
                StorageEngine = StorageEngines.Lsm(new LsmOptions { TableBytes = 100_000 }),
            },
        });
        ShardForgeCluster db = cluster[2];
        await TestData.UntilServedAsync(() => db.FillAsync(500));
        long applied = Enumerable.Range(0, 3).Max(node => cluster[node].Replica(1).AppliedIndex.Value);
        await TestData.UntilAsync(() => db.Replica(1).AppliedIndex.Value >= applied, HealthWaits.Patience, "it has the keys");
        await db.CoolAsync();

        string hidden = listing.Hidden = db.NamedObjects()[0];
        await db.Node.Cold!.PurgeAsync(default).WaitAsync(HealthWaits.Patience);
        Assert.That(db.Node.Cold.FindProblems().Select(static problem => problem.ToString()), Has.Some.Contains(hidden));
        Assert.That((db.Replica(1).Handle.Damage is null, db.Node.Repair.Mover.RebuiltCount), Is.EqualTo((true, 0L)));

        await listing.DeleteAsync(hidden, default);
        await TestData.UntilAsync(() => db.Node.Repair.Mover.RebuiltCount > 0, HealthWaits.Patience, "the replica is rebuilt");
    }

    private sealed class StaleListing(IObjectStore inner) : IObjectStore
    {
        private volatile string? _hidden;

        public string? Hidden { get => _hidden; set => _hidden = value; }

        public Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default) =>
            inner.PutAsync(name, content, onlyIfAbsent, cancellationToken);

        public Task<Stream> OpenReadAsync(
            string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default) =>
            inner.OpenReadAsync(name, offset, length, cancellationToken);

        public IAsyncEnumerable<StoredObject> ListAsync(string prefix = "", CancellationToken cancellationToken = default) =>
            inner.ListAsync(prefix, cancellationToken).Where(found => found.Name != Hidden);

        public Task DeleteAsync(string name, CancellationToken cancellationToken = default) => inner.DeleteAsync(name, cancellationToken);
    }
}
