using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Tests.Replication;
using ShardForge.Tests.Transactions;
using ShardForge.Transactions.Commits;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Routing;

/// <summary>Tests that the router holds a write back while an abandoned write of its key may still arrive.</summary>
internal sealed class WriteAfterAbandonedTests
{
    [Test]
    public async Task R115_A_write_is_sent_only_after_the_marker_and_never_if_its_time_ends_first(
        [Values] bool isPrewrite, [Values] bool timesOut)
    {
        await using StubShards world = new();
        HeldStep marker = world.Hold(static call => call.Request is WriteRequest { Step: WriteStep.Mark });
        world.Context.Router.Abandoned.Add(Requests.Put("a", "1"), world.Context.Stopping);
        WriteRequest later = isPrewrite ? LeaderRequests.Prewrite("2", Requests.Bytes("a")) : Requests.Put("a", "2");
        using Deadline deadline = world.Context.StartBackground();
        await world.Context.Router.WriteAsync(Requests.Put("b", "1"), SingleShard.Find, deadline);

        Task writing = world.Context.Router.WriteAsync(later, SingleShard.Find, deadline).AsTask();
        await AssertWaitsAsync(writing);
        Assert.That(CountSent(), Is.Zero);
        if (timesOut)
            world.Time.Advance(2 * Limit);
        else
            marker.Open();

        await Task.WhenAny(writing);
        Assert.That(writing.Exception?.InnerException, timesOut ? Is.InstanceOf<ShardUnavailableException>() : Is.Null);
        Assert.That((CountSent(), world.Context.Router.Abandoned.IsEmpty), Is.EqualTo(timesOut ? (0, false) : (1, true)));

        int CountSent() => world.Sent<WriteRequest>().Count(write => write.Id == later.Id);
    }
}
