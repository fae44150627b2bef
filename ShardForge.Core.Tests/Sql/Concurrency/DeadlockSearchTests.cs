using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests how deadlocks are found in given waits (R64), and what keeps the checks of many waiters cheap (R105).</summary>
public sealed class DeadlockSearchTests
{
    private static readonly WaitEdge[] s_pair = [new(1, 2), new(2, 1)];

    [Test]
    public void R64_The_victim_is_the_member_that_checks_first_among_those_that_have_not_passed_a_check()
    {
        WaitEdge[] ring = [new(1, 2), new(2, 3), new(3, 1), new(4, 1)];
        Assert.That(Victims(Waiter(1, checkAt: 9), Waiter(2, checkAt: 5), Waiter(3, checkAt: 7)), Is.EqualTo(["2 3 1"]));
        Assert.That(Victims(Waiter(1, checkAt: 9), Waiter(2, checkAt: 5, hasPassed: true), Waiter(3, checkAt: 7)), Is.EqualTo(["3 1 2"]));
        Assert.That(Victims(Waiter(1, checkAt: 5), Waiter(2, checkAt: 5), Waiter(3, checkAt: 5)), Is.EqualTo(["1 2 3"]));

        IEnumerable<string> Victims(params SessionReport[] members) => Enumerable.Range(1, 4)
            .Select(Graph(ring, [.. members, Waiter(4)]).FindCycleToEnd).OfType<List<int>>().Select(static ids => string.Join(' ', ids));
    }

    [Test]
    public void R64_A_second_graph_confirms_a_cycle_only_if_every_member_is_in_the_same_wait_for_the_same_blocker()
    {
        WaitForGraph first = Graph(s_pair, Waiter(1), Waiter(2));
        WaitForGraph[] later =
        [
            Graph(s_pair, Waiter(1), Waiter(2)), Graph(s_pair, Waiter(1, since: 1), Waiter(2)),
            Graph(s_pair, Waiter(1), Waiter(2, since: 1)), Graph([new(1, 2), new(2, 3)], Waiter(1), Waiter(2)),
            Graph([new(1, 2), new(2, 1, IsOfQueueOrder: true)], Waiter(1), Waiter(2)),
        ];
        Assert.That(later.Select(graph => graph.Confirms([1, 2], first)), Is.EqualTo([true, false, false, false, false]));
    }

    [Test]
    public void Of_two_sessions_that_upgrade_their_locks_on_one_table_only_the_later_fails_at_once()
    {
        SessionReport late = Waiter(1, since: 9), other = Waiter(2);
        TableLock elsewhere = other.Wait!.Table with { Id = 2 };
        Assert.That(Victims(Graph(s_pair, late, other)), Is.EqualTo([1]));
        Assert.That(Victims(Graph(s_pair, Waiter(1), other)), Is.EqualTo([2]));
        Assert.That(Victims(Graph([new(1, 2)], late, other)), Is.Empty);
        Assert.That(Victims(Graph([new(1, 2, IsOfQueueOrder: true), new(2, 1)], late, other)), Is.Empty);
        Assert.That(Victims(Graph(s_pair,
            late with { Held = [elsewhere] }, other with { Wait = other.Wait with { Table = elsewhere } })), Is.Empty);

        static IEnumerable<int> Victims(WaitForGraph graph) => Enumerable.Range(1, 2).Where(id => graph.FindUpgradeCycle(id) is not null);
    }

    [Test]
    public void R105_Advisory_waiters_wait_for_conflicting_entries_and_those_far_behind_only_for_the_first_ones()
    {
        AdvisoryKey key = new(1, IsPair: false);
        List<AdvisoryLockEntry> entries =
        [
            new(key, 1, IsShared: true, IsGranted: true), new(key, 2, IsShared: true, IsGranted: true),
            new(key with { IsPair = true }, 50, IsShared: false, IsGranted: true),
            .. Enumerable.Range(3, 20).Select(id => new AdvisoryLockEntry(key, id, IsShared: id is 4 or 22, IsGranted: false)),
        ];
        LockReport parked = new("n1", [], []) { ParkedAdvisory = [entries[^1], new(key, 23, IsShared: false, IsGranted: false)] };
        WaitForGraph graph = new([parked], entries);

        Assert.That(((int[])[2, 3, 4, 5, 22, 23]).Select(id => string.Join(' ', graph.BlockersOf(id).Order())),
            Is.EqualTo(["", "1 2", "3", "1 2 3 4", "3", "1 3 4"]));
        Assert.That((graph.WaiterCount, graph.Advisory.Count), Is.EqualTo((21, entries.Count + 1)));
    }

    [Test]
    public void R105_Parked_sessions_are_admitted_in_order_of_arrival_as_places_become_free([Values(1, 2, 3)] int seed)
    {
        const int AdmittedMax = 2;
        Random random = new(seed);
        LocalLockQueues queues = new();
        List<LocalLockQueues.Position> all = [], admitted = [];
        for (int step = 0; step < 300; step++)
        {
            int choice = random.Next(10);
            if (all.Count == 0 || choice < (step % 100 < 50 ? 6 : 2))
            {
                all.Add(queues.Join(random.Next(2), step, AdmittedMax));
            }
            else if (all[random.Next(all.Count)] is var promoted && choice == 9)
            {
                promoted.Promote();
                admitted = [.. admitted.Union([promoted])];
            }
            else
            {
                // A second disposal and a late promotion change nothing.
                LocalLockQueues.Position leaving = all[random.Next(all.Count)];
                leaving.Dispose();
                leaving.Dispose();
                leaving.Promote();
                all.Remove(leaving);
                admitted.Remove(leaving);
            }

            foreach (LocalLockQueues.Position each in all.Except(admitted).ToArray())
            {
                if (admitted.Count(other => other.Wanted.Equals(each.Wanted)) < AdmittedMax)
                    admitted.Add(each);
            }

            Assert.That(all.Where(static each => !each.IsParked).Select(static each => each.ProcessId),
                Is.EquivalentTo(admitted.Select(static each => each.ProcessId)));
            Assert.That(queues.ListParked(), Is.EquivalentTo(all.Except(admitted)
                .Select(each => (each.Wanted, each.ProcessId, admitted.First(first => first.Wanted.Equals(each.Wanted)).ProcessId))));
        }
    }

    [Test]
    public async Task R105_A_parked_session_waits_until_it_is_admitted_or_cancelled()
    {
        LocalLockQueues queues = new();
        LockingSession session = new(default, processId: 1);
        using LocalLockQueues.Position first = queues.Join("row", 1, 1), second = queues.Join("row", 2, 1);
        using CancellationTokenSource cancel = new();
        Task cancelled = second.WaitAsync(session, cancel.Token), waiting = second.WaitAsync(session, default);
        await cancel.CancelAsync();
        await Assert.ThatAsync(() => cancelled.WaitAsync(SqlCalls.Limit), Throws.InstanceOf<OperationCanceledException>());
        Assert.That(waiting.IsCompleted, Is.False);
        first.Dispose();
        await waiting.WaitAsync(SqlCalls.Limit);
    }

    [Test]
    public async Task R105_Many_waiters_share_the_next_collection_but_never_one_that_has_begun([Values] bool waitOnOtherNodes)
    {
        WaitForGraph crowd = Graph([.. Enumerable.Range(1, 9).Select(static id => new WaitEdge(id, 10))],
            [.. Enumerable.Range(1, waitOnOtherNodes ? 9 : 0).Select(static id => Waiter(id))]);
        TaskCompletionSource begun = new(TaskCreationOptions.RunContinuationsAsynchronously);
        TaskCompletionSource<WaitForGraph?> held = new(TaskCreationOptions.RunContinuationsAsynchronously);
        int calls = 0;
        SharedDeadlockChecks checks = new(
            _ => Interlocked.Increment(ref calls) == 2 && begun.TrySetResult() ? held.Task : Task.FromResult<WaitForGraph?>(crowd),
            CancellationToken.None);
        await checks.CollectAsync(isUrgent: false, default);
        checks.CountWait(waitOnOtherNodes ? 1 : 9);

        Task<WaitForGraph?> early = checks.CollectAsync(isUrgent: false, default);
        await begun.Task.WaitAsync(SqlCalls.Limit);
        Task<WaitForGraph?>[] late = [.. Enumerable.Range(0, 5).Select(i => checks.CollectAsync(isUrgent: i == 0, default))];
        held.SetResult(null);

        Assert.That(await early.WaitAsync(SqlCalls.Limit), Is.Null);
        Assert.That(await Task.WhenAll(late).WaitAsync(SqlCalls.Limit), Is.All.SameAs(crowd));
        Assert.That(checks.Count, Is.EqualTo(3));
        Assert.That(await checks.CollectAsync(isUrgent: false, default).WaitAsync(SqlCalls.Limit), Is.SameAs(crowd));
    }

    [Test]
    public void R64_Early_checks_are_wanted_for_a_while_after_a_deadlock_and_start_at_a_limited_rate()
    {
        SteppedTime time = new() { Now = TimeSpan.FromHours(1) };
        EarlyDeadlockChecks checks = new(time);
        Assert.That(checks.AreWanted, Is.False);
        checks.NoteDeadlock(wasEarly: false);
        checks.NoteDeadlock(wasEarly: true);
        Assert.That((checks.AreWanted, checks.Ended, StartsAfter(0)), Is.EqualTo((true, 1, 4)));
        Assert.That(((int[])[25, 25, 100, 50_000]).Select(StartsAfter).ToArray(), Is.EqualTo([0, 1, 2, 4]));
        Assert.That(checks.AreWanted, Is.True);
        time.Now += TimeSpan.FromMinutes(1);
        Assert.That(checks.AreWanted, Is.False);

        int StartsAfter(int milliseconds)
        {
            time.Now += TimeSpan.FromMilliseconds(milliseconds);
            return Enumerable.Range(0, 10).Count(_ => checks.TryStart());
        }
    }

    private static SessionReport Waiter(int id, long since = 0, long checkAt = 0, bool hasPassed = false)
    {
        SessionReport waiter = LockManagerTests.Waiter(id);
        return waiter with { Wait = waiter.Wait! with { Since = since, CheckAt = checkAt, HasPassedCheck = hasPassed } };
    }

    private static WaitForGraph Graph(WaitEdge[] edges, params SessionReport[] sessions) => new([new("n1", sessions, edges)], []);

    private sealed class SteppedTime : TimeProvider
    {
        public TimeSpan Now { get; set; }

        public override long TimestampFrequency => TimeSpan.TicksPerSecond;

        public override long GetTimestamp() => Now.Ticks;
    }
}
