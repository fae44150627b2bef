using ShardForge.Sql.Rows.Locks;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests the lock managers in states that sessions cannot bring about at will, such as a stall of the process.</summary>
public sealed class LockManagerTests
{
    private static readonly OperationId s_local = new(1, 1), s_remote = new(2, 1), s_other = new(1, 2);
    private static readonly TableLock s_exclusive = new(1, TableLockMode.Exclusive);

    [Category("Slow")]
    [Test]
    public async Task A_table_lock_that_is_not_renewed_expires_only_if_its_session_is_on_another_node()
    {
        NodeTableLocks node = new();
        node.Add(new LockingSession(s_local, processId: 1));
        await node.AnswerAsync(new(s_local.High, s_local.Low, 1, Version: 1, [new TableLock(1, TableLockMode.Exclusive)], Pending: null));
        await node.AnswerAsync(new(s_remote.High, s_remote.Low, 2, Version: 1, [new TableLock(2, TableLockMode.Exclusive)], Pending: null));
        await Task.Delay(NodeTableLocks.Life + NodeTableLocks.Poll);

        LockingSession writer = new(s_other, processId: 3);
        Assert.That(node.Enqueue(writer, new TableLock(1, TableLockMode.RowExclusive), heldModes: 0).IsGranted, Is.False);
        Assert.That(node.Enqueue(writer, new TableLock(2, TableLockMode.RowExclusive), heldModes: 0).IsGranted, Is.True);
    }

    [Test]
    public void A_waiter_does_not_pass_its_queue_because_of_a_deadlock_of_others()
    {
        // Session 2 holds a lock for which 3, 1 and 4 are queued in this order.
        WaitEdge[] queue = [new(3, 2), new(1, 2), new(4, 2), new(1, 3, IsOfQueueOrder: true), new(4, 1, IsOfQueueOrder: true)];
        Assert.That(GraphOf([.. queue, new(2, 4)]).IsInSoftDeadlock(1), Is.False);
        Assert.That(GraphOf([new(1, 3, IsOfQueueOrder: true), new(3, 2), new(2, 1)]).IsInSoftDeadlock(1), Is.True);

        static WaitForGraph GraphOf(WaitEdge[] edges) =>
            new([new LockReport("n1", [.. edges.Select(static edge => Waiter(edge.Waiter))], edges)], []);
    }

    [Test]
    public void A_request_that_its_victim_has_given_up_closes_no_cycle()
    {
        Assert.That(VictimsAmong(Waiter(1), Waiter(2)), Is.EqualTo([1]));
        Assert.That(VictimsAmong(Waiter(1) with { Wait = null }, Waiter(2)), Is.Empty);
        Assert.That(VictimsAmong(Waiter(2)), Is.Empty);

        static IEnumerable<int> VictimsAmong(params SessionReport[] sessions)
        {
            WaitForGraph graph = new([new LockReport("n1", sessions, [new(1, 2), new(2, 1)])], []);
            return sessions.Select(static each => each.ProcessId).Where(id => graph.FindCycleToEnd(id) is not null);
        }
    }

    [Test]
    public async Task Two_claims_that_have_each_reserved_a_lock_on_their_own_node_are_in_no_deadlock()
    {
        WaitForGraph graph = new([await ReportAsync(own: 1, other: 2), await ReportAsync(own: 2, other: 1)], []);
        Assert.That(graph.IsInCycle(1) || graph.IsInSoftDeadlock(1) || graph.IsInSoftDeadlock(2), Is.False);

        static async Task<LockReport> ReportAsync(byte own, byte other)
        {
            NodeTableLocks node = new();
            foreach (byte id in (byte[])[own, other])
            {
                StrongLockRequest claim = new(s_exclusive, Ticket: id, HeldModes: 0, StrongLockStep.Claim);
                Assert.That(await node.AnswerAsync(new(id, id, id, Version: 1, Held: [], claim)), Is.EqualTo(id == own));
            }

            return new LockReport($"n{own}", [Waiter(own) with { Held = [] }], [.. node.FindEdges()]);
        }
    }

    /// <summary>Returns a session that shares a table, and waits to have it alone.</summary>
    internal static SessionReport Waiter(int id) => new(id, null, [s_exclusive with { Mode = TableLockMode.Share }],
        new WaitReport(WaitKind.Table, s_exclusive, Since: id, CheckAt: id, HasPassedCheck: false, MayEndEarly: false), []);
}
