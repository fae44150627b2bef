using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Network;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Tests.Replication;
using ShardForge.Tests.Transactions;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Routing;

/// <summary>Tests how requests find their way while some nodes cannot be reached.</summary>
internal sealed class RelayTests
{
    [TestCase(false, "n3", true, (int)ShardStatus.Ok)]
    [TestCase(true, "n3", false, (int)ShardStatus.Ok)]
    [TestCase(true, "n3", true, (int)ShardStatus.NotLeader)]
    [TestCase(false, "n2", false, (int)ShardStatus.NotLeader)]
    [TestCase(false, "n1", false, (int)ShardStatus.NotLeader)]
    public async Task R114_A_follower_relays_one_hop_to_a_third_node_but_no_write_that_has_waited(
        bool isWrite, string leader, bool waits, int status)
    {
        await using StubShards world = new();
        HeldStep step = new();
        world.Replica = new Follower(leader, waits ? step.PassAsync(default) : Task.CompletedTask);
        Task<ShardStatus> answer = AskAsync(world, isWrite);
        step.Open();
        Assert.That(await answer, Is.EqualTo((ShardStatus)status));
        Assert.That(world.Calls.Select(static each => each.MayRelay), Is.EqualTo(new bool[status == (int)ShardStatus.Ok ? 1 : 0]));
    }

    [Test]
    public async Task A_write_is_in_doubt_if_its_relay_may_have_left_or_its_replica_has_stopped([Values] bool isWrite)
    {
        await using StubShards world = new();
        world.Replica = new Follower("n3", Task.CompletedTask);
        foreach (bool mayHaveLeft in new[] { false, true })
        {
            world.Answer = _ => throw new ShardLinkException("lost", mayHaveLeft);
            ShardStatus expected = isWrite && mayHaveLeft ? ShardStatus.OutcomeUnknown : ShardStatus.NotLeader;
            Assert.That(await AskAsync(world, isWrite), Is.EqualTo(expected));
        }

        world.Answer = static _ => throw new OverloadedException("full");
        Assert.That(await AskAsync(world, isWrite), Is.EqualTo(ShardStatus.Overloaded));
        world.Replica = new Follower("n3", Task.FromException(new ObjectDisposedException("replica")));
        Assert.That(await AskAsync(world, isWrite), Is.EqualTo(isWrite ? ShardStatus.OutcomeUnknown : ShardStatus.NotLeader));
        world.Replica = new Follower("n3", Task.FromCanceled(new CancellationToken(canceled: true)));
        Assert.That(await AskAsync(world, isWrite), Is.EqualTo(isWrite ? ShardStatus.OutcomeUnknown : ShardStatus.TimedOut));
        Assert.That(await AskAsync(world, isWrite, static frame => frame[..12]), Is.EqualTo(ShardStatus.Faulted));
        Assert.That(await AskAsync(world, isWrite, static frame => [.. frame[..4], 3, .. frame[5..]]), Is.EqualTo(ShardStatus.Faulted));
    }

    [Test]
    public async Task Messages_go_around_a_link_that_is_down_and_a_broadcast_waits_for_all_other_replicas()
    {
        await using StubShards world = new();
        ShardRoute route = new(new(1), SlotRange.All, default, ["n1", "n2", "n3"]);
        (world.Current, world.Disconnected) = (new ShardMap(1, PartitionRule.WholeKey, [route]), "n1");
        Router router = world.Context.Router;
        router.Remember(route.Shard, "n1");
        router.Forget(route.Shard, "n2");
        await router.PostAsync(new PingRequest(), route, default);
        using Deadline deadline = world.Context.StartBackground();
        await router.ReadAsync(new PingRequest(), static (_, map) => map.Shards[0], deadline);
        Assert.That(world.Calls.Select(static each => (each.Node, each.MayRelay)), Is.EqualTo([("n2", true), ("n1", true), ("n2", true)]));
        world.Calls.Clear();
        HeldStep last = world.Hold(_ => world.Calls.Last().Node == "n3");
        Task telling = router.TellReplicasAsync(new PingRequest(), route, deadline);
        await AssertWaitsAsync(telling);
        last.Open();
        await telling;
        Assert.That(world.Calls.Select(static each => each.Node).Where(static node => node != "n1"), Is.EqualTo(["n2", "n3"]));
    }

    [Test]
    public void A_failed_node_gets_one_probe_after_a_pause_that_doubles_until_it_answers()
    {
        FakeTimeProvider time = new();
        CircuitBreaker breaker = new(time);
        foreach (int[] pauses in new int[][] { [50, 100, 200], [50] })
        {
            foreach (int pause in pauses)
            {
                breaker.Failed("n1");
                time.Advance(TimeSpan.FromMilliseconds(pause - 1));
                Assert.That((breaker.IsOpen("n1"), breaker.IsOpen("n2")), Is.EqualTo((true, false)));
                time.Advance(TimeSpan.FromMilliseconds(1));
                Assert.That((breaker.IsOpen("n1"), breaker.IsOpen("n1")), Is.EqualTo((false, true)));
            }

            breaker.Succeeded("n1");
            Assert.That(breaker.IsOpen("n1"), Is.False);
        }
    }

    [Test]
    public async Task R116_A_node_counts_as_cut_off_each_time_that_it_stays_without_a_majority()
    {
        bool hasMajority = true;
        TimeSpan timeout = TimeSpan.FromMilliseconds(40);
        MajorityWatch watch = new(() => hasMajority, () => timeout, CancellationToken.None);
        for (int outage = 0; outage < 2; outage++)
        {
            hasMajority = false;
            await Cluster.TestData.UntilAsync(() =>
            {
                watch.Review();
                return watch.CutOff.IsCancellationRequested;
            }, "the node is cut off");
            Assert.That(watch.Patience, Is.EqualTo(timeout / 4));
            hasMajority = true;
            watch.Review();
            Assert.That(watch.Patience, Is.EqualTo(timeout * 6));
        }
    }

    private static async Task<ShardStatus> AskAsync(StubShards world, bool isWrite, Func<byte[], byte[]>? damage = null)
    {
        using PeerBuffer payload = new();
        ShardFrame.WriteRequest(payload, (isWrite ? (ShardRequest)Requests.Put("k", "v") : Requests.Get("k")).To(1), true, Limit, default);
        byte[] frame = damage?.Invoke(payload.Span.ToArray()) ?? payload.Span.ToArray();
        PeerReply reply = await new ShardService("n1", world, world, static _ => { }, world.Time)
            .HandleAsync(new PeerRequest("n2", PeerService.Shard, frame, PeerPriority.Request, PeerRequestKind.Request, null!), default);
        using PeerBuffer answer = reply.Payload!;
        return ShardCodec.ReadResponse(answer.Span).Status;
    }

    private sealed class Follower(string leader, Task work) : IShardReplica
    {
        public ShardId Shard => new(1);

        public RaftStatus Status => throw new NotSupportedException();

        public bool IsServing => false;

        public Timestamp ClosedTimestamp => default;

        public Timestamp HistoryLimit => default;

        public void NoteClosed(ShardResponse promise) => throw new NotSupportedException();

        public ShardResponse? ReadClosed(ShardCall read) => null;

        public async ValueTask<ShardResponse> ExecuteAsync(ShardCall call, CancellationToken cancellationToken)
        {
            await work;
            return new ShardResponse { Status = ShardStatus.NotLeader, LeaderNode = leader };
        }
    }
}
