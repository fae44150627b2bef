using System.Buffers.Binary;
using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.Messages;
using ShardForge.Network;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests snapshots for followers whose entries are gone from the leader's log, and when the log is compacted.</summary>
[Parallelizable(ParallelScope.Children)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class RaftSnapshotTests
{
    [Test]
    public async Task A_killed_replica_whose_log_reaches_that_of_a_new_leader_gets_no_snapshot()
    {
        await using DotNextHarness group = await CreateAsync(logTailBytesMax: 1024 * 1024, snapshotChunkBytes: 100);
        int first = await group.WaitForLeaderAsync(), away = (first + 1) % 3, other = (first + 2) % 3;
        await group.WaitForAppliedAsync(await WriteManyAsync(group, 50));
        await group.WaitForAppliedAsync(await WriteManyAsync(group, 5));
        await CompactAsync(group, first, other, past: default(LogIndex));
        await group.KillAsync(away);
        await WriteManyAsync(group, 5);
        group.Hasten();

        // The new leader knows nothing of the replica, whose state machine has flushed nothing.
        await group.KillAsync(first);
        await group.RestartAsync(first);
        LogIndex last = await group.WriteAsync("more");
        await group.RestartAsync(away);
        await group.WaitForAppliedAsync(last, away);
        Assert.That(group.Machine(away).SnapshotsInstalled, Is.Zero, group.Describe());
    }

    [Test]
    public async Task A_follower_behind_the_start_of_the_log_gets_a_snapshot_and_continues()
    {
        await using DotNextHarness group = await CreateAsync(logTailBytesMax: 256, snapshotChunkBytes: 100);
        int leader = await group.WaitForLeaderAsync();
        int away = (leader + 1) % 3;
        LogIndex last = await LeaveBehindAsync(group, leader, away);
        Assert.That(group.Log(leader).CompactedIndex.Value, Is.GreaterThan(20));
        await group.RestartAsync(away);
        await group.WaitForAppliedAsync(last, away);
        Assert.That(group.Machine(away).SnapshotsInstalled, Is.EqualTo(1), group.Describe());
        Assert.That(
            group.Machine(away).Commands.Select(static command => command.Text),
            Is.EqualTo(Enumerable.Range(0, 50).Select(static i => $"entry {i}")));
        Assert.That(group.Log(away).Generation, Is.EqualTo(2));
        Assert.That(
            group.Log(away).CompactedTerm, Is.EqualTo(group.Group(leader).Status.Term).Or.LessThan(group.Group(leader).Status.Term));

        LogIndex more = await group.WriteAsync("more");
        await group.WaitForAppliedAsync(more);
        await group.WaitUntilAsync(
            () => group.Options.FileSystem.ListDirectories(group.Options.TemporaryDirectory).Count == 0, "the copy to be removed");
        // The installed generation also survives a crash.
        await group.KillAsync(away);
        await group.RestartAsync(away);
        await group.WaitForAppliedAsync(more, away);
        Assert.That(group.Machine(away).Commands, Has.Count.EqualTo(51));
        Assert.That(group.Machine(away).SnapshotsInstalled, Is.EqualTo(1));
        group.AssertSameHistory();
    }

    [Test]
    public async Task A_snapshot_copy_abandoned_while_it_is_written_is_removed()
    {
        await using DotNextHarness group = await CreateAsync(logTailBytesMax: 256, snapshotChunkBytes: 100);
        int leader = await group.WaitForLeaderAsync();
        int away = (leader + 1) % 3;
        LogIndex last = await LeaveBehindAsync(group, leader, away);
        TaskCompletionSource begun = new(TaskCreationOptions.RunContinuationsAsynchronously), goOn = new(TaskCreationOptions.RunContinuationsAsynchronously);
        group.Machine(leader).OnSnapshot = () =>
        {
            begun.TrySetResult();
            return goOn.Task;
        };
        await group.RestartAsync(away);
        await begun.Task;
        while (!await group.Group(leader).TransferLeadershipAsync(null, CancellationToken.None))
        {
            // The other replica has not caught up yet.
        }

        goOn.SetResult();
        await group.WaitUntilAsync(() => group.Machine(leader).SnapshotsWritten > 0, "the copy to be written for nobody");
        await group.WaitForAppliedAsync(last, away);
        await group.WaitUntilAsync(
            () => group.Options.FileSystem.ListDirectories(group.Options.TemporaryDirectory).Count == 0, "the copy to be removed");
    }

    [Test]
    public async Task A_leadership_transfer_to_a_replica_that_waits_for_a_snapshot_holds_no_write_back()
    {
        await using DotNextHarness group = await CreateAsync(logTailBytesMax: 256, snapshotChunkBytes: 100);
        int leader = await group.WaitForLeaderAsync(), away = (leader + 1) % 3;
        LogIndex last = await LeaveBehindAsync(group, leader, away);
        TaskCompletionSource begun = new(TaskCreationOptions.RunContinuationsAsynchronously);
        TaskCompletionSource goOn = new(TaskCreationOptions.RunContinuationsAsynchronously);
        group.Machine(leader).OnSnapshot = () =>
        {
            begun.TrySetResult();
            return goOn.Task;
        };
        await group.RestartAsync(away);
        await begun.Task;

        // A transfer that begins refuses all proposals until it ends.
        Task<bool> transfer = group.Group(leader).TransferLeadershipAsync(RaftGroupHarness.IdOf(away), CancellationToken.None).AsTask();
        bool hasBegun = !transfer.IsCompleted;
        goOn.SetResult();
        Assert.That((hasBegun, await transfer), Is.EqualTo((false, false)));
        await group.WaitForAppliedAsync(last, away);
    }

    [Category("Slow")]
    [Test]
    public async Task Writes_continue_during_a_snapshot_transfer()
    {
        await using DotNextHarness group = await CreateAsync(logTailBytesMax: 256, snapshotChunkBytes: 64);
        int leader = await group.WaitForLeaderAsync();
        int away = (leader + 1) % 3;
        await LeaveBehindAsync(group, leader, away);
        TaskCompletionSource go = new();
        int chunks = 0;
        group.Hub.Before = (_, _, message) =>
            RaftMessage.TryReadHeader(message.Span, out RaftHeader header) && header.Kind == RaftMessageKind.SnapshotChunk
                && Interlocked.Increment(ref chunks) == 2
                ? new(go.Task)
                : default;
        await group.RestartAsync(away);
        await group.WaitUntilAsync(() => Volatile.Read(ref chunks) >= 2, "the snapshot to be on its way");
        group.Node(away).Slack = TimeSpan.Zero;
        Term term = group.Group(leader).Status.Term;
        LogIndex last = await WriteManyAsync(group, 50);
        // The entries that the follower needs next are retained, although the state machine has released them.
        foreach (int replica in (int[])[leader, (leader + 2) % 3])
        {
            await group.WaitForAppliedAsync(last, replica);
            group.Group(replica).ReleaseLog(group.Machine(replica).MakeDurable());
        }

        await group.WaitElectionAsync();
        Assert.That(group.Group(leader).Status.Term, Is.EqualTo(term), "nobody was elected meanwhile");
        go.SetResult();
        await group.WaitForAppliedAsync(last, away);
        Assert.That(group.Machine(leader).SnapshotsWritten, Is.EqualTo(1));
        Assert.That(group.Machine(away).Commands, Has.Count.EqualTo(100));
    }

    [Test]
    public async Task A_throttled_snapshot_keeps_its_receiver_aware_of_the_leader([Values] bool isSenderBusy)
    {
        await using DotNextHarness group = await CreateAsync(logTailBytesMax: 256, snapshotChunkBytes: 256, snapshotBytesPerSecond: 1024);
        int leader = await group.WaitForLeaderAsync();
        int away = (leader + 1) % 3;
        LogIndex last = await LeaveBehindAsync(group, leader, away);
        group.Hasten();
        int signs = 0;
        group.Hub.Before = (from, _, message) =>
        {
            if (isSenderBusy && from == DotNextHarness.NodeOf(leader))
                group.Node(leader).NoteLateness(TimeSpan.FromSeconds(1));
            if (IsEmptyChunk(message))
                Interlocked.Increment(ref signs);
            return default;
        };
        await group.RestartAsync(away);
        await group.WaitForAppliedAsync(last, away);
        Assert.That(group.Machine(away).SnapshotsInstalled, Is.EqualTo(1), group.Describe());

        // The first chunk waits for 150 ms, in steps of a quarter of the receiver's election timeout.
        Assert.That(signs, Is.GreaterThanOrEqualTo(5));
        Assert.That(group.Machine(away).Commands, Has.Count.EqualTo(50));

        // An empty chunk ends with its file name, which directly follows the name's length.
        static bool IsEmptyChunk(ReadOnlyMemory<byte> message) =>
            RaftMessage.TryReadHeader(message.Span, out RaftHeader header) && header.Kind == RaftMessageKind.SnapshotChunk
            && message.Span[RaftMessage.HeaderBytes..] is var body
                && body.Length == 23 + BinaryPrimitives.ReadUInt16LittleEndian(body[21..]);
    }

    [Test]
    public async Task A_snapshot_transfer_resumes_after_a_broken_link()
    {
        await using DotNextHarness group = await CreateAsync(logTailBytesMax: 256, snapshotChunkBytes: 64);
        int leader = await group.WaitForLeaderAsync();
        int away = (leader + 1) % 3;
        LogIndex last = await LeaveBehindAsync(group, leader, away);
        int sent = 0, answered = 0;
        group.Hub.Before = (_, _, message) => IsChunk(message) && Interlocked.Increment(ref sent) == 3
            ? throw new PeerUnavailableException(PeerFailure.LinkLost, mayHaveLeft: false, "lost on its way")
            : default;
        group.Hub.After = (_, _, message, answer) =>
        {
            if (!IsChunk(message) || Interlocked.Increment(ref answered) != 5)
                return new(answer);
            answer.Dispose();
            throw new PeerUnavailableException(PeerFailure.LinkLost, mayHaveLeft: true, "the answer is lost");
        };
        await group.RestartAsync(away);
        await group.WaitForAppliedAsync(last, away);
        Assert.That(
            sent, Is.EqualTo(answered + 1).And.GreaterThan(6), "one was lost, and none was sent twice but the one whose answer was");
        Assert.That(group.Machine(leader).SnapshotsWritten, Is.EqualTo(1), group.Describe());
        Assert.That(group.Machine(away).SnapshotsInstalled, Is.EqualTo(1));
        Assert.That(group.Machine(away).Commands, Has.Count.EqualTo(50));

        static bool IsChunk(ReadOnlyMemory<byte> message) =>
            RaftMessage.TryReadHeader(message.Span, out RaftHeader header) && header.Kind == RaftMessageKind.SnapshotChunk;
    }

    [Test]
    public async Task A_snapshot_whose_response_was_lost_is_not_resent_forever()
    {
        await using DotNextHarness group = await CreateAsync(logTailBytesMax: 256, snapshotChunkBytes: 4096);
        int leader = await group.WaitForLeaderAsync();
        int away = (leader + 1) % 3;
        LogIndex last = await LeaveBehindAsync(group, leader, away);
        int installs = 0;
        group.Hub.After = (_, _, message, answer) =>
        {
            if (RaftMessage.TryReadHeader(message.Span, out RaftHeader header) && header.Kind == RaftMessageKind.SnapshotInstall
                && Interlocked.Increment(ref installs) == 1)
            {
                answer.Dispose();
                throw new IOException("the answer is lost");
            }

            return new(answer);
        };
        Term before = group.Group(leader).Status.Term;
        await group.RestartAsync(away);
        await group.WaitForAppliedAsync(last, away);
        LogIndex more = await group.WriteAsync("more");
        await group.WaitForAppliedAsync(more, away);

        // Expect one snapshot, plus one for each election: on a slow machine a new leader may send a newer one.
        long elections = group.Group(away).Status.Term.Value - before.Value;
        Assert.That(group.Machine(away).SnapshotsInstalled, Is.InRange(1, 1 + elections), group.Describe());
        int sent = Volatile.Read(ref installs);
        for (int i = 0; i < 3; i++)
            await group.WaitForAppliedAsync(await group.WriteAsync($"after {i}"), away);
        if (group.Group(away).Status.Term.Value == before.Value + elections)
            Assert.That(Volatile.Read(ref installs), Is.EqualTo(sent), "entries follow, not the same copy again");
    }

    [Test]
    public async Task A_slightly_lagging_follower_is_served_from_the_log()
    {
        await using DotNextHarness group = await CreateAsync(logTailBytesMax: 1024 * 1024, snapshotChunkBytes: 4096);
        int leader = await group.WaitForLeaderAsync();
        int away = (leader + 1) % 3;
        await group.KillAsync(away);
        LogIndex last = await WriteManyAsync(group, 50);
        await CompactAsync(group, leader, (leader + 2) % 3);
        await group.RestartAsync(away);
        await group.WaitForAppliedAsync(last, away);
        Assert.That(group.Machine(leader).SnapshotsWritten, Is.Zero);
        Assert.That(group.Machine(away).Commands, Has.Count.EqualTo(50));
        // Now that all replicas have the entries, they are dropped.
        foreach (int replica in (int[])[leader, (leader + 2) % 3])
            await group.WaitUntilAsync(() => group.Log(replica).CompactedIndex.Value > 40, $"replica {replica} to drop what all have");
    }

    [Test]
    public async Task R30_entries_for_an_absent_follower_are_dropped_when_the_node_log_releases_them()
    {
        await using DotNextHarness group = await CreateAsync(logTailBytesMax: 1024 * 1024, snapshotChunkBytes: 4096);
        int leader = await group.WaitForLeaderAsync();
        int away = (leader + 1) % 3;
        await group.WaitForAppliedAsync(await WriteManyAsync(group, 1));
        await group.KillAsync(away);
        LogIndex last = await WriteManyAsync(group, 50);
        await CompactAsync(group, leader, (leader + 2) % 3);
        Assert.That(group.Log(leader).CompactedIndex.Value, Is.LessThan(10), "they are kept for it");
        group.Log(leader).GivenUpIndex = new(40);
        await CompactAsync(group, leader, (leader + 2) % 3);
        Assert.That(group.Log(leader).CompactedIndex, Is.EqualTo(new LogIndex(40)));
        await group.RestartAsync(away);
        await group.WaitForAppliedAsync(last, away);
        Assert.That(group.Machine(away).Commands, Has.Count.EqualTo(51));
    }

    [Category("Slow")]
    [Test]
    public async Task R30_a_snapshot_in_transfer_retains_a_bounded_part_of_the_log()
    {
        await using DotNextHarness group = await CreateAsync(logTailBytesMax: 256, snapshotChunkBytes: 64, pinnedLogBytesMax: 4_000);
        int leader = await group.WaitForLeaderAsync();
        int away = (leader + 1) % 3;
        await LeaveBehindAsync(group, leader, away);
        TaskCompletionSource go = new();
        int chunks = 0;
        group.Hub.Before = (_, _, message) =>
            RaftMessage.TryReadHeader(message.Span, out RaftHeader header) && header.Kind == RaftMessageKind.SnapshotChunk
                && Interlocked.Increment(ref chunks) == 2 ? new(go.Task) : default;
        await group.RestartAsync(away);
        await group.WaitUntilAsync(() => Volatile.Read(ref chunks) >= 2, "the snapshot to be on its way");
        LogIndex last = default;
        for (int round = 0; round < 10; round++)
        {
            last = await WriteManyAsync(group, 50);
            await CompactAsync(group, leader, (leader + 2) % 3);
            Assert.That(group.Log(leader).EntryBytes, Is.LessThan(6_000));
        }

        go.SetResult();
        await group.WaitForAppliedAsync(last, away);
        Assert.That(group.Machine(away).Commands, Has.Count.EqualTo(550), "by another one");
    }

    [Test]
    public async Task A_snapshot_copy_that_cannot_be_written_is_retried()
    {
        await using DotNextHarness group = await CreateAsync(logTailBytesMax: 256, snapshotChunkBytes: 4096);
        int leader = await group.WaitForLeaderAsync();
        int away = (leader + 1) % 3;
        LogIndex last = await LeaveBehindAsync(group, leader, away);
        InMemoryFileSystem disk = (InMemoryFileSystem)group.Options.FileSystem;
        long capacity = disk.CapacityBytes;
        disk.CapacityBytes = 0;
        await group.RestartAsync(away);
        await group.WaitUntilAsync(() => group.Machine(leader).SnapshotsWritten > 0, "a try");
        Assert.That(group.Group(leader).Status.Fault, Is.Null);
        disk.CapacityBytes = capacity;
        await group.WaitForAppliedAsync(last, away);
    }

    [Test]
    public async Task R34_A_follower_with_a_full_disk_causes_one_snapshot_copy_and_not_one_per_round()
    {
        long room = 10;
        await using DotNextHarness group = await CreateAsync(
            logTailBytesMax: 256, snapshotChunkBytes: 4096, hasRoomFor: bytes => bytes <= Volatile.Read(ref room));
        int leader = await group.WaitForLeaderAsync();
        int away = (leader + 1) % 3;
        LogIndex last = await LeaveBehindAsync(group, leader, away);
        int questions = 0;
        group.Hub.Before = (_, _, message) =>
        {
            if (RaftMessage.TryReadHeader(message.Span, out RaftHeader header) && header.Kind == RaftMessageKind.SnapshotBegin)
                Interlocked.Increment(ref questions);
            return default;
        };
        await group.RestartAsync(away);
        await group.WaitUntilAsync(() => Volatile.Read(ref questions) > 6, "the leader to ask again and again");
        Assert.That(group.Machine(leader).SnapshotsWritten, Is.EqualTo(1), group.Describe());
        Assert.That(group.Machine(away).SnapshotsInstalled, Is.Zero);
        Volatile.Write(ref room, long.MaxValue);
        await group.WaitForAppliedAsync(last, away);
    }

    private static async Task<DotNextHarness> CreateAsync(long logTailBytesMax, int snapshotChunkBytes, long? snapshotBytesPerSecond = null,
        Func<long, bool>? hasRoomFor = null,
        long pinnedLogBytesMax = long.MaxValue) =>
        await DotNextHarness.CreateSteadyAsync(3, DotNextHarness.CreateOptions() with
        {
            LogTailBytesMax = logTailBytesMax,
            PinnedLogBytesMax = pinnedLogBytesMax,
            SnapshotChunkBytes = snapshotChunkBytes,
            SnapshotBytesPerSecond = snapshotBytesPerSecond,
            HasRoomFor = hasRoomFor ?? (static _ => true),
        });

    private static async Task<LogIndex> WriteManyAsync(DotNextHarness group, int count)
    {
        int before = group.Machine(await group.WaitForLeaderAsync()).Commands.Count;
        LogIndex last = default;
        for (int i = before; i < before + count; i++)
            last = await group.WriteAsync($"entry {i}");
        return last;
    }

    /// <summary>Kills a follower, writes 50 entries, and compacts the others' logs, so that it needs a snapshot.</summary>
    private static async Task<LogIndex> LeaveBehindAsync(DotNextHarness group, int leader, int away)
    {
        await group.KillAsync(away);
        LogIndex last = group.Log(away).LastIndex;

        // An append that the leader has read before the first compaction may still be sent, so the second one passes all of it.
        foreach (int count in (int[])[25, 25])
        {
            LogIndex before = last;
            last = await WriteManyAsync(group, count);
            await CompactAsync(group, leader, 3 - leader - away, past: before);
        }

        return last;
    }

    private static async Task CompactAsync(DotNextHarness group, int leader, int follower, LogIndex? past = null)
    {
        foreach (int replica in (int[])[leader, follower])
        {
            await group.WaitForAppliedAsync(group.Group(leader).CommitIndex, replica);
            group.Group(replica).ReleaseLog(group.Machine(replica).MakeDurable());
            await group.WaitUntilAsync(
                () => past is null || group.Log(replica).CompactedIndex > past, $"replica {replica} to compact past {past}");
        }
    }
}
