using System.Buffers.Binary;
using System.Text;
using ShardForge.Consensus;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.Snapshots;
using ShardForge.Network;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Consensus.QuietGroup;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests a follower's side of a snapshot transfer, with hand-built messages.</summary>
internal sealed class SnapshotReceiverTests
{
    private static readonly string[] s_contents = ["10", "4 d", ""];

    [Test]
    public async Task An_install_that_does_not_describe_what_has_arrived_installs_nothing()
    {
        await using HandMadeLeader leader = await FollowAsync();
        await SendStateAsync(leader);
        foreach ((long transfer, long index, long term) in new[] { (2L, 10L, 2L), (1, 11, 2), (1, 10, 1) })
        {
            RaftAnswer answer = await leader.InstallSnapshotAsync(2, transfer, index, term, s_contents);
            Assert.That(ResultOf(answer), Is.EqualTo(SnapshotResult.Rejected));
        }

        foreach (string[] contents in new string[][] { ["10", "4 d"], ["10", "4 e", ""], ["10", "4 d", "x"] })
            Assert.That((await leader.InstallSnapshotAsync(2, 1, 10, 2, contents)).Code, Is.EqualTo(RaftAnswerCode.NotUnderstood));
        Assert.That(ResultOf(await leader.SendChunkAsync(0, 1, "other", 0, "x", sender: 2)), Is.EqualTo(SnapshotResult.Rejected));

        // An empty chunk changes neither the size nor the checksum, but its file has not ended.
        await leader.SendChunkAsync(2, 1, "open", 0, "", isLast: false);
        Assert.That((await leader.InstallSnapshotAsync(2, 1, 10, 2, s_contents)).Code, Is.EqualTo(RaftAnswerCode.NotUnderstood));
        Assert.That((leader.Log.Generation, leader.Group.CommitIndex.Value), Is.EqualTo((1, 0)));
    }

    [Test]
    public async Task R242_A_former_leader_completes_its_snapshot_once_the_follower_knows_the_next_leader()
    {
        TestLog log = new();
        await using HandMadeLeader leader = await FollowAsync(Options(log));
        await SendStateAsync(leader);
        await leader.Log.SetHardStateAsync(new(3), default);
        ((RaftGroup)leader.Group).Feed.Publish();
        Assert.That(ResultOf(await leader.InstallSnapshotAsync(2, 1, 10, 2, s_contents)), Is.EqualTo(SnapshotResult.Rejected));
        Assert.That(ResultOf(await leader.InstallSnapshotAsync(0, 1, 10, 2, s_contents)), Is.EqualTo(SnapshotResult.Later));

        await leader.AppendAsync(term: 3, previous: 0, previousTerm: 0, commit: 0, [], sender: 2);
        Assert.That(ResultOf(await leader.InstallSnapshotAsync(0, 1, 10, 2, s_contents)), Is.EqualTo(SnapshotResult.Accepted));
        await leader.Harness.WaitForAppliedAsync(new(10), 1);

        Assert.That(leader.Group.Status.Leader, Is.EqualTo(RaftGroupHarness.IdOf(2)));
        Assert.That(ResultOf(await leader.InstallSnapshotAsync(0, 1, 10, 2, s_contents)), Is.EqualTo(SnapshotResult.NotNeeded));
        Assert.That(log.With(" 3005: "), Has.Count.EqualTo(1));
        await leader.Group.DisposeAsync();
        Assert.That(HasGeneration(leader, 2), "An installed snapshot is not discarded.");
    }

    [Test]
    public async Task An_install_is_answered_after_its_fsync_and_then_wakes_those_who_wait_for_its_entries()
    {
        await using HandMadeLeader leader = await FollowAsync();
        await SendStateAsync(leader);
        Task covered = leader.Group.WaitUntilAppliedAsync(new(10), CancellationToken.None).AsTask();
        Task later = leader.Group.WaitUntilAppliedAsync(new(11), CancellationToken.None).AsTask();
        leader.Log.HoldFlushes();

        Task<RaftAnswer> install = leader.InstallSnapshotAsync(2, 1, 10, 2, s_contents);
        await leader.Harness.WaitUntilAsync(() => leader.Log.Generation == 2, "the generation in the log");
        await AssertPendingAsync(Task.WhenAny(install, covered));
        Assert.That(ResultOf(await leader.SendChunkAsync(0, 1, "late", 0, "x")), Is.EqualTo(SnapshotResult.Rejected));
        Assert.That(ResultOf(await leader.InstallSnapshotAsync(0, 1, 10, 2, s_contents)), Is.EqualTo(SnapshotResult.Rejected));
        leader.Log.ReleaseFlushes();

        Assert.That(ResultOf(await install.WaitAsync(Patience)), Is.EqualTo(SnapshotResult.Accepted));
        await covered.WaitAsync(Patience);
        await AssertPendingAsync(later);
        Assert.That(leader.Machine.SnapshotsInstalled, Is.EqualTo(1));
    }

    [Test]
    public async Task A_partial_snapshot_survives_an_inquiry_but_neither_a_new_transfer_nor_the_commit_of_its_entries()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftGroup group = (RaftGroup)leader.Group;
        Assert.That(await ProgressAsync(leader), Is.Zero);
        await SendStateAsync(leader);
        await leader.BeginSnapshotAsync(term: 2, SnapshotSender.InquiryTransfer, index: 1, indexTerm: 0);
        await group.SnapshotsIn.DiscardSilentAsync();
        Assert.That((await ProgressAsync(leader), HasGeneration(leader, 2)), Is.EqualTo((10, true)));

        await leader.BeginSnapshotAsync(term: 2, transfer: 2, index: 2, indexTerm: 2);
        Assert.That((await ProgressAsync(leader), HasGeneration(leader, 2), HasGeneration(leader, 3)), Is.EqualTo((2, false, true)));
        Assert.That(ResultOf(await leader.SendChunkAsync(2, 1, "late", 0, "x")), Is.EqualTo(SnapshotResult.Rejected));

        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 2, [2, 2]);
        Assert.That(await ProgressAsync(leader), Is.Zero);
        group.CheckHealth();
        await leader.Harness.WaitUntilAsync(() => !HasGeneration(leader, 3), "the obsolete snapshot to be deleted");
    }

    [Test]
    public async Task A_silent_snapshot_is_kept_for_its_sender_unless_the_disk_is_short()
    {
        bool hasRoom = true;
        await using HandMadeLeader leader = await FollowAsync(
            Options() with { SnapshotProgressTimeout = TimeSpan.FromMilliseconds(1), HasRoom = () => hasRoom });
        SnapshotReceiver receiver = ((RaftGroup)leader.Group).SnapshotsIn;
        await SendStateAsync(leader);
        await Task.Delay(20);
        await receiver.DiscardSilentAsync();
        Assert.That(HasGeneration(leader, 2), Is.True);

        hasRoom = false;
        await receiver.DiscardSilentAsync();
        Assert.That(HasGeneration(leader, 2), Is.False);
    }

    [Test]
    public async Task R35_A_snapshot_whose_fsync_has_failed_is_removed_and_never_installed(
        [Values(FileOperationKind.Flush, FileOperationKind.FlushDirectory)] FileOperationKind failing)
    {
        TestLog log = new();
        FaultyFileSystem files = new();
        await using HandMadeLeader leader = await FollowAsync(Options(log) with { FileSystem = files });
        await leader.BeginSnapshotAsync(term: 2, transfer: 1, index: 10, indexTerm: 2);
        files.FailWhen(operation => operation.Kind == failing);
        await leader.SendChunkAsync(2, 1, "index", 0, "10");

        for (int attempt = 0; attempt < 2; attempt++)
            Assert.That(ResultOf(await leader.InstallSnapshotAsync(2, 1, 10, 2, "10")), Is.EqualTo(SnapshotResult.Rejected));
        Assert.That((HasGeneration(leader, 2), log.With(" 3009: ").Count, leader.Log.Generation), Is.EqualTo((false, 1, 1)));
    }

    [Test]
    public async Task A_transfer_starts_in_an_empty_directory_and_writes_only_inside_it()
    {
        await using HandMadeLeader leader = await FollowAsync();
        string staged = leader.Machine.GetGenerationDirectory(2);
        leader.Files.CreateDirectory(Path.Combine(staged, "left"));
        await leader.BeginSnapshotAsync(term: 2, transfer: 1, index: 10, indexTerm: 2);
        foreach (string name in new[] { "/a", "a/", "./a", "../a", "..", @"a\b", "c:a", "a\0" })
            Assert.That((await leader.SendChunkAsync(2, 1, name, 0, "x")).Code, Is.EqualTo(RaftAnswerCode.NotUnderstood), name);

        Assert.That(leader.Files.DirectoryExists(Path.Combine(staged, "left")), Is.False);
        Assert.That(SnapshotFileThread.List(leader.Files, "/shards"), Is.Empty);
    }

    [TestCase("own", SnapshotForm.Files, "", "check")]
    [TestCase("other", SnapshotForm.Stream, "", "import,ab,cd,complete,dispose,check")]
    [TestCase("other", SnapshotForm.Stream, "cd", "import,ab,cd,dispose")]
    [TestCase("own", SnapshotForm.Files, "check", "check")]
    public async Task Only_a_snapshot_of_another_engine_is_imported_and_a_refusal_of_the_engine_discards_it(
        string engine, SnapshotForm form, string failingStep, string steps)
    {
        await using HandMadeLeader leader = await FollowAsync();
        using Converter converter = new(failingStep);
        await ReopenAsync(leader.Harness, 1, new HookedStateMachine(leader.Machine) { SnapshotConverter = converter });
        PeerBuffer begin = RaftMessage.Create(leader.Header(RaftMessageKind.SnapshotBegin, 2, 0), 64);
        foreach (long number in new long[] { 1, 10, 2, 0 })
            RaftMessage.Write(begin, number);
        RaftMessage.WriteName(begin, engine);
        Assert.That((SnapshotForm)(await leader.TryAskAsync(0, begin, RaftMessageKind.SnapshotBegin)).Body.Span[1], Is.EqualTo(form));

        await leader.SendChunkAsync(2, 1, "entries", 0, "ab", isLast: false);
        await leader.SendChunkAsync(2, 1, "entries", 0, "ab", isLast: false);
        RaftAnswer last = await leader.SendChunkAsync(2, 1, "entries", 2, "cd");

        bool isKept = failingStep.Length == 0;
        Assert.That(string.Join(',', converter.Steps), Is.EqualTo(steps));
        Assert.That((ResultOf(last) == SnapshotResult.Accepted, HasGeneration(leader, 2)), Is.EqualTo((isKept, isKept)));
    }

    private static SnapshotResult ResultOf(RaftAnswer answer) => (SnapshotResult)answer.Body.Span[0];

    private static bool HasGeneration(HandMadeLeader leader, long generation) =>
        leader.Files.DirectoryExists(leader.Machine.GetGenerationDirectory(generation));

    private static async Task<long> ProgressAsync(HandMadeLeader leader) =>
        BinaryPrimitives.ReadInt64LittleEndian((await AskAsync(leader, RaftMessageKind.SnapshotProgress, 0, sender: 2)).Body.Span);

    private static async Task SendStateAsync(HandMadeLeader leader)
    {
        Assert.That(await leader.BeginSnapshotAsync(term: 2, transfer: 1, index: 10, indexTerm: 2), Is.EqualTo(SnapshotResult.Accepted));
        foreach ((string name, string content) in ((string[])["index", "deep/commands", "empty"]).Zip(s_contents))
            Assert.That(ResultOf(await leader.SendChunkAsync(2, 1, name, 0, content)), Is.EqualTo(SnapshotResult.Accepted));
    }

    private sealed class Converter(string failingStep) : ISnapshotConverter, ISnapshotImport
    {
        public List<string> Steps { get; } = [];

        public string Engine => "own";

        public ValueTask<ISnapshotExport> ExportAsync(string directory, CancellationToken cancellationToken) =>
            throw new NotSupportedException();

        public ISnapshotImport Import(long generation)
        {
            Note("import");
            return this;
        }

        public void CheckFiles(long generation) => Note("check");

        public void Write(ReadOnlySpan<byte> bytes) => Note(Encoding.UTF8.GetString(bytes));

        public void Complete() => Note("complete");

        public void Dispose() => Note("dispose");

        private void Note(string step)
        {
            Steps.Add(step);
            if (step == failingStep)
                throw step == "check" ? new IOException("The files belong to another engine.") : new InvalidDataException("Malformed.");
        }
    }
}
