using ShardForge.Replication.Protocol;
using ShardForge.Replication.Writes;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Replication.LeaderRequests;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>A blind write that has waited at the leader must not overwrite one that arrived after it (R114).</summary>
internal sealed class ResumedWriteTests
{
    [Test]
    public async Task R114_A_batch_is_returned_if_any_of_its_keys_was_written_or_locked_since_it_arrived(
        [Range(0, 2)] int changed, [Values("put", "delete", "prewrite")] string kind)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        byte[][] keys = [Row(0), Row(1), Row(2)];
        ResumedWrite resumed = new(Write("waited", keys), (await ExpectAsync(shard, Write("old", keys))).Timestamp);
        await ExpectAsync(shard, kind is "prewrite" ? Prewrite("v", keys[changed]) : Write(kind is "put" ? "v" : null, keys[changed]));

        ShardResponse response = await SendAsync(shard, resumed);

        Assert.That(ResumedWrite.IsReturned(resumed.Write, response));
        Assert.That(response.LockedKey, Is.EqualTo(keys[changed]));
        Assert.That(await ReadAsync(shard, keys[(changed + 1) % 3]), Is.EqualTo("old"));
    }

    [Test]
    public async Task R114_A_resumed_write_waits_for_a_later_put_in_flight_and_does_not_share_its_latch()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        ResumedWrite resumed = new(Put("k", "waited"), shard.Oracle.Last);
        Task later = await HoldInLogAsync(shard, Put("k", "later"));
        Task<ShardResponse> resuming = SendAsync(shard, resumed);
        await TestData.UntilAsync(() => shard[1].WritesUnderWay == 2, "both writes are registered");
        ResumeCommits(shard);
        await later;

        Assert.That(ResumedWrite.IsReturned(resumed.Write, await resuming));
        Assert.That(await ReadAsync(shard, Bytes("k")), Is.EqualTo("later"));
    }

    [Test]
    public async Task R114_A_put_goes_on_after_the_transaction_that_it_met_but_a_batch_does_not_pass_a_later_put([Values] bool isBatch)
    {
        await using ScriptedShard shard = await OpenServingAsync(static options => options with { LockWait = TimeSpan.FromHours(1) });
        WriteRequest holder = Prewrite("holder", Row(1)), write = isBatch ? Write("waited", Row(1), Row(2)) : Write("waited", Row(1));
        await ExpectAsync(shard, holder);
        Task<ShardResponse> waiting = SendAsync(shard, write);
        await TestData.UntilAsync(() => shard[1].LocksSeenBefore(long.MaxValue)[0].IsAwaited, "the write waits for the lock");
        await ExpectAsync(shard, Write("later", Row(2)));

        await ExpectAsync(shard, StepOf(holder, WriteStep.Decide, 0, isBatch ? default : shard.Oracle.Take()), ShardStatus.Decided);

        Assert.That(ResumedWrite.IsReturned(write, await waiting), Is.EqualTo(isBatch));
        Assert.That((await ReadAsync(shard, Row(1)), await ReadAsync(shard, Row(2))), Is.EqualTo((isBatch ? null : "waited", "later")));
    }

    [Test]
    public async Task R114_A_returned_put_keeps_its_lock_until_its_sender_has_repeated_it()
    {
        await using ScriptedShard shard =
            await OpenServingAsync(static options => options with { PessimisticLockWait = TimeSpan.FromHours(1) });
        WriteRequest holder = Put("k", "holder") with { Start = shard.Oracle.Last }, put = Put("k", "put");
        await ExpectAsync(shard, LockOf(holder.Id, Bytes("k")));
        Task<ShardResponse> waiting = SendAsync(shard, put);
        await TestData.UntilAsync(() => shard[1].PessimisticLockCount == 2, "the put has queued");
        Task<ShardResponse> next = SendAsync(shard, LockOf(NewId(), Bytes("k")));
        await TestData.UntilAsync(() => shard[1].PessimisticLockCount == 3, "the next transaction has queued");
        await ExpectAsync(shard, holder);

        Assert.That(ResumedWrite.IsReturned(put, await waiting));
        await AssertWaitsAsync(next);
        await ExpectAsync(shard, put);
        Assert.That(Text((await next).Value), Is.EqualTo("put"));
    }
}
