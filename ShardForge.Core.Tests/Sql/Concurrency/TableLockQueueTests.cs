using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests one node's table locks with messages in orders that sessions cannot bring about at will (R63, R103).</summary>
public sealed class TableLockQueueTests
{
    [Test]
    public void An_index_build_conflicts_like_share_except_with_writers_and_all_conflicts_are_mutual()
    {
        foreach (TableLockMode mode in Enum.GetValues<TableLockMode>())
        {
            Assert.That(TableLockMode.IndexBuild.ConflictsWith(mode),
                Is.EqualTo(mode != TableLockMode.RowExclusive && TableLockMode.Share.ConflictsWith(mode)), $"{mode}");
            foreach (TableLockMode other in Enum.GetValues<TableLockMode>())
                Assert.That(mode.ConflictsWith(other), Is.EqualTo(other.ConflictsWith(mode)), $"{mode} and {other}");
        }

        Assert.That(Alone(1).ConflictsWith(Alone(1) with { Kind = LockTargetKind.Definition }), Is.False);
        Assert.That(Alone(1).ConflictsWith(Alone(1) with { Database = new DatabaseId(7) }), Is.False);
    }

    [Test]
    public async Task An_overtaken_message_neither_restores_nor_releases_a_lock()
    {
        NodeTableLocks node = new();
        await node.AnswerAsync(Holding(1, version: 3, Alone(2)));

        Assert.That(await node.AnswerAsync(Holding(1, version: 2, Alone(1)) with { Pending = Claim(Alone(3), ticket: 1) }), Is.False);
        Assert.That(Blocked(node), Is.EqualTo([2]));
    }

    [Test]
    public async Task A_message_may_leave_out_only_locks_of_the_same_series_that_the_node_has_heard_of()
    {
        NodeTableLocks node = new();
        await node.AnswerAsync(Holding(1, version: 1, Alone(1), Alone(2)));
        StrongLockMessage next = Holding(1, version: 2, Alone(3)) with { OmittedCount = 2 };
        StrongLockMessage[] incomplete = [next with { SessionHigh = 9 }, next with { Series = 1 }, next with { OmittedCount = 3 }];
        foreach (StrongLockMessage message in incomplete)
            Assert.That((await node.AnswerAsync(message), node.LacksStartOf(message)), Is.EqualTo((false, true)));

        Assert.That(Blocked(node), Is.EqualTo([1, 2]));
        Assert.That(await node.AnswerAsync(next), Is.True);
        Assert.That(Blocked(node), Is.EqualTo([1, 2, 3]));
        await node.AnswerAsync(Holding(1, version: 3, Alone(2)) with { Series = 1 });
        Assert.That(Blocked(node), Is.EqualTo([2]));
    }

    [Test]
    public async Task Only_a_released_lock_or_reservation_outdates_plans_and_its_table_gets_the_fast_path_back()
    {
        NodeTableLocks node = new();
        await node.AnswerAsync(Holding(1, version: 1, Alone(1), Alone(2)) with { Pending = Claim(Alone(3), ticket: 1) });
        long clock = node.Clock;
        await node.AnswerAsync(Holding(1, version: 2, Alone(1), Alone(2), Alone(3)) with { Pending = Claim(Alone(4), ticket: 2) });
        Assert.That(Tables(id => node.WasReleasedAfter(Alone(id), clock)), Is.Empty);
        Assert.That(Tables(id => node.TryTakeAtOnce(Session(9), Write(id))), Is.Empty);

        await node.AnswerAsync(Holding(1, version: 3, Alone(2)));

        Assert.That(Tables(id => node.WasReleasedAfter(Alone(id), clock)), Is.EqualTo([1, 3, 4]));
        Assert.That(Tables(id => node.WasReleasedAfter(Alone(id), node.Clock)), Is.Empty);
        Assert.That(Tables(id => node.TryTakeAtOnce(Session(9), Write(id))), Is.EqualTo([1, 3, 4]));
    }

    [Test]
    public async Task Strong_requests_are_served_by_ticket_and_a_promoted_one_waits_only_for_holders()
    {
        NodeTableLocks node = new();
        await node.AnswerAsync(Holding(1, version: 1, Alone(1)));
        await node.AnswerAsync(Asking(2, version: 1, Claim(Alone(1), ticket: 20)));
        await node.AnswerAsync(Asking(3, version: 1, Claim(Alone(1), ticket: 10)));
        Assert.That(Edges(node), Is.EqualTo("2>1 2~3 3>1"));

        StrongLockMessage promoted = Asking(2, version: 2, Claim(Alone(1), ticket: 20) with { IsPromoted = true });
        Assert.That(await node.AnswerAsync(promoted), Is.False);
        await node.AnswerAsync(Holding(1, version: 2));
        Assert.That(await node.AnswerAsync(promoted), Is.True);
        Assert.That(Edges(node), Is.EqualTo("3>2"));
    }

    [Test]
    public async Task A_writer_passes_a_waiter_if_it_blocks_that_waiter_or_is_promoted_and_follows_once_the_waiter_gives_up()
    {
        NodeTableLocks node = new();
        LockingSession reader = Session(1);
        node.Add(reader);
        node.TryTakeAtOnce(reader, new TableLock(1, TableLockMode.AccessShare));
        await node.AnswerAsync(Asking(2, version: 1, Claim(Alone(1), ticket: 1)));
        NodeTableLocks.Request[] writers = [.. Enumerable.Range(3, 4).Select(id => node.Enqueue(Session(id), Write(1), heldModes: 0))];
        Assert.That(node.Enqueue(reader, Write(1), reader.ModesOn(Write(1))).IsGranted, Is.True);

        node.Promote(writers[1]);
        node.Leave(writers[2]);
        Assert.That(Edges(node), Is.EqualTo("2>1 3~2 6~2"));
        await node.AnswerAsync(Holding(2, version: 2));

        Assert.That(writers.Select(static each => each.Local!.Held.Count), Is.EqualTo([1, 1, 0, 1]));
        Assert.That(Edges(node), Is.Empty);
    }

    [Test]
    public async Task A_watcher_blocks_nobody_and_waits_only_for_the_writers_that_came_before_it()
    {
        NodeTableLocks node = new();
        LockingSession early = Session(1), late = Session(3);
        node.Add(early);
        node.Add(late);
        node.TryTakeAtOnce(early, Write(1));
        StrongLockMessage watch = Asking(2, version: 1, Claim(Alone(1), ticket: 1) with { Step = StrongLockStep.Watch });
        Task<bool> watching = node.AnswerAsync(watch).AsTask();
        Assert.That(node.Enqueue(late, Write(1), heldModes: 0).IsGranted, Is.True);
        Assert.That(Edges(node), Is.EqualTo("2>1"));

        lock (early.Gate)
            early.Held.Clear();
        node.NoteReleased(Write(1));
        await watching;

        Assert.That(await node.AnswerAsync(watch), Is.True);
        Assert.That(Blocked(node), Is.Empty);
    }

    [TestCase(true, true, 10u, false, true)]
    [TestCase(true, false, 30u, false, true)]
    [TestCase(true, false, 10u, false, false)]
    [TestCase(true, true, 10u, true, false)]
    [TestCase(false, true, 10u, false, false)]
    public async Task Nowait_asks_again_only_if_the_claim_in_its_way_may_still_give_way(
        bool isNoWait, bool isRivalNoWait, uint rivalTicket, bool isHeldHere, bool asksAgain)
    {
        NodeTableLocks node = new();
        LockingSession rival = Session(1);
        await node.AnswerAsync(Asking(1, version: 1, Claim(Alone(1), rivalTicket) with { IsNoWait = isRivalNoWait }));
        node.Add(rival);
        if (isHeldHere)
            rival.Held.Add((Alone(1), 0));
        StrongLockMessage request = Asking(2, version: 1, Claim(Alone(1), ticket: 20) with { IsNoWait = isNoWait });

        Assert.That((await node.AnswerAsync(request), node.IsContended(request)), Is.EqualTo((false, asksAgain)));
    }

    [Test]
    public async Task R103_A_review_drops_only_the_unreported_locks_that_have_not_changed_since_it_began()
    {
        NodeTableLocks node = new();
        node.Add(Session(4));
        for (int id = 1; id <= 4; id++)
            await node.AnswerAsync(Holding(id, version: 1, Alone(id)));
        StrongLockMessage[] before = node.ListForeign();
        await node.AnswerAsync(Holding(2, version: 2, Alone(2)));
        long clock = node.Clock;

        node.Adopt(before, [Holding(3, version: 1, Alone(3))], isNewLease: false);

        Assert.That(Blocked(node), Is.EqualTo([2, 3, 4]));
        Assert.That(Tables(id => node.WasReleasedAfter(Alone(id), clock)), Is.EqualTo([1]));
    }

    [Test]
    public async Task R103_A_node_with_a_new_lease_takes_reported_claims_for_granted_and_outdates_all_plans([Values] bool isNewLease)
    {
        NodeTableLocks home = new(), node = new();
        home.Add(Session(1));
        await home.AnswerAsync(Holding(1, version: 1, Alone(1)));
        await home.AnswerAsync(Holding(1, version: 2, Alone(2)) with { OmittedCount = 1, Pending = Claim(Alone(3), ticket: 1) });
        await home.AnswerAsync(Holding(2, version: 1, Alone(4)));
        long clock = node.Clock;

        node.Adopt([], home.ListOwn(), isNewLease);

        Assert.That(Blocked(node), Is.EqualTo([1, 2, 3]));
        NodeTableLocks.Request writer = node.Enqueue(Session(9), Write(3), heldModes: 0);
        node.Promote(writer);
        Assert.That((writer.IsGranted, node.WasReleasedAfter(Alone(4), clock)), Is.EqualTo((!isNewLease, isNewLease)));
    }

    [Category("Slow")]
    [Test]
    public async Task R103_A_silent_lock_is_reviewed_and_stays_until_its_lease_has_ended()
    {
        (ulong ended, int reviews) = (0, 0);
        NodeTableLocks node = new() { HasLeaseEnded = lease => lease == ended, OnSilence = () => reviews++ };
        await node.AnswerAsync(Holding(1, version: 1, Alone(1), Alone(2)));
        await node.AnswerAsync(Holding(2, version: 1, Alone(3)) with { Lease = 2 });
        await Task.Delay(NodeTableLocks.Life + NodeTableLocks.Poll);
        Assert.That(Blocked(node), Is.EqualTo([1, 2, 3]));
        Assert.That(reviews, Is.Positive);

        NodeTableLocks.Request writer = node.Enqueue(Session(9), Write(2), heldModes: 0);
        ended = 1;

        Assert.That(await node.WaitAsync(writer, default), Is.True);
        Assert.That(Blocked(node), Is.EqualTo([3]));
    }

    private static TableLock Alone(long table) => new(table, TableLockMode.AccessExclusive);

    private static TableLock Write(long table) => new(table, TableLockMode.RowExclusive);

    private static LockingSession Session(int id) => new(new OperationId((ulong)id, 1), id);

    private static StrongLockRequest Claim(TableLock wanted, ulong ticket) => new(wanted, ticket, HeldModes: 0, StrongLockStep.Claim);

    // Under a lease, no lock expires while a test is held up.
    private static StrongLockMessage Holding(int session, long version, params TableLock[] held) =>
        new((ulong)session, 1, session, version, held, Pending: null) { Lease = 1 };

    private static StrongLockMessage Asking(int session, long version, StrongLockRequest request) =>
        Holding(session, version) with { Pending = request };

    private static int[] Tables(Func<int, bool> holds) => [.. Enumerable.Range(1, 4).Where(holds)];

    private static int[] Blocked(NodeTableLocks node) => Tables(id =>
    {
        NodeTableLocks.Request request = node.Enqueue(Session(99), Write(id), heldModes: 0);
        node.Leave(request);
        return !request.IsGranted;
    });

    /// <summary>Prints the waits, with a tilde for those that only the order of the queue causes.</summary>
    private static string Edges(NodeTableLocks node) => string.Join(' ', node.FindEdges()
        .Select(static edge => $"{edge.Waiter}{(edge.IsOfQueueOrder ? '~' : '>')}{edge.Blocker}").Order(StringComparer.Ordinal));
}
