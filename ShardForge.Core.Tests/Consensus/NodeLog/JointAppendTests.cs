using ShardForge.Consensus;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Entries of several replicas that are appended together survive a crash all or not at all (R57).</summary>
[Parallelizable(ParallelScope.All)]
public sealed class JointAppendTests
{
    private const int ReplicaCount = 3, Appends = 40;

    private static readonly Term s_term = new(1);

    private static readonly NodeLogOptions s_small = new()
    {
        SegmentBytes = 64 * 1024,
        BatchBytesMax = 32 * 1024,
        FragmentBytes = 2 * 1024,
        LargeBytesPerBatch = 4 * 1024,
    };

    public enum Obstacle
    {
        OtherTerm,
        OtherMember,
        MemberIsBeingAdded,
        TooLarge,
        Removed,
        Closed,
    }

    [Test]
    public async Task R57_A_power_cut_at_any_operation_leaves_all_entries_or_none([Values(1, 2)] int seed)
    {
        int cutAt = 1;
        while (await CutPowerAsync(seed, cutAt))
            cutAt++;
        Assert.That(cutAt, Is.GreaterThan(Appends / 2), "they took many batches");
    }

    [Test]
    public async Task R57_If_one_log_refuses_no_log_gets_its_entry([Values] Obstacle obstacle)
    {
        await using LogFixture fixture = new(s_small);
        ReplicaLog[] logs = await CreateAsync(fixture);
        AtomicProposalEntry[] entries = [.. logs.Select(static _ => new AtomicProposalEntry(null!, s_term, new byte[100]))];
        Assert.That(AtomicAppend.TryAppend(logs, entries), Is.True);
        switch (obstacle)
        {
            case Obstacle.OtherTerm:
                await logs[^1].SetHardStateAsync(new Term(2), default);
                break;
            case Obstacle.OtherMember:
                logs[^1].SingleMemberConfiguration = null;
                break;
            case Obstacle.MemberIsBeingAdded:
                logs[^1].TryAppend(s_term, RaftEntryKind.Configuration, new byte[] { 2 }, out LogIndex index);
                await logs[^1].WaitDurableAsync(index);
                break;
            case Obstacle.TooLarge:
                entries[^1] = entries[^1] with { Payload = new byte[fixture.Log.AtomicBytesMax - 100] };
                break;
            case Obstacle.Removed:
                await fixture.Log.RemoveReplicaAsync(logs[^1].Replica);
                break;
            default:
                await fixture.Log.DisposeAsync();
                break;
        }

        LogIndex[] before = [.. logs.Select(static log => log.LastIndex)];
        Assert.That(AtomicAppend.TryAppend(logs, entries), Is.False);
        Assert.That(logs.Select(static log => log.LastIndex), Is.EqualTo(before));
    }

    [Test]
    public async Task R57_A_replica_counts_as_the_only_member_once_that_configuration_is_durable()
    {
        await using LogFixture fixture = new(s_small);
        ReplicaLog[] logs = await CreateAsync(fixture);
        AtomicProposalEntry[] entries = [.. logs.Select(static _ => new AtomicProposalEntry(null!, s_term, new byte[100]))];
        using ManualResetEventSlim mayWrite = new();
        fixture.Files.BeforeOperation = _ => mayWrite.Wait();
        logs[0].TryAppend(s_term, RaftEntryKind.Configuration, logs[0].SingleMemberConfiguration = [7], out LogIndex index);
        bool isAppended = AtomicAppend.TryAppend(logs, entries);
        mayWrite.Set();
        await logs[0].WaitDurableAsync(index);

        Assert.That((isAppended, AtomicAppend.TryAppend(logs, entries)), Is.EqualTo((false, true)));
        fixture.Files.BeforeOperation = null;
    }

    // Everything is queued while the log's thread is blocked, so that batches and segments can end between any two records. Returns false
    // if the run had too few operations for the power cut.
    private static async Task<bool> CutPowerAsync(int seed, int cutAt)
    {
        await using LogFixture fixture = new(s_small);
        ReplicaLog[] logs = await CreateAsync(fixture);
        using ManualResetEventSlim mayWrite = new();
        fixture.Files.BeforeOperation = _ => mayWrite.Wait();
        fixture.Files.FailAt(cutAt, FileFault.PowerOff);
        Random random = new(seed);
        List<Task> firstOfEach = [];
        for (int number = 1; number <= Appends; number++)
        {
            // A long entry of one replica is fragmented, and delays that replica's later entries.
            if (random.Next(4) == 0)
                logs[random.Next(ReplicaCount)].TryAppend(s_term, RaftEntryKind.Command, new byte[random.Next(12_000) + 1], out _);
            byte mark = (byte)number;
            AtomicProposalEntry[] entries =
                [.. logs.Select(_ => new AtomicProposalEntry(null!, s_term, Enumerable.Repeat(mark, random.Next(1, 5_000)).ToArray()))];
            Assert.That(AtomicAppend.TryAppend(logs, entries), Is.True);
            firstOfEach.Add(logs[0].WaitDurableAsync(entries[0].Index).AsTask());
        }

        mayWrite.Set();
        await Task.WhenAll(firstOfEach).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        int acknowledged = firstOfEach.Count(static durable => durable.IsCompletedSuccessfully);
        fixture.Files.BeforeOperation = null;
        fixture.Files.FailNothing();
        await fixture.CutPowerAndReopenAsync(cutAt);

        int[][] found = [.. Enumerable.Range(1, ReplicaCount).Select(id => MarksOf(fixture.Replica((ulong)id)))];
        Assert.That(found, Is.All.EqualTo(Enumerable.Range(1, Math.Max(acknowledged, found[0].Length))), $"seed {seed}, cut at {cutAt}");
        return acknowledged < Appends;
    }

    private static int[] MarksOf(IReplicaLog log)
    {
        if (log.LastIndex == default)
            return [];
        using ReplicaLogLease lease = log.Read(new LogIndex(1), log.LastIndex, long.MaxValue);
        return [.. lease.Entries.ToArray().Select(static entry => (int)entry.Payload.Span[0]).Where(static mark => mark > 0)];
    }

    private static async Task<ReplicaLog[]> CreateAsync(LogFixture fixture)
    {
        ReplicaLog[] logs = new ReplicaLog[ReplicaCount];
        for (int i = 0; i < logs.Length; i++)
        {
            logs[i] = (ReplicaLog)await fixture.CreateAsync((ulong)i + 1);
            logs[i].SingleMemberConfiguration = logs[i].LastConfiguration.Configuration.ToArray();
        }

        return logs;
    }
}
