using ShardForge.Consensus;

namespace ShardForge.Tests.Consensus;

/// <summary>A follower whose election timer is parked still notices a silent leader, whatever happened before.</summary>
[Parallelizable(ParallelScope.All)]
[Category("Slow")]
internal sealed class LeaderWatchTests
{
    [Test]
    public async Task Parked_followers_replace_one_dead_leader_after_another()
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3, preferredLeader: 0);
        for (int round = 0; round < 3; round++)
        {
            int leader = await WaitForParkedAsync(group);
            await group.KillAsync(leader);
            await group.WaitForLeaderAsync(except: leader);
            await group.RestartAsync(leader);
            await group.WaitForAppliedAsync(await group.WriteAsync($"round {round}"));
        }

        group.AssertSameHistory();
    }

    [Test]
    public async Task A_follower_that_stayed_parked_during_a_transfer_notices_the_death_of_the_new_leader()
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3, preferredLeader: 0);
        int first = await WaitForParkedAsync(group), heir = (first + 1) % 3, third = (first + 2) % 3;
        await group.Group(first).TransferLeadershipAsync(RaftGroupHarness.IdOf(heir), CancellationToken.None);
        await group.WaitForAppliedAsync(await group.WriteAsync("after the transfer"));

        await group.KillAsync(first);
        await group.KillAsync(heir);

        await group.WaitUntilAsync(() => group.Group(third).Status.Leader is null, "the last replica to miss its leader");
    }

    [Test]
    public async Task A_parked_follower_that_was_cut_off_follows_again_and_is_parked_again()
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3, preferredLeader: 0);
        int follower = (await WaitForParkedAsync(group) + 1) % 3;

        group.Isolate(follower);
        await group.WaitUntilAsync(() => group.Group(follower).Status.Leader is null, "the follower to miss its leader");
        group.Heal();

        await group.WaitForAppliedAsync(await group.WriteAsync("after the cut"));
        await WaitForParkedAsync(group);
    }

    private static async Task<int> WaitForParkedAsync(DotNextHarness group)
    {
        int leader = -1;
        await group.WaitUntilAsync(() =>
        {
            RaftGroup[] replicas = [.. Enumerable.Range(0, 3).Select(replica => (RaftGroup)group.Group(replica))];
            leader = Array.FindIndex(replicas, static replica => replica.Status.IsLeader);
            return leader >= 0 && replicas.Count(static replica => replica.Watch.IsWatching) == 2;
        }, "a leader whose followers have parked their timers");
        return leader;
    }
}
