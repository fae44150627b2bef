using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Transactions;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests which requests for row and key locks a transaction sends, and in which order.</summary>
internal sealed class LockRequestOrderTests
{
    private static readonly RowLockLevel s_update = new(RowLockMode.Update);
    private static readonly byte[] s_low = Row(1), s_high = Row(0xF000);

    [Test]
    public async Task Row_lock_requests_and_releases_do_not_overtake_an_earlier_release([Values] bool ends)
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        await LockAsync(transaction, s_low);
        HeldStep lowering = world.Hold(static call => call.Request is RowLockRequest { Step: RowLockStep.Lower });
        transaction.Rows.Restore([(s_low, default)]);
        await lowering.Reached;
        if (ends)
            transaction.Rollback();
        Task next = ends ? transaction.RowLocksReleased : LockAsync(transaction, s_low);
        await AssertWaitsAsync(next);
        Assert.That(world.Calls, Has.Count.EqualTo(2));
        lowering.Open();
        await next;
        Assert.That(world.Sent<RowLockRequest>().Select(static each => each.Number), Is.EqualTo([1, 2, 3]));
    }

    [Test]
    public async Task R60_A_shard_that_released_with_the_commit_is_told_only_if_a_leader_has_collected_the_locks([Values] bool collects)
    {
        await using StubShards world = new();
        world.Context.RowLocks.CountRecovery(SlotRange.All);
        (ClientTransaction rows, ClientTransaction keys) = (world.Begin(), world.Begin());
        await LockAsync(rows, s_low, s_high);
        await keys.GetForUpdateAsync([world.Key(1), world.Key(2), world.Key(2, 1)], default);
        world.Context.RowLocks.Report(SlotRange.All, isRecovery: collects);
        rows.Rows.End([new ShardId(1)]);
        keys.Put(world.Key(1), new byte[1]);
        await keys.CommitAsync(default);
        await world.DrainAsync();
        int[] told = collects ? [1, 2] : [2];
        Assert.That(world.ShardsOf(static each => each is RowLockRequest { Step: RowLockStep.End }), Is.EqualTo(told));
        Assert.That(world.ShardsOf(IsRelease), Is.EqualTo(told));
        Assert.That(world.Context.RowLocks.Contains(rows.Id), Is.False);
        Assert.That(world.Context.OpenLocks, Is.Empty);
    }

    [Test]
    public async Task R60_A_grant_that_was_in_flight_during_a_collection_is_requested_again([Values] bool isRow)
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        HeldStep granting = world.Hold(static _ => true);
        Task locking = isRow ? LockAsync(transaction, s_low) : transaction.GetForUpdateAsync([world.Key(1)], default).AsTask();
        await granting.Reached;
        Assert.That(isRow ? world.Context.RowLocks.Contains(transaction.Id) : world.Context.OpenLocks.ContainsKey(transaction.Id));
        Assert.That(world.Context.RowLocks.Report(SlotRange.All, isRecovery: true), Is.Empty);
        granting.Open();
        await locking;
        Assert.That(world.Calls, Has.Count.EqualTo(2));
    }

    [Test]
    public async Task A_row_lock_request_that_fails_in_one_shard_is_taken_back_in_all()
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        world.Answer = static call => call is { Shard.Value: 2, Request: RowLockRequest { Step: RowLockStep.Try } } ? Refusal : null;
        await Assert.ThatAsync(() => LockAsync(transaction, s_low, s_high), Throws.InstanceOf<HistoryGoneException>());
        Assert.That(transaction.Rows.IsEmpty);
        transaction.Rows.End([new ShardId(1), new ShardId(2)]);
        await transaction.RowLocksReleased;
        foreach (RowLockStep step in new[] { RowLockStep.Lower, RowLockStep.End })
        {
            int[] told = world.ShardsOf(each => each is RowLockRequest { MayBeOvertaken: true } sent && sent.Step == step);
            Assert.That(told, Is.EqualTo([1, 2]));
        }
    }

    [Test]
    public async Task The_release_of_row_locks_reaches_both_halves_of_a_shard_that_splits_meanwhile()
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        await LockAsync(transaction, s_high);
        world.Answer = _ => world.Current.Version == 1 ? world.Split() : null;
        transaction.Rollback();
        await transaction.RowLocksReleased;
        Assert.That(world.ShardsOf(static each => each is RowLockRequest { Step: RowLockStep.End }), Is.EqualTo([2, 2, 3]));
    }

    [Test]
    public async Task R60_A_waiter_is_reported_with_its_first_moment_until_it_stops_waiting([Values] bool isGranted)
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        await LockAsync(transaction, s_low);
        world.Answer = static _ => Status(ShardStatus.Ok) with { RowLocks = new([new(RowLockOutcome.Blocked)], [], 1) };
        Timestamp since = world.LastKnown;
        await WaitAsync();
        await world.NextAsync(default);
        await WaitAsync();
        Assert.That(Report(), Is.EqualTo([since]));
        world.Answer = static _ => null;
        if (isGranted)
            await WaitAsync();
        transaction.Rows.StopWaiting(mayBeOvertaken: false);
        await transaction.RowLocksReleased;
        Assert.That(Report(), Is.EqualTo(new Timestamp[isGranted ? 1 : 0]));
        Assert.That(world.Sent<RowLockRequest>().Count(static each => each.Step == RowLockStep.Lower), Is.EqualTo(isGranted ? 0 : 1));

        Task WaitAsync() =>
            transaction.Rows.WaitAsync(new(s_high, s_update, RowLockKeep.Always), Timestamp.Max, false, Limit, default).AsTask();
        IEnumerable<Timestamp> Report() =>
            world.Context.RowLocks.Report(new(0x8000, 0xFFFF), isRecovery: false).Select(static each => each.WaitingSince);
    }

    [Test]
    public async Task R50_Only_a_rollback_releases_the_lock_of_a_referenced_row()
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        await LockAsync(transaction, s_low);
        long bytes = transaction.Rows.MemoryBytes;
        transaction.SetSavepoint();
        int mark = transaction.Rows.Mark();
        await LockAsync(transaction, s_low, s_high);
        transaction.Rows.NoteReference(s_high);
        transaction.Rows.Restore([(s_high, default)]);
        Assert.That(transaction.Rows.Find(s_high).Level.Mode, Is.EqualTo(RowLockMode.KeyShare));
        transaction.Rows.RollbackTo(mark);
        await transaction.RowLocksReleased;
        Assert.That(transaction.Rows.MemoryBytes, Is.EqualTo(bytes));
        Assert.That(transaction.Rows.Find(s_low).Level, Is.EqualTo(s_update));
        Assert.That(
            world.Sent<RowLockRequest>().Where(static each => each.Step == RowLockStep.Lower)
                .Select(static each => each.Items.Single().Held),
            Is.EqualTo(new RowLockLevel[] { new(RowLockMode.KeyShare), default }));
    }

    [Test]
    public async Task R19_Every_shard_with_a_lock_gets_heartbeats_from_a_transaction_that_is_neither_young_nor_overdue()
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin(new TransactionOptions { Timeout = TimeSpan.FromSeconds(3) });
        await LockAsync(transaction, s_low, Row(2), s_high);
        await transaction.GetForUpdateAsync([world.Key(1), world.Key(1, 1), world.Key(2)], default);
        foreach (int[] expected in new int[][] { [], [1, 1, 2, 2], [] })
        {
            world.Calls.Clear();
            world.Context.RowLocks.SendHeartbeats(TimeSpan.FromSeconds(1));
            world.Context.OpenLocks[transaction.Id].SendHeartbeats(TimeSpan.FromSeconds(1));
            await world.DrainAsync();
            Assert.That(world.ShardsOf(static _ => true), Is.EqualTo(expected));
            world.Time.Advance(TimeSpan.FromSeconds(2));
        }

        Assert.That(world.Context.RowLocks.Contains(transaction.Id), Is.False);
        Assert.That(world.Context.OpenLocks, Is.Empty);
    }

    [Test]
    public async Task A_deadlock_victim_ends_its_wait_and_leaves_the_queue_before_it_asks_again()
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        byte[] key = world.Key(2);
        world.Answer = call => call.Request switch
        {
            PessimisticLockRequest => Status(ShardStatus.PessimisticallyLocked) with { Lock = LockOn(key) },
            WaitRequest { IsOver: false } => Status(ShardStatus.Deadlock),
            _ => null,
        };
        HeldStep leaving = world.Hold(static call => IsRelease(call.Request));
        await Assert.ThatAsync(() => transaction.GetForUpdateAsync([key], default).AsTask(), Throws.InstanceOf<DeadlockException>());
        Assert.That(transaction.WaitsFor, Is.Null);
        await leaving.Reached;
        world.Answer = static _ => null;
        Task again = transaction.GetForUpdateAsync([key], default).AsTask();
        await AssertWaitsAsync(again);
        leaving.Open();
        await again;
        await world.DrainAsync();
        Assert.That(world.Sent<WaitRequest>().Select(static each => each.IsOver), Is.EqualTo([false, true]));
    }

    [Test]
    public async Task R103_No_lock_is_requested_before_the_new_lease_is_prepared()
    {
        await using StubShards world = new();
        HeldStep preparing = new();
        world.Context.LockLease!.Prepare = () => preparing.PassAsync(world.Context.Stopping);
        Task first = LockAsync(world.Begin(), s_low);
        await preparing.Reached;
        Task second = world.Begin().GetForUpdateAsync([world.Key(1)], default).AsTask();
        await AssertWaitsAsync(Task.WhenAny(first, second));
        Assert.That(world.Calls, Is.Empty);
        preparing.Open();
        await Task.WhenAll(first, second);
        Assert.That(world.AgreedLeases.Version, Is.EqualTo(1));
    }

    [Test]
    public async Task R121_After_a_pause_neither_a_missing_row_nor_an_empty_commit_hides_a_lost_lease([Values] bool commits)
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        await LockAsync(transaction, s_low);
        await transaction.GetForUpdateAsync([world.Key(1)], default);
        world.AgreedLeases = world.AgreedLeases.End(transaction.Lease.Number);
        world.Time.Advance(TimeSpan.FromSeconds(2));
        world.Answer = static _ => Status(ShardStatus.Ok) with { RowLocks = new([new(RowLockOutcome.Absent)], [], 0) };
        await Assert.ThatAsync(
            () => commits ? transaction.CommitAsync(default).AsTask() : LockAsync(transaction, s_high),
            Throws.InstanceOf<TransactionConflictException>());
        List<ReportedKeyLock> keys = [];
        world.Context.OpenLocks.GetValueOrDefault(transaction.Id)?.Report(SlotRange.All, keys);
        Assert.That(keys, Is.Empty);
        Assert.That(world.Context.RowLocks.Report(SlotRange.All, isRecovery: true), Is.Empty);
    }

    [Test]
    public async Task R104_The_locks_of_a_cancelled_commit_stay_until_it_is_kept_out_even_if_the_first_query_fails()
    {
        await using StubShards world = new();
        using CancellationTokenSource caller = new();
        ClientTransaction transaction = world.Begin();
        await LockAsync(transaction, s_low);
        await transaction.GetForUpdateAsync([(byte[])s_low.Clone()], default);
        transaction.Put(s_low, new byte[1]);
        HeldStep writing = world.Hold(static call => call.Request is WriteRequest { Step: WriteStep.Commit });
        HeldStep asking = world.Hold(call => call.Request is WriteRequest && world.Sent(WriteStep.Mark).Count > 1);
        world.Answer = _ => world.Sent(WriteStep.Mark).Count == 1 ? Refusal : null;
        Task commit = transaction.CommitAsync(caller.Token).AsTask();
        await writing.Reached;
        await caller.CancelAsync();
        await Assert.ThatAsync(() => commit, Throws.InstanceOf<OperationCanceledException>());
        transaction.Rollback();
        await asking.Reached;
        await AssertWaitsAsync(transaction.Settled);
        Assert.That(world.ShardsOf(IsRelease), Is.Empty);
        asking.Open();
        await transaction.Settled;
        await world.DrainAsync();
        Assert.That(world.ShardsOf(IsRelease), Is.EqualTo([1]));
        Assert.That(world.Context.RowLocks.Contains(transaction.Id), Is.False);
    }

    private static bool IsRelease(ShardRequest request) => request is TransactionRequest { Question: TransactionRequestKind.Release };

    private static async Task LockAsync(ClientTransaction transaction, params byte[][] rows) => await transaction.Rows.TryLockAsync(
        Array.ConvertAll(rows, static row => new RowLockItem(row, s_update, RowLockKeep.Always)), draw: null, default);
}
