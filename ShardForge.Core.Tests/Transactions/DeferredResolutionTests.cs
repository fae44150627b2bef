using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Transactions;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Transactions;

/// <summary>
/// The resolution of a committed transaction's locks is deferred and shares the shard's next log entry. The commit rules must hold in the
/// meantime.
/// </summary>
internal sealed class DeferredResolutionTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(20);

    // This is longer than any test, so only the next write or a waiter triggers the deferred step.
    private static readonly TimeSpan s_forEver = TimeSpan.FromHours(1);

    [Test]
    public async Task R15_Lock_resolution_is_piggybacked_on_the_next_entry_of_the_shard()
    {
        await using TwoShards world = await OpenAsync();
        await world.Commit(new(100), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(s_limit, CancellationToken.None);
        int primary = await FindPrimaryAsync(world);
        long[] before = [.. world.Shards.Select(static shard => shard.Group.CommitIndex.Value)];

        // Write other keys in both shards.
        await PutAsync(world, world.Key(primary, 1));
        await UntilAsync(
            () => world.Shards[2 - primary].Leader.LingeringCount == 1, "the decision is durable, and the resolution waits for company");
        await PutAsync(world, world.Key(3 - primary, 1));
        await UntilAsync(() => world.Locks(1).Count + world.Locks(2).Count == 0, "both locks have ended");
        Assert.That(
            world.Shards.Select(static shard => shard.Group.CommitIndex.Value), Is.EqualTo(before.Select(static index => index + 1)),
            "no entry but those of the puts");
        Assert.That(await world.GetAsync(world.Context, world.Key(1)), Is.EqualTo("a"));
        Assert.That(await world.GetAsync(world.Context, world.Key(2)), Is.EqualTo("b"));
    }

    [Test]
    public async Task R15_A_write_resolves_a_lock_that_it_meets_once_the_decision_is_durable([Values] bool overShards)
    {
        await using TwoShards world = await OpenAsync();
        (byte[] first, byte[] second) = (world.Key(1), world.Key(2));
        Timestamp committed = await world.Commit(new(100), (first, "a"), (second, "b")).RunAsync(s_limit, CancellationToken.None);
        int shard = 3 - await FindPrimaryAsync(world);
        await PutAsync(world, world.Key(3 - shard, 1));
        await UntilAsync(() => world.Shards[shard - 1].Leader.LingeringCount == 1, "it is decided, and not resolved");
        byte[] locked = shard == 1 ? first : second;
        long before = world.Shards[shard - 1].Group.CommitIndex.Value;

        // This snapshot includes the lock's value.
        Timestamp start = world.Oracle.Take();
        Timestamp next = await (overShards ? world.Commit(start, (locked, "c"), (world.Key(3 - shard, 2), "c")) : world
            .Commit(start, (locked, "c"))).RunAsync(s_limit, CancellationToken.None);
        Assert.That(next, Is.GreaterThan(committed));
        Assert.That(world.Shards[shard - 1].Group.CommitIndex.Value, Is.EqualTo(before + 1), "one entry for both");
        Assert.That(
            await world.GetAsync(world.Context, locked, committed), Is.EqualTo(shard == 1 ? "a" : "b"),
            "the version of the first one lies below");
        Assert.That(await world.GetAsync(world.Context, locked, next), Is.EqualTo("c"));
        Assert.That(await world.GetAsync(world.Context, locked, committed.Previous), Is.Null);
    }

    [Test]
    public async Task R15_A_write_that_meets_a_lock_waits_for_the_decision()
    {
        await using TwoShards world = await OpenAsync();
        await world.Commit(new(100), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(s_limit, CancellationToken.None);
        int primary = await FindPrimaryAsync(world);
        int other = 3 - primary;
        world.Shards[primary - 1].Group.HoldsCommits = true;
        long before = world.Shards[other - 1].Group.CommitIndex.Value;
        Task<Timestamp> write = world.Commit(world.Oracle.Take(), (world.Key(other), "c")).RunAsync(
            s_limit, CancellationToken.None).AsTask();
        await UntilAsync(() => world.Shards[primary - 1].Group.UncommittedCount == 1, "whoever waits has hurried the decision");
        Assert.That(write.IsCompleted, Is.False);
        Assert.That(world.Shards[other - 1].Group.CommitIndex.Value, Is.EqualTo(before), "the other lock is not touched yet");
        world.Shards[primary - 1].Group.HoldsCommits = false;
        world.Shards[primary - 1].Group.Commit();
        Timestamp next = await write;
        Assert.That(await world.GetAsync(world.Context, world.Key(other), next.Previous), Is.EqualTo(other == 1 ? "a" : "b"));
        Assert.That(await world.GetAsync(world.Context, world.Key(other), next), Is.EqualTo("c"));
    }

    [Test]
    public async Task R15_All_readers_read_through_the_locks_of_a_commit_whose_decision_is_not_yet_durable()
    {
        await using TwoShards world = await OpenAsync();
        Timestamp committed = await world.Commit(new(100), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(
            s_limit, CancellationToken.None);
        TransactionContext stranger = world.CreateContext();
        Assert.That(await world.GetAsync(stranger, world.Key(1), committed), Is.EqualTo("a"));
        Assert.That(await world.GetAsync(stranger, world.Key(2), committed), Is.EqualTo("b"));
        Assert.That(world.Locks(1).Count + world.Locks(2).Count, Is.EqualTo(2), "nobody has hurried anything");
    }

    [Test]
    public async Task R15_Deferred_lock_resolution_continues_after_leadership_is_lost()
    {
        await using TwoShards world = await OpenAsync();
        Timestamp committed = await world.Commit(new(100), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(
            s_limit, CancellationToken.None);
        await FindPrimaryAsync(world);
        foreach (Replication.ScriptedShard shard in world.Shards)
            shard.Group.Elect(Replication.ScriptedShard.ReplicaOf(shard.Group.Shard, 2));
        TransactionContext stranger = world.CreateContext();
        await PutAsync(world, world.Key(1));
        await PutAsync(world, world.Key(2));
        Assert.That(await world.GetAsync(stranger, world.Key(1), committed), Is.EqualTo("a"));
        Assert.That(await world.GetAsync(stranger, world.Key(2), committed), Is.EqualTo("b"));
        Assert.That(await world.GetAsync(stranger, world.Key(1)), Is.EqualTo("put"));
    }

    private static Task<TwoShards> OpenAsync() => TwoShards.OpenAsync(configure: static options => options with { Linger = s_forEver });

    // Returns the shard in which the deferred decision waits for the next entry.
    private static async Task<int> FindPrimaryAsync(TwoShards world)
    {
        await UntilAsync(() => world.Shards.Any(static shard => shard.Leader.LingeringCount == 1), "the decision is there");
        return world.Shards[0].Leader.LingeringCount == 1 ? 1 : 2;
    }

    // Run on a pool thread. Under a synchronization context, the deferred step would get a log entry of its own.
    private static Task PutAsync(TwoShards world, byte[] key) => Task.Run(async () =>
    {
        using Deadline deadline = world.Context.StartBackground();
        await world.Context.Router.WriteAsync(
            new WriteRequest
            {
                Id = world.Context.NextId(),
                KnownTimestamp = world.Oracle.Last,
                Writes = [new KeyWrite(
                key, Bytes("put"))]
            },
            static (request, map) => map.Find(request.Writes[0].Key.Span), deadline);
    });
}
