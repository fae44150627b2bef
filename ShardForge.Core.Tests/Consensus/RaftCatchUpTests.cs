using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Network;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests the retained log for an absent member, and snapshots beside pauses, elections and broken links.</summary>
/// <remarks>Replica 2 is the one that is away.</remarks>
[Parallelizable(ParallelScope.Children)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class RaftCatchUpTests
{
    private const int Away = 2;
    private const long LargeShard = 1 << 30, TinyShard = 0;

    private long _room = long.MaxValue;
    private int _written, _chunks;
    private volatile bool _isHolding = true;

    [Test]
    public async Task R240_Every_replica_keeps_the_log_for_an_absent_member_also_across_its_own_restart([Values(0, 1)] int survivor)
    {
        await using DotNextHarness group = await CreateWithoutOneAsync(LargeShard);
        LogIndex last = await WriteAndCompactAsync(group, 50);
        Assert.That(group.Log(survivor).EntryBytes, Is.Zero, "the entries have left the node log");
        await group.KillAsync(0);
        await group.KillAsync(1);
        await group.RestartAsync(survivor);
        await group.RestartAsync(Away);

        await group.WaitForAppliedAsync(last, Away);
        Assert.That(group.Machine(Away).SnapshotsInstalled, Is.Zero, group.Describe());
        await group.RestartAsync(1 - survivor);
        await group.WaitForAppliedAsync(await group.WriteAsync("more"));
        group.AssertSameHistory();
        await group.WaitUntilAsync(() => RetainedFiles(group).Length == 0, "the retained logs to be deleted");
    }

    [Test]
    public async Task R240_The_retained_log_ends_at_its_share_of_the_shard_and_the_leader_says_so()
    {
        await using DotNextHarness group = await CreateWithoutOneAsync(shardBytes: 8_000);
        await WriteAndCompactAsync(group, 20);
        Assert.That(await NeedsSnapshotAsync(group), Is.False);

        LogIndex last = await WriteAndCompactAsync(group, 300);
        await group.WaitUntilAsync(() => RetainedFiles(group).Length == 0, "the retained logs to be given up");
        await group.WaitUntilAsync(
            () => group.Group(0).NeedsSnapshot(RaftGroupHarness.IdOf(Away)) || group.Group(1).NeedsSnapshot(RaftGroupHarness.IdOf(Away)),
            "the leader to know it");
        await group.RestartAsync(Away);
        await group.WaitForAppliedAsync(last, Away);
        Assert.That(group.Machine(Away).SnapshotsInstalled, Is.EqualTo(1));
    }

    [Test]
    public async Task R240_Replicas_that_have_forgotten_the_position_of_an_absent_member_keep_the_newest_entries()
    {
        await using DotNextHarness group = await CreateWithoutOneAsync(shardBytes: 8_000);
        await group.RestartAsync(Away);
        for (int i = 0; i < 300; i++)
            await group.WriteAsync($"entry {_written++}");
        await group.WaitForAppliedAsync(await group.WriteAsync("the last that all have"));
        foreach (int replica in (int[])[Away, 0, 1])
            await group.KillAsync(replica);
        await group.RestartAsync(0);
        await group.RestartAsync(1);
        LogIndex last = await WriteAndCompactAsync(group, 20);

        await group.RestartAsync(Away);
        await group.WaitForAppliedAsync(last, Away);
        Assert.That(group.Machine(Away).SnapshotsInstalled, Is.Zero, group.Describe());
    }

    [Test]
    public async Task R240_A_replica_that_restarts_learns_that_an_absent_member_needs_a_snapshot()
    {
        await using DotNextHarness group = await CreateWithoutOneAsync(TinyShard);
        await WriteAndCompactAsync(group, 100);
        await group.WaitUntilAsync(() => RetainedFiles(group).Length == 0, "the retained logs to be given up");
        foreach (int replica in (int[])[0, 1, 0, 1])
        {
            await group.KillAsync(replica);
            await group.RestartAsync(replica);
            await group.WriteAsync($"entry {_written++}");
            await group.WaitUntilAsync(() => ((RaftGroup)group.Group(replica)).Retention.HasOvertakenMember, "the replica to know it");
        }
    }

    [Test]
    public async Task R240_The_retained_log_is_deleted_when_the_disk_runs_short()
    {
        await using DotNextHarness group = await CreateWithoutOneAsync(LargeShard);
        await WriteAndCompactAsync(group, 50);
        Assert.That(RetainedFiles(group), Is.Not.Empty);
        Volatile.Write(ref _room, 100);
        await group.WaitUntilAsync(() => RetainedFiles(group).Length == 0, "the retained logs to be deleted");
        LogIndex last = await WriteAndCompactAsync(group, 50);

        Volatile.Write(ref _room, long.MaxValue);
        await group.RestartAsync(Away);
        await group.WaitForAppliedAsync(last, Away);
    }

    [Test]
    public async Task R240_A_corrupt_or_torn_retained_log_costs_only_a_snapshot([Values] bool isTorn)
    {
        await using DotNextHarness group = await CreateWithoutOneAsync(LargeShard);
        LogIndex last = await WriteAndCompactAsync(group, 50);
        await group.KillAsync(0);
        await group.KillAsync(1);
        foreach (string path in RetainedFiles(group))
        {
            using IFile file = group.Options.FileSystem.Open(path, FileOpenMode.ReadWrite);
            if (isTorn)
                file.SetLength(file.Length - 1);
            else
                file.Write("?"u8, file.Length - 1);
        }

        for (int replica = 0; replica < 3; replica++)
            await group.RestartAsync(replica);
        await group.WaitForAppliedAsync(last, Away);
        Assert.That(group.Machine(Away).SnapshotsInstalled, Is.EqualTo(1));
        Assert.That(group.Machine(Away).Commands, Is.EqualTo(group.Machine(await group.WaitForLeaderAsync()).Commands));
    }

    [Test]
    public async Task R241_Writes_resume_after_the_other_follower_was_cut_off_during_a_snapshot()
    {
        await using DotNextHarness group = await CreateWithSnapshotAsync();
        int other = 1 - await group.WaitForLeaderAsync();
        group.Isolate(other);
        await group.WaitElectionAsync();
        group.Heal();

        await group.WriteAsync("during the snapshot");
        IRaftGroup leader = group.Group(await group.WaitForLeaderAsync());
        using CancellationTokenSource limit = new(TimeSpan.FromSeconds(10));
        while (await leader.ConfirmLeadershipAsync(leader.Status.Term, limit.Token) is null)
            leader = group.Group(await group.WaitForLeaderAsync());
        Assert.That(group.Machine(Away).SnapshotsInstalled, Is.Zero);
    }

    [Test]
    public async Task R242_A_snapshot_outlives_an_election_and_no_log_overtakes_it()
    {
        await using DotNextHarness group = await CreateWithSnapshotAsync();
        await WriteAndCompactAsync(group, 100);
        await ChangeLeaderAsync(group);
        LogIndex last = await WriteAndCompactAsync(group, 100);

        _isHolding = false;
        await group.WaitForAppliedAsync(last, Away);
        Assert.That(group.Machine(0).SnapshotsWritten + group.Machine(1).SnapshotsWritten, Is.EqualTo(1), group.Describe());
        Assert.That(group.Log(Away).Generation, Is.EqualTo(2), "only one transfer has begun");
        Assert.That(group.Machine(Away).Commands, Has.Count.EqualTo(_written));
    }

    [Test]
    public async Task R242_The_snapshot_of_a_learner_outlives_an_election()
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3, preferredLeader: 0, CreateOptions(), members: 2);
        await WriteAndCompactAsync(group, 100);
        HoldChunks(group);
        await group.OpenAsync(Away, new RaftGroupOptions { IsNew = true });
        Task adding = AddAsync();
        await group.WaitUntilAsync(() => Volatile.Read(ref _chunks) > 2, "the snapshot to be on its way");
        await ChangeLeaderAsync(group);
        LogIndex last = await group.WriteAsync("more");

        _isHolding = false;
        await adding.WaitAsync(TimeSpan.FromSeconds(60));
        await group.WaitForAppliedAsync(last, Away);
        Assert.That(group.Log(Away).Generation, Is.EqualTo(2), "only one transfer has begun");

        async Task AddAsync()
        {
            RaftMember learner = new(RaftGroupHarness.IdOf(Away), DotNextHarness.NodeOf(Away));
            IRaftGroup leader;
            do
                leader = group.Group(await group.WaitForLeaderAsync());
            while (!await leader.ChangeMemberAsync(leader.Status.Term, learner, MemberChange.Add, CancellationToken.None));
        }
    }

    [Test]
    public async Task R242_A_new_leader_starts_over_if_the_sender_has_died()
    {
        await using DotNextHarness group = await CreateWithSnapshotAsync();
        int sender = group.Machine(0).SnapshotsWritten > 0 ? 0 : 1;
        await group.KillAsync(sender);
        _isHolding = false;
        await group.WaitForAppliedAsync(await group.WriteAsync("more"), Away);
        Assert.That(group.Machine(1 - sender).SnapshotsWritten, Is.Positive);
    }

    [Category("Slow")]
    [Test]
    public async Task R242_A_snapshot_resumes_after_its_link_was_broken_for_a_long_time()
    {
        await using DotNextHarness group = await CreateWithSnapshotAsync();
        group.Isolate(Away);
        await Task.Delay(TimeSpan.FromSeconds(6));
        LogIndex last = await WriteAndCompactAsync(group, 100);
        _isHolding = false;
        group.Heal();
        await group.WaitForAppliedAsync(last, Away);
        Assert.That(group.Log(Away).Generation, Is.EqualTo(2), "only one transfer has begun");
    }

    [Test]
    public async Task R243_Proposals_are_delayed_for_a_member_that_returns_and_does_not_gain_and_not_once_it_is_down()
    {
        string large = new('x', 4_000);
        await using DotNextHarness group = await CreateWithoutOneAsync(LargeShard);
        for (int i = 0; i < 20; i++)
            await group.WriteAsync(large);
        await WriteAndCompactAsync(group, 1);
        IRaftGroup[] present = [group.Group(0), group.Group(1)];

        // One entry is written for each that the member gets.
        group.Hub.Before = async (_, to, message) =>
        {
            if (to == DotNextHarness.NodeOf(Away) && message.Length > large.Length && _isHolding)
                await group.WriteAsync(large);
        };
        await group.RestartAsync(Away);
        await group.WaitUntilAsync(IsDelaying, "the leader to delay proposals");

        _isHolding = false;
        await group.KillAsync(Away);
        int undelayed = 0;
        await group.WaitUntilAsync(() => (undelayed = IsDelaying() ? 0 : undelayed + 1) > 200, "whole periods without a delay");

        bool IsDelaying() => present.Any(static replica => replica.ProposalDelay > TimeSpan.Zero);
    }

    private RaftNodeOptions CreateOptions() => DotNextHarness.CreateOptions() with
    {
        ElectionTimeoutLower = TimeSpan.FromMilliseconds(300),
        ElectionTimeoutUpper = TimeSpan.FromMilliseconds(600),
        LogTailBytesMax = 256,
        AppendBytesMax = 200,
        SnapshotChunkBytes = 16,
        HasRoomFor = bytes => bytes <= Volatile.Read(ref _room),
    };

    private async Task<DotNextHarness> CreateWithoutOneAsync(long shardBytes)
    {
        DotNextHarness group = await DotNextHarness.CreateAsync(3, options: CreateOptions(), start: false);
        group.ShardBytes = shardBytes;
        for (int replica = 0; replica < 3; replica++)
            await group.OpenAsync(replica, new RaftGroupOptions { IsNew = true, IsPreferredFirstLeader = replica == 0 });
        await group.WaitForAppliedAsync(await group.WriteAsync($"entry {_written++}"));
        await group.KillAsync(Away);
        return group;
    }

    private async Task<DotNextHarness> CreateWithSnapshotAsync()
    {
        DotNextHarness group = await CreateWithoutOneAsync(TinyShard);
        await WriteAndCompactAsync(group, 100);
        await group.WaitUntilAsync(() => RetainedFiles(group).Length == 0, "the retained logs to be given up");
        HoldChunks(group);
        await group.RestartAsync(Away);
        await group.WaitUntilAsync(() => Volatile.Read(ref _chunks) > 2, "the snapshot to be on its way");
        return group;
    }

    /// <summary>Loses the answers to the third chunk and its repetitions, so that the transfer is alive but does not advance.</summary>
    private void HoldChunks(DotNextHarness group)
    {
        group.Hub.Before = static (_, _, _) => default;
        group.Hub.After = (_, _, message, answer) =>
        {
            if (!RaftMessage.TryReadHeader(message.Span, out RaftHeader header) || header.Kind != RaftMessageKind.SnapshotChunk
                || Interlocked.Increment(ref _chunks) <= 2 || !_isHolding)
                return new(answer);
            answer.Dispose();
            throw new PeerUnavailableException(PeerFailure.LinkLost, mayHaveLeft: true, "the answer is lost");
        };
    }

    private async Task<LogIndex> WriteAndCompactAsync(DotNextHarness group, int count)
    {
        for (int i = 0; i < count; i++)
            await group.WriteAsync($"entry {_written++}");
        LogIndex last = group.Group(await group.WaitForLeaderAsync()).CommitIndex;
        foreach (int replica in (int[])[0, 1])
        {
            await group.WaitForAppliedAsync(last, replica);
            group.Group(replica).ReleaseLog(group.Machine(replica).MakeDurable());
            await group.WaitUntilAsync(() => group.Log(replica).CompactedIndex >= last, $"replica {replica} to compact its log");
        }

        return last;
    }

    private static async Task ChangeLeaderAsync(DotNextHarness group)
    {
        int leader = await group.WaitForLeaderAsync();
        while (await group.WaitForLeaderAsync() == leader)
            await group.Group(leader).TransferLeadershipAsync(RaftGroupHarness.IdOf(1 - leader), CancellationToken.None);
    }

    private static async Task<bool> NeedsSnapshotAsync(DotNextHarness group) =>
        group.Group(await group.WaitForLeaderAsync()).NeedsSnapshot(RaftGroupHarness.IdOf(Away));

    private static string[] RetainedFiles(DotNextHarness group) =>
        [.. Enumerable.Range(0, 3).SelectMany(replica => group.Options.FileSystem.ListFiles($"/shards/{replica}"))];
}
