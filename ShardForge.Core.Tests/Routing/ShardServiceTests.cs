using ShardForge.Consensus;
using ShardForge.Network;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Tests.Routing;

public sealed class ShardServiceTests
{
    private static readonly Timestamp s_known = new(77);

    [Test]
    public async Task R07_The_timestamp_known_to_the_sender_is_learned_before_its_request_is_executed()
    {
        FakeReplica replica = new();
        using PeerBuffer? answer = (await replica.AskAsync(PeerRequestKind.Request)).Payload;

        // Otherwise a read at that timestamp would be above every timestamp known here, and would cost a request to the oracle.
        Assert.That(replica.KnownWhenExecuted, Is.EqualTo(s_known));
        Assert.That(ShardCodec.ReadResponse(answer!.Span).Status, Is.EqualTo(ShardStatus.Ok));
    }

    [Test]
    public async Task A_one_way_message_is_executed_and_not_answered()
    {
        FakeReplica replica = new();
        PeerReply reply = await replica.AskAsync(PeerRequestKind.OneWay);
        Assert.That(replica.KnownWhenExecuted, Is.EqualTo(s_known));
        Assert.That(reply.Payload, Is.Null);
    }

    private sealed class FakeReplica : IShardReplica, ILocalReplicas
    {
        private Timestamp _known;

        public Timestamp? KnownWhenExecuted { get; private set; }

        public ShardId Shard => new(1);

        public RaftStatus Status => throw new NotSupportedException();

        public bool IsServing => true;

        public Timestamp ClosedTimestamp => default;

        public Timestamp HistoryLimit => default;

        public async Task<PeerReply> AskAsync(PeerRequestKind kind)
        {
            using PeerBuffer payload = new();
            ShardFrame.WriteRequest(
                payload, new ShardCall(Shard, default, new PingRequest()), mayRelay: false, TimeSpan.FromSeconds(20), s_known);
            ShardService service = new("n1", this, null!, known => _known = known, TimeProvider.System);
            return await service.HandleAsync(
                new PeerRequest("n2", PeerService.Shard, payload.Memory, PeerPriority.Request, kind, null!), CancellationToken.None);
        }

        public void NoteClosed(ShardResponse promise) => throw new NotSupportedException();

        public ShardResponse? ReadClosed(ShardCall read) => null;

        public ValueTask<ShardResponse> ExecuteAsync(ShardCall call, CancellationToken cancellationToken)
        {
            KnownWhenExecuted = _known;
            return new(new ShardResponse { Status = ShardStatus.Ok });
        }

        public IShardReplica? Find(ShardId shard) => this;
    }
}
