using ShardForge.Sql;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>An early check ends a deadlock only if PostgreSQL would later choose the same victim (R64).</summary>
public sealed class EarlyDeadlockCheckTests
{
    [TestCase(true, false, true, TestName = "R64_The_first_of_two_new_waiters_ends_their_deadlock_early")]
    [TestCase(false, false, false, TestName = "R64_A_deadlock_that_a_timeout_may_end_is_not_ended_early")]
    [TestCase(true, true, false, TestName = "R64_A_deadlock_with_a_waiter_that_has_checked_is_not_ended_early")]
    public void Find(bool secondMayEndEarly, bool secondHasChecked, bool isEnded)
    {
        WaitForGraph graph = new([new LockReport("n1", [Waiter(1, true, false), Waiter(2, secondMayEndEarly, secondHasChecked)],
            [new WaitEdge(1, 2), new WaitEdge(2, 1)])], []);

        Assert.That(graph.FindCycleToEndEarly(1) is not null, Is.EqualTo(isEnded));
        Assert.That(graph.FindCycleToEndEarly(2), Is.Null);

        static SessionReport Waiter(int id, bool mayEndEarly, bool hasChecked) =>
            new(id, Transaction: null, [], new WaitReport(WaitKind.Row, default, Since: id, CheckAt: id, hasChecked, mayEndEarly), []);
    }

    [Test]
    public async Task R64_Short_timeouts_and_a_chosen_deadlock_timeout_turn_early_checks_off()
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 1);
        (string Setting, bool IsAllowed)[] cases =
        [
            ("statement_timeout = '30s'", true), ("lock_timeout = '200ms'", false), ("statement_timeout = '5s'", false),
            ("deadlock_timeout = '10s'", false),
        ];
        foreach ((string setting, bool isAllowed) in cases)
        {
            await using ShardForgeConnection session = await cluster[0].OpenAsync($"set {setting}");
            Assert.That(EarlyDeadlockChecks.AreAllowedBy(session.Session.Settings.View), Is.EqualTo(isAllowed), setting);
        }
    }
}
