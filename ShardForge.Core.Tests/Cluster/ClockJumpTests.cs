using ShardForge.Testing;
using ShardForge.Tests.Cluster.Chaos;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests timestamps while the clocks of nodes jump and leaders change.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class ClockJumpTests
{
    [Category("Slow")]
    [Test]
    public async Task R01_Timestamps_increase_on_every_node_across_clock_jumps_and_leadership_transfers()
    {
        JumpingTime[] clocks = [new(), new(), new()];
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 1, TimeProviderOf = node => clocks[node] });

        // A cluster's first leader follows its wall clock for some minutes, so change the leader before the clocks jump.
        string first = cluster[0].GetStatus().Metadata!.LeaderNodeId!;
        for (int node = 0; node < 3; node++)
        {
            if (cluster[node].NodeId == first)
                await cluster[node].Node.TransferLeadershipAsync();
        }

        FeedPosition last = FeedPosition.Beginning;
        DateTimeOffset begun = DateTimeOffset.UtcNow;
        TimeSpan[] jumps = [TimeSpan.FromHours(1), TimeSpan.FromDays(-1), TimeSpan.FromDays(2), TimeSpan.FromSeconds(-7),
            TimeSpan.FromDays(-3), TimeSpan.FromMinutes(20)];
        for (int round = 0; round < jumps.Length; round++)
        {
            clocks[round % 3].JumpWall(jumps[round]);
            await cluster[round % 3].Node.TransferLeadershipAsync();
            for (int node = 0; node < 3; node++)
            {
                await PutAsync(cluster[node], $"{round}/{node}");
                FeedPosition now = await PositionAsync(cluster[node]);
                Assert.That(now, Is.GreaterThan(last));
                last = now;
            }
        }

        // A new commit has a timestamp near the real time, because history ages with elapsed time and not with clock jumps.
        DateTimeOffset end = DateTimeOffset.FromUnixTimeMilliseconds(last.Timestamp.Milliseconds);
        Assert.That(end, Is.InRange(begun - TimeSpan.FromMinutes(1), DateTimeOffset.UtcNow + TimeSpan.FromMinutes(3)));
        Assert.That(Text(await cluster[0].GetAsync(Bytes("k"))), Is.EqualTo($"{jumps.Length - 1}/2"));
    }

    [Test]
    public async Task R01_After_a_long_downtime_the_first_commit_has_the_current_time([Values(1, 3)] int nodes)
    {
        JumpingTime clock = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { Nodes = nodes, ShardCount = 1, TimeProviderOf = _ => clock });
        FeedPosition evening = await cluster[0].GetFeedPositionAsync();
        await PutAsync(cluster[0], "evening");
        await Task.WhenAll(Enumerable.Range(0, nodes).Select(cluster.StopAsync));
        clock.JumpWall(TimeSpan.FromHours(8));
        await Task.WhenAll(Enumerable.Range(0, nodes).Select(node => cluster.RestartAsync(node)));
        await PutAsync(cluster[0], "morning");
        DateTimeOffset now = clock.GetUtcNow();
        List<(string Value, TimeSpan Age)> seen = [];
        await foreach (ChangeSet set in cluster[0].WatchAsync(KeyRange.All, evening))
        {
            foreach (KeyChange change in set.Changes)
                seen.Add((Text(change.Value)!, now - set.CommittedAt));
            if (seen.Count == 2)
                break;
        }

        Assert.That(
            seen.Select(static change => change.Value), Is.EqualTo(new[] { "evening", "morning" }),
            "a consumer goes on from where it was in the evening");
        Assert.That(seen[1].Age.Duration(), Is.LessThan(TimeSpan.FromMinutes(2)));
        await UntilAsync(() => !ClockProblems(cluster[0]).Any(), "the clocks agree");

        // A second election during the start puts the timestamps up to one window of the oracle ahead of the clock.
        await HealthWaits.EventuallyAsync(
            async () => Text(await cluster[0].GetAsync(Bytes("k"), new ReadOptions { At = clock.GetUtcNow() })) == "morning",
            "a read by the wall clock finds the morning's value");
    }

    [Test]
    public async Task R01_A_clock_that_ran_ahead_is_shown_in_the_status_and_never_falsifies_a_read_by_time()
    {
        JumpingTime clock = new();
        clock.JumpWall(TimeSpan.FromHours(8));
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { Nodes = 1, ShardCount = 1, TimeProviderOf = _ => clock });
        await PutAsync(cluster[0], "ahead");
        await cluster.StopAsync(0);
        clock.JumpWall(TimeSpan.FromHours(-8));
        await cluster.RestartAsync(0);
        await PutAsync(cluster[0], "right");
        FeedPosition position = await cluster[0].GetFeedPositionAsync();
        ClockOffsetException? error = await Assert.ThrowsAsync<ClockOffsetException>(
            async () => await cluster[0].GetAsync(Bytes("k"), new ReadOptions { At = clock.GetUtcNow() }));
        Assert.That(error!.Offset, Is.EqualTo(TimeSpan.FromHours(8)).Within(TimeSpan.FromMinutes(2)));
        Assert.That(error.Message, Does.Contain("ahead"));
        Assert.That(Text(await cluster[0].GetAsync(Bytes("k"), new ReadOptions { AtTimestamp = position.Timestamp })), Is.EqualTo("right"));
        Assert.That(
            Text(await cluster[0].GetAsync(Bytes("k"), new ReadOptions { At = position.Timestamp.Time })), Is.EqualTo("right"),
            "a time that the cluster has told");
        Assert.That(Text(await cluster[0].GetAsync(Bytes("k"))), Is.EqualTo("right"));
        await UntilAsync(() => ClockProblems(cluster[0]).Any(), "the status tells of it");
        Assert.That(
            (cluster[0].GetStatus().Health, cluster[0].GetStatus().ClockOffset > TimeSpan.FromHours(7)),
            Is.EqualTo((ClusterHealth.Degraded, true)));
    }

    private static IEnumerable<string> ClockProblems(ShardForgeCluster node) =>
        node.GetStatus().Problems.Where(static problem => problem.Contains("clock", StringComparison.Ordinal));

    [Test]
    public async Task Calls_find_the_new_leader_while_the_clock_is_frozen()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 4, TimeProviderOf = static _ => new StoppedTime() });
        for (int key = 0; key < 20; key++)
            await cluster[0].PutAsync(Bytes($"k{key}"), Bytes("before"));
        await cluster.KillAsync(2);

        // No call can time out on this frozen clock, so the test sets its own timeout.
        Task writing = Task.WhenAll(
            Enumerable.Range(0, 20).Select(key => cluster[key % 2].PutAsync(Bytes($"k{key}"), Bytes("after")).AsTask()));
        await writing.WaitAsync(TimeSpan.FromMinutes(1));
        Assert.That(Text(await cluster[1].GetAsync(Bytes("k7"))), Is.EqualTo("after"));
    }

    // A leader may change at any moment.
    private static async Task<FeedPosition> PositionAsync(ShardForgeCluster node)
    {
        FeedPosition position = default;
        await UntilServedAsync(async () => position = await node.GetFeedPositionAsync());
        return position;
    }

    /// <summary>A frozen clock whose timers never fire, like a fake clock that a test never advances.</summary>
    private sealed class StoppedTime : TimeProvider
    {
        private readonly DateTimeOffset _now = DateTimeOffset.UtcNow;

        public override DateTimeOffset GetUtcNow() => _now;

        public override long GetTimestamp() => 1;

        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) => new Timer();

        private sealed class Timer : ITimer
        {
            public bool Change(TimeSpan dueTime, TimeSpan period) => true;

            public void Dispose() { }

            public ValueTask DisposeAsync() => default;
        }
    }

    private static Task PutAsync(ShardForgeCluster node, string value) =>
        UntilServedAsync(() => node.PutAsync(Bytes("k"), Bytes(value)).AsTask());
}
