using ShardForge.Node;

namespace ShardForge.Tests.Cluster;

/// <summary>What a node knows about several replicas that have stopped.</summary>
public sealed class StoppedReplicaTests
{
    private static readonly TimeSpan s_now = TimeSpan.FromHours(1), s_second = TimeSpan.FromSeconds(1);

    [Test]
    public void The_hosting_loop_sleeps_until_the_first_replica_that_can_be_reopened_is_due()
    {
        ReopenSchedule schedule = new();
        IOException fault = new();
        schedule.Note(new(1), new(1), fault, s_now - s_second, mayOpen: false);
        schedule.Note(new(2), new(2), fault, s_now - s_second);
        schedule.NoteOpened(new(2), s_now);
        Assert.That(schedule.UntilNext(s_now, s_second), Is.EqualTo(s_second));
        Assert.That((schedule.MayOpen(new(1), s_now), schedule.MayOpen(new(2), s_now)), Is.EqualTo((false, true)));

        TimeSpan first = schedule.Note(new(3), new(3), fault, s_now).DueAt, second = schedule.Note(new(2), new(2), fault, s_now).DueAt;
        Assert.That(schedule.UntilNext(s_now, s_second), Is.EqualTo(first - s_now));
        Assert.That(schedule.UntilNext(second, s_second), Is.EqualTo(TimeSpan.Zero));
        schedule.Forget(new(3));
        Assert.That(schedule.UntilNext(s_now, s_second), Is.EqualTo(second - s_now));
        Assert.That(schedule.FindAll().Select(static stop => stop.Replica.Value), Is.EquivalentTo(new[] { 1, 2 }));
    }

    [Test]
    public void A_fault_is_persistent_from_the_third_stop_until_the_replica_has_served_for_a_minute()
    {
        ReopenSchedule schedule = new();
        for (int stops = 1; stops <= 3; stops++)
        {
            schedule.Note(new(1), new(1), new IOException(), s_now);
            Assert.That(schedule.FindPersistent(s_now), Has.Length.EqualTo(stops / 3));
            schedule.NoteOpened(new(1), s_now);
            Assert.That(schedule.FindPersistent(s_now + (59 * s_second)), Has.Length.EqualTo(stops / 3));
        }

        Assert.That(schedule.FindPersistent(s_now + (60 * s_second)), Is.Empty);
        Assert.That(schedule.FindAll(), Is.Empty);
    }

    [Test]
    public async Task Closing_a_replica_does_not_hide_the_one_that_has_replaced_it()
    {
        await using ShardForgeCluster old = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeCluster current = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        ReplicaTable table = new();
        table.Put(old.Node.Replicas.Single());
        Assert.That(table.All.Single(), Is.SameAs(old.Node.Replicas.Single()));
        table.Put(current.Node.Replicas.Single());
        table.Remove(old.Node.Replicas.Single());
        Assert.That(table.All.Single(), Is.SameAs(current.Node.Replicas.Single()));
        table.Remove(current.Node.Replicas.Single());
        Assert.That(table.All, Is.Empty);
    }
}
