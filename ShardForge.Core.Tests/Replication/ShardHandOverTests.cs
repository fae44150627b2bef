using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Replication.LeaderRequests;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Unfinished work of a shard that another write, another leader or a split's child takes over.</summary>
internal sealed class ShardHandOverTests
{
    private static readonly StagedTransaction s_staged =
        new() { Id = new(7, 7), Phase = StagedPhase.Prepared, MayBegin = true, Round = 1, Ranges = [RowsOf(100), RowsOf(102)] };

    // A closed timestamp would push every later write above it, whatever the write meets.
    private static readonly Func<ShardReplicaOptions, ShardReplicaOptions> s_closesNothing =
        static options => options with { ClosedLag = TimeSpan.FromHours(1) };

    [Test]
    public async Task R89_Publishing_goes_on_after_an_election_at_every_step_and_writes_each_last_write_once()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        Array.ForEach(shard.Replicas, static each => each.Publisher.StepsLeft = 0);
        byte[][] keys = [.. Enumerable.Range(0, 8).Select(static i => Row((byte)i, (byte)(i < 4 ? 100 : 102)))];
        await ExpectAsync(shard, Write("old", keys));

        // Two of these values fill a step.
        string wide = new('w', 270_000);
        ModelWrite[] writes =
        [
            .. keys.Where(key => key != keys[2]).Select(key => new ModelWrite(key, wide, Life: key == keys[4] ? 5 : 0)),
            new(keys[1], "undone", 2), new(keys[2], "undone", 2), new(keys[6], null, 3),
        ];
        Timestamp commit = shard.Oracle.Take();
        StagedTransaction record = s_staged with { Commit = commit, RolledBack = [(1, 2)] };
        await ExpectAsync(shard, ModelledShard.Stage(record, SlotRange.All, writes));
        await ExpectAsync(shard, ModelledShard.Stage(record with { Phase = StagedPhase.Committed }, SlotRange.All, []));
        await ExpectAsync(shard, Write("later", keys[7]));

        for (int step = 0; step <= 4; step++)
        {
            shard.Group.Elect(shard.Replicas[(step + 1) % 3].Replica);
            Assert.That(await LengthsAsync(commit), Is.EqualTo("270000 270000 3 270000 270000 270000  270000"), $"step {step}");
            Assert.That(await ReadAsync(shard, keys[7]), Is.EqualTo("later"));
            shard.Leader.Publisher.StepsLeft = 1;
            shard.Leader.ReviewStaged();
            await shard.Leader.Publisher.Running;
            shard.Leader.Publisher.StepsLeft = 0;
        }

        Assert.That(shard.Leader.HasStagedWrites, Is.False);
        Assert.That(await LengthsAsync(await ReplicaContents.PassTimeAsync(shard)), Is.EqualTo("270000 270000 3 270000  270000  5"));

        async Task<string> LengthsAsync(Timestamp at) =>
            string.Join(' ', (await Task.WhenAll(keys.Select(key => ReadAsync(shard, key, at)))).Select(static value => value?.Length));
    }

    [Test]
    public async Task R06_A_write_lands_above_a_staged_commit_that_came_after_its_timestamp_was_issued([Values] bool isPrewrite)
    {
        await using ScriptedShard shard = await OpenServingAsync(s_closesNothing);
        shard[1].Publisher.StepsLeft = 0;
        StagedTransaction record = s_staged with { Commit = shard.Oracle.Take() };
        await ExpectAsync(shard, ModelledShard.Stage(record, SlotRange.All, [new(Row(2), "staged")]));
        (shard.Oracle.Holds, shard.Oracle.ChoosesWhenAsked) = (true, true);
        Task<ShardResponse> writing = ExpectAsync(shard, isPrewrite ? Prewrite("new", Row(1), Row(2)) : Write("new", Row(1), Row(2)));
        await TestData.UntilAsync(() => shard.Oracle.AskingCount == 1, "the write asks the oracle");

        record = record with { Phase = StagedPhase.Committed, Commit = shard.Oracle.Take() };
        await ExpectAsync(shard, ModelledShard.Stage(record, SlotRange.All, []));
        shard.Oracle.Holds = false;
        shard.Oracle.Answer();

        Assert.That((await writing).Timestamp, Is.GreaterThan(record.Commit));
        Assert.That(await ReadAsync(shard, Row(2), record.Commit), Is.EqualTo("staged"));
    }

    [Test]
    public async Task R14_Resolving_many_locks_at_once_leaves_the_locks_between_them_visible_to_scans([Values] bool isShuffled)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        int[] between = [0, 11, 13, 14, 60, 99];
        byte[][] many = [.. Enumerable.Range(0, 100).Except(between).Select(static i => Row((byte)i))];
        if (isShuffled)
            new System.Random(1).Shuffle(many);
        WriteRequest resolved = Prewrite("a", many), left = Prewrite("b", [.. between.Select(static i => Row((byte)i))]);
        await ExpectAsync(shard, resolved);
        Timestamp commit = (await ExpectAsync(shard, left)).Timestamp;

        await ExpectAsync(shard, StepOf(resolved, WriteStep.Resolve, 0, commit) with { Writes = resolved.Writes });

        ShardResponse page = await ExpectAsync(shard, Scan(commit.Value, RowsOf()) with { Decided = [new(left.Id, commit)] });
        Assert.That(page.Entries.Select(static each => Text(each.Value)),
            Is.EqualTo(Enumerable.Range(0, 100).Select(i => between.Contains(i) ? "b" : "a")));
    }

    [Test]
    public async Task R22_A_retried_append_returns_its_own_result_although_the_key_has_changed_since()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        await ExpectAsync(shard, Put("k", "a"));
        WriteRequest append = Put("k", "b") with { Change = ValueChange.Append };
        Timestamp commit = (await ExpectAsync(shard, append)).Timestamp;
        await ExpectAsync(shard, Put("k", null));
        await ExpectAsync(shard, Put("k", "c"));
        ElectSecond(shard);

        ShardResponse again = await ExpectAsync(shard, append with { IsRetry = true });

        Assert.That((Text(again.Value), again.Timestamp, await ReadAsync(shard, Bytes("k"))), Is.EqualTo(("ab", commit, "c")));
    }

    [Test]
    public async Task R93_A_key_that_was_read_before_its_collected_delete_is_not_written_again()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        Timestamp read = (await ExpectAsync(shard, Write("old", Row(2)))).Timestamp;
        Timestamp deleted = (await ExpectAsync(shard, Write(null, Row(2)))).Timestamp;
        await shard[1].RaiseHistoryLimitAsync(deleted, default);
        await shard[1].CollectVersionsAsync(entriesMax: 9, default);
        Assert.That(ReplicaContents.ListVersions(shard[1].Engine), Is.Empty);
        WriteRequest write = Write("new", Row(1), Row(2)) with { Start = shard.Oracle.Take() };

        await ExpectAsync(shard, write with { LockedAt = [default, read] }, ShardStatus.Conflict);
        await ExpectAsync(shard, write with { Writes = write.Writes[..1], ReadKeys = [Row(3), Row(2)], ReadSince = [deleted, read] },
            ShardStatus.HistoryGone);
        await ExpectAsync(shard, write);
    }

    [Test]
    public async Task R62_Each_read_key_is_validated_from_its_own_timestamp([Values(0, 1, 2)] int changed, [Values] bool isStaged)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        shard[1].Publisher.StepsLeft = 0;
        Timestamp before = shard.Oracle.Take();
        StagedTransaction record = s_staged with { Commit = shard.Oracle.Take() };
        byte[] key = Row((byte)changed);
        await ExpectAsync(shard, isStaged ? ModelledShard.Stage(record, SlotRange.All, [new(key, "v")]) : Write("v", key));
        await ExpectAsync(shard, ModelledShard.Stage(record with { Phase = StagedPhase.Committed }, SlotRange.All, []));
        Timestamp after = shard.Oracle.Take();

        WriteRequest write = Write("w", Row(9)) with { Start = after, ReadKeys = [Row(0), Row(1), Row(2)], ReadSince = [after, before] };

        await ExpectAsync(shard, write, changed == 1 ? ShardStatus.Conflict : ShardStatus.Ok);
    }

    [Test]
    public async Task R40_Each_half_of_a_split_keeps_the_marks_and_holds_and_deletes_only_its_own_expired_values()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenServingAsync(options => options with { Epoch = new(1), Children = children });
        byte[][] halves = [ReplicaContents.TableKey("low"), ReplicaContents.TableKey("up", 40_000)];
        WriteRequest[] late = [Prewrite("late", halves[0]), Prewrite("late", halves[1])];
        foreach (WriteRequest prewrite in late)
            await ExpectAsync(shard, StepOf(prewrite, WriteStep.Mark, 0), ShardStatus.Missing);
        WriteRun expiring = [.. halves.Select(static key => new ModelWrite(key, "v", Life: 1).ToKeyWrite())];
        Timestamp limit = (await ExpectAsync(shard, Put("", "") with { Writes = expiring })).Timestamp;
        await ExpectAsync(shard, Question(TransactionRequestKind.HeldLimit, new(2, 1)) with { Timestamp = limit });
        Assert.That(await shard[1].SplitAsync(ModelledShard.HalfSplit(), default));
        await TestData.UntilAsync(() => children.Count == 3, "every node has the child");
        await children.OpenAsync();
        ShardReplica[] leaders = [shard[1], children.Replicas.Single(each => each.Replica == children.Group.Leader)];
        Timestamp now = await ReplicaContents.PassTimeAsync(shard);

        foreach ((ShardReplica leader, WriteRequest prewrite) in leaders.Zip(late))
        {
            ShardResponse refusal = await leader.ExecuteAsync(prewrite with { KnownTimestamp = now }, default);
            Assert.That(refusal.Status, Is.EqualTo(ShardStatus.Conflict));
            await leader.RaiseHistoryLimitAsync(now, default);
            Assert.That(leader.HistoryLimit, Is.EqualTo(limit), "a limit that knows no hold is ignored");
            await leader.DeleteExpiredAsync(NewId, default);
        }

        Assert.That(string.Join(", ", leaders.Select(static each => ReplicaContents.ListVersions(each.Engine))),
            Is.EqualTo("low=- low=v up=v, low=v up=- up=v"));
    }

    [Test]
    public async Task R33_A_snapshot_replaces_the_locks_and_staged_transactions_that_the_replica_knew()
    {
        InMemoryFileSystem files = new();
        await using ScriptedShard shard =
            await OpenServingAsync(options => options with { FileSystem = files, Directory = $"/shards/{options.Replica}" });
        Array.ForEach(shard.Replicas, static each => each.Publisher.StepsLeft = 0);
        WriteRequest aborted = Prewrite("aborted", Row(1)), open = Prewrite("open", Row(2));
        StagedTransaction ended = s_staged with { Commit = shard.Oracle.Take() };
        await ExpectAsync(shard, aborted);
        await ExpectAsync(shard, ModelledShard.Stage(ended, SlotRange.All, [new(Row(3), "ended")]));
        await TestData.UntilAsync(() => shard[2].AppliedIndex == shard.Group.CommitIndex, "the follower has the locks");
        shard.Group[shard[2].Replica].HoldsApplies = true;
        await ExpectAsync(shard, StepOf(aborted, WriteStep.Decide, 0), ShardStatus.Decided);
        await ExpectAsync(shard, ModelledShard.Stage(ended with { Phase = StagedPhase.Ended }, SlotRange.All, []));
        StagedTransaction committed = s_staged with { Id = new(8, 8), Commit = shard.Oracle.Take() };
        await ExpectAsync(shard, ModelledShard.Stage(committed, SlotRange.All, [new(Row(4), "staged")]));
        await ExpectAsync(shard, ModelledShard.Stage(committed with { Phase = StagedPhase.Committed }, SlotRange.All, []));
        await ExpectAsync(shard, open);

        shard.Group.Compact(shard[1].AppliedIndex);
        shard.Group[shard[2].Replica].HoldsApplies = false;
        await shard.Group.SendSnapshotAsync(shard[1].Replica, shard[2].Replica, generation: 2);
        ElectSecond(shard);

        Assert.That(await ReadAsync(shard, Row(4)), Is.EqualTo("staged"));
        Assert.That(shard[2].Staged.Select(static each => each.Id), Is.EqualTo(new[] { committed.Id }));
        await ExpectAsync(shard, Scan(shard.Oracle.Take().Value, RowsOf()), ShardStatus.Locked);
        await ExpectAsync(shard, aborted with { IsRetry = true }, ShardStatus.Conflict);
        await ExpectAsync(shard, Write("free", Row(1), Row(3)));
    }

    [Test]
    public async Task R06_A_batch_with_an_early_timestamp_lands_above_the_write_ahead_of_it_on_its_last_key([Values(2, 300)] int count)
    {
        await using ScriptedShard shard = await OpenServingAsync(s_closesNothing);
        byte[][] keys = [.. Enumerable.Range(0, count).Select(static i => Bytes($"k{i:D3}"))];
        shard.Oracle.Holds = true;
        Task<ShardResponse> ahead = ExpectAsync(shard, Write("ahead", keys[^1])), batch = ExpectAsync(shard, Write("batch", keys));
        await TestData.UntilAsync(() => shard.Oracle.AskingCount == 2, "both writes ask the oracle");

        shard.Oracle.Holds = false;
        shard.Oracle.AnswerOne(place: 1);
        shard.Oracle.AdvanceTo(new(100));
        shard.Oracle.Answer();

        Assert.That((await batch).Timestamp, Is.GreaterThan((await ahead).Timestamp));
        Assert.That(await ReadAsync(shard, keys[^1]), Is.EqualTo("batch"));
    }

    [Test]
    public async Task R15_A_staged_write_that_is_rolled_back_keeps_the_committed_write_whose_lock_it_resolved([Values] bool isDelete)
    {
        await using ScriptedShard shard = await OpenServingAsync(static options => options with { Linger = TimeSpan.FromHours(1) });
        await ExpectAsync(shard, Write("old", Row(2)));
        WriteRequest prewrite = Prewrite("", Row(2)) with { Writes = Write(isDelete ? null : "new", Row(2)).Writes };
        Timestamp commit = (await ExpectAsync(shard, prewrite)).Timestamp;
        Task resolving = ExpectAsync(shard, StepOf(prewrite, WriteStep.Resolve, 0, commit));
        await TestData.UntilAsync(() => shard[1].LingeringCount == 1, "the resolution is deferred");
        StagedTransaction record = s_staged with { Phase = StagedPhase.Open };

        await ExpectAsync(shard, ModelledShard.Stage(record, SlotRange.All, [new(Row(1), "a"), new(Row(2), "b")]) with { Start = commit });
        await resolving;
        await ExpectAsync(shard, ModelledShard.Stage(record with { Phase = StagedPhase.Ended }, SlotRange.All, []));

        Assert.That(await ReadAsync(shard, Row(2), commit), Is.EqualTo(isDelete ? null : "new"));
        await ExpectAsync(shard, Write("lost", Row(2)) with { Start = commit.Previous }, ShardStatus.Conflict);
    }

    [Test]
    public async Task R16_A_write_in_flight_lands_above_a_commit_that_has_validated_its_key_among_many([Values(16, 17)] int count)
    {
        await using ScriptedShard shard = await OpenServingAsync(s_closesNothing);
        WriteRequest serializable = Write("v", Row(99)) with { Start = shard.Oracle.Take() };
        (shard.Oracle.Holds, shard.Oracle.ChoosesWhenAsked) = (true, true);
        Task<ShardResponse> writing = ExpectAsync(shard, Write("new", Row((byte)count)));
        await TestData.UntilAsync(() => shard.Oracle.AskingCount == 1, "the write asks the oracle");
        shard.Oracle.Holds = false;

        ShardResponse validated =
            await ExpectAsync(shard, serializable with { ReadKeys = [.. Enumerable.Range(1, count).Select(static i => Row((byte)i))] });
        shard.Oracle.Answer();

        Assert.That((await writing).Timestamp, Is.GreaterThan(validated.Timestamp));
    }
}
