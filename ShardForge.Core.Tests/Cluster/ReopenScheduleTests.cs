using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Node;

namespace ShardForge.Tests.Cluster;

public sealed class ReopenScheduleTests
{
    private static readonly ShardId s_shard = new(3);
    private static readonly ReplicaId s_replica = new(7);
    private ReopenSchedule _stopped = null!;

    [SetUp]
    public void Begin() => _stopped = new ReopenSchedule();

    [Test]
    public void Reopen_delays_double_up_to_half_a_minute_while_the_replica_keeps_stopping()
    {
        TimeSpan now = TimeSpan.FromHours(1), before = TimeSpan.Zero;
        for (int i = 0; i < 20; i++)
        {
            TimeSpan pause = _stopped.Note(s_shard, s_replica, new IOException("no answer"), now).DueAt - now;
            Assert.That(pause, Is.EqualTo(before == TimeSpan.Zero ? TimeSpan.FromMilliseconds(50) : 2 * before < TimeSpan.FromSeconds(30)
                ? 2 * before : TimeSpan.FromSeconds(30)));
            Assert.That(_stopped.MayOpen(s_replica, now), Is.False);
            now += pause;
            Assert.That(_stopped.MayOpen(s_replica, now), Is.True);
            _stopped.NoteOpened(s_replica, now);
            before = pause;
        }
    }

    [Test]
    public void A_replica_that_served_for_a_minute_restarts_with_the_shortest_delay()
    {
        TimeSpan now = TimeSpan.FromHours(1);
        for (int i = 0; i < 5; i++)
            _stopped.Note(s_shard, s_replica, new OutOfMemoryException(), now);
        _stopped.NoteOpened(s_replica, now);
        Assert.That(_stopped.Find(s_shard), Is.Null);
        now += TimeSpan.FromMinutes(1);
        Assert.That(_stopped.Note(s_shard, s_replica, new OutOfMemoryException(), now).Count, Is.EqualTo(1));
    }

    [Test]
    public void A_fatal_fault_keeps_the_replica_closed_even_as_an_inner_exception()
    {
        Exception[] final = [new FlushFailedException("flush"), new CorruptionException("table", 5, "checksum"),
            new InvariantViolatedException("order"), new InvalidDataException("record")];
        foreach (Exception fault in final)
        {
            _stopped.Note(s_shard, s_replica, new ShardForgeException("takes no more writes", isTransient: false, fault), TimeSpan.Zero);
            Assert.That(_stopped.MayOpen(s_replica, TimeSpan.FromDays(1)), Is.False, fault.GetType().Name);
            Assert.That(_stopped.UntilNext(TimeSpan.FromDays(1), TimeSpan.FromSeconds(1)), Is.EqualTo(TimeSpan.FromSeconds(1)));
        }

        _stopped.Forget(s_replica);
        Assert.That(_stopped.MayOpen(s_replica, TimeSpan.Zero), Is.True);
    }
}
