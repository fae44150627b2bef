using System.Buffers.Binary;
using System.Collections.Concurrent;
using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Tests.Replication;
using ShardForge.Transactions.Commits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Transactions;

/// <summary>
/// Tests R21 and R22 when a response is lost and the cluster changes before the retry. "Nothing was written" may be reported only when it
/// is certain.
/// </summary>
internal sealed class UnknownOutcomeTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(20);
    private static readonly ShardId s_parent = new(1);
#if RULE_SWITCHES
    private static readonly ShardId s_child = new(2);
#endif
    private static readonly byte[] s_stays = SplitShard.Key(moves: false), s_moves = SplitShard.Key(moves: true);

    // The commit is written in one entry, its response is lost, and the shard splits. The prewrites of the retry find the data, but one
    // gets no response. The primary then tells the outcome.
    [Test]
    public async Task R21_A_single_entry_commit_whose_response_was_lost_is_found_by_a_rollback_after_a_split([Values] bool isBatch)
    {
        await using SplitShard world = await SplitShard.OpenAsync();
        await world.Context.Timestamps.NextAsync(CancellationToken.None);
        world.OnRequest = async request =>
        {
            if (request.Request is WriteRequest { Step: WriteStep.Commit })
            {
                await world.Leader(request.Shard).ExecuteAsync(request, CancellationToken.None);
                await world.SplitAsync();
                throw new ShardLinkException("the answer is lost", mayHaveLeft: true);
            }

            if (request.Request is WriteRequest { Step: WriteStep.Prewrite, Prewrite: { } prewrite } write
                && !write.Writes[0].Key.Span.SequenceEqual(prewrite.Primary))
                throw new ShardLinkException("it does not answer", mayHaveLeft: true);
        };
        await CommitAsync(world, isBatch, TimeSpan.FromSeconds(1));
        world.OnRequest = null;
        Assert.That((await world.GetAsync(s_stays), await world.GetAsync(s_moves)), Is.EqualTo(("mine", "mine")));
    }

    // As above, but the prewrites get no timestamp, so the batch gives up before it has asked about its first attempt.
    [Category("Slow")]
    [Test]
    public async Task R21_A_batch_whose_response_was_lost_is_not_reported_as_unwritten_after_a_split()
    {
        await using SplitShard world = await SplitShard.OpenAsync();
        await world.Context.Timestamps.NextAsync(CancellationToken.None);
        world.OnRequest = async request =>
        {
            if (request.Request is not WriteRequest { Step: WriteStep.Commit })
                return;
            await world.Leader(request.Shard).ExecuteAsync(request, CancellationToken.None);
            await world.SplitAsync();
            world.Oracle.Holds = true;
            throw new ShardLinkException("the answer is lost", mayHaveLeft: true);
        };
        OutcomeUnknownException? unknown = await Assert.ThrowsAsync<OutcomeUnknownException>(
            () => CommitAsync(world, isBatch: true, TimeSpan.FromSeconds(1)));
        world.OnRequest = null;
        world.Oracle.Holds = false;
        world.Oracle.Answer();
        Assert.That(await unknown!.ResolveAsync(), "it has happened");
    }

#if RULE_SWITCHES
    // As above, but later writes have replaced the attempt's versions, and these were collected. The outcome is unknowable, and the write
    // is not repeated.
    [Test]
    public async Task R21_A_single_entry_commit_that_may_have_been_collected_has_an_unknown_outcome([Values] bool keepsTheRule)
    {
        await using SplitShard world = await SplitShard.OpenAsync(
            options => options with { Rules = new ReplicationRules { R22BeginsAboveLimit = keepsTheRule } });
        await world.Context.Timestamps.NextAsync(CancellationToken.None);
        world.OnRequest = async request =>
        {
            if (request.Request is not WriteRequest { Step: WriteStep.Commit })
                return;
            await world.Leader(request.Shard).ExecuteAsync(request, CancellationToken.None);
            await WriteByAnotherAsync(world, s_stays, s_moves);
            await world.CollectAsync(s_parent);
            await world.SplitAsync();
            throw new ShardLinkException("the answer is lost", mayHaveLeft: true);
        };
        if (keepsTheRule)
        {
            OutcomeUnknownException? unknown = await Assert.ThrowsAsync<OutcomeUnknownException>(
                () => CommitAsync(world, isBatch: true, s_limit));
            await Assert.ThrowsAsync<OutcomeUnknownException>(async () => await unknown!.ResolveAsync());
            Assert.That((await world.GetAsync(s_stays), await world.GetAsync(s_moves)), Is.EqualTo(("another's", "another's")));
        }
        else
        {
            await CommitAsync(world, isBatch: true, s_limit);
            Assert.That(await world.GetAsync(s_stays), Is.EqualTo("mine"), "the anomaly: written again, over what came after it");
        }
    }

    // The same case for a single-key write whose outcome is resolved later.
    [Test]
    public async Task R21_A_write_whose_version_may_have_been_collected_is_never_reported_as_unwritten([Values] bool keepsTheRule)
    {
        await using SplitShard world = await SplitShard.OpenAsync(
            options => options with { Rules = new ReplicationRules { R22BeginsAboveLimit = keepsTheRule } });
        WriteRequest write = await NewWriteAsync(world, WriteKind.Put);
        await world.Leader(s_parent).ExecuteAsync(write, CancellationToken.None);
        Assert.That(await world.Context.Resolver.FindOutcomeAsync(write, CancellationToken.None), "asked in time");
        await WriteByAnotherAsync(world, s_moves);
        await world.CollectAsync(s_parent);
        if (keepsTheRule)
            await Assert.ThrowsAsync<OutcomeUnknownException>(
                async () => await world.Context.Resolver.FindOutcomeAsync(write, CancellationToken.None));
        else
            Assert.That(await world.Context.Resolver.FindOutcomeAsync(write, CancellationToken.None), Is.False,
                "the anomaly: it has happened");
    }
#endif

    public enum WriteKind
    {
        Put,
        CompareAndSet,
        Add,
    }

#if RULE_SWITCHES
    // The first response is lost. The key then moves to the child shard, where another replica leads when the second attempt arrives.
    [Test]
    public async Task R22_The_outcome_of_a_request_is_found_after_a_split_and_a_leader_change(
        [Values] WriteKind kind, [Values] bool keepsTheRule)
    {
        await using SplitShard world = await SplitShard.OpenAsync(
            options => options with { Rules = new ReplicationRules { R22FindsOwnTraces = keepsTheRule } });
        WriteRequest write = await NewWriteAsync(world, kind);
        Timestamp first = default;
        world.OnRequest = async request =>
        {
            if (!first.IsZero)
                return;
            first = (await world.Leader(request.Shard).ExecuteAsync(request, CancellationToken.None)).Timestamp;
            if (kind != WriteKind.Add)
                await WriteByAnotherAsync(world, s_moves);
            await world.SplitAsync();
            world.ChangeLeader(s_child);
            throw new ShardLinkException("the answer is lost", mayHaveLeft: true);
        };
        using Deadline deadline = world.Context.StartBackground();
        ShardResponse response = await world.Context.Router.WriteAsync(write, SingleShard.Find, deadline);

        // Without the rule, the repeated compare-and-set is refused, and the abort marker then finds the first attempt.
        bool isFound = keepsTheRule || kind == WriteKind.CompareAndSet;
        Assert.That((response.Status, response.Timestamp == first), Is.EqualTo((ShardStatus.Ok, isFound)));
        string? value = await world.GetAsync(s_moves);
        if (kind == WriteKind.Add)
            Assert.That(BinaryPrimitives.ReadInt64LittleEndian(Bytes(value!)), Is.EqualTo(keepsTheRule ? 1 : 2), "added once");
        else
            Assert.That(value, Is.EqualTo(isFound ? "another's" : "mine"));
    }
#endif

    // The search for an earlier attempt ends at the timestamp of the lock, and includes it. After a split, the retry is a prewrite.
    [Test]
    public async Task R22_A_commit_that_waited_for_its_locks_is_found_after_its_response_was_lost(
        [Values] bool splits, [Values] bool commitsAtTheLock)
    {
        await using SplitShard world = await SplitShard.OpenAsync();
        Timestamp start = await world.Context.Timestamps.NextAsync(CancellationToken.None);
        await WriteByAnotherAsync(world, s_stays, s_moves);
        Timestamp locked = commitsAtTheLock ? new(world.Oracle.Last.Value + 1) : world.Oracle.Take();
        ConcurrentQueue<(ShardStatus Status, Timestamp Commit)> answers = [];
        world.OnRequest = async request =>
        {
            if (request.Request is not WriteRequest { Step: WriteStep.Commit or WriteStep.Prewrite })
                return;
            ShardResponse response = await world.Leader(request.Shard).ExecuteAsync(request, CancellationToken.None);
            answers.Enqueue((response.Status, response.Timestamp));
            if (answers.Count > 1)
                return;
            await WriteByAnotherAsync(world, s_stays, s_moves);
            world.ChangeLeader(s_parent);
            if (splits)
                await world.SplitAsync();
            throw new ShardLinkException("the answer is lost", mayHaveLeft: true);
        };

        await new ShardCommit(world.Context, new CommitSpec
        {
            Id = world.Context.NextId(),
            Age = start,
            Start = start,
            Known = start,
            Writes = [new(s_stays, Bytes("mine")), new(s_moves, Bytes("mine"))],
            LockedAt = [locked, locked],
        }).RunAsync(s_limit, CancellationToken.None);

        Timestamp first = answers.First().Commit;
        Assert.That(first, commitsAtTheLock ? Is.EqualTo(locked) : Is.GreaterThan(locked));
        Assert.That(answers, Has.Count.GreaterThan(1).And.All.EqualTo((ShardStatus.Ok, first)));
        Assert.That((await world.GetAsync(s_stays), await world.GetAsync(s_moves)), Is.EqualTo(("another's", "another's")));
    }

    // The second attempt arrives after the records of the first may have been removed.
    [Test]
    public async Task R18_A_retry_from_before_the_horizon_is_an_unknown_outcome_also_after_a_split()
    {
        await using SplitShard world = await SplitShard.OpenAsync();
        WriteRequest write = await NewWriteAsync(world, WriteKind.Add);
        int attemptCount = 0;
        world.OnRequest = async request =>
        {
            if (++attemptCount > 1)
                return;
            await world.Leader(request.Shard).ExecuteAsync(request, CancellationToken.None);
            await world.SplitAsync();
            world.Oracle.AdvanceTo(new((ulong)TimeSpan.FromMinutes(11).TotalMilliseconds << Timestamp.CounterBits));
            throw new ShardLinkException("the answer is lost", mayHaveLeft: true);
        };
        using Deadline deadline = world.Context.StartBackground();
        await Assert.ThrowsAsync<OutcomeUnknownException>(async () =>
            await world.Context.Router.WriteAsync(write, SingleShard.Find, deadline));
        Assert.That(attemptCount, Is.EqualTo(2), "the answer to the second one says it");
        Assert.That(BinaryPrimitives.ReadInt64LittleEndian(Bytes((await world.GetAsync(s_moves))!)), Is.EqualTo(1), "added once");
    }

#if RULE_SWITCHES
    // The prewrite of the primary is delayed, so the rollback finds no lock there.
    [Test]
    public async Task R21_A_rollback_that_finds_no_lock_at_the_primary_rejects_a_late_prewrite([Values] bool keepsTheRule)
    {
        await using TwoShards world = await TwoShards.OpenAsync(
            configure: options => options with { Rules = new ReplicationRules { R14FindsOwnTraces = keepsTheRule } });
        WriteRequest? late = null;
        world.OnRequest = request =>
        {
            if (request is not { Shard.Value: 1, Request: WriteRequest { Step: WriteStep.Prewrite } prewrite })
                return Task.CompletedTask;
            late = prewrite;
            throw new ShardLinkException("it is still on its way", mayHaveLeft: true);
        };
        CommitSpec spec = world.Spec(new(100), (world.Key(1), "a"), (world.Key(2), "b")) with { Id = new(9, 2) };
        ShardCommit commit = new(world.Context, spec);
        await Assert.ThrowsAsync<ShardUnavailableException>(
            async () => await commit.RunAsync(TwoShards.ShortLimit, CancellationToken.None));
        await commit.Cleanup;
        ShardResponse response = await world.Shards[0].Leader.ExecuteAsync(late!, CancellationToken.None);
        Assert.That(response.Status, Is.EqualTo(keepsTheRule ? ShardStatus.Conflict : ShardStatus.Ok));
        Assert.That(world.Locks(1), Has.Count.EqualTo(keepsTheRule ? 0 : 1), "nobody would end it");
    }
#endif

    // The first attempt is refused because the history limit has passed its timestamp. The batch keeps its age, which stays below the
    // limit.
    [Test]
    public async Task R12_A_cross_shard_batch_overtaken_by_the_history_limit_succeeds_on_retry()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        int refusedCount = 0;
        world.OnRequest = async request =>
        {
            if (request.Request is not WriteRequest { Step: WriteStep.Prewrite } || Interlocked.Increment(ref refusedCount) > 1)
                return;
            foreach (Replication.ScriptedShard shard in world.Shards)
                await shard.Leader.RaiseHistoryLimitAsync(
                    await shard.Leader.Options.Timestamps.NextAsync(CancellationToken.None), CancellationToken.None);
            await world.Context.Timestamps.NextAsync(CancellationToken.None);
        };
        await BatchCommit.RunAsync(
            world.Context, [new(world.Key(1), Bytes("a")), new(world.Key(2), Bytes("b"))], s_limit, CancellationToken.None);
        Assert.That(
            (await world.GetAsync(world.Context, world.Key(1)), await world.GetAsync(world.Context, world.Key(2))), Is.EqualTo(("a", "b")));
    }

    private static async Task CommitAsync(SplitShard world, bool isBatch, TimeSpan limit)
    {
        WriteRun writes = [new(s_stays, Bytes("mine")), new(s_moves, Bytes("mine"))];
        if (isBatch)
        {
            await BatchCommit.RunAsync(world.Context, writes, limit, CancellationToken.None);
            return;
        }

        Timestamp start = await world.Context.Timestamps.NextAsync(CancellationToken.None);
        await new ShardCommit(world.Context,
            new CommitSpec { Id = world.Context.NextId(), Age = start, Start = start, Known = start, Writes = writes })
            .RunAsync(limit, CancellationToken.None);
    }

    private static async Task<WriteRequest> NewWriteAsync(SplitShard world, WriteKind kind)
    {
        byte[] one = new byte[sizeof(long)];
        one[0] = 1;
        return new WriteRequest
        {
            Id = world.Context.NextId(),
            KnownTimestamp = await world.Context.Timestamps.NextAsync(CancellationToken.None),
            Writes = [new(s_moves, kind == WriteKind.Add ? one : Bytes("mine"))],
            HasCondition = kind == WriteKind.CompareAndSet,
            Change = kind == WriteKind.Add ? ValueChange.Add : ValueChange.None,
        };
    }

    private static async Task WriteByAnotherAsync(SplitShard world, params byte[][] keys)
    {
        WriteRequest write = new()
        {
            Id = world.Context.NextId(),
            KnownTimestamp = world.Oracle.Last,
            Writes = [.. keys.Select(static key => new KeyWrite(key, Bytes("another's")))],
        };
        Assert.That((await world.Leader(s_parent).ExecuteAsync(write, CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Ok));
    }
}
