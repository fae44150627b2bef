using ShardForge.Consensus;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Tests records that are written in fragments or together, and the records that wait behind them.</summary>
internal sealed class LongRecordTests
{
    private static readonly NodeLogOptions s_options = new()
    {
        SegmentBytes = 64 * 1024,
        FragmentBytes = 1_024,
        LargeBytesPerBatch = 1_024,
    };

    [Test]
    public async Task R36_Entries_of_every_size_around_the_end_of_a_fragment_are_recovered()
    {
        await using LogFixture fixture = new(s_options with { LargeBytesPerBatch = 8_192 });
        IReplicaLog log = await fixture.CreateAsync(1);
        byte[][] payloads = [.. Enumerable.Range(1_004, 24).Concat(Enumerable.Range(2_028, 8)).Append(0)
            .Select(static bytes => LogFixture.Payload(bytes, bytes))];
        await log.AppendAsync(new(1), Commands(payloads), default);

        await fixture.CutPowerAndReopenAsync(1);

        for (int i = 0; i < payloads.Length; i++)
            LogFixture.AssertPayload(fixture.Replica(1), i + 1, payloads[i]);
    }

    [Test]
    public async Task R30_A_state_in_fragments_keeps_every_field_when_it_is_carried_after_each_restart([Values] bool keepsTail)
    {
        await using LogFixture fixture = new(s_options);
        byte[] descriptor = LogFixture.Payload(1, 1_500), snapshot = LogFixture.Payload(2, 1_300), latest = LogFixture.Payload(3, 1_100);
        IReplicaLog log = await fixture.Log.CreateReplicaAsync(new(1), descriptor, new byte[] { 1 }, new(10), new(2));
        await log.SetHardStateAsync(new(5), new(8));
        await log.AppendAsync(new(11), LogFixture.Entries((3, 1), (3, 2), (3, 3)), default);
        await log.ResetToSnapshotAsync(new(12), new(keepsTail ? 3 : 4), snapshot, generation: 7);
        Assert.That(log.TryAppend(new(5), RaftEntryKind.Configuration, latest, out LogIndex last));
        await log.WaitDurableAsync(last);

        for (int run = 0; run < 3; run++)
        {
            await fixture.CutPowerAndReopenAsync(run);
            log = fixture.Replica(1);
            Assert.That((log.Term.Value, log.VotedFor.Value, log.Generation), Is.EqualTo((5L, 8UL, 7L)));
            Assert.That((log.CompactedIndex.Value, log.CompactedTerm.Value), Is.EqualTo((12L, keepsTail ? 3L : 4L)));
            Assert.That(LogFixture.Describe(log), Is.EqualTo(keepsTail ? "3:3 5:93" : "5:93"));
            Assert.That(fixture.Log.GetDescriptor(new(1)).ToArray(), Is.EqualTo(descriptor));
            Assert.That(log.ConfigurationAt(new(last.Value - 1)).ToArray(), Is.EqualTo(snapshot));
            Assert.That(log.LastConfiguration.Configuration.ToArray(), Is.EqualTo(latest));
            await RenewAsync(fixture);
        }
    }

    [Test]
    public async Task R36_A_long_entry_that_is_replaced_while_it_is_written_never_comes_back([Values] bool isBySnapshot)
    {
        await using LogFixture fixture = new(s_options);
        IReplicaLog log = await fixture.CreateAsync(1);
        await log.SetHardStateAsync(new(2), default);
        using HeldFileOperation held = new(fixture.Files, FileOperationKind.Flush);
        Task replaced = log.AppendAsync(new(1), Commands(LogFixture.Payload(1, 20_000)), default).AsTask();
        await held.ReachedAsync();

        Task replacing = isBySnapshot
            ? log.ResetToSnapshotAsync(new(1), new(2), new byte[] { 1 }, generation: 2).AsTask()
            : log.AppendAsync(new(1), LogFixture.Entries((2, 5)), default).AsTask();
        await held.ReleaseAwaitedByAsync(replaced, replacing, log.AppendAsync(new(2), LogFixture.Entries((2, 6)), default).AsTask());

        await RenewAsync(fixture);
        await fixture.CutPowerAndReopenAsync(1);
        Assert.That(LogFixture.Describe(fixture.Replica(1)), Is.EqualTo(isBySnapshot ? "2:6" : "2:5 2:6"));
    }

    [Test]
    public async Task An_open_reports_every_whole_command_with_its_replica_even_if_it_was_compacted_or_truncated()
    {
        List<(ulong, int, byte)> found = [];
        await using LogFixture fixture = new(
            s_options with { CommandFound = (replica, command) => found.Add((replica.Value, command.Length, command[^1])) });
        IReplicaLog first = await fixture.CreateAsync(1), second = await fixture.CreateAsync(2);
        await first.SetHardStateAsync(new(2), default);
        await first.AppendAsync(new(1), Commands([1], [.. new byte[2_999], 2], [3]), default);
        await first.AppendAsync(new(3), LogFixture.Entries((2, 4)), default);
        first.Compact(new(2));
        first.TryAppend(new(2), RaftEntryKind.Configuration, new byte[] { 9 }, out LogIndex last);
        await first.WaitDurableAsync(last);
        await second.AppendAsync(new(1), Commands([5, 6]), default);

        await fixture.KillAndReopenAsync();

        Assert.That(found, Is.EqualTo(new (ulong, int, byte)[] { (1, 1, 1), (1, 3_000, 2), (1, 1, 3), (1, 1, 4), (2, 2, 6) }));
    }

    [Test]
    public async Task R57_Entries_of_many_logs_wait_together_behind_a_long_entry_of_any_of_them([Values(0, 2, 5)] int busy)
    {
        await using LogFixture fixture = new(s_options);
        ReplicaLog[] logs = await CreateSoleMembersAsync(fixture, 6);
        List<long> flushes = [];
        ReplicaLog other = logs[(busy + 1) % logs.Length];
        AtomicProposalEntry[] entries = [.. logs.Select(static (_, i) => new AtomicProposalEntry(null!, new(1), new[] { (byte)i }))];
        fixture.Files.BeforeOperation += operation =>
        {
            if (operation.Kind == FileOperationKind.Flush && other.DurableIndex.Value > 0)
                flushes.Add(logs[busy].DurableIndex.Value);
        };
        using HeldFileOperation held = new(fixture.Files, FileOperationKind.Flush);
        logs[busy].TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(1, 5_000), out _);
        await held.ReachedAsync();

        Assert.That(AtomicAppend.TryAppend(logs, entries));
        foreach (ReplicaLog log in logs)
            log.TryAppend(new(1), RaftEntryKind.Command, new byte[] { 77 }, out _);
        await held.ReleaseAwaitedByAsync([.. logs.Select(static log => log.WaitDurableAsync(log.LastIndex).AsTask())]);

        await fixture.CutPowerAndReopenAsync(1);
        Assert.That(flushes, Is.All.GreaterThanOrEqualTo(2));
        for (int i = 0; i < logs.Length; i++)
        {
            Assert.That(entries[i].Index.Value, Is.EqualTo(i == busy ? 2 : 1));
            Assert.That(LogFixture.Describe(fixture.Replica((ulong)i + 1)), Is.EqualTo($"{(i == busy ? "1:31 " : "")}1:{i} 1:77"));
        }
    }

    [Test]
    public async Task R57_The_largest_atomic_entries_are_written_across_segments_and_one_more_byte_is_refused()
    {
        await using LogFixture fixture = new(s_options);
        ReplicaLog[] logs = await CreateSoleMembersAsync(fixture, 2);
        int bytes = (fixture.Log.AtomicBytesMax / 2) - AtomicAppend.OverheadBytes;
        for (int index = 1; index <= 8; index++)
        {
            AtomicProposalEntry entry = new(null!, new(1), LogFixture.Payload(index, bytes));
            Assert.That(AtomicAppend.TryAppend(logs, [entry, entry with { Payload = new byte[bytes + 1] }]), Is.False);
            Assert.That(AtomicAppend.TryAppend(logs, [entry, entry]));
            await logs[1].WaitDurableAsync(new(index)).AsTask().WaitAsync(QuietGroup.Patience);
        }

        await fixture.CutPowerAndReopenAsync(1);
        foreach (IReplicaLog log in fixture.Log.Replicas)
        {
            Assert.That(log.LastIndex.Value, Is.EqualTo(8));
            LogFixture.AssertPayloads(log, bytes);
        }
    }

    internal static async Task RenewAsync(LogFixture fixture)
    {
        long first = fixture.Log.BeginRenewal();
        await TestData.UntilAsync(() => fixture.Log.IsRenewed(fixture.Files, first), "the old segments are deleted");
    }

    private static ReplicaLogEntry[] Commands(params byte[][] payloads) =>
        [.. payloads.Select(static payload => new ReplicaLogEntry(new(1), RaftEntryKind.Command, payload))];

    private static async Task<ReplicaLog[]> CreateSoleMembersAsync(LogFixture fixture, int count)
    {
        ReplicaLog[] logs = new ReplicaLog[count];
        for (int i = 0; i < count; i++)
        {
            logs[i] = (ReplicaLog)await fixture.CreateAsync((ulong)i + 1);
            logs[i].SingleMemberConfiguration = logs[i].CompactedConfiguration.ToArray();
        }

        return logs;
    }
}
