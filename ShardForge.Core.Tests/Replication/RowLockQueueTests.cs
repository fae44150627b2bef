using Microsoft.Extensions.Time.Testing;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Replication.LeaderRequests;

namespace ShardForge.Tests.Replication;

/// <summary>Tests the grants and queues of a leader's row lock table (R59), on a frozen clock.</summary>
internal sealed class RowLockQueueTests
{
    private static readonly TimeSpan s_life = TimeSpan.FromSeconds(4);
    private static readonly RowLockLevel s_keyShare = new(RowLockMode.KeyShare), s_share = new(RowLockMode.Share);
    private static readonly RowLockLevel s_update = new(RowLockMode.Update);

    private FakeTimeProvider _time;
    private ScriptedLockHolders _holders;
    private RowLockTable _table;

    [SetUp]
    public void CreateTable()
    {
        (_time, _holders) = (new(), new());
        _table = new(new ShardShape(default, SlotRange.All, PartitionRule.WholeKey), _time, s_life, TaskCreationOptions.None)
        {
            Recovery = Task.CompletedTask,
            Holders = _holders,
            IsOpenHere = static id => id == Id(9),
        };
    }

    [Test]
    public void R59_Random_requests_are_granted_in_the_order_of_a_model([Range(1, 3)] int seed)
    {
        System.Random random = new(seed);
        RowLockLevel[] levels = [s_keyShare, s_keyShare, new(RowLockMode.NoKeyUpdate, Writes: true), s_update, RowLockLevel.Writer];
        RowLockLevel[,] held = new RowLockLevel[5, 3];
        List<(int Owner, byte Row, RowLockLevel Level, Task Woken)> queue = [];
        for (int step = 0; step < 600; step++)
        {
            (int owner, byte row, int action) = (random.Next(5), (byte)random.Next(3), random.Next(6));
            RowLockLevel level = levels[random.Next(levels.Length)];
            if (action < 2)
            {
                RowLockLevel kept = held[owner, row].Mode != RowLockMode.None && random.Next(2) == 0 ? s_keyShare : default;
                if (action == 0)
                    _table.End(Id(owner));
                else
                    Lower(owner, row, kept);
                Assert.That(queue.TrueForAll(each => each.Owner != owner || each.Woken.IsCompleted));
                queue.RemoveAll(each => each.Owner == owner);
                Serve();
                for (int each = 0; each < 3; each++)
                    held[owner, each] = action == 0 ? default : each == row ? kept : held[owner, each];
                Serve();
            }
            else if (!queue.Exists(each => each.Owner == owner))
            {
                Assert.That(TryLock(owner, row, level), Is.EqualTo(IsFree(owner, row, level)), $"step {step}");
                if (IsFree(owner, row, level))
                    held[owner, row] = held[owner, row].With(level);
                else if (action > 2)
                    queue.Add((owner, row, level, EnqueueAsync(owner, row, level)));
            }

            Assert.That(queue.TrueForAll(static each => !each.Woken.IsCompleted), $"step {step}");
            int lockedCount = Enumerable.Range(0, 3).Count(at => Enumerable.Range(0, 5).Any(by => !held[by, at].IsNone));
            Assert.That(_table.Count, Is.EqualTo(lockedCount));
            for (int by = 0; by < 5; by++)
            {
                RowLockLevel[] own = [held[by, 0], held[by, 1], held[by, 2]];
                bool isKnown = own.Any(static each => !each.IsNone) || queue.Exists(each => each.Owner == by);
                if (!own.SequenceEqual([LevelOf(by, 0), LevelOf(by, 1), LevelOf(by, 2)]) || _table.HasLocks(Id(by)) != isKnown)
                    Assert.Fail($"The locks of transaction {by} differ at step {step}.");
            }
        }

        bool IsFree(int owner, int row, RowLockLevel level) =>
            Enumerable.Range(0, 5).All(other => other == owner || !held[other, row].ConflictsWith(level));

        void Serve()
        {
            for (int at = 0; at < queue.Count; at++)
            {
                (int owner, byte row, RowLockLevel level, Task woken) = queue[at];
                bool isBehind = queue.Take(at).Any(ahead => ahead.Row == row && new RowLockLevel(ahead.Level.Mode).ConflictsWith(level));
                if (!IsFree(owner, row, level) || (isBehind && held[owner, row].IsNone))
                    continue;
                Assert.That(woken.IsCompleted);
                held[owner, row] = held[owner, row].With(level);
                queue.RemoveAt(at--);
            }
        }
    }

    [Test]
    public void A_lock_request_that_its_release_has_overtaken_neither_locks_nor_queues([Values] bool endsAll)
    {
        TryLock(2, row: 2, s_update);
        if (endsAll)
            _table.End(Id(1), numberMin: 5);
        else
            _table.Lower(Request(1, 1, s_update) with { Number = 5, MayBeOvertaken = true }, []);

        Assert.That(TryLock(1, row: 1, s_update, number: 4), Is.False);
        Assert.That(_table.EnqueueAsync(Id(1), number: 4, Request(1, 2, s_update).Items[0]).IsCompleted);
        Assert.That(TryLock(1, row: 1, s_update, number: 6), Is.True);
        Assert.That(TryLock(1, row: 3, s_update, number: 5), Is.True);

        _table.Lower(Request(1, 1, s_update) with { Number = 5 }, Request(1, 1, s_update).Items);
        Assert.That(LevelOf(1, 1), Is.EqualTo(s_update), "a release that a later lock request has overtaken does nothing");
    }

    [Test]
    public void A_transaction_keeps_its_place_when_it_asks_again_and_leaves_it_for_another_key_or_mode([Values] bool changesKey)
    {
        TryLock(1, row: 1, s_update);
        TryLock(1, row: 2, s_update);
        Task first = EnqueueAsync(2, row: 1, s_update);
        _ = EnqueueAsync(3, row: 1, s_update);
        Assert.That(EnqueueAsync(2, row: 1, s_update), Is.SameAs(first));
        Assert.That(_table.FindBlockers(Id(2)), Is.EqualTo(new[] { Id(1) }));
        Assert.That(_table.FindBlockers(Id(3)), Is.EqualTo(new[] { Id(2) }));

        _ = changesKey ? EnqueueAsync(2, row: 2, s_update) : EnqueueAsync(2, row: 1, s_share);
        Assert.That(first.IsCompleted);
        _table.End(Id(1));
        Assert.That((LevelOf(3, 1), LevelOf(2, 1), LevelOf(2, 2).IsNone), Is.EqualTo((s_update, default(RowLockLevel), !changesKey)));
    }

    [Test]
    public void R60_Restored_waiters_queue_in_the_order_in_which_they_began_to_wait_and_are_woken_when_the_table_is_lost()
    {
        _table.Restore(
            [new(Id(3), Row(1), s_update, new(30)), new(Id(2), Row(1), s_update, new(20)), new(Id(1), Row(1), s_share, default)]);
        Assert.That(LevelOf(1, 1), Is.EqualTo(s_share));
        _table.End(Id(1));
        Assert.That(LevelOf(2, 1), Is.EqualTo(s_update));

        Task[] waits = [EnqueueAsync(3, row: 1, s_update), EnqueueAsync(4, row: 1, s_update)];
        _table.Lose();
        Assert.That(waits.Select(static wait => wait.IsCompleted), Is.All.True);
        Assert.That(_table.IsOf(_table.Shape) || _table.HasLocks(Id(2)) || TryLock(5, row: 2, s_update), Is.False);
        Assert.That(LevelOf(2, 1).IsNone);
    }

    [Test]
    public async Task R102_Silent_holders_are_asked_about_once_and_only_the_ended_ones_lose_their_locks()
    {
        foreach (byte owner in new byte[] { 1, 2, 3, 9 })
            TryLock(owner, row: owner, s_update);
        Task woken = EnqueueAsync(4, row: 1, s_update);
        _time.Advance(s_life);
        _table.Hear(Id(3));
        Assert.That(_table.ReviewHoldersAsync(Request(4, 3, s_update)).IsCompleted, "this holder has sent a heartbeat");
        Assert.That(_table.ReviewHoldersAsync(Request(4, 9, s_update)).IsCompleted, "this holder is open on the leader's node");
        Assert.That(
            _table.ListBlocked(Request(5, 1, s_update) with { ListedPrefix = [] })!.Select(static key => key.ToArray()),
            Is.EquivalentTo(new[] { Row(3), Row(9) }));

        Task[] reviews =
            [.. new byte[] { 1, 2 }.Select(row => _table.ReviewHoldersAsync(RowLocksOf(Id(5), RowLockStep.Try, Row(7), Row(row))))];
        await AssertWaitsAsync([woken, .. reviews]);
        _holders.Open.SetResult(new HashSet<OperationId> { Id(2) });
        await Task.WhenAll(reviews);

        Assert.That((woken.IsCompleted, _holders.ReviewCount), Is.EqualTo((true, 1)));
        Assert.That(new[] { LevelOf(4, 1), LevelOf(2, 2), LevelOf(3, 3), LevelOf(9, 9) }, Is.All.EqualTo(s_update));
        Assert.That(_table.ReviewHoldersAsync(Request(5, 2, s_update)).IsCompleted, "the answer counts as a heartbeat");
    }

    [Test]
    public async Task A_sweep_frees_what_long_dead_transactions_have_left_behind()
    {
        TryLock(1, row: 1, s_update);
        TryLock(9, row: 9, s_update);
        _table.End(Id(2), numberMin: 5);
        _ = EnqueueAsync(3, row: 9, s_update);
        _holders.Open.SetResult(new HashSet<OperationId>());
        _time.Advance(2 * s_life);
        _table.Sweep();
        Assert.That(TryLock(2, row: 2, s_update, number: 4), Is.False, "a late request is still refused");

        _time.Advance(100 * s_life);
        _table.Sweep();
        await TestData.UntilAsync(() => !_table.HasLocks(Id(1)), "the release");
        Assert.That((_table.HasLocks(Id(2)), _table.HasLocks(Id(3)), _table.Count), Is.EqualTo((false, false, 1)));
    }

    [Test]
    public void R85_A_rollback_returns_imposed_locks_to_their_earlier_levels_and_wakes_the_waiters()
    {
        RowLockLevel writing = new(RowLockMode.NoKeyUpdate, Writes: true);
        TryLock(1, row: 1, s_keyShare);
        _table.Impose(Id(1), Row(1), writing, sequence: 1);
        _table.Impose(Id(1), Row(1), s_update, sequence: 2);
        _table.Impose(Id(1), Row(1), s_update, sequence: 3);
        Task reader = EnqueueAsync(2, row: 1, s_keyShare), writer = EnqueueAsync(3, row: 1, writing);

        _table.ReleaseImposed(Id(1), static sequence => sequence >= 2);
        Assert.That((LevelOf(1, 1), reader.IsCompleted, writer.IsCompleted), Is.EqualTo((writing, true, false)));
        _table.ReleaseImposed(Id(1), static _ => true);
        Assert.That((LevelOf(1, 1), writer.IsCompleted), Is.EqualTo((s_keyShare, true)));

        _table.End(Id(2));
        _table.End(Id(3));
        TryLock(1, row: 1, s_update);
        _table.ReleaseImposed(Id(1), static _ => true);
        Assert.That(LevelOf(1, 1), Is.EqualTo(s_update), "a later rollback does not take the same locks back again");
    }

    [Test]
    public void A_staged_row_gives_up_its_lock_unless_somebody_waits_for_it()
    {
        for (byte row = 1; row <= 3; row++)
            TryLock(1, row, s_update);
        Task woken = EnqueueAsync(2, row: 1, s_update);

        _table.Yield(Id(1), Write("v", Row(0), Row(1), Row(2)).Writes, static _ => false, static _ => 7);
        Assert.That(new[] { LevelOf(1, 1), LevelOf(1, 2), LevelOf(1, 3) }, Is.EqualTo(new[] { s_update, default, s_update }));
        Assert.That((woken.IsCompleted, _table.Count), Is.EqualTo((false, 2)));
        _table.ReleaseImposed(Id(1), static sequence => sequence == 7);
        Assert.That((woken.IsCompleted, LevelOf(2, 1)), Is.EqualTo((true, s_update)));
    }

    [Test]
    public void R95_A_prewrite_ends_the_row_locks_only_if_it_takes_over_from_each_of_them()
    {
        WriteRequest prewrite = Prewrite("v", Row(1), Row(2)) with { Id = Id(1) };
        TryLock(1, row: 1, RowLockLevel.Writer);
        TryLock(1, row: 2, s_update);
        Assert.That(_table.TryEnd(prewrite), Is.False, "an existing row would be left without a holder");

        Task woken = EnqueueAsync(2, row: 2, s_update);
        TryLock(1, row: 3, RowLockLevel.Writer);
        Assert.That(_table.TryEnd(prewrite), Is.False, "a locked key is not written");
        Lower(1, row: 3, default);
        Assert.That((_table.TryEnd(prewrite), woken.IsCompleted, _table.HasLocks(Id(1))), Is.EqualTo((true, true, false)));
    }

    [Test]
    public void R94_A_reported_write_is_not_believed_if_its_lock_was_lowered_after_the_question()
    {
        RowLockLevel written = s_update with { Writes = true };
        TryLock(1, row: 1, written);
        TryLock(2, row: 2, s_update);
        ReportedRowLock[] reports = [new(Id(1), Row(1), written, default), new(Id(2), Row(2), written, default)];
        long askedAt = _table.LowerCount;
        Lower(1, row: 1, s_update);

        Assert.That(_table.TryNoteWriters(reports, askedAt), Is.False);
        Assert.That((LevelOf(1, 1), LevelOf(2, 2)), Is.EqualTo((s_update, written)));
        Assert.That(_table.FindSilentWriters(Request(3, 1, RowLockLevel.Writer))?.Holders, Is.EqualTo(new[] { Id(1) }));
        Assert.That(_table.FindSilentWriters(Request(3, 2, RowLockLevel.Writer)), Is.Null);
        Assert.That((_table.TryNoteWriters(reports, _table.LowerCount), LevelOf(1, 1)), Is.EqualTo((true, written)));
    }

    [Test]
    public void A_commit_is_blocked_by_any_other_holder_unless_it_has_locked_the_row_for_writing()
    {
        TryLock(1, row: 1, s_keyShare);
        TryLock(2, row: 1, s_keyShare);
        Assert.That(_table.FindHolder(Row(1), Id(1)), Is.EqualTo(Id(2)));
        Assert.That(_table.FindHolder(Row(1), Id(2)), Is.EqualTo(Id(1)));
        TryLock(2, row: 1, new(RowLockMode.NoKeyUpdate));
        Assert.That(_table.FindHolder(Row(1), Id(2)), Is.Null);
    }

    private static OperationId Id(int number) => new(1, (ulong)number);

    private static RowLockRequest Request(int owner, byte row, RowLockLevel level) =>
        new() { Step = RowLockStep.Try, Transaction = Id(owner), Items = [new(Row(row), level, RowLockKeep.Always)] };

    private bool TryLock(int owner, byte row, RowLockLevel level, int number = 0)
    {
        RowLockResult[] results = new RowLockResult[1];
        _table.TryLock(Request(owner, row, level) with { Number = number }, results);
        return !results[0].IsBlocked;
    }

    private Task EnqueueAsync(int owner, byte row, RowLockLevel level) =>
        _table.EnqueueAsync(Id(owner), 0, Request(owner, row, level).Items[0]);

    private void Lower(int owner, byte row, RowLockLevel held) =>
        _table.Lower(Request(owner, row, held), [new(Row(row), held, RowLockKeep.Always) { Held = held }]);

    private RowLockLevel LevelOf(int owner, byte row) => _table.LevelOf(Id(owner), Row(row));
}
