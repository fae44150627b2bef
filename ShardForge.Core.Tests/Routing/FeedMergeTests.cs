using ShardForge.Replication.Feed;
using ShardForge.Replication.Protocol;
using ShardForge.Tests.Transactions;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Routing;

/// <summary>Tests how a feed merges the pages of shards that advance at different paces.</summary>
internal sealed class FeedMergeTests
{
    [Test]
    public async Task Commits_arrive_whole_and_once_whichever_page_meets_a_split([Range(1, 6)] int splitPage)
    {
        Random random = new(splitPage);
        ChangeEvent[] changes = [.. Enumerable.Range(5, 60).SelectMany(at => Enumerable.Range(0, 4).Where(_ => random.Next(3) == 0)
            .Select(quarter => new ChangeEvent(new((ulong)at), Row(quarter * 0x4000, (byte)(3 - quarter)), [(byte)quarter]))).Order()];
        await using StubShards world = new();
        int pages = 0;
        world.Answer = call =>
        {
            if (call.Request is not ChangesRequest request)
                return null;
            if (call.Shard.Value == 2 && Interlocked.Increment(ref pages) == splitPage)
                return world.Split();
            ChangePage page = new(bytesMax: call.Shard.Value == 1 ? 150 : 20 * call.Shard.Value);
            bool isWhole = changes.Where(each => each.Timestamp > request.After && request.Slots.Contains(NamespaceKey.SlotOf(each.Key)))
                .All(page.TryAdd);
            return Status(ShardStatus.Ok, (isWhole ? request.UpTo : page.Last).Value) with { Value = page.ToArray() };
        };

        string[] expected = [.. changes.Where(static each => each.Timestamp.Value > 10).GroupBy(static each => each.Timestamp)
            .Select(static commit => $"{commit.Key.Value} {string.Join(' ', commit.Select(static each => each.Value![0]))}")];
        string[] found = await world.Client
            .WatchAsync([(PlacedRange)NamespaceKey.Prefix(KeyNamespace.Tables, [])], new(new Timestamp(10)), new(), mayOmit: false, default)
            .Select(static set => $"{set.Position.Timestamp.Value} {string.Join(' ', set.Changes.Select(static each => each.Value![0]))}")
            .Take(expected.Length).ToArrayAsync().AsTask().WaitAsync(Limit);
        Assert.That(found, Is.EqualTo(expected));
        Assert.That(world.Current.Shards, Has.Exactly(3).Items);
    }
}
