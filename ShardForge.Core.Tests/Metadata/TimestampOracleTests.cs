using NUnit.Framework;
using ShardForge.Metadata;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Timestamps;

namespace ShardForge.Tests.Metadata;

[Parallelizable(ParallelScope.All)]
internal sealed class TimestampOracleTests
{
    [Test]
    public async Task R01_no_timestamp_is_issued_before_its_window_is_applied()
    {
        using GroupZero group = new();
        group.Elect(1);
        TimestampOracle oracle = group[1].Oracle;
        await oracle.NextAsync(1, CancellationToken.None);
        group.Cluster.HoldsCommits = true;
        int taken = 0;
        while (oracle.TryNext(1 << 18, out Timestamp next))
        {
            Assert.That(next.Value + (1 << 18), Is.LessThanOrEqualTo(group[1].PersistedWindow.Value));
            taken++;
        }

        Assert.That(taken, Is.GreaterThan(0));
        Task<Timestamp?> waiting = oracle.NextAsync(1 << 18, CancellationToken.None).AsTask();
        Assert.That(waiting.IsCompleted, Is.False);
        group.Cluster.Commit();
        Timestamp first = (await waiting)!.Value;
        Assert.That(first.Value, Is.LessThan(group[1].PersistedWindow.Value));
    }

    [Test]
    public async Task R01_a_new_leader_starts_above_every_timestamp_that_any_leader_issued()
    {
        using GroupZero group = new();
        Timestamp last = Timestamp.Zero;
        for (int round = 0; round < 12; round++)
        {
            int leader = (round % 3) + 1;
            group.Elect(leader);
            foreach (int count in (int[])[1, 1, 100, 70_000])
            {
                Timestamp first = (await group[leader].Oracle.NextAsync(count, CancellationToken.None))!.Value;
                Assert.That(first, Is.GreaterThan(last));
                last = new(first.Value + (ulong)count - 1);
            }
        }
    }

    [TestCase(false, TestName = "R01_the_second_leader_after_a_downtime_steps_forward_if_the_first_has_stored_no_window")]
    [TestCase(true, TestName = "R01_the_second_leader_after_a_downtime_keeps_the_time_that_the_first_has_stored")]
    public async Task The_second_leader_after_a_downtime_has_the_right_time(bool storesWindow)
    {
        ScriptedTime time = new();
        using GroupZero group = new(time);
        group.Elect(1);
        await group[1].Oracle.NextAsync(1, CancellationToken.None);
        time.Wall += TimeSpan.FromHours(8);
        for (int number = 1; number <= 3; number++)
        {
            group.Cluster.Depose(GroupZero.IdOf(number));
            group.Open(number);
        }

        group.Group(1).RefusesProposals = !storesWindow;
        group.Elect(1);
        long morning = time.WallMilliseconds;
        if (storesWindow)
        {
            await group[1].Oracle.NextAsync(1, CancellationToken.None);
            time.Wall += TimeSpan.FromHours(1);
        }

        group.Elect(2);
        Assert.That((await group[2].Oracle.NextAsync(1, CancellationToken.None))!.Value.Milliseconds, Is.EqualTo(morning).Within(5_000));
    }

    [Test]
    public async Task R01_a_frozen_clock_does_not_stop_the_oracle()
    {
        using GroupZero group = new();
        group.Elect(1);
        Timestamp last = Timestamp.Zero;
        // Request more timestamps than the window holds, so that the logical counter alone extends it.
        for (int i = 0; i < 40; i++)
        {
            Timestamp first = (await group[1].Oracle.NextAsync(50_000_000, CancellationToken.None))!.Value;
            Assert.That(first, Is.GreaterThan(last));
            last = new(first.Value + 50_000_000 - 1);
        }
    }

    [Test]
    public async Task R01_a_backward_clock_jump_does_not_move_the_oracle_back()
    {
        ScriptedTime time = new();
        using GroupZero group = new(time);
        group.Elect(1);
        Timestamp before = (await group[1].Oracle.NextAsync(1, CancellationToken.None))!.Value;
        time.Wall -= TimeSpan.FromDays(1);
        time.Advance(TimeSpan.FromSeconds(1));
        Timestamp after = (await group[1].Oracle.NextAsync(1, CancellationToken.None))!.Value;
        Assert.That(after.Milliseconds - before.Milliseconds, Is.EqualTo(500));
        group.Elect(2);
        Timestamp over = (await group[2].Oracle.NextAsync(1, CancellationToken.None))!.Value;
        Assert.That(over, Is.GreaterThan(after));
        Assert.That(over.Milliseconds - after.Milliseconds, Is.LessThan(10_000));
    }

    // Each node has its own clocks. In random order, wall clocks jump by up to a day, leaders change and replicas are reopened.
    [Test]
    public async Task R01_timestamps_increase_and_history_ages_at_a_bounded_rate_across_leaders_with_jumping_clocks([Range(1, 20)] int seed)
    {
        Random random = new(seed);
        ScriptedTime[] clocks = [new(), new(), new()];
        using GroupZero group = new(timeOf: number => clocks[number - 1]);
        // Let each replica see another leader first, because the first leader after a start follows its wall clock.
        group.Elect(2);
        group.Elect(1);
        int leader = 1, elections = 1;
        TimeSpan elapsed = TimeSpan.Zero;
        Timestamp last = (await group[leader].Oracle.NextAsync(1, CancellationToken.None))!.Value;
        long begun = last.Milliseconds;
        for (int step = 0; step < 200; step++)
        {
            switch (random.Next(4))
            {
                case 0:
                    clocks[random.Next(3)].Wall += TimeSpan.FromSeconds(random.Next(-86_400, 86_400));
                    break;
                case 1:
                    group.Elect(leader = random.Next(1, 4));
                    elections++;
                    break;
                case 2:
                    TimeSpan span = TimeSpan.FromMilliseconds(random.Next(3_000));
                    elapsed += span;
                    foreach (ScriptedTime clock in clocks)
                        clock.Advance(span);
                    break;
                default:
                    int count = random.Next(1, 5_000);
                    Timestamp first = (await group[leader].Oracle.NextAsync(count, CancellationToken.None))!.Value;
                    Assert.That(first, Is.GreaterThan(last), $"seed {seed}, step {step}");
                    last = new(first.Value + (ulong)count - 1);
                    // A new leader begins above the window of the one before, which is a few seconds ahead.
                    Assert.That(
                        last.Milliseconds - begun, Is.LessThanOrEqualTo((2 * elapsed.TotalMilliseconds) + (10_000 * elections)),
                        $"seed {seed}, step {step}");
                    break;
            }
        }

        Assert.That(
            last.Milliseconds - begun, Is.GreaterThanOrEqualTo((elapsed.TotalMilliseconds / 2) - 3_000), "and it does not stand still");
    }

    [Test]
    public async Task R02_a_deposed_leader_that_is_unaware_of_it_issues_no_timestamp()
    {
        using GroupZero group = new();
        group.Elect(1);
        await group[1].Oracle.NextAsync(1, CancellationToken.None);
        Assert.That(group[1].Oracle.TryNext(1, out Timestamp _));
        group.Elect(2, deposeOthers: false);
        Assert.That(group[1].Oracle.TryNext(1, out Timestamp _), Is.False);
        Assert.That(await group[1].Oracle.NextAsync(1, CancellationToken.None), Is.Null);
    }

    [Test]
    public async Task R02_without_a_lease_a_majority_is_asked()
    {
        using GroupZero group = new();
        group.Elect(1);
        group.Group(1).LeaseIsValid = false;
        Assert.That(group[1].Oracle.TryNext(1, out Timestamp _), Is.False);
        Assert.That(await group[1].Oracle.NextAsync(1, CancellationToken.None), Is.Not.Null);
    }

    [Test]
    public async Task R10_a_leader_serves_only_after_an_entry_of_its_term_is_applied()
    {
        using GroupZero group = new();
        group.Cluster.HoldsCommits = true;
        group.Elect(1);
        Assert.That(group[1].TryGetServingTerm(out Term _), Is.False);
        Assert.That(await group[1].Oracle.NextAsync(1, CancellationToken.None), Is.Null);
        group.Cluster.HoldsCommits = false;
        group.Cluster.Commit();
        Assert.That(await group[1].Oracle.NextAsync(1, CancellationToken.None), Is.Not.Null);
    }

    [Test]
    public async Task A_pending_window_request_ends_with_the_leadership()
    {
        using GroupZero group = new();
        group.Elect(1);
        await group[1].Oracle.NextAsync(1, CancellationToken.None);
        group.Cluster.HoldsCommits = true;
        while (group[1].Oracle.TryNext(1 << 18, out Timestamp _))
        {
            // Continue until the window is used up.
        }

        Task<Timestamp?> waiting = group[1].Oracle.NextAsync(1 << 18, CancellationToken.None).AsTask();
        group.Elect(2);
        Assert.That(await waiting, Is.Null);
    }

    [Test]
    public void An_idle_leader_proposes_nothing()
    {
        ScriptedTime time = new();
        using GroupZero group = new(time);
        group.Elect(1);
        LogIndex before = group.Cluster.CommitIndex;
        time.Advance(TimeSpan.FromHours(1));
        Assert.That(group.Cluster.CommitIndex, Is.EqualTo(before));
    }

    [Test]
    public async Task R28_a_node_that_is_down_does_not_hold_back_the_history_of_the_others([Values] bool hadReported)
    {
        ScriptedTime time = new();
        using GroupZero group = new(time);
        group.Elect(1);
        TimestampOracle oracle = group[1].Oracle;
        await oracle.NextAsync(1, CancellationToken.None);
        if (hadReported)
            oracle.Report("n3", new(100));
        for (int i = 0; i < 5; i++)
        {
            oracle.Report("n1", new(500));
            oracle.Report("n2", new(300));
            Assert.That(oracle.HistoryNeededFrom(group.Formation.Nodes, TimeSpan.Zero), Is.EqualTo(new Timestamp(hadReported ? 100UL : 0)));
            time.Advance(SnapshotReports.SilenceMax / 5);
        }

        oracle.Report("n1", new(500));
        oracle.Report("n2", new(400));
        Assert.That(oracle.HistoryNeededFrom(group.Formation.Nodes, TimeSpan.Zero), Is.EqualTo(new Timestamp(400)));
        oracle.Report("n3", new(200));
        Assert.That(oracle.HistoryNeededFrom(group.Formation.Nodes, TimeSpan.Zero), Is.EqualTo(new Timestamp(200)), "it is back");
    }

    [Test]
    public async Task R28_the_oldest_open_snapshot_is_known_once_every_node_reported()
    {
        using GroupZero group = new();
        group.Elect(1);
        TimestampOracle oracle = group[1].Oracle;
        await oracle.NextAsync(1, CancellationToken.None);
        oracle.Report("n1", new(500));
        oracle.Report("n2", new(300));
        Assert.That(oracle.HistoryNeededFrom(group.Formation.Nodes, TimeSpan.Zero), Is.EqualTo(Timestamp.Zero));
        oracle.Report("n3", new(400));
        Assert.That(oracle.HistoryNeededFrom(group.Formation.Nodes, TimeSpan.Zero), Is.EqualTo(new Timestamp(300)));
        group.Elect(2);
        group.Elect(1);
        await oracle.NextAsync(1, CancellationToken.None);
        Assert.That(oracle.HistoryNeededFrom(group.Formation.Nodes, TimeSpan.Zero), Is.EqualTo(Timestamp.Zero));
    }

    // The whole cluster and a change feed consumer stop in the evening. The consumer must be able to resume in the morning.
    [Test]
    public async Task R28_a_long_downtime_does_not_age_the_history_written_before_it()
    {
        TimeSpan window = TimeSpan.FromMinutes(10);
        ScriptedTime time = new();
        using GroupZero group = new(time);
        group.Elect(1);
        Timestamp evening = await RunAsync(TimeSpan.FromMinutes(10));

        time.Wall += TimeSpan.FromHours(8);
        for (int number = 1; number <= 3; number++)
            group.Open(number);     // from its log: nothing of the evening is in memory
        group.Elect(1);
        Timestamp morning = (await group[1].Oracle.NextAsync(1, CancellationToken.None))!.Value;
        Assert.That(morning.Milliseconds, Is.EqualTo(time.WallMilliseconds).Within(5_000), "the first timestamp of the morning is right");
        await RunAsync(TimeSpan.FromMinutes(9));
        Assert.That(await NeededFromAsync(), Is.LessThan(evening));
        await RunAsync(TimeSpan.FromMinutes(3));
        Assert.That(await NeededFromAsync(), Is.GreaterThanOrEqualTo(morning));

        // While a node runs, it asks for a timestamp every ten seconds.
        async Task<Timestamp> RunAsync(TimeSpan span)
        {
            Timestamp last = default;
            for (TimeSpan passed = default; passed < span; passed += TimeSpan.FromSeconds(10))
            {
                last = (await group[1].Oracle.NextAsync(1, CancellationToken.None))!.Value;
                time.Advance(TimeSpan.FromSeconds(10));
            }

            return last;
        }

        async Task<Timestamp> NeededFromAsync()
        {
            Timestamp now = (await group[1].Oracle.NextAsync(1, CancellationToken.None))!.Value;
            foreach (NodeInfo node in group.Formation.Nodes)
                group[1].Oracle.Report(node.NodeId, now);
            return group[1].Oracle.HistoryNeededFrom(group.Formation.Nodes, window);
        }
    }

    [Test]
    public void R28_a_forwarded_request_does_not_hide_the_snapshot_of_the_forwarding_node()
    {
        SnapshotReports reports = new(new ScriptedTime(), SnapshotReports.SilenceMax);
        reports.Report("n1", new(100));
        reports.Report("n1", new(300), isForwarded: true);
        Assert.That(reports.Oldest(), Is.EqualTo(new Timestamp(100)));
        reports.Report("n1", new(200));
        Assert.That(reports.Oldest(), Is.EqualTo(new Timestamp(200)));
    }
}
