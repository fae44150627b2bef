using NUnit.Framework;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;

namespace ShardForge.Tests.Metadata;

/// <summary>Tests Raft members that a shard's group has but the metadata group does not list.</summary>
internal sealed class GoneMemberTests
{
    [Test]
    public async Task R41_A_member_that_joins_after_its_addition_was_cancelled_is_removed()
    {
        await using MetadataNodes nodes = new();
        MetadataService service = await nodes.StartAsync(1, static options => options with { Link = null });
        await nodes.WaitForLeaderAsync();
        using CancellationTokenSource limit = new(TimeSpan.FromSeconds(20));
        ShardId shard = new(1);
        await service.ProposeAsync(States.Register("n2", 2, 1, FeatureLevels.Supported), limit.Token);
        await service.ProposeAsync(new AddReplicaCommand(shard, service.State.FindShard(shard)!.Group.PlacementEpoch, "n2"), limit.Token);
        ClusterState state = await service.WaitForAsync(state => state.FindShard(shard)!.Group.Change is not null, limit.Token);
        GroupInfo group = state.FindShard(shard)!.Group;
        RaftMember added = group.Change!.Replica;
        await service.ProposeAsync(new CancelAddCommand(shard, added.Replica), limit.Token);
        await service.ProposeAsync(new EndChangeCommand(shard, added.Replica), limit.Token);
        await service.WaitForAsync(state => state.IsGone(added.Replica), limit.Token);

        // A leader that did not know of the cancellation has added the replica anyway.
        LeadingGroup raft = new(shard, [.. group.Replicas, added]);
        service.StartPlacement(asked => asked == shard ? raft : null, static (_, _, _) => Task.FromResult(false));
        await MetadataNodes.WaitAsync(() => raft.Status.Members.Count == group.Replicas.Count, "the member to be taken out");
        Assert.That(raft.Status.Members, Is.EqualTo(group.Replicas));
    }

    /// <summary>A fake group that is always the leader and changes its members on request.</summary>
    private sealed class LeadingGroup(ShardId shard, IReadOnlyList<RaftMember> members) : IRaftGroup
    {
        private volatile IReadOnlyList<RaftMember> _members = members;

        public ShardId Shard => shard;

        public ReplicaId LocalReplica { get; } = members[0].Replica;

        public RaftStatus Status => new() { Role = RaftRole.Leader, Term = new Term(2), Leader = LocalReplica, Members = _members };

        public LogIndex CommitIndex => default;

        public LogIndex AppliedIndex => default;

        public bool HasRoom => true;

        public bool TryPropose(Term term, ReadOnlyMemory<byte> entry, out LogIndex index) => throw new NotSupportedException();

        public bool HasLease(Term term) => true;

        public ValueTask<LogIndex?> ConfirmLeadershipAsync(Term term, CancellationToken cancellationToken) =>
            throw new NotSupportedException();

        public ValueTask<bool> TransferLeadershipAsync(ReplicaId? target, CancellationToken cancellationToken) => new(false);

        public ValueTask<bool> CatchUpAsync(Term term, RaftMember learner, CancellationToken cancellationToken) =>
            throw new NotSupportedException();

        public ValueTask<bool> ChangeMemberAsync(Term term, RaftMember member, MemberChange change, CancellationToken cancellationToken)
        {
            Assert.That(change, Is.EqualTo(MemberChange.Remove));
            _members = [.. _members.Where(other => other != member)];
            return new(true);
        }

        public void ReleaseLog(LogIndex index) { }

        public ValueTask DisposeAsync() => default;
    }
}
