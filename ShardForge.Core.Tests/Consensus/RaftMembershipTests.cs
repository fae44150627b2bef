using NUnit.Framework;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests single-server membership changes (R39).</summary>
[Parallelizable(ParallelScope.Children)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class RaftMembershipTests
{
    private static readonly CancellationToken s_limit = CancellationToken.None;

    [Test]
    public async Task One_replica_grows_to_three_during_writes()
    {
        await using DotNextHarness group = await DotNextHarness.CreateSteadyAsync(3, members: 1);
        await group.WriteAsync("alone");
        for (int added = 1; added < 3; added++)
        {
            await group.OpenAsync(added, new RaftGroupOptions { IsNew = true });
            await group.WriteAsync($"before {added}");
            Assert.That(await ChangeAsync(group, 0, added, MemberChange.Add), Is.True, group.Describe());
        }

        LogIndex last = await group.WriteAsync("three");
        await group.WaitForAppliedAsync(last);
        Assert.That(group.Group(0).Status.Members, Has.Count.EqualTo(3));
        await group.WaitUntilAsync(() => group.Group(2).Status.Members.Count == 3, "the last one to know all");
        // The group that started with one replica now survives the loss of one.
        group.Hasten();
        await group.KillAsync(0);
        await group.WaitForAppliedAsync(await group.WriteAsync("without the first"));
        await group.RestartAsync(0);
        await group.WaitForAppliedAsync(await group.WriteAsync("with it again"));
        group.AssertSameHistory();
    }

    [Test]
    public async Task A_learner_starts_from_a_snapshot_and_not_from_the_log()
    {
        await using DotNextHarness group = await DotNextHarness.CreateSteadyAsync(4, members: 3);
        int leader = await group.WaitForLeaderAsync();
        for (int i = 0; i < 20; i++)
            await group.WriteAsync($"entry {i}");
        await group.OpenAsync(3, new RaftGroupOptions { IsNew = true });
        Assert.That(await group.Group(leader).CatchUpAsync(group.Group(leader).Status.Term, MemberOf(3), s_limit), Is.True);
        await group.WaitUntilAsync(() => group.Machine(3).SnapshotsInstalled == 1, "the snapshot to be opened");
        Assert.That(group.Group(leader).Status.Members, Has.Count.EqualTo(3), "it is no member by that");
        Assert.That(await ChangeAsync(group, leader, 3, MemberChange.Add), Is.True);
        await group.WaitForAppliedAsync(await group.WriteAsync("four"));
        Assert.That(group.Machine(3).SnapshotsInstalled, Is.EqualTo(1));
    }

    [Test]
    public async Task A_learner_that_does_not_answer_is_not_sent_the_same_entries_again_and_again()
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(2, members: 1);
        await group.WriteAsync("first");
        string value = new('x', 10_000);
        int attempts = 0, large = 0;
        group.Hub.Before = (_, _, message) =>
        {
            Interlocked.Increment(ref attempts);
            Interlocked.Add(ref large, message.Length > value.Length ? 1 : 0);
            return default;
        };
        Task<bool> catchingUp = group.Group(0).CatchUpAsync(group.Group(0).Status.Term, MemberOf(1), s_limit).AsTask();
        await group.WriteAsync(value);
        int goal = Volatile.Read(ref attempts) + 3;
        await group.WaitUntilAsync(() => Volatile.Read(ref attempts) >= goal, "three more attempts");
        Assert.That(large, Is.Zero);

        await group.OpenAsync(1, new RaftGroupOptions { IsNew = true });
        Assert.That(await catchingUp, Is.True);
    }

    [Test]
    public async Task A_group_elects_a_leader_when_the_vote_of_a_new_member_is_needed([Values] bool isBehind)
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(4, preferredLeader: 0, members: 3);
        int leader = await group.WaitForLeaderAsync();
        int[] others = [(leader + 1) % 3, (leader + 2) % 3];

        // Both request votes without success, and the term does not change.
        foreach (int other in others)
        {
            group.Isolate(other);
            await group.WaitUntilAsync(() => group.Group(other).Status.Leader is null, "it to miss its leader");
            group.Heal();
            await group.WaitForAppliedAsync(await group.WriteAsync($"{other} is back"), 0, 1, 2);
        }

        await group.OpenAsync(3, new RaftGroupOptions { IsNew = true });
        leader = await group.WaitForLeaderAsync();
        Assert.That(await ChangeAsync(group, leader, 3, MemberChange.Add), Is.True);
        await group.WaitForAppliedAsync(await group.WriteAsync("four"));

        // A majority is three of four, which is every remaining replica.
        if (isBehind)
            group.Cut(leader, 3);
        LogIndex last = await group.WriteAsync("without the last one");
        await group.WaitForAppliedAsync(last, 0, 1, 2);
        await group.KillAsync(leader);
        group.Heal();
        await group.WaitForAppliedAsync(
            await group.WriteAsync("three of four"), [.. Enumerable.Range(0, 4).Where(replica => replica != leader)]);
    }

    [Category("Slow")]
    [Test]
    public async Task R39_A_removed_member_disturbs_nobody_and_is_not_counted()
    {
        await using DotNextHarness group = await DotNextHarness.CreateSteadyAsync(3);
        int leader = await group.WaitForLeaderAsync();
        int gone = (leader + 1) % 3, left = (leader + 2) % 3;
        await group.WriteAsync("all");
        Assert.That(await ChangeAsync(group, leader, gone, MemberChange.Remove), Is.True);
        Term term = group.Group(leader).Status.Term;
        group.Node(gone).Slack = TimeSpan.Zero;
        await group.WaitElectionAsync();
        await group.WaitElectionAsync();
        Assert.That(group.Group(leader).Status.Term, Is.EqualTo(term), group.Describe());
        Assert.That(group.Group(gone).Status.IsLeader, Is.False);
        await group.WaitForAppliedAsync(await group.WriteAsync("two"), leader, left);
        // A majority is now two of two. The removed replica does not count.
        group.Hasten();
        await group.KillAsync(left);
        await group.WaitUntilAsync(() => !group.Group(leader).Status.IsLeader, "the leader without a majority to step down");
        await group.RestartAsync(left);
        await group.WaitForAppliedAsync(await group.WriteAsync("two again"), leader, left);
    }

    [Test]
    public async Task R39_A_shrink_to_one_is_led_in_a_new_term_after_a_restart()
    {
        await using DotNextHarness group = await DotNextHarness.CreateSteadyAsync(2);
        int leader = await group.WaitForLeaderAsync();
        Assert.That(await ChangeAsync(group, leader, 1 - leader, MemberChange.Remove), Is.True);
        await group.KillAsync(1 - leader);
        LogIndex last = await group.WriteAsync("alone");
        Term term = group.Group(leader).Status.Term;
        await group.KillAsync(leader);
        await group.RestartAsync(leader);
        Assert.That(group.Group(leader).Status.Term, Is.GreaterThan(term));
        await group.WaitForAppliedAsync(last, leader);
        await group.WriteAsync("after the restart");
    }

    [Category("Slow")]
    [Test]
    public async Task A_sole_leader_is_not_disturbed_by_a_member_unaware_of_its_removal()
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(2);
        int leader = await group.WaitForLeaderAsync();
        int gone = 1 - leader;
        await group.WriteAsync("both");
        string goneNode = DotNextHarness.NodeOf(gone);
        group.Hub.Before = (_, to, _) => to == goneNode && group.Group(leader).Status.Members.Count == 1
            ? throw new ShardForge.Network.PeerUnavailableException(
                ShardForge.Network.PeerFailure.LinkLost, mayHaveLeft: false, "it is not told")
            : default;

        // A replication round of the former members may fail and end the leadership, even after the change is committed. So the test
        // goes on only after a round that began later.
        while (!await ChangeAsync(group, leader, gone, MemberChange.Remove)
            || !await ((RaftGroup)group.Group(leader)).Election.RunRoundAsync(s_limit))
        {
            await group.WaitUntilAsync(() => group.Group(leader).Status.IsLeader, "it to lead again");
        }

        Term term = group.Group(leader).Status.Term;
        await group.WaitElectionAsync();
        await group.WaitElectionAsync();
        Assert.That(group.Group(leader).Status is { IsLeader: true } status && status.Term == term, Is.True, group.Describe());
    }

    [Test]
    public async Task A_leader_is_not_removed_and_membership_changes_run_one_at_a_time()
    {
        await using DotNextHarness group = await DotNextHarness.CreateSteadyAsync(4, members: 3);
        int leader = await group.WaitForLeaderAsync();
        Assert.That(await ChangeAsync(group, leader, leader, MemberChange.Remove), Is.False);
        using CancellationTokenSource stop = new();
        // The new replica is not open, so the first change is still waiting for it to catch up.
        Task<bool> first = group.Group(leader).ChangeMemberAsync(
            group.Group(leader).Status.Term, MemberOf(3), MemberChange.Add, stop.Token).AsTask();
        Assert.That(await ChangeAsync(group, leader, (leader + 1) % 3, MemberChange.Remove), Is.False);
        await stop.CancelAsync();
        Assert.That(async () => await first, Throws.InstanceOf<OperationCanceledException>());
        Assert.That(group.Group(leader).Status.Members, Has.Count.EqualTo(3));
        Assert.That(await ChangeAsync(group, leader, (leader + 1) % 3, MemberChange.Remove), Is.True);
        Assert.That(await ChangeAsync(group, leader, (leader + 1) % 3, MemberChange.Remove), Is.True, "asked again, it is so already");
    }

    [Test]
    public async Task A_new_member_gets_the_vote_of_a_replica_that_does_not_know_it_yet()
    {
        await using DotNextHarness group = await DotNextHarness.CreateSteadyAsync(4, members: 3);
        int leader = await group.WaitForLeaderAsync();
        int behind = (leader + 1) % 3, other = (leader + 2) % 3;
        await group.OpenAsync(3, new RaftGroupOptions { IsNew = true });
        await group.WriteAsync("before");
        await group.WaitForAppliedAsync(group.Group(leader).AppliedIndex, behind, other);
        // The addition reaches all replicas but one, and later entries reach only the new member.
        group.Cut(leader, behind);
        group.Cut(behind, other);
        group.Cut(behind, 3);
        Assert.That(await ChangeAsync(group, leader, 3, MemberChange.Add), Is.True);
        // The link hangs instead of failing, so that the leader does not step down immediately.
        group.Hub.Set($"n{leader}", $"n{other}", LinkFault.Hanging);
        await group.ProposeAsync("only the newcomer has it");
        await group.WaitUntilAsync(() => group.Log(3).LastIndex == group.Log(leader).LastIndex, "the newcomer to have it");
        await group.KillAsync(leader);
        group.Hasten();
        group.Heal();

        await group.WaitUntilAsync(() => group.Group(3).Status.IsLeader, "the newcomer to lead");
        await group.WaitForAppliedAsync(await group.WriteAsync("after"), behind, other, 3);
        group.AssertSameHistory();
    }

    [Test]
    public async Task Members_change_under_kills_and_nothing_is_lost([Values(1, 2, 3)] int seed)
    {
        Random random = new(seed);
        await using DotNextHarness group = await DotNextHarness.CreateAsync(5, members: 3);
        for (int i = 3; i < 5; i++)
            await group.OpenAsync(i, new RaftGroupOptions { IsNew = true });
        List<string> written = [];
        for (int round = 0; round < 8; round++)
        {
            int leader = await group.WaitForLeaderAsync();
            IRaftGroup leading = group.Group(leader);
            int target = random.Next(5);
            MemberChange change = leading.Status.Members.Any(member => member.Replica == RaftGroupHarness.IdOf(target))
                ? MemberChange.Remove
                : MemberChange.Add;
            if (change == MemberChange.Remove && leading.Status.Members.Count <= 3)
                change = MemberChange.Add;
            using CancellationTokenSource limit = new(TimeSpan.FromSeconds(2));
            Task changing = leading.ChangeMemberAsync(leading.Status.Term, MemberOf(target), change, limit.Token).AsTask();
            string text = $"seed {seed} round {round}";
            await group.WriteAsync(text);
            written.Add(text);
            if (random.Next(2) == 0)
            {
                int victim = random.Next(5);
                await group.KillAsync(victim);
                await changing.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                await group.RestartAsync(victim);
            }

            await changing.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        await group.WriteAsync("end");
        int last = await group.WaitForLeaderAsync();
        Assert.That(group.Machine(last).Commands.Select(static command => command.Text), Is.SupersetOf(written), group.Describe());
        group.AssertSameHistory();
    }

    private static RaftMember MemberOf(int replica) => new(RaftGroupHarness.IdOf(replica), DotNextHarness.NodeOf(replica));

    private static async Task<bool> ChangeAsync(DotNextHarness group, int leader, int replica, MemberChange change) =>
        await group.Group(leader).ChangeMemberAsync(group.Group(leader).Status.Term, MemberOf(replica), change, s_limit);
}
