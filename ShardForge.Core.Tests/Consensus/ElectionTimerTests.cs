using NUnit.Framework;
using ShardForge.Consensus;

namespace ShardForge.Tests.Consensus;

/// <summary>A replica's election timeout must follow the current conditions, not those from when it became a follower.</summary>
[Parallelizable(ParallelScope.All)]
internal sealed class ElectionTimerTests
{
    [Test]
    public async Task Leader_failure_is_detected_at_normal_speed_once_links_and_nodes_are_fast_again()
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3, start: false);
        group.Slack = TimeSpan.FromHours(1);
        await OpenAsync(group, 1, 2, 0);
        await group.WaitUntilAsync(
            () => Enumerable.Range(0, 3).All(replica => group.Group(replica).Status.Leader == DotNextHarness.IdOf(0)),
            "all to follow the first");

        for (int replica = 0; replica < 3; replica++)
            group.Node(replica).Slack = TimeSpan.Zero;
        await group.KillAsync(0);

        Assert.That(await group.WaitForLeaderAsync(except: 0), Is.Not.Zero);
    }

    [Test]
    public async Task A_new_replica_defers_its_candidacy_only_for_the_first_leader()
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3, start: false);
        group.Slack = TimeSpan.FromHours(1);
        await OpenAsync(group, 1, 2);
        // Later timeouts are drawn anew, but the replicas are already waiting for the first leader.
        group.Node(1).Slack = group.Node(2).Slack = group.Slack = TimeSpan.Zero;
        await OpenAsync(group, 0);
        await group.WaitUntilAsync(
            () => Enumerable.Range(0, 3).All(replica => group.Group(replica).Status.Leader == DotNextHarness.IdOf(0)),
            "all to follow the first");

        await group.KillAsync(0);

        Assert.That(await group.WaitForLeaderAsync(except: 0), Is.Not.Zero);
    }

    private static async Task OpenAsync(DotNextHarness group, params int[] replicas)
    {
        foreach (int replica in replicas)
            await group.OpenAsync(replica, new RaftGroupOptions { IsNew = true, IsPreferredFirstLeader = replica == 0 });
    }
}
