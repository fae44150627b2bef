using ShardForge.Consensus;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.Snapshots;
using ShardForge.Network;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Consensus;

/// <summary>Sets up replicas whose timeouts are so long that only the test changes their roles.</summary>
internal static class QuietGroup
{
    public static readonly TimeSpan Patience = TimeSpan.FromSeconds(30);

    public static RaftNodeOptions Options(TestLog? log = null) => DotNextHarness.CreateOptions() with
    {
        ElectionTimeoutLower = TimeSpan.FromMinutes(2),
        ElectionTimeoutUpper = TimeSpan.FromMinutes(5),
        SnapshotProgressTimeout = TimeSpan.FromMinutes(5),
        Logger = (log ?? new TestLog()).CreateLogger("Raft"),
    };

    /// <summary>Creates a follower that runs a health check only when the test calls for one.</summary>
    public static Task<HandMadeLeader> FollowAsync(RaftNodeOptions? options = null, RaftGroupOptions? openedAs = null) =>
        HandMadeLeader.CreateAsync(openedAs, (options ?? Options()) with { HealthInterval = TimeSpan.FromHours(1) });

    /// <summary>Opens all members, and returns replica 0 once it leads and pipelines to the others.</summary>
    public static async Task<RaftGroup> ElectAsync(DotNextHarness harness, IRaftStateMachine? machine = null)
    {
        for (int replica = 0; replica < harness.Configuration.Members.Count; replica++)
            await harness.OpenAsync(replica, new RaftGroupOptions { IsNew = true });
        RaftGroup leader = await ReopenAsync(harness, 0, machine ?? harness.Machine(0), campaigns: true);
        await harness.WaitUntilAsync(
            () => leader.Leader.Current is { } led && leader.AppliedIndex >= led.Barrier && leader.Members.View.Remote.All(
                peer => led.Of(peer.Ordinal).IsReplicating && led.Of(peer.Ordinal).Matched >= led.Barrier),
            "a leader with level followers");
        return leader;
    }

    public static async Task<RaftGroup> ReopenAsync(DotNextHarness harness, int replica, IRaftStateMachine machine, bool campaigns = false)
    {
        await harness.Group(replica).DisposeAsync();
        return (RaftGroup)await harness.Node(replica).OpenGroupAsync(
            DotNextHarness.Shard, harness.Log(replica), machine, new RaftGroupOptions { IsNew = true, IsPreferredFirstLeader = campaigns });
    }

    public static TaskCompletionSource Signal() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Holds the messages to some replicas until the result is completed.</summary>
    public static TaskCompletionSource HoldMessagesTo(DotNextHarness harness, params int[] replicas)
    {
        TaskCompletionSource released = Signal();
        harness.Hub.Before = (_, to, _) => replicas.Any(replica => DotNextHarness.NodeOf(replica) == to) ? new(released.Task) : default;
        return released;
    }

    public static async Task AssertPendingAsync(Task task)
    {
        await Task.Delay(30);
        Assert.That(task.IsCompleted, Is.False);
    }

    /// <summary>Waits for a task, and returns the exception with which it has ended, or null.</summary>
    public static async Task<Exception?> ErrorOfAsync(Task task)
    {
        try
        {
            await task.WaitAsync(Patience);
            return null;
        }
        catch (Exception error) when (error is not TimeoutException)
        {
            return error;
        }
    }

    /// <summary>Sends the follower a request whose body is a list of numbers.</summary>
    public static Task<RaftAnswer> AskAsync(HandMadeLeader leader, RaftMessageKind kind, long term, int sender, params long[] numbers)
    {
        PeerBuffer message = RaftMessage.Create(leader.Header(kind, term, sender), 8 * numbers.Length);
        foreach (long number in numbers)
            RaftMessage.Write(message, number);
        return leader.TryAskAsync(sender, message, kind);
    }
}

/// <summary>Adds the optional parts of a state machine to a <see cref="RecordingStateMachine"/>.</summary>
internal sealed class HookedStateMachine(RecordingStateMachine inner) : IRaftStateMachine
{
    public Action<RaftStatus>? OnStatus { get; set; }

    public Func<bool, bool> MayTransfer { get; set; } = static _ => true;

    public ISnapshotConverter? SnapshotConverter { get; init; }

    public LogIndex RecoveredIndex => inner.RecoveredIndex;

    public ValueTask ApplyAsync(ReadOnlyMemory<CommittedEntry> entries, CancellationToken cancellationToken) =>
        inner.ApplyAsync(entries, cancellationToken);

    public void OnStatusChanged(RaftStatus status)
    {
        OnStatus?.Invoke(status);
        inner.OnStatusChanged(status);
    }

    public ValueTask<bool> PrepareLeadershipTransferAsync(bool canWait, CancellationToken cancellationToken) => new(MayTransfer(canWait));

    public ValueTask<LogIndex> WriteSnapshotAsync(string directory, CancellationToken cancellationToken) =>
        inner.WriteSnapshotAsync(directory, cancellationToken);

    public string GetGenerationDirectory(long generation) => inner.GetGenerationDirectory(generation);

    public ValueTask InstallSnapshotAsync(long generation, LogIndex index, CancellationToken cancellationToken) =>
        inner.InstallSnapshotAsync(generation, index, cancellationToken);
}
