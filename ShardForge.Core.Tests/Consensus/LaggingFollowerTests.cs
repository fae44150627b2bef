using ShardForge.Consensus;
using ShardForge.Consensus.Messages;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests how a leader brings a follower up to date while it takes writes.</summary>
internal sealed class LaggingFollowerTests
{
    [Test]
    public async Task R161_A_follower_gets_all_that_it_lacks_at_once_however_many_rounds_began_meanwhile()
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3);
        int leader = await group.WaitForLeaderAsync(), slow = (leader + 1) % 3, appends = 0;
        await group.WaitForAppliedAsync(await group.WriteAsync("first"), slow);
        await group.KillAsync(slow);
        await group.WriteAsync("missed");

        TaskCompletionSource released = new(TaskCreationOptions.RunContinuationsAsynchronously), held = new();
        group.Hub.Before = (_, to, message) =>
        {
            if (to != DotNextHarness.NodeOf(slow) || !RaftMessage.TryReadHeader(message.Span, out RaftHeader header)
                || header.Kind != RaftMessageKind.Append)
                return default;
            if (released.Task.IsCompleted && group.Log(slow).LastIndex < group.Log(leader).LastIndex)
                Interlocked.Increment(ref appends);
            held.TrySetResult();
            return new(released.Task);
        };
        await group.RestartAsync(slow);
        await group.WaitUntilAsync(() => held.Task.IsCompleted, "an append for the follower");

        // Each of these writes starts a round, which waits for the one before it.
        LogIndex last = default;
        for (int write = 0; write < 50; write++)
            last = await group.WriteAsync($"write {write}");
        released.SetResult();
        await group.WaitForAppliedAsync(last, slow);
        Assert.That(appends, Is.LessThanOrEqualTo(5));
        group.AssertSameHistory();
    }

    [Test]
    public async Task A_slow_follower_in_a_newer_term_rejoins([Values] bool needsSnapshot)
    {
        RaftNodeOptions options = DotNextHarness.CreateOptions() with
        {
            ElectionTimeoutLower = TimeSpan.FromMilliseconds(500),
            ElectionTimeoutUpper = TimeSpan.FromMilliseconds(1000),
            LogTailBytesMax = 1,
        };
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3, preferredLeader: 0, options);
        int leader = await group.WaitForLeaderAsync(), slow = (leader + 1) % 3;
        await group.WaitForAppliedAsync(await group.WriteAsync("first"), slow);
        await group.KillAsync(slow);
        LogIndex last = default;
        for (int write = 0; write < 20; write++)
            last = await group.WriteAsync($"write {write}");
        if (needsSnapshot)
        {
            group.Group(leader).ReleaseLog(group.Machine(leader).MakeDurable());
            await group.WaitUntilAsync(() => group.Log(leader).CompactedIndex > group.Log(slow).LastIndex, "the compaction of the log");
        }

        // It has lost elections that nobody else heard of, and the other follower always answers before it.
        await group.Log(slow).SetHardStateAsync(new Term(group.Log(leader).Term.Value + 3), RaftGroupHarness.IdOf(slow), default);
        group.Hub.Before = (_, to, _) => to == DotNextHarness.NodeOf(slow) ? new(Task.Delay(50)) : default;
        await group.RestartAsync(slow);
        await group.WaitForAppliedAsync(last, slow);
        group.AssertSameHistory();
    }
}
