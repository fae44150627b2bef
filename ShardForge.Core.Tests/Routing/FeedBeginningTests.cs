using ShardForge.Replication.Protocol;
using ShardForge.Tests.Transactions;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Routing;

/// <summary>Tests where a feed from the beginning starts if the history limit rises while it opens.</summary>
internal sealed class FeedBeginningTests
{
    [Test]
    public async Task A_feed_names_its_beginning_only_when_every_shard_has_answered_from_there([Range(0, 3)] int rises)
    {
        await using StubShards world = new();
        ulong limit = 10, last = limit + (10 * (ulong)rises);
        HeldStep opening = world.Hold(call => call is { Shard.Value: 2, Request: WatchRequest { Step: WatchStep.Open } } && limit > 10);
        HeldStep page = world.Hold(static call => call is { Shard.Value: 2, Request: ChangesRequest });
        world.Answer = call =>
        {
            if (call.Request is not ChangesRequest changes)
                return Status(ShardStatus.Ok, call.Shard.Value == 2 ? limit : 5);
            if (call.Shard.Value == 2 && limit < last)
                return Status(ShardStatus.HistoryGone, limit += 10);

            // The first answer of a long catch-up scan makes no progress.
            bool isFirst = world.Calls.Count(each => each.Call.Shard == call.Shard && each.Call.Request is ChangesRequest) == 1;
            return Status(ShardStatus.Ok, (isFirst ? changes.After : changes.UpTo).Value) with { Value = [] };
        };
        await using IAsyncEnumerator<ChangeSet> feed =
            world.Client.WatchAsync([(PlacedRange)KeyRange.All], FeedPosition.Beginning, new(), mayOmit: false, default)
                .GetAsyncEnumerator();

        Task<bool> first = feed.MoveNextAsync().AsTask();
        await AssertWaitsAsync(first);
        page.Open();
        if (rises > 0)
            await AssertWaitsAsync(first);
        opening.Open();

        if (rises == 3)
        {
            await Assert.ThatAsync(() => first, Throws.InstanceOf<HistoryGoneException>());
            return;
        }

        Assert.That((await first, feed.Current.Position.Timestamp.Value), Is.EqualTo((true, last)));
        Assert.That(world.ShardsOf(static request => request is ChangesRequest), Has.Length.AtLeast(4));
        Assert.That(world.Sent<ChangesRequest>()[^1].After.Value, Is.EqualTo(last));
    }
}
