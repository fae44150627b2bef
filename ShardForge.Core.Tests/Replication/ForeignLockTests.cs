using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using static ShardForge.Tests.Replication.LeaderRequests;

namespace ShardForge.Tests.Replication;

/// <summary>What a transaction is told when it meets the lock of another, or waits for one.</summary>
internal sealed class ForeignLockTests
{
    [Test]
    public async Task R84_No_write_of_a_request_is_staged_if_one_of_its_keys_is_prewritten([Values(1, 2)] byte locked)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        WriteRequest prewrite = Prewrite("other", Row(locked));
        await ExpectAsync(shard, prewrite);
        StagedTransaction record = new() { Id = new(7, 7), Phase = StagedPhase.Open, MayBegin = true, Round = 1, Ranges = [RowsOf()] };
        WriteRequest stage = ModelledShard.Stage(record, SlotRange.All, [new(Row(1), "staged"), new(Row(2), "staged")]);
        ShardResponse refusal = await ExpectAsync(shard, stage, ShardStatus.Locked);
        Assert.That(refusal.Lock!.Transaction, Is.EqualTo(prewrite.Id));
        Assert.That(refusal.LockedKey, Is.EqualTo(Row(locked)));
        Assert.That(shard[1].HasStagedWrites, Is.False);
        await ExpectAsync(shard, StepOf(prewrite, WriteStep.Decide, 0), ShardStatus.Decided);
        await ExpectAsync(shard, stage);
    }

    [Test]
    public async Task R20_Only_the_leader_records_waits_and_a_wait_that_is_over_closes_no_cycle([Values] bool isOver)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        WaitRequest older = new() { Waiter = new(1, 1), Age = new(1), Holder = new(2, 2), Key = Row(1) };
        WaitRequest younger = new() { Waiter = older.Holder, Age = new(2), Holder = older.Waiter, Key = Row(2) };
        Assert.That((await shard[2].ExecuteAsync(older, default)).Status, Is.EqualTo(ShardStatus.NotLeader));
        await ExpectAsync(shard, older);
        await ExpectAsync(shard, younger);

        // A cycle counts only when all its waits have been reported again since it was first seen.
        await ExpectAsync(shard, older);
        await ExpectAsync(shard, older with { IsOver = isOver });
        await ExpectAsync(shard, younger, isOver ? ShardStatus.Ok : ShardStatus.Deadlock);
    }
}
