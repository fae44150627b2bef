using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.Reads;
using static ShardForge.Tests.Transactions.StubShards;
using static ShardForge.Tests.Transactions.StubTable;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests what has to be finished before a transaction reads, and before it trusts what it has read.</summary>
internal sealed class ReadPreparationTests
{
    [Test]
    public async Task The_first_read_waits_until_the_snapshot_has_moved_and_leaves_no_trace_if_that_fails(
        [Values("get", "many", "scan")] string way, [Values] IsolationLevel isolation, [Values] bool fails)
    {
        await using StubTable table = new();
        ClientTransaction transaction = table.World.Begin(new TransactionOptions { Isolation = isolation });
        HeldStep moving = new();
        int calls = 0;
        transaction.BeforeFirstRead = async token =>
        {
            if (Interlocked.Increment(ref calls) > 1)
                return;
            await moving.PassAsync(token);
            transaction.MoveTo(fails ? throw new TransactionConflictException("A lock was lost.") : new(150));
        };
        Task read = way switch
        {
            "get" => transaction.GetAsync(Key(2), default).AsTask(),
            "many" => transaction.GetManyAsync([Key(2), Key(4)], default).AsTask(),
            _ => transaction.ScanAsync(All, new ScanOptions(), default).ToListAsync().AsTask(),
        };
        await AssertWaitsAsync(read);
        Assert.That(table.World.Calls, Is.Empty);
        moving.Open();
        await Assert.ThatAsync(() => read, fails ? Throws.TypeOf<TransactionConflictException>() : Throws.Nothing);
        ulong[] readAt = fails ? [] : [150];
        Assert.That(table.World.Calls.Select(static each => each.Call.Request switch
        {
            GetRequest get => get.ReadAt,
            GetManyRequest many => many.ReadAt,
            var scan => ((ScanRequest)scan).ReadAt,
        }).Select(static at => at!.Value.Value).Distinct(), Is.EqualTo(readAt));
        Assert.That(transaction.HasRead, Is.EqualTo(!fails));
        Assert.That(transaction.HasReadKey(Key(2)), Is.EqualTo(!fails && isolation == IsolationLevel.Serializable));
    }

    [Test]
    public async Task Reads_of_locked_and_written_keys_ask_no_shard_and_let_the_snapshot_move_on()
    {
        await using StubShards world = new();
        world.Answer = static call => call.Request is PessimisticLockRequest ? Status(ShardStatus.Ok, 110) with { Value = [7] } : null;
        ClientTransaction transaction = world.Begin();
        await transaction.GetForUpdateAsync([Key(1)], default);
        transaction.PutOwned(Key(2), [8]);
        (await transaction.GetAsync(Key(1), default))![0] = 0;
        Assert.That(await transaction.GetManyAsync([Key(1), Key(2)], default), Is.EqualTo(new byte[][] { [7], [8] }));
        transaction.MoveTo(new(120));
        Assert.That((transaction.Start.Value, world.Calls.Count), Is.EqualTo((120UL, 1)));
    }

    [Test]
    public async Task A_scan_of_a_transaction_ends_at_its_limit([Values(1, 4, 7)] int limit, [Values] bool reverse, [Values] bool writes)
    {
        await using StubTable table = new();
        ClientTransaction transaction = table.World.Begin();
        SortedDictionary<byte[], byte[]> seen = table.CopyRows();
        for (int n = 0; n < 48 && writes; n += 3)
            Write(transaction, seen, n, n % 2 == 0 ? -1 : 99);
        ScanOptions options = new() { Limit = limit, Reverse = reverse };
        Assert.That(Show(await transaction.ScanAsync(All, options, default).ToListAsync()), Is.EqualTo(Expect(seen, All, options)));
    }

    [Test]
    public async Task A_retry_runs_its_work_only_after_the_prefetch_and_reads_from_it()
    {
        await using StubTable table = new();
        StubShards world = table.World;
        HeldStep prefetching = world.Hold(static call => call.Request is GetManyRequest);
        int attempts = 0;
        table.Answer = call => call.Request is WriteRequest && attempts == 1 ? Status(ShardStatus.Conflict) : table.Read(call, table.Rows);
        Task<byte[]?> running = world.Client.RunInTransactionAsync(async (transaction, token) =>
        {
            Interlocked.Increment(ref attempts);
            await transaction.GetAsync(Key(2), token);
            transaction.PutOwned(Key(1), [1]);
            return await transaction.GetAsync(Key(4), token);
        }, new TransactionOptions { Isolation = IsolationLevel.Snapshot }, default);
        await prefetching.Reached;
        await AssertWaitsAsync(running);
        Assert.That(Volatile.Read(ref attempts), Is.EqualTo(1));
        prefetching.Open();
        Assert.That(await running, Is.EqualTo(table.Rows[Key(4)]));
        Assert.That((attempts, world.Sent<GetRequest>().Count), Is.EqualTo((2, 2)));
    }

    [Test]
    public async Task R20_A_key_that_changed_between_its_lock_and_the_snapshot_fails_the_commit([Values] bool writes)
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        await transaction.GetForUpdateAsync([Key(1)], default);
        transaction.MoveTo(new(150));
        if (writes)
            transaction.PutOwned(Key(2), [1]);
        await AssertFailsWithValidationAsync(world, transaction);
        Assert.That(world.Sent<WriteRequest>(), Is.Empty);
    }

    [Test]
    public async Task R90_A_staged_transaction_that_was_aborted_before_its_snapshot_moved_does_not_commit()
    {
        await using StubShards world = new();
        ClientTransaction transaction = await BeginStagedAsync(world);
        transaction.MoveTo(new(150));
        await AssertFailsWithValidationAsync(world, transaction);
        Assert.That(world.Sent<ValidateRequest>().Single().ReadKeys[0].ToArray(), Is.EqualTo(transaction.Staging.OutcomeKey));
        Assert.That(world.Sent(WriteStep.Commit).Select(static each => each.Writes[0].Value?.ToArray()),
            Has.None.EqualTo(StagingRequests.CommittedOutcome(transaction.Staging.Reach)));
    }

    [TestCase((int)ShardStatus.Ok, true)]
    [TestCase((int)ShardStatus.Conflict, false)]
    [TestCase((int)ShardStatus.HistoryGone, false)]
    public async Task R145_Reads_count_as_unchanged_only_if_the_slowest_shard_confirms_it(int status, bool isUnchanged)
    {
        await using StubShards world = new();
        HeldStep slow = world.Hold(static call => call.Shard.Value == 2);
        world.Answer = call => call.Shard.Value == 2 ? Status((ShardStatus)status) : null;
        Task<bool> asking = ReadValidation.IsUnchangedAsync(world.Context, new(9, 9), [Row(1)], [All], (new(40), new(90)), default);
        await AssertWaitsAsync(asking);
        slow.Open();
        Assert.That(await asking, Is.EqualTo(isUnchanged));
        Assert.That(world.Sent<ValidateRequest>().Select(static each => (each.Start.Value, each.Commit.Value)),
            Is.All.EqualTo((40UL, 90UL)));
    }

    [Test]
    public async Task R155_A_scan_of_staged_writes_waits_for_the_running_round_and_fails_with_it([Values] bool fails)
    {
        await using StubShards world = new();
        ClientTransaction transaction = await BeginStagedAsync(world);
        HeldStep round = world.Hold(static call => call.Request is WriteRequest);
        world.Answer = call => fails && call.Request is WriteRequest ? Status(ShardStatus.Conflict) : null;
        transaction.PutOwned(Row(1, 1), [1]);
        await transaction.Staging.StageAsync(mayOverlap: true, default);
        Task scan = transaction.Writes.View.MergeAsync(AsyncEnumerable.Empty<KeyValuePair<byte[], byte[]>>(), All, new(), default)
            .ToListAsync().AsTask();
        await AssertWaitsAsync(scan);
        Assert.That(world.Sent<ScanRequest>(), Is.Empty);
        round.Open();
        await Assert.ThatAsync(() => scan, fails ? Throws.TypeOf<TransactionConflictException>() : Throws.Nothing);
        Assert.That(world.Sent<ScanRequest>(), fails ? Is.Empty : Is.Not.Empty);
    }

    [Test]
    public async Task R86_A_round_does_not_overtake_the_news_of_a_rollback_to_a_savepoint()
    {
        await using StubShards world = new();
        ClientTransaction transaction = await BeginStagedAsync(world);
        TransactionWrites.Savepoint savepoint = transaction.SetSavepoint();
        transaction.PutOwned(Row(1, 1), [1]);
        await transaction.Staging.StageAsync(mayOverlap: false, default);
        world.Calls.Clear();
        HeldStep telling = world.Hold(static call => call.Request is WriteRequest { Writes.Length: 1 });
        transaction.TryRollbackTo(savepoint);
        await telling.Reached;
        transaction.PutOwned(Row(1, 2), [1]);
        Task round = transaction.Staging.StageAsync(mayOverlap: false, default).AsTask();
        await AssertWaitsAsync(round);
        Assert.That(world.Sent(WriteStep.Stage).Select(static each => each.Writes.Length), Is.All.EqualTo(1));
        telling.Open();
        await round;
        Assert.That(world.Sent(WriteStep.Stage).Select(static each => StagingRequests.RecordOf(each).Round), Is.Ordered);
    }

    [Test]
    public async Task Table_leases_that_are_turned_off_are_never_requested()
    {
        await using StubShards world = new();
        int requests = 0;
        TableLeases leases = new(world.Context, (_, _) => Task.FromResult((ulong)Interlocked.Increment(ref requests)));
        leases.Enable(isEnabled: true);
        leases.Enable(isEnabled: false);
        for (int i = 0; i < 1_000; i++)
            Assert.That(leases.FindSnapshot([All]).IsZero);
        await world.DrainAsync();
        Assert.That((requests, world.Calls.Count), Is.EqualTo((0, 0)));
    }

    private static async Task AssertFailsWithValidationAsync(StubShards world, ClientTransaction transaction)
    {
        HeldStep validating = world.Hold(static call => call.Request is ValidateRequest { Start.Value: < 150, Commit.Value: 150 });
        world.Answer = static call => call.Request is ValidateRequest { Start.Value: < 150 } ? Status(ShardStatus.Conflict) : null;
        Task commit = transaction.CommitAsync(default).AsTask();
        await validating.Reached;
        await AssertWaitsAsync(commit);
        validating.Open();
        await Assert.ThatAsync(() => commit, Throws.TypeOf<TransactionConflictException>());
        await world.DrainAsync();
        Assert.That(transaction.Committed, Is.Null);
    }

    private static async Task<ClientTransaction> BeginStagedAsync(StubShards world)
    {
        ClientTransaction transaction = world.Begin();
        transaction.AllowStaging();
        transaction.SkipsRowLocks = true;
        transaction.PutOwned(Row(1), [1]);
        await transaction.Staging.StageAsync(mayOverlap: false, default);
        return transaction;
    }
}
