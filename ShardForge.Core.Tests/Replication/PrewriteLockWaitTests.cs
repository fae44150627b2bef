using ShardForge.Replication.Protocol;
using static ShardForge.Tests.Replication.LeaderRequests;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Tests what a leader does between a prewrite and the end of its locks. Neither a deferral nor a wait ends by itself.</summary>
internal sealed class PrewriteLockWaitTests
{
    [Test]
    public async Task R15_A_deferred_decision_is_read_through_and_ends_with_the_next_event(
        [Values("write", "waiter", "hurry", "election")] string next)
    {
        await using ScriptedShard shard = await OpenAsync();
        WriteRequest prewrite = Prewrite("new", Row(1), Row(2));
        Timestamp commit = (await ExpectAsync(shard, prewrite)).Timestamp;
        await ExpectAsync(shard, LockOf(prewrite.Id, Row(3)));
        Task<ShardResponse> deciding = SendAsync(shard, StepOf(prewrite, WriteStep.Decide, key: 0, commit));
        await AssertWaitsAsync(deciding);
        Assert.That((await ReadAsync(shard, Row(2)), await ReadAsync(shard, Row(2), commit.Previous)), Is.EqualTo(("new", (string?)null)));
        Assert.That((shard.Leader.LingeringCount, shard.Leader.PessimisticLockCount), Is.EqualTo((1, 0)));

        if (next is "election")
            ElectSecond(shard);
        else if (next is "hurry")
            shard.Leader.HurryDecision(Row(1));
        else
            await ExpectAsync(shard, Write("later", Row(next is "write" ? (byte)9 : (byte)1)));
        Assert.That((await deciding).Status, Is.EqualTo(next is "election" ? ShardStatus.NotLeader : ShardStatus.Decided));
        Assert.That(shard.Leader.LingeringCount, Is.Zero);
    }

    [Test]
    public async Task R15_A_decision_that_may_still_lose_or_is_awaited_is_not_deferred(
        [Values("explicit", "inferred", "awaited")] string kind)
    {
        await using ScriptedShard shard = await OpenAsync();
        WriteRequest prewrite = Prewrite("new", Row(1));
        prewrite = prewrite with { Prewrite = prewrite.Prewrite! with { IsExplicit = kind is "explicit" } };
        Timestamp commit = (await ExpectAsync(shard, prewrite)).Timestamp;
        if (kind is "awaited")
            shard.Leader.HurryDecision(Row(1));

        WriteRequest decision = StepOf(prewrite, WriteStep.Decide, key: 0, commit) with { IsRetry = kind is "inferred" };
        Task<ShardResponse> deciding = await HoldInLogAsync(shard, decision);
        await ExpectAsync(shard, new GetRequest { Key = Row(1), ReadAt = commit }, kind is "awaited" ? ShardStatus.Ok : ShardStatus.Locked);
        ResumeCommits(shard);
        Assert.That((await deciding).Status, Is.EqualTo(ShardStatus.Decided));
    }

    [Test]
    public async Task A_write_that_resolves_committed_locks_itself_keeps_their_versions_below_its_own([Values] bool isPrewrite)
    {
        await using ScriptedShard shard = await OpenAsync();
        WriteRequest prewrite = Prewrite("first", Row(1), Row(2));
        Timestamp start = (await ExpectAsync(shard, prewrite)).Timestamp, commit = shard.Oracle.Take();
        Task<ShardResponse> resolving = SendAsync(shard, prewrite with { Step = WriteStep.Resolve, Prewrite = null, CommitAt = commit });
        await ExpectAsync(shard, Write("lost", Row(2)) with { Start = start }, ShardStatus.Conflict);
        await AssertWaitsAsync(resolving);

        WriteRequest later = isPrewrite ? Prewrite("later", Row(0), Row(1), Row(2)) : Write("later", Row(0), Row(1), Row(2));
        Timestamp written = (await ExpectAsync(shard, later with { Start = commit })).Timestamp;
        Assert.That((await resolving).Status, Is.EqualTo(ShardStatus.Ok));
        Assert.That(written, Is.GreaterThan(commit));
        Assert.That(new[] { await ReadAsync(shard, Row(1), commit), await ReadAsync(shard, Row(2), commit) }, Is.All.EqualTo("first"));
        Assert.That(
            shard.Leader.LocksSeenBefore(long.MaxValue).Select(static held => held.Lock.Transaction),
            Is.EqualTo(Enumerable.Repeat(later.Id, isPrewrite ? 3 : 0)));
    }

    [Test]
    public async Task R20_A_committing_transaction_waits_only_for_a_younger_one([Values] bool validates)
    {
        await using ScriptedShard shard = await OpenAsync();
        WriteRequest holder = Prewrite("v", Row(1)) with { Age = new(50) };
        Timestamp locked = (await ExpectAsync(shard, holder)).Timestamp;
        await ExpectAsync(shard, Write("v", Row(1)) with { Start = locked.Previous }, ShardStatus.Conflict);
        await ExpectAsync(shard, OfAge(60), ShardStatus.Locked);
        Task<ShardResponse> older = SendAsync(shard, OfAge(40));
        await AssertWaitsAsync(older);

        await ExpectAsync(shard, StepOf(holder, WriteStep.Decide, key: 0), ShardStatus.Decided);
        Assert.That((await older).Status, Is.EqualTo(ShardStatus.Ok));

        ShardRequest OfAge(ulong age) => validates
            ? new ValidateRequest { Transaction = NewId(), Age = new(age), Start = locked, Commit = locked, ReadKeys = [Row(1)] }
            : Prewrite("w", Row(1)) with { Age = new(age), Start = locked };
    }

    [Test]
    public async Task A_status_query_waits_for_the_hint_or_the_decision([Values] bool isHinted)
    {
        await using ScriptedShard shard = await OpenAsync();
        WriteRequest prewrite = Prewrite("v", Row(1));
        Timestamp commit = (await ExpectAsync(shard, prewrite)).Timestamp;
        Task<ShardResponse> asking = SendAsync(shard, Question(TransactionRequestKind.Status, prewrite.Id, Row(1)));
        await AssertWaitsAsync(asking);

        await SendAsync(shard, isHinted
            ? Question(TransactionRequestKind.Hint, prewrite.Id, Row(0), Row(1)) with { Timestamp = commit }
            : StepOf(prewrite, WriteStep.Decide, key: 0, commit));
        ShardResponse status = await asking;
        Assert.That(status.Timestamp, Is.EqualTo(commit));

        // A decision is also a hint, which may wake the query before the decision is applied.
        Assert.That(status.Status, Is.AnyOf(ShardStatus.Live, isHinted ? ShardStatus.Live : ShardStatus.Decided));
    }

    [Test]
    public async Task R19_Only_a_heartbeat_extends_the_life_of_a_transaction([Values] bool hasLock)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        WriteRequest prewrite = Prewrite("v", Row(1));
        await ExpectAsync(shard, prewrite);
        TransactionRequest status = Question(TransactionRequestKind.Status, hasLock ? prewrite.Id : NewId(), Row(1));
        await ExpectAsync(shard, status, ShardStatus.Live);
        shard.Time.Advance(shard.Leader.Options.LockLife / 2);
        await ExpectAsync(shard, status with { Question = TransactionRequestKind.Heartbeat });
        shard.Time.Advance(shard.Leader.Options.LockLife / 2);
        await ExpectAsync(shard, status, ShardStatus.Live);
        shard.Time.Advance(shard.Leader.Options.LockLife / 2);
        await ExpectAsync(shard, status, hasLock ? ShardStatus.Expired : ShardStatus.Missing);
    }

    [Test]
    public async Task R14_A_repeated_prewrite_locks_only_its_missing_keys_and_keeps_the_earlier_timestamps()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        WriteRequest whole = Prewrite("v", Row(1), Row(2), Row(3));
        Timestamp first = (await ExpectAsync(shard, whole with { Writes = [whole.Writes[0], whole.Writes[2]] })).Timestamp;
        Timestamp second = (await ExpectAsync(shard, whole with { IsRetry = true })).Timestamp;
        Assert.That((await ExpectAsync(shard, whole with { IsRetry = true })).Timestamp, Is.EqualTo(second).And.GreaterThan(first));
        Assert.That(
            shard.Leader.LocksSeenBefore(long.MaxValue).Select(static held => held.Lock.MinimumCommit),
            Is.EquivalentTo(new[] { first, second, first }));
    }

    [Test]
    public async Task R22_The_writes_of_a_deposed_leader_that_hears_nothing_end_as_unknown_and_free_their_memory()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        Task<ShardResponse>[] writes = [await HoldInLogAsync(shard, Write("v", Row(1))), await HoldInLogAsync(shard, Write("v", Row(2)))];
        Task<ShardResponse> queued = SendAsync(shard, Write("w", Row(1)) with { HasCondition = true });
        ElectSecond(shard);
        Assert.That((await queued).Status, Is.EqualTo(ShardStatus.NotLeader));
        await AssertWaitsAsync(writes);

        shard.Time.Advance(TimeSpan.FromSeconds(10));
        Assert.That((await Task.WhenAll(writes)).Select(static response => response.Status), Is.All.EqualTo(ShardStatus.OutcomeUnknown));
        Assert.That(shard[1].ProposalBytes, Is.Zero);
    }

    private static Task<ScriptedShard> OpenAsync() =>
        OpenServingAsync(static options => options with { Linger = TimeSpan.FromHours(1), LockWait = TimeSpan.FromHours(1) });
}
