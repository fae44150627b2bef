using System.Diagnostics;
using ShardForge.Consensus;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.Snapshots;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Consensus.QuietGroup;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests how far one replica compacts its log, and what pins and snapshots keep of it.</summary>
internal sealed class LogRetentionTests
{
    private const string Folder = "/retained";

    [TestCase(LogPinKind.Firm, false, 3)]
    [TestCase(LogPinKind.Firm, true, 3)]
    [TestCase(LogPinKind.Local, false, 3)]
    [TestCase(LogPinKind.Local, true, 8)]
    [TestCase(LogPinKind.Sending, false, 3)]
    [TestCase(LogPinKind.Sending, true, 8)]
    public async Task Only_a_firm_pin_holds_a_log_that_is_too_long(LogPinKind kind, bool isTooLong, long compacted)
    {
        await using HandMadeLeader leader = await FollowAsync(Options() with { PinnedLogBytesMax = isTooLong ? 1 : 1_000 });
        RaftGroup group = await FillAsync(leader);
        group.Retention.Pins.Set("copy", new(3), kind);

        // An ended pin lasts for a grace period, but ending does not revive one that has expired.
        group.Retention.Pins.End("copy");
        group.Retention.Pins.Set("expired", new(1), kind, until: Stopwatch.GetTimestamp() - 1);
        group.Retention.Pins.End("expired");
        group.ReleaseLog(new(8));

        Assert.That(leader.Log.CompactedIndex.Value, Is.EqualTo(compacted));
    }

    [Test]
    public async Task R242_Each_member_has_a_pin_of_its_own_and_one_behind_the_log_holds_nothing()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftGroup group = await FillAsync(leader);
        await AskAsync(leader, RaftMessageKind.PinLog, 0, sender: 0, 2, 0);
        group.ReleaseLog(new(9));
        group.ReleaseLog(new(1));
        foreach ((int sender, long pin, long compacted) in new[] { (2, 6L, 2L), (0, 4, 4), (0, 3, 6), (2, long.MaxValue, 9) })
        {
            await AskAsync(leader, RaftMessageKind.PinLog, 0, sender, pin, 0);
            group.CheckHealth();
            Assert.That(leader.Log.CompactedIndex.Value, Is.EqualTo(compacted), $"after pin {pin} of replica {sender}");
        }
    }

    [Test]
    public async Task A_follower_believes_only_of_committed_entries_that_all_members_have_them()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftGroup group = await FillAsync(leader);
        leader.Log.GivenUpIndex = default;
        group.ReleaseLog(new(10));
        foreach ((long keptFrom, long commit, long compacted) in new[] { (0L, 10L, 0L), (9, 4, 4), (6, 10, 6), (0, 10, 6) })
        {
            await TellHeldByAllAsync(leader, keptFrom, commit);
            group.CheckHealth();
            Assert.That((group.Retention.KnownHeldByAll.Value, leader.Log.CompactedIndex.Value), Is.EqualTo((compacted, compacted)));
        }
    }

    [Test]
    public async Task R240_Entries_are_compacted_only_once_they_are_retained_and_count_for_the_node_until_the_replica_closes()
    {
        await using HandMadeLeader leader = await RetainAsync(Options());
        RaftGroup group = await FillAsync(leader);
        TaskCompletionSource released = Signal();
        Task busy = group.Node.RetainedLogFiles.RunAsync(_ => released.Task.Wait(Patience));
        group.ReleaseLog(new(10));
        await AssertPendingAsync(group.Jobs.WaitAsync());
        Assert.That(leader.Log.CompactedIndex.Value, Is.Zero);
        released.SetResult();
        await Task.WhenAll(busy, group.Jobs.WaitAsync()).WaitAsync(Patience);

        Assert.That((leader.Log.CompactedIndex.Value, group.Retention.First.Value), Is.EqualTo((10L, 0L)));
        Assert.That((await group.Retention.ReadAfterAsync(new(3)))!.Entries.Span[0].Payload.ToArray(), Is.EqualTo("4@2"u8.ToArray()));
        Assert.That(group.Node.RetainedLogBytes, Is.EqualTo(SnapshotFileThread.List(leader.Files, Folder).Sum(static file => file.Bytes)));
        await group.DisposeAsync();
        Assert.That(group.Node.RetainedLogBytes, Is.Zero);
    }

    [Test]
    public async Task R240_A_retained_log_that_cannot_be_written_is_given_up_with_a_warning_and_holds_nothing_back()
    {
        TestLog log = new();
        FaultyFileSystem files = new();
        await using HandMadeLeader leader = await RetainAsync(Options(log) with { FileSystem = files });
        RaftGroup group = await FillAsync(leader);
        group.ReleaseLog(new(5));
        await group.Jobs.WaitAsync().WaitAsync(Patience);
        files.FailWhen(static operation => operation.Kind == FileOperationKind.Write);

        group.ReleaseLog(new(10));
        await group.Jobs.WaitAsync().WaitAsync(Patience);

        Assert.That((leader.Log.CompactedIndex.Value, group.Retention.First.Value, group.Node.RetainedLogBytes), Is.EqualTo((10, 10, 0)));
        Assert.That((files.ListFiles(Folder).Count, log.With(" 3011: ").Count, group.IsStopped), Is.EqualTo((0, 1, false)));
        Assert.That(await group.Retention.ReadAfterAsync(new(3)), Is.Null);
    }

    [Test]
    public async Task R240_A_pin_keeps_a_retained_log_beyond_its_limit()
    {
        await using HandMadeLeader leader = await RetainAsync(Options() with { LogTailBytesMax = 1, AppendBytesMax = 1 });
        RaftGroup group = await FillAsync(leader);
        group.Retention.Pins.Set("copy", new(4), LogPinKind.Relayed);
        group.ReleaseLog(new(10));
        await group.Jobs.WaitAsync().WaitAsync(Patience);
        Assert.That((leader.Log.CompactedIndex.Value, group.Retention.First.Value), Is.EqualTo((10, 4)));

        group.Retention.Pins.Set("copy", new(long.MaxValue), LogPinKind.Relayed);
        group.CheckHealth();
        await group.Jobs.WaitAsync().WaitAsync(Patience);
        Assert.That((leader.Files.ListFiles(Folder).Count, group.Node.RetainedLogBytes), Is.EqualTo((0, 0)));
    }

    [Test]
    public async Task A_snapshot_holds_the_whole_log_while_it_is_written_and_has_the_members_of_its_index()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftGroup group = await FillAsync(leader);
        RaftConfiguration grown = new([.. leader.Harness.Configuration.Members, new(new ReplicaId(4), "n3")]);
        RaftAppendHead head = new() { Previous = new(10), PreviousTerm = new(2) };
        RaftHeader header = leader.Header(RaftMessageKind.Append, 3, 0);
        await leader.TryAskAsync(
            0, RaftMessage.Append(header, head, [new(new(3), RaftEntryKind.Configuration, grown.Encode())]), RaftMessageKind.Append);
        TaskCompletionSource released = Signal();
        leader.Machine.OnSnapshot = () => released.Task.WaitAsync(Patience);

        Task<RaftSnapshot> copy = group.SnapshotCreator.CopyAsync(CancellationToken.None).AsTask();
        group.ReleaseLog(new(10));
        Assert.That(leader.Log.CompactedIndex.Value, Is.Zero);
        released.SetResult();
        RaftSnapshot snapshot = await copy.WaitAsync(Patience);

        Assert.That((snapshot.Index.Value, snapshot.Term.Value, group.Status.Members.Count), Is.EqualTo((10, 2, 4)));
        Assert.That(snapshot.Configuration.ToArray(), Is.EqualTo(leader.Harness.Configuration.Encode()));
        await leader.AppendAsync(term: 3, previous: 11, previousTerm: 3, commit: 11, []);
        await leader.Harness.WaitForAppliedAsync(new(11), 1);
        leader.Log.GivenUpIndex = new(11);
        group.ReleaseLog(new(11));
        Assert.That(leader.Log.CompactedIndex.Value, Is.EqualTo(10));
    }

    [Test]
    public async Task Snapshots_that_fail_are_given_up_or_find_the_replica_stopped_free_their_places()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftGroup group = await FillAsync(leader);
        TaskCompletionSource released = Signal();
        int attempts = 0;
        leader.Machine.OnSnapshot = () =>
        {
            attempts++;
            return released.Task.WaitAsync(Patience);
        };
        using CancellationTokenSource givenUp = new();
        Task failing = group.SnapshotCreator.CopyAsync(CancellationToken.None).AsTask();
        Task cancelled = group.SnapshotCreator.CopyAsync(givenUp.Token).AsTask();
        await givenUp.CancelAsync();
        Assert.That(await ErrorOfAsync(cancelled), Is.InstanceOf<OperationCanceledException>());
        released.SetException(new IOException("The disk is full."));

        Assert.That(await ErrorOfAsync(failing), Is.InstanceOf<IOException>());
        await leader.Harness.WaitUntilAsync(() => group.Node.OutgoingSnapshots.Count == 0, "both places to be freed");
        Assert.That((attempts, group.IsStopped), Is.EqualTo((1, false)));

        group.Stop(new IOException("The disk failed."));
        await group.Applying.Ended.WaitAsync(Patience);
        Exception? refusal = await ErrorOfAsync(group.SnapshotCreator.CopyAsync(CancellationToken.None).AsTask());
        Assert.That(refusal, Is.InstanceOf<OperationCanceledException>());
        Assert.That(group.Node.OutgoingSnapshots.Count, Is.Zero);
    }

    [Test]
    public void The_tail_keeps_its_bytes_and_little_more([Values(0, 100, 1_000)] int entryBytes)
    {
        const int TailBytes = 16_000, Overhead = 64;
        LogTail tail = new(TailBytes);
        for (long index = 1; index <= 600; index++)
        {
            tail.Note(new(index), entryBytes);
            long kept = (index - tail.DroppableIndex.Value) * (entryBytes + Overhead);
            Assert.That(kept, Is.InRange(Math.Min(TailBytes, index * (entryBytes + Overhead)), TailBytes * 1.2), $"at {index}");
        }
    }

    private static Task<HandMadeLeader> RetainAsync(RaftNodeOptions options)
    {
        options.FileSystem.CreateDirectory(Folder);
        return FollowAsync(options, new RaftGroupOptions { IsNew = true, RetainedLogDirectory = Folder });
    }

    /// <summary>Has the follower apply ten entries, of which the node log wants to keep none.</summary>
    private static async Task<RaftGroup> FillAsync(HandMadeLeader leader)
    {
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 10, [.. Enumerable.Repeat(2L, 10)]);
        await leader.Harness.WaitForAppliedAsync(new(10), 1);
        leader.Log.GivenUpIndex = new(10);
        return (RaftGroup)leader.Group;
    }

    private static Task<RaftAnswer> TellHeldByAllAsync(HandMadeLeader leader, long keptFrom, long commit)
    {
        RaftAppendHead head = new() { Previous = new(10), PreviousTerm = new(2), Commit = new(commit), KeptFrom = new(keptFrom) };
        return leader.TryAskAsync(0, RaftMessage.Append(leader.Header(RaftMessageKind.Append, 2, 0), head, []), RaftMessageKind.Append);
    }
}
