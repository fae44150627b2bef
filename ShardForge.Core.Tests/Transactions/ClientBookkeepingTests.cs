using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Transactions;
using ShardForge.Transactions.Locks;
using ShardForge.Transactions.Reads;
using ShardForge.Transactions.Retries;
using ShardForge.Transactions.Staging;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests the memory, caches and queues that a node keeps for its transactions.</summary>
internal sealed class ClientBookkeepingTests
{
    [Test]
    public async Task Memory_is_granted_in_order_of_arrival_and_never_to_a_cancelled_request()
    {
        MemoryAccount all = new(1_000);
        MemoryQueue queue = new(all);
        using MemoryAccount.Reservation first = all.Reserve(), large = all.Reserve(), small = all.Reserve();
        using CancellationTokenSource caller = new();
        Assert.That(queue.Request(1, first, 900, holdsLocks: false), Is.Null);
        queue.NoteCommit(1);
        first.Resize(400);
        Task cancelled = queue.WaitAsync(queue.Request(2, large, 300, holdsLocks: false)!, static () => { }, caller.Token).AsTask();
        MemoryQueue.Waiter behind = queue.Request(3, small, 100, holdsLocks: false)!;
        queue.NoteRelease(owner: 0);
        Assert.That(behind.Task.IsCompleted, Is.False);
        await caller.CancelAsync();
        await Assert.ThatAsync(() => cancelled, Throws.InstanceOf<OperationCanceledException>());
        Assert.That(behind.Task.IsCompleted);
        queue.NoteRelease(1);
        Assert.That((all.Bytes, queue.KeepOverdraft(1)), Is.EqualTo((500L, false)));
    }

    [Test]
    public async Task A_write_that_waits_for_memory_is_undone_by_its_cancellation_and_ended_by_a_rollback([Values] bool rollsBack)
    {
        await using StubShards world = new(memoryBytes: 4_000_000);
        using CancellationTokenSource caller = new(Limit);
        using MemoryAccount.Reservation other = world.Context.Memory.Reserve();
        long owner = world.Context.MemoryQueue.NextOwner();
        world.Context.MemoryQueue.Request(owner, other, 3_000_000, holdsLocks: false);
        world.Context.MemoryQueue.NoteCommit(owner);
        ClientTransaction transaction = new(
            world.Context, TransactionOptions.Default, new(1), new(1), world.Time.GetTimestamp(), world.Context.Snapshots.Open(new(1)))
        { IsOfApplication = true };
        transaction.Put(world.Key(1), new byte[1]);
        Task put = transaction.PutAsync(world.Key(1), new byte[100_000], 0, caller.Token).AsTask();
        await AssertWaitsAsync(put);
        if (!rollsBack)
        {
            await caller.CancelAsync();
            await Assert.ThatAsync(() => put, Throws.InstanceOf<OperationCanceledException>());
            Assert.That(await transaction.GetAsync(world.Key(1), default), Has.Length.EqualTo(1));
        }

        transaction.Rollback();
        await (rollsBack ? put : Task.CompletedTask);
        other.Resize(0);
        world.Context.MemoryQueue.NoteRelease(owner);
        Assert.That(world.Context.Memory.Bytes, Is.Zero);
    }

    [Test]
    public async Task A_rollback_to_a_savepoint_and_a_commit_return_their_memory_at_once()
    {
        await using StubShards world = new(memoryBytes: 4_000_000);
        ClientTransaction transaction = world.Begin();
        transaction.Put(world.Key(1), new byte[100_000]);
        (long, long) before = Held();
        TransactionWrites.Savepoint savepoint = transaction.SetSavepoint();
        transaction.Put(world.Key(2), new byte[100_000]);
        Assert.That(Held(), Is.EqualTo((2 * before.Item1, 2 * before.Item2)));
        transaction.TryRollbackTo(savepoint);
        Assert.That(Held(), Is.EqualTo(before));
        await transaction.CommitAsync(default);
        Assert.That(Held(), Is.EqualTo((0L, 0L)));
        Assert.That(world.Context.Snapshots.Oldest(), Is.Null);

        (long, long) Held() => (world.Context.Memory.Bytes, world.Context.MemoryQueue.Pinned.Bytes);
    }

    [Test]
    public async Task The_write_buffer_agrees_with_a_list_of_writes_through_savepoints_and_staging()
    {
        await using StubShards world = new();
        Random random = new(1);
        TransactionWrites writes = new(Limits.Default) { Journal = new WriteJournal() };
        List<(byte[] Key, byte[] Value, long Life, bool IsStaged)> model = [];
        List<(TransactionWrites.Savepoint Savepoint, int Count, bool IsLive)> savepoints = [];
        for (int step = 0; step < 400; step++)
        {
            int choice = random.Next(20);
            if (choice < 10)
            {
                byte n = (byte)random.Next(4);
                model.Add((choice < 3 ? [n] : Row(1, n), BitConverter.GetBytes(step), random.Next(3), false));
                writes.Put(model[^1].Key, model[^1].Value, model[^1].Life);
            }
            else if (choice < 16 || savepoints.Count == 0)
            {
                savepoints.Add((writes.SetSavepoint(), model.Count, true));
            }
            else if (choice < 19)
            {
                int at = random.Next(Math.Max(0, savepoints.Count - 12), savepoints.Count);
                Assert.That(writes.TryRollbackTo(savepoints[at].Savepoint), Is.EqualTo(savepoints[at].IsLive));
                if (savepoints[at].IsLive)
                {
                    model = model[..savepoints[at].Count];
                    savepoints = [.. savepoints.Select((each, i) => each with { IsLive = each.IsLive && i <= at })];
                }
            }
            else
            {
                writes.ReplaceWith(new StagedView(world.Context, null!, new() { Id = default, Phase = default }, 0, SlotRange.All), 0);
                model = model.ConvertAll(static each => each with { IsStaged = each.Key.Length > 1 });
            }

            Assert.That(
                writes.ToRun().Select(static each => Show(each.Key.Span, each.Value!.Value.Span, each.LifeMilliseconds)),
                Is.EquivalentTo(model.Where(static each => !each.IsStaged).Reverse()
                    .DistinctBy(static each => Convert.ToHexString(each.Key))
                    .Select(static each => Show(each.Key, each.Value, each.Life))));
            Assert.That(writes.StageableBytes, Is.EqualTo(model.Where(static each => !each.IsStaged && each.Key.Length > 1)
                .Sum(static each => TransactionMemory.OfWrites(1, each.Key.Length + each.Value.Length))));
        }

        static string Show(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long life) =>
            $"{Convert.ToHexString(key)} {Convert.ToHexString(value)} {life}";
    }

    [Test]
    public void Known_outcomes_never_become_less_durable_and_the_oldest_are_evicted()
    {
        KnownOutcomes known = new();
        foreach (bool isDurable in new[] { false, true, false })
            known.Add(new OperationId(1, 0), new(5), isDurable);
        Assert.That(known.Find(new OperationId(1, 0)), Is.EqualTo(new KnownOutcomes.Outcome(new(5), IsDurable: true)));
        for (ulong i = 1; i < 20_000; i++)
            known.Add(new OperationId(1, i), new(5), isDurable: true);
        Assert.That(known.Find(new OperationId(1, 0)), Is.Null);
        Assert.That(known.Find(new OperationId(1, 10_000)), Is.Not.Null);
    }

    [Test]
    public void A_key_is_hot_after_two_close_conflicts_and_for_as_long_as_calls_queue_for_it()
    {
        FakeTimeProvider time = new();
        ContendedKeys keys = new(time);
        const ulong Key = 5, Colliding = Key + (1UL << 32);
        (int Pause, Action<ulong> Note, bool IsHot)[] steps =
        [
            (0, keys.NoteConflict, false), (0, keys.NoteWait, false), (300, keys.NoteConflict, false), (200, keys.NoteConflict, true),
            (200, keys.NoteWait, true), (200, keys.NoteWait, true), (300, keys.NoteWait, false), (0, keys.NoteConflict, false),
            (0, keys.NoteConflict, true), (0, _ => keys.NoteConflict(Colliding), false),
        ];
        foreach ((int pause, Action<ulong> note, bool isHot) in steps)
        {
            time.Advance(TimeSpan.FromMilliseconds(pause));
            note(Key);
            Assert.That((keys.Contains(Key), keys.Contains(Colliding)), Is.EqualTo((isHot, false)));
        }
    }

    [Test]
    public async Task A_retry_queues_once_for_its_keys_keeps_its_age_prefetches_its_reads_and_leaves_the_queue()
    {
        await using StubShards world = new();
        world.Answer = call => call.Request switch
        {
            WriteRequest when world.Sent<WriteRequest>().Count < 3 => Status(ShardStatus.Conflict),
            AdmissionRequest when world.Sent<AdmissionRequest>().Count == 1 => Status(ShardStatus.Waiting),
            GetManyRequest => Status(ShardStatus.Ok) with { Value = TwoAbsentValues() },
            _ => null,
        };
        await world.Client.RunInTransactionAsync(async (transaction, token) =>
        {
            await transaction.GetAsync(world.Key(1, 1), token);
            await transaction.GetAsync(world.Key(1, 2), token);
            transaction.Put(world.Key(1), new byte[1]);
            return true;
        }, new TransactionOptions { Isolation = IsolationLevel.Snapshot }, default);
        await world.DrainAsync();
        Assert.That(world.Sent<AdmissionRequest>().Select(static each => each.IsOver ? -1 : each.Keys.Count), Is.EqualTo([1, 1, 1, -1]));
        Assert.That(world.Sent<AdmissionRequest>().DistinctBy(static each => each.Call).Count(), Is.EqualTo(1));
        Assert.That(world.Sent<WriteRequest>().Select(static each => each.Age.Value), Is.EqualTo([101, 101, 101]));
        Assert.That((world.Sent<GetRequest>().Count, world.Sent<GetManyRequest>().Count), Is.EqualTo((2, 2)));
        Assert.That(world.Context.Contended.Contains(ContendedKeys.HashOf(world.Key(1))));

        static byte[] TwoAbsentValues()
        {
            ValuePage page = new(100);
            page.TryAdd(null);
            page.TryAdd(null);
            return page.ToArray();
        }
    }

    [Test]
    public async Task Reads_of_a_shared_key_use_one_answer_from_its_version_up_to_its_timestamp_and_never_an_old_error()
    {
        await using StubShards world = new();
        SharedKey shared = new(Row(1));
        world.Answer = static _ => Refusal;
        await Assert.ThatAsync(() => shared.GetAsync(world.Context, new(60), default).AsTask(), Throws.InstanceOf<HistoryGoneException>());
        world.Answer = static call => ((GetRequest)call.Request).ReadAt!.Value.Value is var at && at >= 40
            ? Status(ShardStatus.Ok, 40) with { Value = [40] } : Status(ShardStatus.Ok, 10) with { Value = [10] };
        (ulong, byte, int)[] reads = [(60, 40, 2), (100, 40, 2), (40, 40, 2), (39, 10, 3), (101, 40, 4)];
        foreach ((ulong at, byte value, int requests) in reads)
        {
            Assert.That(await shared.GetAsync(world.Context, new(at), default), Is.EqualTo([value]));
            Assert.That(world.Calls, Has.Count.EqualTo(requests));
        }
    }

    [Test]
    public async Task R81_A_key_lease_that_was_revoked_on_its_way_is_not_used([Values] bool isTurnedOff)
    {
        await using StubShards world = new();
        KeyLease lease = new(world.Context, Row(1), "client");
        lease.Enable(true);
        HeldStep granting = world.Hold(static _ => true);
        Assert.That(lease.TryGet(Timestamp.Max, out _), Is.False);
        await granting.Reached;
        lease.Keep();
        if (isTurnedOff)
            lease.Enable(false);
        else
            lease.Revoke();
        lease.Enable(true);
        granting.Open();
        await world.DrainAsync();
        Assert.That(world.Calls, Has.Count.EqualTo(1));
        Assert.That(lease.TryGet(Timestamp.Max, out _), Is.False);
    }

    [Test]
    public async Task Noted_events_keep_the_newest_and_put_those_of_earlier_runs_first()
    {
        await using StubShards world = new();
        EventHistory events = world.Client.Events;
        world.Answer = static _ => Status(ShardStatus.Expired);
        await events.RecordAsync(EventHistory.Action, "not stored");
        NotedEvent noted = events.GetNoted().Single();
        events.RestoreNoted([.. Enumerable.Range(0, EventHistory.NotedMax).Select(i => noted with { Key = $"{i}" })]);
        events.Note("last", EventHistory.Node, "text");
        Assert.That(
            events.GetNoted().Select(static each => each.Key),
            Is.EqualTo(Enumerable.Range(2, EventHistory.NotedMax - 2).Select(static i => $"{i}").Concat([noted.Key, "last"])));
    }
}
