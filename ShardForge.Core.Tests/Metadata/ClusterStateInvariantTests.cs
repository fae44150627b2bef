using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;

namespace ShardForge.Tests.Metadata;

/// <summary>Tests that the codec rejects an impossible cluster state.</summary>
internal sealed class ClusterStateInvariantTests
{
    [Test]
    public void A_replica_id_that_is_zero_unassigned_or_taken_is_rejected_wherever_it_stands()
    {
        ClusterState state = States.Formation();
        ulong free = state.NextReplicaId;
        state = state with { NextReplicaId = free + 1 };
        ShardInfo last = state.Shards[^1];
        Func<RaftMember, ClusterState>[] places =
        [
            member => state with { MetadataGroup = With(state.MetadataGroup, member) },
            member => state with { MetadataGroup = state.MetadataGroup with { Change = new(MemberChange.Add, member) } },
            member => WithLast(state, last with { Group = With(last.Group, member) }),
            member => WithLast(state, last with { Group = last.Group with { Change = new(MemberChange.Add, member) } }),
            member => WithLast(state, last with { Split = new(new(99), new(last.Slots.Last), [member]) }),
        ];
        foreach (Func<RaftMember, ClusterState> place in places)
        {
            Assert.That(RoundTrip(place(new(new(free), "n1"))).NextReplicaId, Is.EqualTo(free + 1));
            foreach (ulong id in new[] { 0UL, free + 1, state.Shards[0].PreferredLeader.Value })
                AssertRejected(place(new(new(id), "n1")));
        }

        static GroupInfo With(GroupInfo group, RaftMember member) => group with { Replicas = [.. group.Replicas, member] };
    }

    [Test]
    public void Empty_groups_foreign_leaders_and_nodes_out_of_order_are_rejected()
    {
        ClusterState state = States.Formation();
        ShardInfo last = state.Shards[^1];
        AssertRejected(state with { MetadataGroup = state.MetadataGroup with { Replicas = [] } });
        AssertRejected(WithLast(state, last with { Group = last.Group with { Replicas = [] } }));
        AssertRejected(WithLast(state, last with { PreferredLeader = state.Shards[0].PreferredLeader }));
        AssertRejected(state with { Nodes = [state.Nodes[0], state.Nodes[2], state.Nodes[1]] });
    }

    [Test]
    public void Shards_must_cover_each_slot_once_and_a_split_must_leave_two_halves()
    {
        ClusterState state = States.Formation();
        RaftMember[] child = [new(new(state.NextReplicaId), "n1")];
        state = state with { NextReplicaId = state.NextReplicaId + 1 };
        ShardInfo last = state.Shards[^1];
        (ushort first, ushort end) = (last.Slots.First, last.Slots.Last);
        AssertRejected(WithLast(state, last with { Slots = new((ushort)(first + 1), end) }));
        AssertRejected(WithLast(state, last with { Slots = new((ushort)(first - 1), end) }));
        AssertRejected(WithLast(state, last with { Slots = new(first, (ushort)(end - 1)) }));

        ShardSplit split = new(new(99), new((ushort)(first + 1)), child);
        Assert.That(RoundTrip(WithLast(state, last with { Split = split })).Shards[^1].Split?.At, Is.EqualTo(split.At));
        ShardSplit[] invalid =
        [
            split with { At = new(first) }, split with { At = new((ushort)(first - 1)) }, split with { Child = state.Shards[0].Shard },
            split with { Replicas = [] },
        ];
        foreach (ShardSplit each in invalid)
            AssertRejected(WithLast(state, last with { Split = each }));
    }

    [Test]
    public void A_state_of_an_unknown_format_is_rejected([Values(0, 200)] byte format)
    {
        byte[] bytes = ClusterStateCodec.Encode(States.Formation());
        bytes[0] = format;
        Assert.That(() => ClusterStateCodec.Decode(bytes), Throws.TypeOf<InvalidDataException>().With.Message.Contains($"format {format}"));
    }

    private static ClusterState WithLast(ClusterState state, ShardInfo last) => state with { Shards = [.. state.Shards.SkipLast(1), last] };

    private static ClusterState RoundTrip(ClusterState state) => ClusterStateCodec.Decode(ClusterStateCodec.Encode(state));

    // A build with checked invariants refuses to encode the state, by the same rules by which any build refuses to decode it.
    private static void AssertRejected(ClusterState state) =>
        Assert.That(() => RoundTrip(state), Throws.TypeOf<InvalidDataException>().Or.TypeOf<InvariantViolatedException>());
}
