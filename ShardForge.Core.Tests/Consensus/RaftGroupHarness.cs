using System.Diagnostics;
using System.Text;
using NUnit.Framework;
using ShardForge.Consensus;

namespace ShardForge.Tests.Consensus;

/// <summary>
/// The replicas of one group, with the controls that the conformance suite needs for an implementation of <see cref="IRaftGroup"/>.
/// </summary>
/// <remarks>
/// Replica i runs on node "n{i}" and has id i+1. The Wait methods let real or virtual time pass until a condition holds, and fail at a
/// deadline.
/// </remarks>
internal abstract class RaftGroupHarness : IAsyncDisposable
{
    /// <summary>The slack in the election timeouts of a group that must keep its leader on a busy machine.</summary>
    public static TimeSpan SteadySlack => TimeSpan.FromSeconds(1);

    /// <summary>The number of replicas.</summary>
    public abstract int Count { get; }

    /// <summary>Returns the group of a replica, or null while the replica is down.</summary>
    public abstract IRaftGroup? TryGroup(int replica);

    public abstract RecordingStateMachine Machine(int replica);

    /// <summary>Blocks messages between two replicas in both directions.</summary>
    public abstract void Cut(int left, int right);

    /// <summary>Restores all links.</summary>
    public abstract void Heal();

    /// <summary>Kills the replica's process. Data that was not durable is lost.</summary>
    public abstract ValueTask KillAsync(int replica);

    public abstract ValueTask RestartAsync(int replica);

    /// <summary>Lets time pass until the condition holds.</summary>
    public abstract ValueTask WaitUntilAsync(Func<bool> condition, string what);

    /// <summary>Lets enough time pass that a replica without a leader has certainly stood for election.</summary>
    public abstract ValueTask WaitElectionAsync();

    public abstract ValueTask DisposeAsync();

    public IRaftGroup Group(int replica) => TryGroup(replica) ?? throw new InvalidOperationException($"Replica {replica} is down.");

    public static ReplicaId IdOf(int replica) => new((ulong)replica + 1);

    public void Isolate(int replica)
    {
        for (int other = 0; other < Count; other++)
        {
            if (other != replica)
                Cut(replica, other);
        }
    }

    /// <summary>Waits for a leader that a majority agrees on and that has applied an entry of its term.</summary>
    public async ValueTask<int> WaitForLeaderAsync(int except = -1)
    {
        int leader = -1;
        await WaitUntilAsync(() => (leader = FindLeader(except)) >= 0, "a leader");
        return leader;
    }

    public async ValueTask<(LogIndex Index, Term Term)> ProposeAsync(string text)
    {
        (LogIndex, Term) place = default;
        await WaitUntilAsync(() => TryPropose(text, out place), $"a leader that takes '{text}'");
        return place;
    }

    /// <summary>Proposes a command and waits until a replica has applied it. Retries if another entry took its index.</summary>
    public async ValueTask<LogIndex> WriteAsync(string text)
    {
        while (true)
        {
            (LogIndex index, Term term) = await ProposeAsync(text);
            CommittedEntry? there = null;

            // A later leader's log may end before the index, which nothing fills then. Its first entry shows that the command is lost.
            await WaitUntilAsync(() => (there = FindEntry(index) ?? FindLaterTermBefore(index, term)) is not null,
                $"an entry at index {index}");
            if (there!.Value.Term == term)
                return index;
        }
    }

    public async ValueTask WaitForAppliedAsync(LogIndex index, params int[] replicas)
    {
        foreach (int replica in replicas.Length > 0 ? replicas : [.. Enumerable.Range(0, Count).Where(
            replica => TryGroup(replica) is not null)])
            await WaitUntilAsync(() => TryGroup(replica)?.AppliedIndex >= index, $"replica {replica} to apply {index}");
    }

    /// <summary>Asserts that all replicas applied the same entry at each index.</summary>
    public void AssertSameHistory()
    {
        Dictionary<long, (Term Term, string Text)> history = [];
        for (int replica = 0; replica < Count; replica++)
        {
            foreach (CommittedEntry entry in Machine(replica).Applied)
            {
                (Term Term, string) here = (entry.Term, $"{entry.Kind} {Encoding.UTF8.GetString(entry.Payload.Span)}");
                Assert.That(
                    history.TryAdd(entry.Index.Value, here) ? here : history[entry.Index.Value], Is.EqualTo(here),
                    $"replica {replica}, index {entry.Index}");
            }
        }
    }

    private int FindLeader(int except)
    {
        for (int replica = 0; replica < Count; replica++)
        {
            if (replica == except || TryGroup(replica) is not { Status: { IsLeader: true } status } group)
                continue;
            int agreeing = Enumerable.Range(0, Count).Count(
                other => TryGroup(other)?.Status is { } seen && seen.Term == status.Term && seen.Leader == IdOf(replica));
            if (agreeing * 2 > Count && group.AppliedIndex.Value > 0 && Machine(replica).EntryAt(group.AppliedIndex)?.Term == status.Term)
                return replica;
        }

        return -1;
    }

    private CommittedEntry? FindEntry(LogIndex index) =>
        Enumerable.Range(0, Count).Select(replica => Machine(replica).EntryAt(index)).FirstOrDefault(static entry => entry is not null);

    private CommittedEntry? FindLaterTermBefore(LogIndex index, Term term) => Enumerable.Range(0, Count)
        .Select(replica => TryGroup(replica) is { } group ? Machine(replica).EntryAt(group.AppliedIndex) : null)
        .FirstOrDefault(entry => entry?.Term > term && entry.Value.Index < index);

    private bool TryPropose(string text, out (LogIndex, Term) place)
    {
        byte[] entry = Encoding.UTF8.GetBytes(text);
        // A deposed leader may not know it yet and would lose the proposal, so prefer the highest term.
        foreach (IRaftGroup group in Enumerable.Range(0, Count).Select(TryGroup).OfType<IRaftGroup>().OrderByDescending(
            static group => group.Status.Term))
        {
            if (group.Status is { IsLeader: true } status && group.TryPropose(status.Term, entry, out LogIndex index))
            {
                place = (index, status.Term);
                return true;
            }
        }

        place = default;
        return false;
    }
}
