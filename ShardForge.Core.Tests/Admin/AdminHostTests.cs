using ShardForge.Admin;
using ShardForge.Node;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Admin;

/// <summary>What a node does itself for its administrators.</summary>
public sealed class AdminHostTests
{
    private FaultyFileSystem _files = null!;
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync() => _node = await ShardForgeCluster.OpenAsync(
        new ShardForgeConfig { DataDirectory = "/data", ShardCount = 2, OperationTimeout = TimeSpan.FromMinutes(2) },
        new NodeEnvironment { FileSystem = _files = new(), LogSegmentBytes = 1024 * 1024, DiskReserveBytes = 4096 },
        CancellationToken.None);

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Test]
    public async Task Imported_entries_keep_their_expiry_and_expired_ones_are_left_out()
    {
        AdminHost host = new(_node.Node);
        using MetricRecorder metrics = host.Metrics;
        DateTimeOffset now = _node.Node.Config.TimeProvider.GetUtcNow();
        ScanEntry[] entries =
        [
            new(Bytes("expired"), [1]) { ExpiresAt = now.AddDays(-1) }, new(Bytes("lasting"), [2]),
            new(Bytes("mortal"), [3]) { ExpiresAt = now.AddDays(10) },
        ];
        Assert.That(await host.FillAsync(entries, CancellationToken.None), Is.EqualTo(2));
        List<ScanEntry> stored = await _node.Admin.ScanAsync(KeyRange.All).ToListAsync();
        Assert.That(stored.Select(static entry => Text(entry.Key)), Is.EqualTo(new[] { "lasting", "mortal" }));
        Assert.That(stored[0].ExpiresAt, Is.Null);
        Assert.That(stored[1].ExpiresAt, Is.InRange(now.AddDays(9), now.AddDays(11)));
    }

    [Test]
    public async Task A_leader_preference_for_a_replica_that_the_shard_no_longer_has_is_refused()
    {
        AdminHost host = new(_node.Node);
        using MetricRecorder metrics = host.Metrics;
        await Assert.ThatAsync(() => host.PreferLeaderAsync(new(1), new(900), CancellationToken.None),
            Throws.InvalidOperationException.With.Message.Contains("Nothing was changed"));
    }

    [Test]
    public async Task A_verification_counts_every_replica_and_leaves_no_checkpoint_behind()
    {
        await _node.PutAsync("k", "v");
        DataVerification found = await _node.Admin.VerifyAsync();
        Assert.That((found.IsIntact, found.Replicas, found.Skipped.Count), Is.EqualTo((true, 2, 0)));
        Assert.That(_files.ListDirectories("/data/tmp"), Has.None.Contains("verify-"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_shard_splits_in_the_middle_or_at_either_end_but_not_if_it_has_one_slot()
    {
        await _node.SplitShardAsync(1, firstSlot: 5);
        int upper = await _node.SplitShardAsync(1);
        Assert.That((SlotsOf(1), SlotsOf(upper)), Is.EqualTo(("0-2", "3-4")));
        await Assert.ThatAsync(() => _node.SplitShardAsync(upper, firstSlot: 3), Throws.TypeOf<ArgumentOutOfRangeException>());
        await Assert.ThatAsync(() => _node.SplitShardAsync(upper, firstSlot: 5), Throws.TypeOf<ArgumentOutOfRangeException>());
        Assert.That(SlotsOf(await _node.SplitShardAsync(upper, firstSlot: 4)), Is.EqualTo("4-4"));
        await Assert.ThatAsync(() => _node.SplitShardAsync(upper), Throws.InvalidOperationException.With.Message.Contains("one slot"));

        string SlotsOf(int shard)
        {
            SlotRange slots = _node.Node.ClusterState.FindShard(new(shard))!.Slots;
            return $"{slots.First}-{slots.Last}";
        }
    }
}
