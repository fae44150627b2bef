using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.Locks;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests what a coordinator, or whoever finishes its work, does while one of its requests is slow or refused.</summary>
internal sealed class CommitStepOrderTests
{
    [Test]
    public async Task R15_R19_Heartbeats_last_until_the_decision_ends_and_only_a_durable_one_is_resolved([Values] bool isRefused)
    {
        await using StubShards world = new();
        HeldStep deciding = world.Hold(static call => call.Request is WriteRequest { Step: WriteStep.Decide });
        world.Answer = call => isRefused && call.Request is WriteRequest { Step: WriteStep.Decide } ? Refusal : null;
        CommitSpec spec = SpecOf(world);
        ShardCommit commit = new(world.Context, spec);
        Timestamp at = await commit.RunAsync(Limit, default);
        await deciding.Reached;
        Assert.That(world.Context.Known.Find(spec.Id), Is.EqualTo(new KnownOutcomes.Outcome(at, false)));
        Assert.That(world.Context.Open.Since(long.MaxValue), Has.Count.EqualTo(1));
        await AssertWaitsAsync(world.DrainAsync());
        deciding.Open();
        await commit.Cleanup;
        Assert.That(world.Context.Open.Since(long.MaxValue), Is.Empty);
        Assert.That(world.Context.Known.Find(spec.Id)!.Value.IsDurable, Is.EqualTo(!isRefused));
        Assert.That(world.Sent(WriteStep.Resolve), Has.Count.EqualTo(isRefused ? 0 : 1));
    }

    [Test]
    public async Task A_refused_commit_removes_the_lock_of_a_prewrite_that_was_still_in_flight_and_needs_no_decision()
    {
        await using StubShards world = new();
        HeldStep slow = world.Hold(static call => call is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } });
        HeldStep resolving = world.Hold(static call => call.Request is WriteRequest { Step: WriteStep.Resolve });
        world.Answer = static call => call.Shard.Value == 1 ? Status(ShardStatus.Conflict) : null;
        ShardCommit commit = new(world.Context, SpecOf(world));
        await Assert.ThatAsync(() => commit.RunAsync(Limit, default).AsTask(), Throws.InstanceOf<TransactionConflictException>());
        await AssertWaitsAsync(commit.Cleanup);
        slow.Open();
        await resolving.Reached;
        await AssertWaitsAsync(commit.Cleanup);
        resolving.Open();
        await commit.Cleanup;
        Assert.That(world.ShardsOf(static each => each is WriteRequest { Step: not WriteStep.Prewrite }), Is.EqualTo([2]));
    }

    [Test]
    public async Task R62_Each_earlier_read_is_validated_from_its_own_timestamp_also_after_a_split([Values(0, 30, 40)] int changedSince)
    {
        await using StubShards world = new();
        HeldStep earlier = world.Hold(call => call.Request is ValidateRequest each && each.Start.Value == (ulong)changedSince);
        world.Answer = call => call.Request is not ValidateRequest each ? null : world.Current.Version == 1 ? world.Split()
            : each.Start.Value == (ulong)changedSince ? Status(ShardStatus.Conflict) : null;
        CommitSpec spec = SpecOf(world) with { ReadKeys = [Row(0xF000, 1), Row(0xF000, 2), Row(5)], ReadSince = [new(30), new(40)] };
        Task commit = new ShardCommit(world.Context, spec).RunAsync(Limit, default).AsTask();
        if (changedSince == 0)
        {
            await commit;
            Assert.That(
                world.Sent<ValidateRequest>().Select(static each => (each.Start.Value, each.ReadKeys.Count)).Distinct(),
                Is.EquivalentTo(new (ulong, int)[] { (30, 1), (40, 1), (100, 2), (100, 1) }));
            return;
        }

        await AssertWaitsAsync(commit);
        earlier.Open();
        await Assert.ThatAsync(() => commit, Throws.InstanceOf<TransactionConflictException>());
        Assert.That(world.Sent(WriteStep.Decide), Is.Empty);
    }

    [TestCase((int)ShardStatus.Ok, (int)ShardStatus.Ok, 40, 1)]
    [TestCase((int)ShardStatus.Ok, (int)ShardStatus.Missing, 0, 1)]
    [TestCase((int)ShardStatus.Ok, (int)ShardStatus.HistoryGone, null, 0)]
    [TestCase((int)ShardStatus.HistoryGone, (int)ShardStatus.Ok, null, 0)]
    [TestCase((int)ShardStatus.Missing, (int)ShardStatus.HistoryGone, 0, 1)]
    [TestCase((int)ShardStatus.Ok, (int)ShardStatus.Decided, 40, 0)]
    public async Task R17_Recovery_decides_by_all_other_keys_however_many_they_are(int first, int last, int? commit, int decisions)
    {
        await using StubShards world = new();
        byte[][] others = [.. Enumerable.Range(1, 1_025).Select(static slot => Row(slot))];
        LockRecord primary = LockOn(Row(0)) with { SecondaryKeys = others };
        world.Answer = call => call.Request switch
        {
            TransactionRequest => Status(ShardStatus.Expired) with { Lock = primary },
            WriteRequest { Step: WriteStep.Mark } mark => NamespaceKey.SlotOf(mark.Writes[0].Key.Span).Value switch
            {
                1 => Status((ShardStatus)first, 30),
                1_025 => Status((ShardStatus)last, 40),
                _ => Status(ShardStatus.Ok, 25),
            },
            _ => null,
        };
        Assert.That((await MeetAsync(world, primary, resolve: true))?.Commit.Value, Is.EqualTo(commit));
        Assert.That(world.Sent(WriteStep.Decide), Has.Count.EqualTo(decisions));
    }

    [Test]
    public async Task R17_Readers_share_one_status_request_and_leave_a_lock_whose_decision_is_not_durable([Values] bool isDurable)
    {
        await using StubShards world = new();
        LockRecord met = LockOn(Row(0));
        HeldStep asking = world.Hold(static call => call.Request is TransactionRequest);
        HeldStep resolving = world.Hold(static call => call.Request is WriteRequest);
        world.Answer = call => call.Request is TransactionRequest ? Status(isDurable ? ShardStatus.Decided : ShardStatus.Live, 40) : null;
        Task<DecidedTransaction?[]> readers = Task.WhenAll(MeetAsync(world, met, resolve: false), MeetAsync(world, met, resolve: false));
        asking.Open();
        Assert.That(await readers, Is.All.EqualTo(new DecidedTransaction(met.Transaction, new(40))));
        Assert.That(world.Sent(WriteStep.Resolve).Count > 0, Is.EqualTo(isDurable));
        Task writer = MeetAsync(world, met, resolve: true);
        await AssertWaitsAsync(writer);
        resolving.Open();
        await writer;
        Assert.That(world.Sent<TransactionRequest>(), Has.Count.EqualTo(1));
        Assert.That(world.Sent(WriteStep.Decide), Has.Count.EqualTo(isDurable ? 0 : 1));
    }

    [Test]
    public async Task A_resolution_fails_if_either_half_of_a_split_shard_has_not_confirmed_it([Values(0, 2, 3)] int refusing)
    {
        await using StubShards world = new();
        world.Answer = call => world.Current.Version == 1 ? world.Split() : call.Shard.Value == refusing ? Refusal : null;
        using Deadline deadline = world.Context.StartBackground();
        bool isResolved = await world.Context.Resolver.ResolveAsync(new(new(9, 9), new(40)), [Row(0x8000), Row(0xF000)], deadline);
        Assert.That(isResolved, Is.EqualTo(refusing == 0));
    }

    [Test]
    public async Task A_bulk_write_waits_for_room_and_reports_a_part_that_failed_meanwhile([Values] bool fails)
    {
        await using StubShards world = new();
        HeldStep slow = world.Hold(static call => call.Shard.Value == 1), slower = world.Hold(static call => call.Shard.Value == 2);
        world.Answer = call => fails && call.Shard.Value == 1 ? Refusal : null;
        BulkWrites bulk = new(world.Context) { PartsInFlightMax = 2, PartKeysMax = 1 };
        await bulk.AddAsync(new KeyWrite(Row(1), null), default);
        await bulk.AddAsync(new KeyWrite(Row(0xF000), null), default);
        Task third = bulk.AddAsync(new KeyWrite(Row(0xF001), null), default).AsTask();
        await AssertWaitsAsync(third);
        Assert.That((world.Calls.Count, bulk.Written), Is.EqualTo((2, 0L)));
        slow.Open();
        await Assert.ThatAsync(() => third, fails ? Throws.InstanceOf<TransactionConflictException>() : Throws.Nothing);
        Task flush = bulk.FlushAsync(default);
        await AssertWaitsAsync(flush);
        slower.Open();
        await flush;
        Assert.That(bulk.Written, Is.EqualTo(fails ? 1 : 3));
    }

    [Test]
    public async Task A_range_delete_whose_scan_fails_returns_only_after_its_parts_in_flight()
    {
        await using StubShards world = new();
        HeldStep writing = world.Hold(static _ => true);
        IEnumerable<byte[]> keys = Enumerable.Range(0, BulkWrites.LargePartKeys + 2)
            .Select(static i => i <= BulkWrites.LargePartKeys ? Row(i) : throw new HistoryGoneException("gone"));
        Task delete = new RangeDelete(world.Context).RunAsync(keys.ToAsyncEnumerable(), default).AsTask();
        await writing.Reached;
        await AssertWaitsAsync(delete);
        writing.Open();
        await Assert.ThatAsync(() => delete, Throws.InstanceOf<HistoryGoneException>());
    }

    [Test]
    public async Task R90_The_outcome_key_is_deleted_only_after_every_shard_knows_the_outcome([Values] bool commits, [Values] bool hears)
    {
        await using StubShards world = new();
        HeldStep deciding = world.Hold(static call => call.Request is WriteRequest { HasCondition: true });
        HeldStep telling = world.Hold(static call => call is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Stage } });
        world.Answer = call => call.Request switch
        {
            GetRequest => Status(ShardStatus.Ok, 40) with { Value = commits ? StagingRequests.CommittedOutcome(reach: null) : [0] },
            WriteRequest { Step: WriteStep.Stage } when call.Shard.Value == 2 && !hears => Refusal,
            _ => null,
        };
        Task decision = world.Context.Staging.DecideAsync(new OperationId(9, 9), reach: null);
        await AssertWaitsAsync(decision);
        Assert.That(world.Calls, Has.Count.EqualTo(1));
        deciding.Open();
        await telling.Reached;
        await AssertWaitsAsync(decision);
        telling.Open();
        await decision;
        Assert.That(Records(world).Select(static each => each.Commit.Value), Is.EqualTo(commits ? new[] { 40, 40 } : [0, 0]));
        Assert.That(world.Sent(WriteStep.Commit).Count(static each => each.Writes[0].Value is null), Is.EqualTo(hears ? 1 : 0));
    }

    [Test]
    public async Task R155_A_commit_waits_for_the_round_that_runs_beside_the_statement_and_fails_with_it()
    {
        await using StubShards world = new();
        ClientTransaction transaction = await BeginStagedAsync(world);
        HeldStep round = world.Hold(static call => call.Request is WriteRequest { Writes.Length: > 1 });
        world.Answer = static call => call.Request is WriteRequest { Writes.Length: > 1 } ? Status(ShardStatus.Conflict) : null;
        transaction.PutOwned(Row(1, 1), [1]);
        await transaction.Staging.StageAsync(mayOverlap: true, default);
        Task read = transaction.Staging.SettleAsync(default).AsTask(), commit = transaction.CommitAsync(default).AsTask();
        await AssertWaitsAsync(Task.WhenAny(read, commit));
        round.Open();
        await Assert.ThatAsync(() => read, Throws.InstanceOf<TransactionConflictException>());
        await Assert.ThatAsync(() => commit, Throws.InstanceOf<TransactionConflictException>());
        await world.DrainAsync();
        Assert.That(
            Records(world).Select(static each => each.Phase),
            Is.EqualTo([StagedPhase.Open, StagedPhase.Open, StagedPhase.Ended]));
        Assert.That(world.Context.Staging.Open, Is.Empty);
    }

    [Test]
    public async Task R86_A_rollback_of_staged_writes_is_told_once_and_holds_back_reads_and_row_locks()
    {
        await using StubShards world = new();
        ClientTransaction transaction = await BeginStagedAsync(world);
        TransactionWrites.Savepoint savepoint = transaction.SetSavepoint();
        transaction.PutOwned(Row(1, 1), [1]);
        await transaction.Staging.StageAsync(mayOverlap: false, default);
        HeldStep telling = world.Hold(static _ => true);
        transaction.TryRollbackTo(savepoint);
        Task read = transaction.Staging.SettleAsync(default).AsTask();
        await AssertWaitsAsync(Task.WhenAny(read, transaction.RowLocksReleased));
        telling.Open();
        await Task.WhenAll(read, transaction.RowLocksReleased);
        Assert.That(Records(world)[^1].RolledBack, Has.Count.EqualTo(1));
        world.Calls.Clear();
        transaction.TryRollbackTo(savepoint);
        await transaction.Staging.SettleAsync(default);
        await transaction.RowLocksReleased;
        Assert.That(world.Calls, Is.Empty);
    }

    [Test]
    public async Task A_staging_round_sends_only_its_rest_again_after_a_split_and_waits_for_both_halves()
    {
        await using StubShards world = new();
        ClientTransaction transaction = await BeginStagedAsync(world);
        foreach (int slot in new[] { 0x8000, 0x8001, 0xF000 })
            transaction.PutOwned(Row(slot), new byte[600 * 1024]);
        world.Answer = call => call is { Shard.Value: 2, Epoch.Value: 0 } && IsOf(call, 0x8001) ? world.Split() : null;
        HeldStep child = world.Hold(static call => call.Shard.Value == 3);
        Task round = transaction.Staging.StageAsync(mayOverlap: false, default).AsTask();
        await child.Reached;
        await AssertWaitsAsync(round);
        child.Open();
        await round;
        int[] slots = [0x8000, 0x8001, 0xF000];
        Assert.That(slots.Select(slot => world.Calls.Count(each => IsOf(each.Call, slot))), Is.EqualTo([1, 2, 1]));

        static bool IsOf(ShardCall call, int slot) =>
            call.Request is WriteRequest { Writes: [_, var write] } && NamespaceKey.SlotOf(write.Key.Span).Value == slot;
    }

    private static List<StagedTransaction> Records(StubShards world) => world.Sent(WriteStep.Stage).ConvertAll(StagingRequests.RecordOf);

    private static async Task<ClientTransaction> BeginStagedAsync(StubShards world)
    {
        ClientTransaction transaction = world.Begin();
        transaction.AllowStaging();
        transaction.SkipsRowLocks = true;
        transaction.PutOwned(Row(1), [1]);
        await transaction.Staging.StageAsync(mayOverlap: false, default);
        return transaction;
    }

    private static async Task<DecidedTransaction?> MeetAsync(StubShards world, LockRecord met, bool resolve)
    {
        using Deadline deadline = world.Context.StartBackground();
        return await world.Context.Resolver.CheckLockAsync(met, Row(1), resolve, deadline);
    }

    private static CommitSpec SpecOf(StubShards world) => new()
    {
        Id = world.Context.NextId(),
        Age = new(100),
        Start = new(100),
        Known = new(100),
        Writes = [new KeyWrite(Row(1), new byte[1]), new KeyWrite(Row(0x8000), new byte[1])],
    };
}
