using NUnit.Framework;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;

namespace ShardForge.Tests.Metadata;

/// <summary>Tests additions of Raft members that are cancelled.</summary>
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

    [Test]
    public async Task A_node_that_stops_while_it_adds_a_member_waits_for_that_without_spinning()
    {
        await using MetadataNodes nodes = new();
        MetadataService service = await nodes.StartAsync(1, static options => options with { Link = null });
        await nodes.WaitForLeaderAsync();
        ShardId shard = new(1);
        await service.ProposeAsync(States.Register("n2", 2, 1, FeatureLevels.Supported), default);
        await service.ProposeAsync(new AddReplicaCommand(shard, service.State.FindShard(shard)!.Group.PlacementEpoch, "n2"), default);
        ClusterState state = await service.WaitForAsync(state => state.FindShard(shard)!.Group.Change is not null, default);

        // Each turn of a loop that missed the stop would throw.
        AsyncLocal<bool> isPlacement = new() { Value = true };
        int thrown = 0;
        LeadingGroup raft = new(shard, state.FindShard(shard)!.Group.Replicas);
        service.StartPlacement(asked => asked == shard ? raft : null, static (_, _, _) => Task.FromResult(false));
        await MetadataNodes.WaitAsync(() => raft.IsAdding, "the addition to begin");
        AppDomain.CurrentDomain.FirstChanceException += Count;
        try
        {
            await nodes.StopAsync(1);
        }
        finally
        {
            AppDomain.CurrentDomain.FirstChanceException -= Count;
        }

        Assert.That(thrown, Is.LessThan(100));

        void Count(object? sender, EventArgs error) => Interlocked.Add(ref thrown, isPlacement.Value ? 1 : 0);
    }

    /// <summary>A fake group that is always the leader. It removes members on request, and is slow to give up adding one.</summary>
    private sealed class LeadingGroup(ShardId shard, IReadOnlyList<RaftMember> members) : IRaftGroup
    {
        private volatile IReadOnlyList<RaftMember> _members = members;

        public ShardId Shard => shard;

        public ReplicaId LocalReplica { get; } = members[0].Replica;

        public RaftStatus Status => new() { Role = RaftRole.Leader, Term = new Term(2), Leader = LocalReplica, Members = _members };

        public LogIndex CommitIndex => default;

        public LogIndex AppliedIndex => default;

        public bool HasRoom => true;

        public bool IsAdding { get; private set; }

        public bool TryPropose(Term term, ReadOnlyMemory<byte> entry, out LogIndex index) => throw new NotSupportedException();

        public bool HasLease(Term term) => true;

        public ValueTask<LogIndex?> ConfirmLeadershipAsync(Term term, CancellationToken cancellationToken) =>
            throw new NotSupportedException();

        public ValueTask<bool> TransferLeadershipAsync(ReplicaId? target, CancellationToken cancellationToken) => new(false);

        public ValueTask<bool> CatchUpAsync(Term term, RaftMember learner, CancellationToken cancellationToken) =>
            throw new NotSupportedException();

        public async ValueTask<bool> ChangeMemberAsync(
            Term term, RaftMember member, MemberChange change, CancellationToken cancellationToken)
        {
            if (change == MemberChange.Add)
            {
                IsAdding = true;
                await Task.Delay(Timeout.Infinite, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                await Task.Delay(300, CancellationToken.None);
                return false;
            }

            _members = [.. _members.Where(other => other != member)];
            return true;
        }

        public void ReleaseLog(LogIndex index) { }

        public ValueTask DisposeAsync() => default;
    }
}
