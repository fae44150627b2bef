using NUnit.Framework;
using ShardForge.Consensus.Messages;

namespace ShardForge.Tests.Consensus;

/// <summary>
/// Tests a follower that applies more slowly than its leader writes. Unapplied entries cannot be dropped, so it accepts only a bounded
/// backlog.
/// </summary>
internal sealed class ApplyBacklogTests
{
    private const int EntryBytes = 32 * 1024, Megabyte = 1024 * 1024;

    [Test]
    public async Task R30_A_slow_follower_accepts_a_bounded_backlog_and_eventually_all_entries()
    {
        await using DotNextHarness group = await CreateAsync(unappliedBytesMax: Megabyte / 4);
        int leader = await group.WaitForLeaderAsync(), slow = (leader + 1) % 3, other = (leader + 2) % 3;
        using Brake brake = new(group.Machine(slow));
        Term term = group.Group(leader).Status.Term;
        LogIndex last = await WriteAsync(group, 8 * Megabyte, leader, other);
        // The bound covers the limit, the entries in flight before the follower learned of their commit, and those in flight now.
        Assert.That(group.Log(slow).EntryBytes, Is.LessThan(3 * Megabyte), group.Describe());

        // After a broken link the leader falls back to replication rounds, which carry entries too.
        group.Cut(leader, slow);
        await group.WaitUntilAsync(() => group.Group(leader).CommitIndex == last, "the rest to go on");
        group.Heal();
        last = await WriteAsync(group, 8 * Megabyte, leader, other);
        Assert.That(group.Log(slow).EntryBytes, Is.LessThan(5 * Megabyte), group.Describe());
        Assert.That(group.Group(leader).Status.Term, Is.EqualTo(term), "nobody was elected for that");

        brake.Dispose();
        await group.WaitForAppliedAsync(last, slow);
        group.AssertSameHistory();
    }

    [Test]
    public async Task Within_the_limit_a_slow_follower_accepts_every_entry()
    {
        await using DotNextHarness group = await CreateAsync(unappliedBytesMax: 16 * Megabyte);
        int leader = await group.WaitForLeaderAsync(), slow = (leader + 1) % 3;
        using Brake brake = new(group.Machine(slow));
        LogIndex last = await WriteAsync(group, 8 * Megabyte, leader);
        await group.WaitUntilAsync(() => group.Log(slow).LastIndex == last, "all of it in the log of the slow one");
        brake.Dispose();
        await group.WaitForAppliedAsync(last, slow);
    }

    [Test]
    public async Task A_group_that_needs_the_slow_follower_proceeds_at_its_pace()
    {
        await using DotNextHarness group = await CreateAsync(unappliedBytesMax: Megabyte / 4);
        int leader = await group.WaitForLeaderAsync(), slow = (leader + 1) % 3, away = (leader + 2) % 3;
        await group.KillAsync(away);
        group.Machine(slow).OnApply = static _ => new(Task.Delay(5));
        LogIndex last = await WriteAsync(group, 8 * Megabyte, leader, slow);
        Assert.That(group.Group(leader).CommitIndex, Is.GreaterThanOrEqualTo(last));
    }

    [Test]
    public async Task A_backlogged_follower_answers_an_append_without_accepting_its_entries()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync(nodeOptions: DotNextHarness.CreateOptions() with
        {
            ElectionTimeoutLower = TimeSpan.FromMinutes(2),
            ElectionTimeoutUpper = TimeSpan.FromMinutes(5),
            UnappliedBytesMax = 8,
        });
        using Brake brake = new(leader.Machine);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 4, [2, 2, 2, 2]);
        (_, RaftAppendResult result, LogIndex last) = await leader.AppendAsync(term: 2, previous: 3, previousTerm: 2, commit: 4, [2, 2]);
        Assert.That((result, last), Is.EqualTo((RaftAppendResult.ReplicatedWithLeaderTerm, new LogIndex(3))), "only what was compared");
        Assert.That(leader.Log.LastIndex, Is.EqualTo(new LogIndex(4)));
        brake.Dispose();
        await leader.Harness.WaitForAppliedAsync(new LogIndex(4), 1);
        (_, _, last) = await leader.AppendAsync(term: 2, previous: 4, previousTerm: 2, commit: 4, [2]);
        Assert.That(last, Is.EqualTo(new LogIndex(5)));
    }

    private static Task<DotNextHarness> CreateAsync(long unappliedBytesMax) => DotNextHarness.CreateSteadyAsync(
        3, DotNextHarness.CreateOptions() with { UnappliedBytesMax = unappliedBytesMax, ApplyBytesMax = Megabyte / 8 });

    private static async Task<LogIndex> WriteAsync(DotNextHarness group, int bytes, params int[] appliedBy)
    {
        LogIndex last = default;
        for (int written = 0; written < bytes; written += EntryBytes)
            (last, _) = await group.ProposeAsync(new string('x', EntryBytes));
        await group.WaitForAppliedAsync(last, appliedBy);
        return last;
    }

    /// <summary>Blocks a state machine from applying entries until it is disposed.</summary>
    private sealed class Brake : IDisposable
    {
        private readonly TaskCompletionSource _released = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Brake(RecordingStateMachine machine) => machine.OnApply = _ => new(_released.Task);

        public void Dispose() => _released.TrySetResult();
    }
}
