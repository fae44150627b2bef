using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Members;
using ShardForge.Replication.Locks;
using static ShardForge.Tests.Metadata.MetadataParts;

namespace ShardForge.Tests.Metadata;

/// <summary>Tests what the oracle remembers of downtime, open snapshots and lock leases.</summary>
internal sealed class OracleHistoryTests
{
    [Test]
    public void R28_The_history_window_skips_every_downtime_but_no_failover_and_no_idle_time()
    {
        // The cluster is down from second 1,000 to 2,000 and from 2,100 to 5,000. Windows end two seconds ahead.
        HistoryAge age = new();
        age.NoteWindow(Timestamp.Zero, At(900));
        age.NoteWindow(At(900), At(959));
        age.NoteWindow(At(1_000), At(2_002));
        age.NoteRunning(At(2_100), At(5_000));
        age.NoteRunning(At(2_100), At(5_050));
        age.NoteWindow(At(2_100), At(5_100));
        foreach ((int span, long start) in ((int, long)[])[(10, 5_090), (100, 5_000), (101, 2_099), (201, 999), (400, 800), (9_000, 0)])
            Assert.That(age.Before(At(5_100), TimeSpan.FromSeconds(span)), Is.EqualTo(At(start)), $"{span} s");

        static Timestamp At(long seconds) => new((ulong)(seconds * 1_000) << Timestamp.CounterBits);
    }

    [Test]
    public async Task R28_A_leader_that_is_elected_again_waits_anew_for_the_report_of_every_node_that_is_not_removed()
    {
        ScriptedTime time = new();
        using GroupZero group = new(time);
        NodeInfo[] nodes = [group.Formation.Nodes[0], group.Formation.Nodes[1], group.Formation.Nodes[2] with { IsRemoved = true }];
        for (int round = 0; round < 2; round++)
        {
            time.Advance(SnapshotReports.SilenceMax);
            group.Elect(1);
            await group[1].Oracle.NextAsync(1, default);
            group[1].Oracle.Report("n1", new(300));
            Assert.That(group[1].Oracle.OldestSnapshot(nodes), Is.EqualTo(Timestamp.Zero));
            group[1].Oracle.Report("n2", new(200));
            Assert.That(group[1].Oracle.OldestSnapshot(nodes), Is.EqualTo(new Timestamp(200)));
            group.Elect(2);
            Assert.That(group[1].Oracle.OldestSnapshot(nodes), Is.EqualTo(Timestamp.Zero));
        }
    }

    [Test]
    public void R28_A_client_node_that_vanishes_holds_history_for_a_while_and_one_that_says_goodbye_does_not()
    {
        ScriptedTime time = new();
        ClusterState state = States.Formation();
        LockLeases leases = LockLeases.None.Begin("a", 1).Begin("b", 1).Begin("c", 1).Begin("n1", 1);
        ClientNodeList list = new(state, leases);
        Assert.That(Next(leases), Is.EqualTo("a b c"));
        Assert.That(Next(leases.End(1).End(2)), Is.EqualTo("a c"));
        time.Advance(SnapshotReports.SilenceMax / 2);
        Assert.That(Next(leases.End(1).End(2).End(3)), Is.EqualTo("a c"));
        Assert.That(list.Nodes, Is.Empty);
        time.Advance(SnapshotReports.SilenceMax / 2);
        Assert.That(Next(LockLeases.None.Begin("c", 2)), Is.EqualTo("c"));

        string Next(LockLeases now)
        {
            list = list.For(state, now, time, static id => id == "b");
            return string.Join(' ', list.WithSnapshots(time).Select(static node => node.NodeId).Order(StringComparer.Ordinal));
        }
    }

    [Test]
    public async Task R101_Timestamps_skip_once_for_the_end_of_a_lock_lease()
    {
        using GroupZero group = new();
        group.Elect(1);
        await group[1].ProposeAsync(new BeginLockLeaseCommand("n2", 1, 0), default);
        ulong before = await NextAsync();
        await group[1].ProposeAsync(new EndLockLeaseCommand(1), default);
        ulong after = await NextAsync();
        Assert.That(after - before, Is.GreaterThan(LockLeases.Reach));
        Assert.That(await NextAsync() - after, Is.LessThan(LockLeases.Reach));

        async Task<ulong> NextAsync() => (await group[1].Oracle.NextAsync(1, default))!.Value.Value;
    }

    [TestCase(30, true, 2)]
    [TestCase(3_600, true, 0)]
    [TestCase(3_600, false, 2)]
    public async Task R100_Lock_leases_are_ended_only_by_the_first_leader_after_a_long_downtime(int seconds, bool restarts, int left)
    {
        ScriptedTime time = new();
        using GroupZero group = new(time);
        group.Elect(1);
        await group[1].ProposeAsync(new BeginLockLeaseCommand("n2", 1, 0), default);
        await group[1].ProposeAsync(new BeginLockLeaseCommand("n3", 1, 1), default);
        group.Cluster.Depose(GroupZero.IdOf(1));
        time.Advance(TimeSpan.FromSeconds(seconds));
        int leader = restarts ? 1 : 2;
        if (restarts)
            group.Open(1);
        group.Elect(leader);
        await group[leader].Oracle.NextAsync(1, default);
        Assert.That(group[leader].Leases.Live, Has.Count.EqualTo(left));
    }
}
