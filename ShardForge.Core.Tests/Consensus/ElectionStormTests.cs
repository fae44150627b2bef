using NUnit.Framework;
using ShardForge.Consensus;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;

namespace ShardForge.Tests.Consensus;

/// <summary>A node with many groups must not run all their elections at once, or none of them finishes in time.</summary>
[Parallelizable(ParallelScope.All)]
internal sealed class ElectionStormTests
{
    [Test]
    public async Task A_node_runs_a_few_elections_at_a_time_and_each_group_needs_one()
    {
        const int GroupCount = 5 * ElectionQueue.RunningMax;
        // No request times out, so every election is won.
        TimeSpan patience = TimeSpan.FromMinutes(5);
        RaftNodeOptions options = DotNextHarness.CreateOptions() with
        {
            ElectionTimeoutLower = patience,
            ElectionTimeoutUpper = 2 * patience,
            HeartbeatFraction = TimeSpan.FromMilliseconds(50) / patience,
        };
        RaftLinkHub hub = new();
        await using RaftNode candidate = new(hub.CreateLink("n0"), options), voter = new(hub.CreateLink("n1"), options);
        TaskCompletionSource answer = new(TaskCreationOptions.RunContinuationsAsynchronously);
        HashSet<ShardId> started = [];
        int runningMost = 0;
        hub.Before = async (_, _, message) =>
        {
            if (!RaftMessage.TryReadHeader(message.Span, out RaftHeader header) || header.Kind != RaftMessageKind.PreVote)
                return;
            lock (started)
            {
                started.Add(header.Shard);
                int running = candidate.Groups.Count(group => started.Contains(group.Shard) && group.CommitIndex.Value == 0);
                Volatile.Write(ref runningMost, Math.Max(runningMost, running));
            }

            await answer.Task;
        };

        for (int shard = 1; shard <= GroupCount; shard++)
        {
            ulong first = (ulong)(2 * shard);
            RaftConfiguration members = new([new(new ReplicaId(first), "n0"), new(new ReplicaId(first + 1), "n1")]);
            foreach (RaftMember member in members.Members.Reverse())
            {
                await (member.NodeId == "n0" ? candidate : voter).OpenGroupAsync(
                    new ShardId(shard), new MemoryReplicaLog(member.Replica, members),
                    new RecordingStateMachine(options.FileSystem, $"/shards/{member.Replica}"),
                    new RaftGroupOptions { IsNew = true, IsPreferredFirstLeader = member.NodeId == "n0" });
            }
        }

        using CancellationTokenSource deadline = new(TimeSpan.FromMinutes(1));
        while (Volatile.Read(ref runningMost) < ElectionQueue.RunningMax)
            await Task.Delay(20, deadline.Token);
        answer.SetResult();
        while (candidate.Groups.Any(static group => group.CommitIndex.Value == 0))
            await Task.Delay(5, deadline.Token);

        Assert.That(runningMost, Is.EqualTo(ElectionQueue.RunningMax));
        Assert.That(candidate.Groups.Select(static group => group.Status.Term.Value), Is.All.EqualTo(2), "a new log is in term 1");
    }

    [Test]
    public void An_overloaded_node_runs_fewer_elections_and_skips_those_that_were_given_up()
    {
        ElectionQueue queue = new(isBusy: static () => true);
        using ElectionQueue.Ticket first = queue.Enter(), second = queue.Enter(), third = queue.Enter(), fourth = queue.Enter();
        Assert.That((second.Admitted.IsCompleted, third.Admitted.IsCompleted), Is.EqualTo((true, false)));
        third.Dispose();
        Assert.That(fourth.Admitted.IsCompleted, Is.False);
        first.Dispose();
        Assert.That(fourth.Admitted.IsCompleted);
    }
}
