using ShardForge.Replication.Protocol;
using ShardForge.Transactions;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Transactions;

/// <summary>
/// A retried transaction prefetches in parallel the keys that its previous attempt read one by one. The results must be the same as without
/// prefetching.
/// </summary>
internal sealed class ReadAheadTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(20);

    [Test]
    public async Task Prefetched_keys_are_read_at_the_snapshot_and_requested_once()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        (byte[] first, byte[] second) = (world.Key(1), world.Key(2));
        await CommitAsync(world, "old");
        ClientTransaction reader = Begin(world);
        await reader.ReadAheadAsync([first, second], CancellationToken.None);
        await CommitAsync(world, "new");
        int readCount = 0;
        world.OnRequest = request =>
        {
            readCount += request.Request is GetRequest or GetManyRequest ? 1 : 0;
            return Task.CompletedTask;
        };
        Assert.That(await reader.GetAsync(first, CancellationToken.None), Is.EqualTo(Bytes("old")));
        Assert.That(await reader.GetAsync(second, CancellationToken.None), Is.EqualTo(Bytes("old")));
        Assert.That(readCount, Is.Zero);
        Assert.That(reader.KeysRead, Is.EqualTo([first, second]));
    }

    [Test]
    public async Task Advancing_the_snapshot_to_a_lock_discards_prefetched_values()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        (byte[] first, byte[] second) = (world.Key(1), world.Key(2));
        await CommitAsync(world, "old");
        ClientTransaction writer = Begin(world);
        await writer.ReadAheadAsync([first, second], CancellationToken.None);
        await CommitAsync(world, "new");
        Assert.That((await writer.GetForUpdateAsync([first], CancellationToken.None))[0], Is.EqualTo(Bytes("new")));
        Assert.That(await writer.GetAsync(second, CancellationToken.None), Is.EqualTo(Bytes("new")));
        writer.Rollback();
    }

    private static ClientTransaction Begin(TwoShards world)
    {
        Timestamp start = world.Oracle.Take();
        return new ClientTransaction(
            world.Context, new TransactionOptions(), start, start, TimeProvider.System.GetTimestamp(),
            world.Context.Snapshots.Open(default));
    }

    private static async Task CommitAsync(TwoShards world, string value)
    {
        await world.Commit(world.Oracle.Take(), (world.Key(1), value), (world.Key(2), value)).RunAsync(s_limit, CancellationToken.None);
        await UntilAsync(() => world.Locks(1).Count + world.Locks(2).Count == 0, "it is resolved");
    }
}
