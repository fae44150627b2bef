using Microsoft.Extensions.Time.Testing;
using ShardForge.Replication.Locks;

namespace ShardForge.Tests.Replication;

/// <summary>Tests the holders and the queue order of pessimistic locks (R20), on a frozen clock.</summary>
internal sealed class PessimisticLockTableTests
{
    private static readonly byte[] s_key = [1], s_other = [2];

    private readonly FakeTimeProvider _time = new();

    private PessimisticLockTable NewTable() => new(_time, TimeSpan.FromSeconds(2), positionsMax: 100, TaskCreationOptions.None);

    private static OperationId Id(int number) => new(0, (ulong)number);

    private static QueuePosition Enter(PessimisticLockTable table, byte[] key, int number) =>
        table.Enter(key, Id(number), age: default, order: new Timestamp((ulong)number))!;

    [Test]
    public void R20_The_oldest_waiter_is_next_and_the_holder_is_not_preempted()
    {
        PessimisticLockTable table = NewTable();
        QueuePosition holder = Enter(table, s_key, 5), young = Enter(table, s_key, 7), old = Enter(table, s_key, 3), second = Enter(
            table, s_key, 4);
        Assert.That(holder.IsHeld);
        foreach ((int leaves, QueuePosition next) in ((int, QueuePosition)[])[(5, old), (3, second), (4, young)])
        {
            Assert.That(next.Granted.IsCompleted, Is.False);
            table.Release(Id(leaves), s_key);
            Assert.That(next.IsHeld);
        }
    }

    [Test]
    public void R20_A_waiter_waits_for_the_holder_regardless_of_who_is_queued_ahead()
    {
        PessimisticLockTable table = NewTable();
        Enter(table, s_key, 1);
        Enter(table, s_key, 2);
        Assert.That(table.FindHolder(Enter(table, s_key, 3))?.Id, Is.EqualTo(Id(1)), "2 holds nothing, so no deadlock ends with it");
    }

    [Test]
    public void A_request_that_arrives_after_its_release_holds_no_lock([Values] bool isKnown)
    {
        PessimisticLockTable table = NewTable();
        if (isKnown)
            Enter(table, s_key, 1);
        table.Release(Id(1), s_key);
        Assert.That(table.EnterUnlessReleased(s_key, Id(1), default, default, out bool wasReleased), Is.Null);
        Assert.That((wasReleased, table.IsEmpty), Is.EqualTo((true, true)));
        Assert.That(Enter(table, s_key, 2).IsHeld);
        table.Release(Id(2), s_key);

        // The transaction has continued, and requests the same key again.
        Assert.That(table.EnterUnlessReleased(s_key, Id(1), default, default, out wasReleased)?.IsHeld, Is.True);
        Assert.That(wasReleased, Is.False);
        Assert.That(table.EnterUnlessReleased(s_other, Id(1), default, default, out _)?.IsHeld, Is.True);
    }
}
