using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Tests.Replication;
using ShardForge.Tests.Transactions;
using ShardForge.Transactions.Commits;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Routing;

/// <summary>Tests the abort markers with which a node settles its writes that were left without an answer.</summary>
internal sealed class AbortMarkerTests
{
    [Test]
    public async Task R115_A_write_or_a_range_waits_for_every_abandoned_write_of_its_keys_and_for_no_other([Values] bool isRange)
    {
        await using StubShards world = new();
        AbandonedWrites abandoned = world.Context.Router.Abandoned;
        WriteRequest first = Requests.Put("b", "1"), second = Requests.Batch([("a", "2"), ("b", "2")]);
        HeldStep one = world.Hold(call => IsMarkerOf(call, first)), two = world.Hold(call => IsMarkerOf(call, second));
        abandoned.Add(first, world.Context.Stopping);
        abandoned.Add(second, world.Context.Stopping);
        using Deadline deadline = world.Context.StartBackground();
        await SettleAsync("c");
        Task later = SettleAsync("b");
        one.Open();
        await AssertWaitsAsync(later);
        Assert.That(abandoned.IsEmpty, Is.False);
        two.Open();
        await later;
        Assert.That(abandoned.IsEmpty);

        Task SettleAsync(string key) => isRange ? abandoned.SettleAsync(KeyRange.Prefix(Requests.Bytes(key)), deadline)
            : abandoned.SettleAsync(Requests.Batch([("0", "3"), (key, "3")]), deadline);
        static bool IsMarkerOf(ShardCall call, WriteRequest write) => call.Request is WriteRequest marker && marker.Id == write.Id;
    }

    [Test]
    public async Task R115_A_refused_marker_is_sent_again_until_its_write_is_too_old_and_a_range_delete_waits_for_that()
    {
        await using StubShards world = new();
        world.Answer = call => call.Request is ScanRequest ? Status(ShardStatus.Ok)
            : world.Sent(WriteStep.Mark).Count < 3 ? Refusal : Status(ShardStatus.TooOld);
        world.Context.Router.Abandoned.Add(Requests.Put("a", "1"), world.Context.Stopping);
        await world.Client.DeleteRangeAsync(KeyRange.All, default);
        Assert.That(world.Calls.Select(static each => each.Call.Request is WriteRequest), Is.EqualTo([true, true, true, false, false]));
        Assert.That(world.Context.Router.Abandoned.IsEmpty);
    }

    [TestCase((int)ShardStatus.ConditionFailed, (int)ShardStatus.Missing, false, "ConditionFailed")]
    [TestCase((int)ShardStatus.ConditionFailed, (int)ShardStatus.Decided, false, "Ok")]
    [TestCase((int)ShardStatus.ConditionFailed, (int)ShardStatus.Decided, true, nameof(OutcomeUnknownException))]
    [TestCase((int)ShardStatus.Conflict, (int)ShardStatus.Missing, false, nameof(TransactionConflictException))]
    [TestCase((int)ShardStatus.Conflict, (int)ShardStatus.Decided, false, "Ok")]
    [TestCase((int)ShardStatus.Conflict, (int)ShardStatus.TooOld, false, nameof(OutcomeUnknownException))]
    public async Task R22_The_marker_decides_what_a_refusal_after_a_lost_attempt_means(int refusal, int marker, bool appends, string result)
    {
        await using StubShards world = new();
        world.Answer = call => world.Calls.Count == 1 ? throw new ShardLinkException("lost", mayHaveLeft: true)
            : Status((ShardStatus)(call.Request is WriteRequest { Step: WriteStep.Mark } ? marker : refusal));
        using Deadline deadline = world.Context.StartBackground();
        WriteRequest write = Requests.Put("a", "1") with { Change = appends ? ValueChange.Append : ValueChange.None };
        Task<ShardResponse> writing = world.Context.Router.WriteAsync(write, SingleShard.Find, deadline).AsTask();
        await Task.WhenAny(writing);
        Assert.That(writing.Exception?.InnerException!.GetType().Name ?? $"{(await writing).Status}", Is.EqualTo(result));
    }
}
