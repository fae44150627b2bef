using ShardForge.Replication.Protocol;
using ShardForge.Tests.Replication;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Transactions;

/// <summary>An acknowledged commit must not block later transactions, even while its locks are unresolved.</summary>
internal sealed class FinishedCommitTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(20);

    // The lock in shard 2 stays unresolved throughout. The snapshot of a new transaction already includes the lock's value.
    [Test]
    public async Task R16_A_lock_committed_below_the_start_timestamp_is_no_read_conflict([Values] bool overShards, [Values] bool scans)
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        TaskCompletionSource resolutions = new();
        world.OnRequest = request => request.Request is WriteRequest { Step: WriteStep.Resolve } ? resolutions.Task : Task.CompletedTask;
        CommitSpec spec = world.Spec(new(100), (world.Key(1), "a"), (world.Key(2), "b")) with { Id = new(9, 2) };
        Timestamp committed = await new ShardCommit(world.Context, spec).RunAsync(s_limit, CancellationToken.None);
        await world.Shards[1].Leader.ExecuteAsync(
            new TransactionRequest
            {
                Question = TransactionRequestKind.Hint,
                Transaction = spec.Id,
                Keys = [world.Key(2)],
                Timestamp = committed
            }, CancellationToken.None);
        ClientTransaction reader = Begin(world, IsolationLevel.Serializable);
        if (scans)
            Assert.That(await reader.ScanAsync(KeyRange.All, new ScanOptions(), CancellationToken.None).CountAsync(), Is.EqualTo(2));
        else
            Assert.That(await reader.GetAsync(world.Key(2), CancellationToken.None), Is.EqualTo(Bytes("b")));
        reader.Put(world.Key(2, 1), Bytes("c"));
        if (overShards)
            reader.Put(world.Key(1, 1), Bytes("c"));
        await reader.CommitAsync(CancellationToken.None).AsTask().WaitAsync(s_limit);
        Assert.That(reader.Committed, Is.Not.Null);
        resolutions.SetResult();
        await UntilAsync(() => world.Locks(1).Count + world.Locks(2).Count == 0, "all locks end");
    }

    // If it commits above the reader's start, the same lock is a conflict, because the reader has not seen its value.
    [Test]
    public async Task R16_A_lock_committed_above_the_start_timestamp_is_a_read_conflict()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        TaskCompletionSource resolutions = new();
        ClientTransaction reader = Begin(world, IsolationLevel.Serializable);
        Assert.That(await reader.GetAsync(world.Key(2), CancellationToken.None), Is.Null);
        world.OnRequest = request => request.Request is WriteRequest { Step: WriteStep.Resolve } ? resolutions.Task : Task.CompletedTask;
        await world.Commit(world.Oracle.Take(), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(s_limit, CancellationToken.None);
        reader.Put(world.Key(1, 1), Bytes("c"));
        await Assert.ThrowsAsync<TransactionConflictException>(async () => await reader.CommitAsync(CancellationToken.None));
        resolutions.SetResult();
        await UntilAsync(() => world.Locks(1).Count + world.Locks(2).Count == 0, "all locks end");
    }

    // The clock is frozen, so no lock expires by a heartbeat timeout.
    [Test]
    public async Task R20_Pessimistic_locks_end_with_their_transaction(
        [Values] bool writesFirst, [Values] bool writesSecond, [Values] IsolationLevel isolation)
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        ClientTransaction transaction = Begin(world, isolation);
        await transaction.GetForUpdateAsync([world.Key(1), world.Key(1, 1), world.Key(2), world.Key(2, 1)], CancellationToken.None);
        Assert.That(world.Shards.Take(2).Sum(static shard => shard.Leader.PessimisticLockCount), Is.EqualTo(4));
        if (writesFirst)
            transaction.Put(world.Key(1), Bytes("a"));
        if (writesSecond)
            transaction.Put(world.Key(2), Bytes("a"));
        await transaction.CommitAsync(CancellationToken.None);
        await UntilAsync(() => world.Shards.All(static shard => shard.Leader.PessimisticLockCount == 0), "no key is locked any more");
    }

    private static ClientTransaction Begin(TwoShards world, IsolationLevel isolation) => new(
        world.Context, new TransactionOptions { Isolation = isolation }, world.Oracle.Take(), world.Oracle.Last,
            TimeProvider.System.GetTimestamp(), world.Context.Snapshots.Open(default));
}
