using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;
using ShardForge.Routing;
using ShardForge.Transactions;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests which shards a commit needs, and what it holds while one is silent. The catalog is in the first of two shards.</summary>
internal sealed class LostShardCommitTests
{
    private const int InSecond = 0x9000;

    [Test]
    public async Task R270_System_rows_are_prewritten_last_as_the_primary_of_an_explicit_commit()
    {
        await using StubShards world = new();
        HeldStep other = world.Hold(static call => call.Shard.Value == 2);
        ClientTransaction transaction = BeginWithSystemRow(world);
        Task commit = transaction.CommitAsync(default).AsTask();
        await other.Reached;
        await AssertWaitsAsync(commit);
        Assert.That(world.ShardsOf(static _ => true), Is.EqualTo([2]));

        other.Open();
        await commit;
        Assert.That(world.Sent(WriteStep.Prewrite).Select(static each => each.Prewrite!)
            .Select(static each => (each.IsExplicit, NamespaceKey.SlotOf(each.Primary))),
            Is.EqualTo([(true, Slot.OfCatalog), (true, Slot.OfCatalog)]));
    }

    [Test]
    public async Task R270_System_rows_are_unlocked_when_a_shard_stops_answering_during_the_validation()
    {
        await using StubShards world = new();
        ClientTransaction transaction = BeginWithSystemRow(world);
        transaction.Conditions = new() { Fence = static slots => slots.Last >= InSecond ? [Row(InSecond, 9)] : null };
        HeldStep silent = world.Hold(static call => call.Request is ValidateRequest);
        Task commit = transaction.CommitAsync(default).AsTask();
        await silent.Reached;
        world.Answer = static call => call.Request is PingRequest ? Refusal : null;
        await Assert.ThatAsync(() => commit, Throws.TypeOf<ShardUnavailableException>());
        await world.DrainAsync();
        Assert.That(world.ShardsOf(static each => each is WriteRequest { Step: WriteStep.Resolve, CommitAt.IsZero: true }), Has.Member(1));
    }

    [Test]
    public async Task R271_A_commit_is_rolled_back_when_a_watched_shard_stops_answering([Values] bool isValidating)
    {
        await using StubShards world = new();
        ClientTransaction transaction = BeginWithSystemRow(world);
        transaction.KeepUnchanged(Row(InSecond, 1));
        await transaction.WatchShardsAsync([], default);
        HeldStep silent = world.Hold(call => call.Shard.Value == 2
            && (isValidating ? call.Request is ValidateRequest : call.Request is WriteRequest { Step: WriteStep.Prewrite }));
        Task commit = transaction.CommitAsync(default).AsTask();
        await silent.Reached;
        world.Answer = static call => call.Request is PingRequest ? Refusal : null;
        await Assert.ThatAsync(() => commit, Throws.TypeOf<ShardUnavailableException>());
        transaction.Rollback();
    }

    [Test]
    public async Task R275_A_commit_that_finds_no_leader_lets_others_have_the_memory()
    {
        await using StubShards world = new(memoryBytes: 4 << 20);
        (ClientTransaction stuck, ClientTransaction other) = (world.Begin(), world.Begin());
        await stuck.WaitForMemoryAsync(3 << 20, default);
        stuck.PutOwned(Row(InSecond), [1]);
        world.Answer = static _ => Status(ShardStatus.NotLeader);
        Task commit = stuck.CommitAsync(default).AsTask();
        await other.WaitForMemoryAsync(1 << 20, default).AsTask().WaitAsync(StubShards.Limit);
        Assert.That(commit.IsCompleted, Is.False);
        world.Answer = static _ => null;
        await commit;
        other.Rollback();
    }

    [Test]
    public async Task R275_Work_that_outlives_a_request_no_longer_reports_to_it()
    {
        int reports = 0;
        TaskCompletionSource ended = new();
        Task feed;
        using (LostShardWaits.Observe(() => reports++))
            feed = FeedAsync();
        ended.SetResult();
        await feed;
        Assert.That(reports, Is.EqualTo(1));

        async Task FeedAsync()
        {
            LostShardWaits.Report();
            await ended.Task;
            LostShardWaits.Report();
        }
    }

    [Test]
    public async Task R47_A_fence_without_a_copy_in_a_written_shard_is_validated_at_the_commit_timestamp()
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        transaction.PutOwned(Row(1), [1]);
        transaction.PutOwned(Row(InSecond), [1]);
        transaction.Conditions = new() { Fence = static slots => slots.First == 0 ? [Row(0, 9)] : null };
        world.Answer = static call => call is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } }
            ? Status(ShardStatus.Ok, 500) : null;
        await transaction.CommitAsync(default);
        ValidateRequest validation = world.Sent<ValidateRequest>().Single();
        Assert.That(validation.Commit.Value, Is.EqualTo(500));
        Assert.That(validation.ReadKeys.Single().ToArray(), Is.EqualTo(Row(0, 9)));
    }

    [Test]
    public async Task R123_A_large_commit_needs_only_the_shards_that_it_has_reached()
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        transaction.AllowStaging();
        transaction.PutOwned(Row(InSecond), [1]);
        await transaction.Staging.StageAsync(mayOverlap: false, default);
        transaction.PutOwned(Row(InSecond + 1), [1]);
        await transaction.CommitAsync(default);
        await world.DrainAsync();
        Assert.That(world.ShardsOf(static _ => true).Distinct(), Is.EqualTo([2]));
        Assert.That(world.Sent(WriteStep.Stage).Select(StagingRequests.RecordOf).First(static each => each.Phase == StagedPhase.Prepared)
            .Reach?.Slots, Is.EqualTo(world.Current.Shards[1].Slots));
    }

    [Test]
    public async Task R123_A_leader_that_knows_only_an_early_reach_tells_the_final_one_of_a_commit()
    {
        await using StubShards world = new();
        StagedReach early = new(world.Current.Shards[0].Slots, new Slot(1));
        world.Answer = call => call.Request is GetRequest
            ? Status(ShardStatus.Ok, 40) with { Value = StagingRequests.CommittedOutcome(early with { Slots = SlotRange.All }) } : null;
        await world.Context.Staging.DecideAsync(new OperationId(9, 9), early);
        Assert.That(world.ShardsOf(static each => each is WriteRequest { Step: WriteStep.Stage }), Is.EqualTo([1, 2]));
    }

    private static ClientTransaction BeginWithSystemRow(StubShards world)
    {
        ClientTransaction transaction = world.Begin();
        transaction.PutOwned(Row(Slot.OfCatalog.Value), [1]);
        transaction.PutOwned(Row(InSecond), [1]);
        return transaction;
    }
}
