using Microsoft.Extensions.Time.Testing;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Replication.LeaderRequests;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Tests how pessimistic locks (R20) end, pass to a new leader, and are drained before a leadership transfer.</summary>
internal sealed class PessimisticLockLifeTests
{
    private static readonly TimeSpan s_life = TimeSpan.FromSeconds(2);
    private static readonly OperationId s_first = new(0, 1), s_second = new(0, 2), s_third = new(0, 3), s_fourth = new(0, 4);

    [Test]
    public async Task R60_Recovery_restores_each_reported_lock_once_unless_its_release_came_first()
    {
        ScriptedLockHolders holders = new();
        PessimisticLockTable table = new(new FakeTimeProvider(), s_life, 100, TaskCreationOptions.None) { Holders = holders };
        TaskCompletionSource<IReadOnlyList<ReportedKeyLock>?> outdated = holders.KeyLocks;
        Task abandoned = table.RecoverAsync(static () => SlotRange.All);
        holders.KeyLocks = new();
        table.Lose(isFinal: false);
        Assert.That(abandoned.IsCompleted);

        Task recovery = table.RecoverAsync(static () => SlotRange.All);
        QueuePosition early = Enter(table, s_third), queued = Enter(table, s_fourth);
        outdated.SetResult([new(s_fourth, default, [3])]);
        await AssertWaitsAsync(recovery, queued.Granted);
        Assert.That(table.TryTake(early), Is.False, "the key may have a holder that is not known yet");
        table.Release(s_second, [2]);
        holders.KeyLocks.SetResult([new(s_second, default, [2]), new(s_first, default, [1]), new(s_first, default, [1])]);
        await recovery;
        await TestData.UntilAsync(() => queued.Granted.IsCompleted, "the early waiter's answer");

        Assert.That((await queued.Granted, table.TryTake(early), table.Count), Is.EqualTo((false, false, 1)));
        Assert.That(table.FindHolder([1], s_third)?.Id, Is.EqualTo(s_first));
    }

    [Test]
    public void A_lock_passes_over_waiters_that_have_gone_away_or_do_not_pick_it_up([Values] bool isPickedUp)
    {
        FakeTimeProvider time = new();
        PessimisticLockTable table = new(time, s_life, 4, TaskCreationOptions.None);
        Enter(table, s_first);
        QueuePosition gone = Enter(table, s_second), next = Enter(table, s_third), last = Enter(table, s_fourth);
        Assert.That(table.Enter([2], s_first, default, default), Is.Null, "the table is full");
        time.Advance(0.75 * s_life);
        table.Heard(s_third);
        Enter(table, s_fourth);
        table.Release(s_first);
        Assert.That((gone.IsHeld, next.Granted.IsCompleted, table.Count), Is.EqualTo((false, true, 2)));

        if (isPickedUp)
            Enter(table, s_third);
        time.Advance(s_life / 4);
        Assert.That(table.FindHolder([1], s_first)?.Id, Is.EqualTo(isPickedUp ? s_third : s_fourth));
        Assert.That(last.Granted.IsCompleted, Is.EqualTo(!isPickedUp));
    }

    [Test]
    public async Task R102_A_silent_holder_keeps_its_lock_until_the_nodes_say_that_it_has_ended()
    {
        (FakeTimeProvider time, ScriptedLockHolders holders) = (new(), new());
        PessimisticLockTable table = new(time, s_life, 100, TaskCreationOptions.None) { Holders = holders };
        table.Enter([2], s_second, default, default);
        Enter(table, s_first);
        time.Advance(s_life);
        QueuePosition waiter = Enter(table, s_third);
        Assert.That(table.FindHolder([2], s_third)?.Id, Is.EqualTo(s_second));
        await AssertWaitsAsync(waiter.Granted);

        holders.Open.SetResult(new HashSet<OperationId> { s_second });
        await TestData.UntilAsync(() => waiter.Granted.IsCompleted, "the grant");
        Assert.That((waiter.IsHeld, table.Count, holders.ReviewCount), Is.EqualTo((true, 2, 1)));
    }

    [Test]
    public async Task A_transfer_waits_for_the_holders_and_sends_newcomers_to_the_next_leader()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        await ExpectAsync(shard, LockOf(s_first, Row(1)));
        Task<bool> draining = shard.Leader.PrepareLeadershipTransferAsync(canWait: true, CancellationToken.None).AsTask();
        Task<ShardResponse> newcomer = SendAsync(shard, LockOf(s_second, Row(3)));
        Assert.That(shard.Leader.TryLockNow(LockOf(s_third, Row(4)), default), Is.Null);
        await ExpectAsync(shard, LockOf(s_first, Row(2)));
        await AssertWaitsAsync(draining, newcomer);

        await ExpectAsync(shard, Question(TransactionRequestKind.Release, s_first, Row(1), Row(2)));
        await TestData.UntilAsync(() => draining.IsCompleted, "the end of the drain");
        Assert.That(await draining, Is.True);
        await AssertWaitsAsync(newcomer);
        ElectSecond(shard);
        Assert.That((await newcomer).Status, Is.EqualTo(ShardStatus.NotLeader));
    }

    [Test]
    public async Task A_long_held_lock_postpones_a_transfer_for_a_while_and_a_failed_transfer_holds_nobody_up()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        await ExpectAsync(shard, LockOf(s_first, Row(1)));
        shard.Time.Advance(TimeSpan.FromSeconds(1));
        Task<bool> draining = shard.Leader.PrepareLeadershipTransferAsync(canWait: true, CancellationToken.None).AsTask();
        Assert.That(draining.IsCompleted && !await draining);

        shard.Time.Advance(TimeSpan.FromSeconds(30));
        await ExpectAsync(shard, Question(TransactionRequestKind.Heartbeat, s_first, Row(1)));
        draining = shard.Leader.PrepareLeadershipTransferAsync(canWait: true, CancellationToken.None).AsTask();
        await AssertWaitsAsync(draining);
        shard.Time.Advance(TimeSpan.FromSeconds(1));
        Assert.That(await draining, Is.True);

        await ExpectAsync(shard, LockOf(s_second, Row(2)));
        Assert.That(shard.Leader.TryLockNow(LockOf(s_third, Row(3)), default), Is.Not.Null);
        await ExpectAsync(shard, Prewrite("v", Row(1)), ShardStatus.Conflict);
    }

    [Test]
    public async Task R20_Every_way_in_which_a_transaction_ends_in_a_shard_releases_its_locks(
        [Values(WriteStep.Decide, WriteStep.Resolve, WriteStep.Mark)] WriteStep step)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        WriteRequest prewrite = Prewrite("v", Row(1));
        await ExpectAsync(shard, LockOf(prewrite.Id, Row(1)));
        await ExpectAsync(shard, LockOf(prewrite.Id, Row(2)));

        await SendAsync(shard, StepOf(prewrite, step, key: 0));
        Assert.That(shard.Leader.PessimisticLockCount, Is.Zero);
    }

    [Test]
    public async Task R20_A_lock_that_finds_a_version_above_its_fixed_snapshot_is_not_kept()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        Timestamp written = (await ExpectAsync(shard, Write("v", Row(1)))).Timestamp;
        await ExpectAsync(shard, LockOf(s_first, Row(1)) with { MayMove = false, Start = written.Previous }, ShardStatus.Conflict);
        Assert.That(shard.Leader.PessimisticLockCount, Is.Zero);
        await ExpectAsync(shard, LockOf(s_second, Row(1)) with { MayMove = false, Start = written });
    }

    [Test]
    public async Task R20_A_blind_batch_queues_for_one_key_at_a_time_and_leaves_the_queue_when_it_is_cancelled()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        await ExpectAsync(shard, LockOf(s_first, Row(1)));
        await ExpectAsync(shard, LockOf(s_second, Row(2)));
        using CancellationTokenSource cancellation = new();
        Task<ShardResponse> batch = SendAsync(shard, Write("v", Row(1), Row(2)), cancellation.Token);
        await TestData.UntilAsync(() => shard.Leader.PessimisticLockCount == 3, "the batch's position");

        await ExpectAsync(shard, Question(TransactionRequestKind.Release, s_first, Row(1)));
        await ExpectAsync(shard, LockOf(s_third, Row(1)));
        await TestData.UntilAsync(() => shard.Leader.PessimisticLockCount == 3, "the batch's next position");
        await cancellation.CancelAsync();
        Assert.That((await batch).Status, Is.EqualTo(ShardStatus.PessimisticallyLocked));
        Assert.That(shard.Leader.PessimisticLockCount, Is.EqualTo(2));
    }

    [Test]
    public async Task Waiters_for_key_locks_and_row_locks_move_on_when_the_leadership_is_lost()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        await ExpectAsync(shard, Write("v", Row(1), Row(2)));
        await ExpectAsync(shard, LockOf(s_first, Row(1)));
        await ExpectAsync(shard, RowLocksOf(s_first, RowLockStep.Try, Row(2)));
        Task<ShardResponse>[] waiters =
        [
            SendAsync(shard, LockOf(s_second, Row(1))),
            SendAsync(shard, Write("w", Row(1))),
            SendAsync(shard, RowLocksOf(NewId(), RowLockStep.Wait, Row(2)) with { WaitMilliseconds = 100 }),
        ];
        await AssertWaitsAsync(waiters);

        ElectSecond(shard);
        Assert.That((await Task.WhenAll(waiters)).Select(static response => response.Status), Is.All.EqualTo(ShardStatus.NotLeader));
    }

    private static QueuePosition Enter(PessimisticLockTable table, OperationId id) => table.Enter([1], id, default, default)!;
}
