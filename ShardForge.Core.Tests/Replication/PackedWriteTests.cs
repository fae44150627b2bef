using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Transactions.Commits;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>A packed write latches only its first key. Its other keys must still be ordered correctly against scans and writes.</summary>
internal sealed class PackedWriteTests
{
    [Test]
    public async Task R58_A_scan_waits_for_a_packed_write_that_has_any_key_in_its_range()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        shard.Group.HoldsCommits = true;
        Task<ShardResponse> writing = RunAsync(shard, Packed());
        Task<ShardResponse> scanning = RunAsync(shard, Scan(await NowAsync(shard), KeyRange.Between(Bytes("b"), Bytes("c"))));

        shard.Group.HoldsCommits = false;
        shard.Group.Commit();

        Assert.That((await writing).Status, Is.EqualTo(ShardStatus.Ok));
        Assert.That(Page(await scanning), Is.EqualTo("b=p"));
    }

    [Test]
    public async Task R58_Packed_versions_are_ordered_between_earlier_and_later_writes()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        ShardResponse before = await RunAsync(shard, Put("b", "earlier"));
        ShardResponse packed = await RunAsync(shard, Packed());
        ShardResponse after = await RunAsync(shard, Put("c", "later"));

        Assert.That(packed.Timestamp, Is.GreaterThan(before.Timestamp).And.LessThan(after.Timestamp));
        Assert.That(Page(await RunAsync(shard, Scan(await NowAsync(shard)))), Is.EqualTo("a=p b=p c=later"));
    }

    [Test]
    public async Task R58_A_packed_write_for_an_earlier_epoch_is_refused_even_if_its_first_key_did_not_move()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        foreach (ShardReplica replica in shard.Replicas)
            replica.Reshape(new Epoch(1), SlotRange.All);

        Assert.That((await RunAsync(shard, Packed())).Status, Is.EqualTo(ShardStatus.WrongShard));
        Assert.That((await RunAsync(shard, Put("a", "plain"))).Status, Is.EqualTo(ShardStatus.Ok));
    }

    [Test]
    public async Task R58_After_a_split_a_packed_write_is_resent_as_a_batch_over_both_shards()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        ShardMap before = node.Node.Transactions.Router.Maps.Current!;
        string[] keys = ["a", "b", "c"];
        await node.SplitShardAsync(before.Shards[0].Shard.Value, keys.Max(key => (int)before.PartitionRule.SlotOf(Bytes(key)).Value));

        BulkWrites writes = new(node.Node.Transactions);
        await writes.AddAsync(Packed().Writes, before.Shards[0], CancellationToken.None);
        await writes.FlushAsync(CancellationToken.None);

        foreach (string key in keys)
            Assert.That(await node.GetAsync(Bytes(key)), Is.EqualTo(Bytes("p")), key);
    }

    private static async Task<ulong> NowAsync(ScriptedShard shard) =>
        (await shard.Oracle.CreateSource().NextAsync(CancellationToken.None)).Value;

    private static Task<ShardResponse> RunAsync(ScriptedShard shard, ShardRequest request) =>
        shard.Leader.ExecuteAsync(request, CancellationToken.None).AsTask();

    private static WriteRequest Packed() => Batch([("a", "p"), ("b", "p"), ("c", "p")]) with { IsFill = true };
}
