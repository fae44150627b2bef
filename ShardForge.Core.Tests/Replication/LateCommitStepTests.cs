using ShardForge.Replication.Protocol;
using ShardForge.Replication.Upkeep;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Replication.LeaderRequests;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>The steps of a commit that arrive after others have locked, overwritten or collected its keys.</summary>
internal sealed class LateCommitStepTests
{
    [Test]
    public async Task R15_Late_steps_report_the_first_outcome_and_leave_the_locks_of_the_next_transaction([Values] bool isCommitted)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        WriteRequest first = Prewrite("first", Row(1), Row(2), Row(3)), next = Prewrite("next", Row(1), Row(2));
        Timestamp locked = (await ExpectAsync(shard, first)).Timestamp, outcome = isCommitted ? shard.Oracle.Take() : default;
        Assert.That((await ExpectAsync(shard, StepOf(first, WriteStep.Mark, 1))).Timestamp, Is.EqualTo(locked));
        await ExpectAsync(shard, StepOf(first, WriteStep.Decide, 0, outcome), ShardStatus.Decided);
        await ExpectAsync(shard, StepOf(first, WriteStep.Resolve, 1, outcome));
        await ExpectAsync(shard, next);
        ElectSecond(shard);

        ShardRequest[] late =
        [
            StepOf(first, WriteStep.Decide, 0),
            StepOf(first, WriteStep.Decide, 0, locked) with { IsRetry = true },
            Question(TransactionRequestKind.Status, first.Id, Row(1)),
        ];
        foreach (ShardRequest request in late)
            Assert.That((await ExpectAsync(shard, request, ShardStatus.Decided)).Timestamp, Is.EqualTo(outcome));
        ShardResponse marked =
            await ExpectAsync(shard, StepOf(first, WriteStep.Mark, 1), isCommitted ? ShardStatus.Decided : ShardStatus.Missing);
        await ExpectAsync(shard, StepOf(first, WriteStep.Resolve, 0, outcome) with { Writes = first.Writes });

        Assert.That(marked.Timestamp, Is.EqualTo(outcome));
        Assert.That(shard[2].LocksSeenBefore(long.MaxValue).Select(static held => held.Lock.Transaction), Is.EqualTo([next.Id, next.Id]));
        Assert.That(await ReadAsync(shard, Row(3)), Is.EqualTo(isCommitted ? "first" : null));
        await ExpectAsync(shard, new GetRequest { Key = Row(2) }, ShardStatus.Locked);
    }

    [Test]
    public async Task R14_A_retried_prewrite_finds_its_decision_after_its_version_was_collected()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        WriteRequest prewrite = Prewrite("old", Row(1));
        Timestamp commit = (await ExpectAsync(shard, prewrite)).Timestamp;
        await ExpectAsync(shard, StepOf(prewrite, WriteStep.Decide, 0, commit), ShardStatus.Decided);
        await CollectAsync(shard, (await ExpectAsync(shard, Write("new", Row(1)))).Timestamp);

        Assert.That((await ExpectAsync(shard, prewrite with { IsRetry = true })).Timestamp, Is.EqualTo(commit));
        Assert.That(await ReadAsync(shard, Row(1)), Is.EqualTo("new"));
    }

    [Test]
    public async Task R21_A_write_whose_version_may_be_collected_is_neither_marked_nor_aborted([Values] bool isMark)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        WriteRequest write = Write("old", Row(1)) with { Age = shard.Oracle.Take() };
        await ExpectAsync(shard, write);
        Timestamp limit = (await ExpectAsync(shard, Write("new", Row(1)))).Timestamp;
        await CollectAsync(shard, limit);
        WriteRequest rollback = StepOf(write, isMark ? WriteStep.Mark : WriteStep.Decide, 0) with { IsRetry = true };

        Assert.That((await SendAsync(shard, rollback)).Status, Is.Not.AnyOf(ShardStatus.Missing, ShardStatus.Decided, ShardStatus.Ok));
        Assert.That(shard[1].RecordCount, Is.Zero);
        await ExpectAsync(shard, rollback with { Id = NewId(), Age = limit }, isMark ? ShardStatus.Missing : ShardStatus.Decided);
    }

    [Test]
    public async Task R18_A_decision_names_its_secondary_keys_and_its_horizon_begins_no_earlier_than_its_commit()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        WriteRequest prewrite = Prewrite("v", Row(5), Row(1), Row(9));
        await ExpectAsync(shard, prewrite with { Writes = [prewrite.Writes[1], prewrite.Writes[0]] });
        Timestamp commit = shard.Oracle.Take();
        await ExpectAsync(shard, StepOf(prewrite, WriteStep.Decide, 0, commit), ShardStatus.Decided);

        List<ExpiredOperation> found = [];
        shard[1].FindExpiredOperations(commit, after: null, entriesMax: 9, found);
        Assert.That(found, Is.Empty);
        shard[1].FindExpiredOperations(Timestamp.Max, after: null, entriesMax: 9, found);
        Assert.That((found.Single().Transaction, found[0].Commit), Is.EqualTo((prewrite.Id, commit)));
        Assert.That(found[0].Others, Is.EqualTo(new[] { Row(1), Row(9) }));
    }

    [Test]
    public async Task R15_A_lock_that_another_write_resolves_keeps_its_commit_and_its_owner_and_its_expiry()
    {
        await using ScriptedShard shard = await OpenDeferringAsync();
        KeyWrite expiring = new ModelWrite(Row(1), "a", Life: 1).ToKeyWrite();
        WriteRequest[] owners = [Prewrite("", Row(1)) with { Writes = [expiring] }, Prewrite("b", Row(2))];
        foreach (WriteRequest owner in owners)
            await ExpectAsync(shard, owner);
        Timestamp[] commits = [shard.Oracle.Take(), shard.Oracle.Take()];
        Task[] resolving = [.. owners.Select((owner, i) => ExpectAsync(shard, StepOf(owner, WriteStep.Resolve, 0, commits[i])))];
        await TestData.UntilAsync(() => shard[1].LingeringCount == 2, "the resolutions are deferred");
        Timestamp later = await ReplicaContents.PassTimeAsync(shard);

        await ExpectAsync(shard, Write("new", Row(1), Row(2)) with { Start = later });
        await Task.WhenAll(resolving);

        foreach ((WriteRequest owner, Timestamp commit) in owners.Zip(commits))
            Assert.That((await ExpectAsync(shard, StepOf(owner, WriteStep.Mark, 0), ShardStatus.Decided)).Timestamp, Is.EqualTo(commit));
        Assert.That(await ReadAsync(shard, Row(1), commits[1]), Is.EqualTo("a"));
        Assert.That((await ReadAsync(shard, Row(1), later), await ReadAsync(shard, Row(2), later)), Is.EqualTo(((string?)null, "b")));
    }

    [Test]
    public async Task R15_A_write_that_reads_its_key_sees_the_value_of_a_deferred_resolution([Values] bool isAppend)
    {
        await using ScriptedShard shard = await OpenDeferringAsync();
        await ExpectAsync(shard, Put("k", "old"));
        WriteRequest prewrite = Prewrite("new", Bytes("k"));
        Task resolving = ExpectAsync(shard, StepOf(prewrite, WriteStep.Resolve, 0, (await ExpectAsync(shard, prewrite)).Timestamp));
        await TestData.UntilAsync(() => shard[1].LingeringCount == 1, "the resolution is deferred");

        await ExpectAsync(shard, isAppend ? Put("k", "er") with { Change = ValueChange.Append } : CompareAndSet("k", "new", "newer"));
        await resolving;

        Assert.That(await ReadAsync(shard, Bytes("k")), Is.EqualTo("newer"));
    }

    [Test]
    public async Task R27_An_expired_value_is_not_deleted_over_a_write_that_is_still_in_the_log()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        foreach (string key in new[] { "a", "b", "c" })
            await ExpectAsync(shard, ReplicaContents.PutExpiring(key));
        Task writing = await HoldInLogAsync(shard, Put("b", "new"));
        await ReplicaContents.PassTimeAsync(shard);

        // The write's timestamp is below the start of the deletes, so only the version that they read reveals the conflict.
        Task deleting = shard[1].DeleteExpiredAsync(NewId, default).AsTask();
        await TestData.UntilAsync(() => shard[1].WritesUnderWay == 2, "the deletes wait for the write");
        ResumeCommits(shard);
        await Task.WhenAll(writing, deleting);
        await shard[1].DeleteExpiredAsync(NewId, default);

        Assert.That(ReplicaContents.ListVersions(shard[1].Engine), Is.EqualTo("a=- a=expires b=new b=expires c=- c=expires"));
    }

    private static Task<ScriptedShard> OpenDeferringAsync() =>
        OpenServingAsync(static options => options with { Linger = TimeSpan.FromHours(1), LockWait = TimeSpan.FromHours(1) });

    private static async Task CollectAsync(ScriptedShard shard, Timestamp limit)
    {
        Assert.That(await shard[1].RaiseHistoryLimitAsync(limit, default));
        await shard[1].CollectVersionsAsync(entriesMax: 9, default);
        Assert.That(ReplicaContents.ListVersions(shard[1].Engine), Does.Not.Contain("=old"));
    }
}
