using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using ShardForge.Backup;
using ShardForge.Hosting;
using ShardForge.Node.Membership;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Deployment;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

/// <summary>Copies that stop together keep their database until the last has finished its work (R300).</summary>
[Category("Slow")]
public sealed class CommonStopTests
{
    private const string Stays = "1082:";

    [Test]
    public async Task R300_The_last_write_of_the_slowest_copy_succeeds_and_is_archived([Values(3, 4)] int slowest)
    {
        await using ServiceCopies copies = new();
        using TempFolder store = new();
        TestHost[] hosts = await StartAsync(copies, count: slowest, store);
        ShardForgeCluster[] nodes = Array.ConvertAll(hosts, static host => host.Get<ShardForgeCluster>());
        ShardForgeCluster first = nodes[0];
        await first.Settings.SetAsync(ClusterSetting.BackupArchive, true);
        await first.Settings.SetAsync(ClusterSetting.BackupStore, "main");
        await SqlCalls.UntilAsync(
            async () => await first.Admin.GetBackupsAsync() is { Restorable: [{ } range] } && range.Until > range.From, "the archive");

        Task stopped = Task.WhenAll(hosts.Select(static host => Task.Run(() => host.DisposeAsync().AsTask())));
        await TestHost.UntilAsync(
            () => nodes[..3].All(node =>
                nodes.Count(peer => node.Node.CommonStop.PhaseOf(peer.NodeId) == StopPhase.Draining) == slowest - 1),
            "all copies are stopping");
        Array.ForEach(hosts[..^1], static host => host.Get<LastJob>().MayEnd.SetResult());
        await TestHost.UntilAsync(() => copies.Log.With(Stays).Count == slowest - 1, "the other copies stay");
        hosts[^1].Get<LastJob>().MayEnd.SetResult();
        await stopped;

        await using ShardForgeCluster restored = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await restored.RestoreAsync(new FolderObjectStore(store), new RestoreOptions { Chain = "scheduled" });
        Assert.That(await restored.ScanAsync(KeyRange.All).CountAsync(), Is.EqualTo(slowest));
    }

    [Test]
    public async Task R300_A_copy_that_stops_alone_waits_for_nobody()
    {
        await using ServiceCopies copies = new();
        using TempFolder store = new();
        TestHost[] hosts = await StartAsync(copies, count: 3, store);
        Array.ForEach(hosts, static host => host.Get<LastJob>().MayEnd.SetResult());

        await hosts[2].DisposeAsync();

        Assert.That(copies.Log.With(Stays), Is.Empty);
        await Task.WhenAll(hosts[..2].Select(static host => host.DisposeAsync().AsTask()));
    }

    /// <summary>Starts three storage nodes, and a client node if a fourth copy is asked for.</summary>
    private static Task<TestHost[]> StartAsync(ServiceCopies copies, int count, string store) =>
        Task.WhenAll(Enumerable.Range(1, count).Select(copy => Task.Run(() => TestHost.StartAsync(services =>
        {
            services.AddShardForge(copies.Listing(1, 2, 3)(copy) with
            {
                StopTimeout = SqlCalls.Limit,
                BackupStores = new Dictionary<string, BackupStoreOptions> { ["main"] = new() { Folder = store } },
            });
            services.AddSingleton<LastJob>().AddHostedService(static provider => provider.GetRequiredService<LastJob>());
        }))));

    /// <summary>Writes a key when it is stopped, as a scheduler or an Orleans silo does.</summary>
    private sealed class LastJob(ShardForgeCluster db) : IHostedService
    {
        public TaskCompletionSource MayEnd { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public async Task StopAsync(CancellationToken cancellationToken)
        {
            await MayEnd.Task;
            await TestData.UntilServedAsync(() => db.PutAsync(db.NodeId, "done", CancellationToken.None).AsTask());
        }
    }
}
