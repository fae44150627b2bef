using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.Retries;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests that writers do not run ahead of the shards, or of the work that their earlier attempts have left behind.</summary>
internal sealed class CommitBackpressureTests
{
    [Test]
    public async Task A_commit_waits_for_its_own_cleanup_exactly_if_the_background_is_full(
        [Values("committed", "validated", "refused", "in doubt")] string ending, [Values] bool isFull)
    {
        await using StubShards world = new();
        WriteStep last = ending == "committed" ? WriteStep.Decide : WriteStep.Resolve;
        HeldStep cleaning = world.Hold(call => call.Request is WriteRequest write && write.Step == last), others = new();
        world.Answer = call => call.Request switch
        {
            WriteRequest { Step: WriteStep.Prewrite } when ending == "refused" && call.Shard.Value == 1 => Status(ShardStatus.Conflict),
            WriteRequest { Step: WriteStep.Decide, CommitAt.IsZero: false } when ending == "in doubt" => Refusal,
            _ => null,
        };
        while (isFull && world.Context.HasRoomInBackground)
            world.Context.Background.Track(OccupyAsync());
        CommitSpec spec = SpecOf(world) with { ReadKeys = ending is "validated" or "in doubt" ? [Row(5)] : [] };
        Task commit = new ShardCommit(world.Context, spec).RunAsync(Limit, default).AsTask();
        await cleaning.Reached;
        await (isFull ? AssertWaitsAsync(commit) : Task.WhenAny(commit).WaitAsync(Limit));
        cleaning.Open();
        await Assert.ThatAsync(() => commit.WaitAsync(Limit), ending switch
        {
            "refused" => Throws.TypeOf<TransactionConflictException>(),
            "in doubt" => Throws.TypeOf<ShardUnavailableException>(),
            _ => Throws.Nothing,
        });
        others.Open();

        async Task OccupyAsync() => await others.PassAsync(world.Context.Stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    [Test]
    public async Task R20_A_batch_is_retried_with_a_new_id_and_its_old_age_only_after_its_locks_are_removed()
    {
        await using StubShards world = new();
        bool isBlocked = true;
        HeldStep resolving = world.Hold(static call => call.Request is WriteRequest { Step: WriteStep.Resolve });
        world.Answer = call => Volatile.Read(ref isBlocked) && call is { Shard.Value: 1, Request: WriteRequest }
            ? Status(ShardStatus.Conflict) : null;
        Task batch = BatchCommit.RunAsync(world.Context, SpecOf(world).Writes, Limit, default).AsTask();
        await resolving.Reached;
        Volatile.Write(ref isBlocked, false);
        await AssertWaitsAsync(batch);
        Assert.That((world.Sent<PessimisticLockRequest>().Count, world.Sent(WriteStep.Prewrite).Count), Is.EqualTo((0, 2)));
        resolving.Open();
        await batch;
        List<WriteRequest> prewrites = world.Sent(WriteStep.Prewrite);
        Assert.That(prewrites.CountBy(static each => each.Id).Select(static each => each.Value), Is.EqualTo([2, 2]));
        Assert.That(prewrites.Select(static each => each.Age), Is.All.EqualTo(prewrites[0].Age));
        Assert.That(world.Sent<PessimisticLockRequest>().Select(static each => each.Transaction), Is.All.EqualTo(prewrites[^1].Id));
    }

    [Test]
    public async Task R15_A_remote_shard_hears_of_a_commit_before_the_decision_only_if_its_key_is_hot([Values] bool isHot)
    {
        await using StubShards world = new();
        HeldStep deciding = world.Hold(static call => call.Request is WriteRequest { Step: WriteStep.Decide });
        for (int i = 0; i < 3 && isHot; i++)
            world.Context.Contended.NoteConflict(ContendedKeys.HashOf(Row(0x8000)));
        Timestamp commit = await new ShardCommit(world.Context, SpecOf(world)).RunAsync(Limit, default);
        await deciding.Reached;
        Timestamp[] hinted = isHot ? [commit] : [];
        Assert.That(world.Sent<TransactionRequest>().Select(static each => each.Timestamp), Is.EqualTo(hinted));
        deciding.Open();
    }

    [Test]
    public async Task A_range_delete_stops_scanning_while_its_parts_are_in_flight_and_ends_at_a_refusal([Values] bool isRefused)
    {
        const int Count = (6 * BulkWrites.LargePartKeys) + 1;
        await using StubShards world = new();
        HeldStep writing = world.Hold(static _ => true);
        world.Answer = _ => isRefused ? Refusal : null;
        int scanned = 0;
        IEnumerable<byte[]> keys = Enumerable.Range(0, Count).Select(i =>
        {
            Interlocked.Increment(ref scanned);
            return Row(i >> 8, (byte)i);
        });
        Task<long> delete = new RangeDelete(world.Context).RunAsync(keys.ToAsyncEnumerable(), default).AsTask();
        await writing.Reached;
        await AssertWaitsAsync(delete);
        int scannedMax = (new BulkWrites(world.Context).PartsInFlightMax + 1) * BulkWrites.LargePartKeys;
        Assert.That(Volatile.Read(ref scanned), Is.AtMost(scannedMax));
        writing.Open();
        if (isRefused)
            await Assert.ThatAsync(() => delete, Throws.InstanceOf<TransactionConflictException>());
        else
            Assert.That(await delete, Is.EqualTo(Count).And.EqualTo(world.Sent<WriteRequest>().Sum(static each => each.Writes.Length)));
        Assert.That(scanned, isRefused ? Is.AtMost(scannedMax) : Is.EqualTo(Count));
    }

    [Test]
    public async Task A_range_delete_waits_for_its_last_part_and_fails_with_it([Values] bool isRefused)
    {
        await using StubShards world = new();
        HeldStep last = world.Hold(static call => call.Request is WriteRequest { Writes.Length: 1 });
        world.Answer = call => isRefused && call.Request is WriteRequest { Writes.Length: 1 } ? Refusal : null;
        IEnumerable<byte[]> keys = Enumerable.Range(0, BulkWrites.LargePartKeys + 1).Select(static i => Row(i));
        Task<long> delete = new RangeDelete(world.Context).RunAsync(keys.ToAsyncEnumerable(), default).AsTask();
        await last.Reached;
        await AssertWaitsAsync(delete);
        last.Open();
        if (isRefused)
            await Assert.ThatAsync(() => delete, Throws.InstanceOf<TransactionConflictException>());
        else
            Assert.That(await delete, Is.EqualTo(BulkWrites.LargePartKeys + 1));
    }

    [Test]
    public async Task A_range_delete_that_is_cancelled_as_it_outgrows_one_batch_scans_no_further_and_deletes_nothing()
    {
        await using StubShards world = new();
        int scanned = 0;
        IEnumerable<byte[]> keys = Enumerable.Range(0, BulkWrites.LargePartKeys + 9).Select(_ => Row(scanned++));
        await Assert.ThatAsync(() => new RangeDelete(world.Context).RunAsync(keys.ToAsyncEnumerable(), new(canceled: true)).AsTask(),
            Throws.InstanceOf<OperationCanceledException>());
        Assert.That((scanned, world.Calls.Count), Is.EqualTo((BulkWrites.LargePartKeys + 1, 0)));
    }

    [Test]
    public async Task A_range_delete_in_a_transaction_waits_for_memory_and_deletes_nothing_if_it_is_cancelled([Values] bool cancels)
    {
        await using StubShards world = new(memoryBytes: 4_000_000);
        using CancellationTokenSource caller = new(Limit);
        using MemoryAccount.Reservation other = world.Context.Memory.Reserve();
        long owner = world.Context.MemoryQueue.NextOwner();
        world.Context.MemoryQueue.Request(owner, other, 3_000_000, holdsLocks: false);
        world.Context.MemoryQueue.NoteCommit(owner);
        KeyValuePair<byte[], byte[]>[] rows =
            [.. Enumerable.Range(0, 200).Select(static i => new KeyValuePair<byte[], byte[]>([(byte)i, .. new byte[500]], [1]))];
        world.Answer = call => Status(ShardStatus.Ok) with
        {
            Entries = Array.FindAll(rows, row => world.Current.Find(row.Key).Shard == call.Shard),
        };
        ClientTransaction inner = new(
            world.Context, TransactionOptions.Default, new(1), new(1), world.Time.GetTimestamp(), world.Context.Snapshots.Open(new(1)))
        { IsOfApplication = true };
        await using ShardForgeTransaction transaction = new(inner, world.Context);
        Task<long> delete = transaction.DeleteRangeAsync(KeyRange.All, caller.Token).AsTask();
        await AssertWaitsAsync(delete);
        if (cancels)
        {
            await caller.CancelAsync();
            await Assert.ThatAsync(() => delete, Throws.InstanceOf<OperationCanceledException>());
        }
        else
        {
            other.Resize(0);
            world.Context.MemoryQueue.NoteRelease(owner);
            Assert.That(await delete, Is.EqualTo(rows.Length));
        }

        Assert.That(await transaction.ScanAsync(KeyRange.All).CountAsync(), Is.EqualTo(cancels ? rows.Length : 0));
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
