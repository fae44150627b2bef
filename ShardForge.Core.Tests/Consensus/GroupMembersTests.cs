using System.Diagnostics;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using static ShardForge.Tests.Consensus.QuietGroup;
using static ShardForge.Tests.Consensus.RaftGroupHarness;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests whom a replica counts as a member, and which leader it has promised not to replace.</summary>
internal sealed class GroupMembersTests
{
    [Test]
    public async Task R39_A_replica_may_campaign_only_after_it_has_switched_to_a_configuration_that_includes_it()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftGroup group = (RaftGroup)leader.Group;
        foreach (int[] members in (int[][])[[0, 1], [0], [0, 1], [1], [1, 2]])
        {
            byte[] configuration = await AppendAsync(leader, members);
            Assert.That(group.Members.MayCampaign, Is.False);

            await group.Members.SwitchAsync(CancellationToken.None);

            Assert.That(group.Members.MayCampaign, Is.EqualTo(members.Contains(1)));
            Assert.That(leader.Log.SingleMemberConfiguration, Is.EqualTo(members is [1] ? configuration : null));
        }
    }

    [Test]
    public async Task R39_A_learner_keeps_its_progress_as_a_member_and_nobody_inherits_that_of_another()
    {
        await using HandMadeLeader leader = await FollowAsync();
        GroupMembers members = ((RaftGroup)leader.Group).Members;
        RaftPeer staying = members.PeerFor(Member(0)), removed = members.PeerFor(Member(2));
        RaftPeer learner = members.PeerFor(Member(3)), waiting = members.PeerFor(Member(4));

        foreach (int[] next in (int[][])[[0, 1, 2, 3], [0, 1, 3], [0, 1, 3, 5]])
        {
            await AppendAsync(leader, next);
            await members.SwitchAsync(CancellationToken.None);
        }

        RaftPeer added = members.PeerFor(Member(5));
        Assert.That(members.View.Remote, Is.EqualTo([staying, learner, added]));
        Assert.That(members.PeerFor(Member(4)), Is.SameAs(waiting));
        Assert.That(new[] { staying, removed, learner, waiting, added }.Select(static peer => peer.Ordinal), Is.Unique);
    }

    [TestCase(RaftMessageKind.Append, 0, 0, true)]
    [TestCase(RaftMessageKind.Append, 0, 2, false)]
    [TestCase(RaftMessageKind.Vote, 2, 0, false)]
    [TestCase(RaftMessageKind.Append, 7, 7, true)]
    [TestCase(RaftMessageKind.TransferLeadership, 0, 0, true)]
    [TestCase(RaftMessageKind.TransferLeadership, 7, 7, false)]
    public async Task A_member_is_heard_only_from_its_node_and_a_stranger_transfers_no_leadership(
        RaftMessageKind kind, int sender, int node, bool isAccepted)
    {
        await using HandMadeLeader leader = await FollowAsync();

        Assert.That(
            ((RaftGroup)leader.Group).Members.AcceptsMessage(leader.Header(kind, 2, sender), DotNextHarness.NodeOf(node)),
            Is.EqualTo(isAccepted));
    }

    [Test]
    public async Task R04_A_late_promise_to_a_former_leader_does_not_replace_the_promise_to_the_present_one()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftGroup group = (RaftGroup)leader.Group;
        long since = Stopwatch.GetTimestamp();
        await leader.AppendAsync(3, 0, 0, 0, [3]);
        await leader.HandOverAsync(3, heir: 2);
        Assert.That(group.Candidacy.HasPromised(since), Is.False);
        await leader.AppendAsync(4, 1, 3, 0, [4], sender: 2);

        foreach (long term in (long[])[2, 3])
        {
            group.Candidacy.Promise(new(term));
            Assert.That(group.Candidacy.HasPromised(since), $"after term {term}");
        }
    }

    [Test]
    public async Task R39_A_call_for_another_term_neither_changes_members_nor_catches_up_nor_confirms([Values(-1, 1)] int distance)
    {
        await using DotNextHarness harness = await DotNextHarness.CreateAsync(3, options: Options(), start: false);
        RaftGroup leader = await ElectAsync(harness);
        Term other = new(leader.Status.Term.Value + distance);
        using CancellationTokenSource limit = new(Patience);

        Assert.That(await leader.ChangeMemberAsync(other, Member(2), MemberChange.Remove, limit.Token), Is.False);
        Assert.That(await leader.CatchUp.CatchUpAsync(other, Member(2), limit.Token), Is.False);
        Assert.That(await leader.Leader.ConfirmAsync(other, limit.Token), Is.Null);
        Assert.That((leader.Leader.HasLease(other), leader.Members.View.Members.Count), Is.EqualTo((false, 3)));
    }

    private static RaftMember Member(int replica) => new(IdOf(replica), DotNextHarness.NodeOf(replica));

    private static async Task<byte[]> AppendAsync(HandMadeLeader leader, int[] members)
    {
        byte[] configuration = new RaftConfiguration([.. members.Select(Member)]).Encode();
        ReplicaLogEntry[] entries = [new(leader.Log.Term, RaftEntryKind.Configuration, configuration)];
        await leader.Log.AppendAsync(leader.Log.LastIndex.Next, entries, default);
        return configuration;
    }
}
