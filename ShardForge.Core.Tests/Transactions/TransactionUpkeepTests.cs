using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Upkeep;
using ShardForge.Routing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Replication;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Transactions;

/// <summary>
/// Tests a node's background work for transactions: heartbeats, the expiry of silent owners, and the removal of old records.
/// </summary>
internal sealed class TransactionUpkeepTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(20), s_horizon = TimeSpan.FromMinutes(10);

    // Shard 1 has a lock of a dead owner whose primary is unreachable. The resolver waits for that primary until it times out.
    [Test]
    public async Task R19_Heartbeats_continue_while_a_shard_is_unreachable()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        TaskCompletionSource cut = new();
        int beats = 0;
        TransactionContext dead = world.CreateContext();
        CommitSpec left = world.Spec(new(100), (world.Key(1), "left"), (world.Key(2), "never came")) with { Id = new(9, 1) };
        world.OnRequest = request => request switch
        {
            { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } } =>
                Task.FromException(new ShardLinkException("it is cut off", mayHaveLeft: true)),
            { Request: WriteRequest { Step: WriteStep.Decide or WriteStep.Resolve } or TransactionRequest { Question: TransactionRequestKind.Hint } } =>
                Task.FromException(new ShardLinkException("it is dead", mayHaveLeft: false)),
            _ => Task.CompletedTask,
        };
        await Assert.CatchAsync<ShardForgeException>(
            async () => await new ShardCommit(dead, left).RunAsync(TwoShards.ShortLimit, CancellationToken.None));
        await UntilAsync(() => world.Locks(1).Count == 1, "its lock is there");
        world.OnRequest = request =>
        {
            if (request.Request is TransactionRequest { Question: TransactionRequestKind.Heartbeat })
                Interlocked.Increment(ref beats);
            return request.Shard.Value == 2 ? cut.Task : Task.CompletedTask;
        };
        TransactionContext context = world.CreateContext(world.Time);
        context.Open.Add(new OperationId(7, 1), world.Key(1, 3), 0);
        using CancellationTokenSource stop = new();
        Task upkeep = Upkeep(world, context).RunAsync(stop.Token);
        await UntilAsync(
            () =>
            {
                world.Time.Advance(TimeSpan.FromMilliseconds(500));
                return Volatile.Read(ref beats) > 20;
            },
            "heartbeats go on");
        await stop.CancelAsync();
        cut.SetResult();
        await upkeep;
    }

    // The decision is needed as long as any lock of its transaction remains.
    [Test]
    public async Task R18_A_decision_is_kept_beyond_the_horizon_until_every_other_lock_is_resolved()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(1)));
        await world.GetAsync(world.Context, world.Key(1));
        // The other shard takes the lock, and then hears nothing more from the coordinator.
        world.OnRequest = static request => request.Shard.Value == 2
            && request.Request is WriteRequest { Step: WriteStep.Resolve } or TransactionRequest { Question: TransactionRequestKind.Hint }
            ? Task.FromException(new ShardLinkException("it is cut off", mayHaveLeft: false))
            : Task.CompletedTask;
        CommitSpec spec = world.Spec(world.Oracle.Take(), (world.Key(1), "a"), (world.Key(2), "b")) with { Id = new(9, 2) };
        await new ShardCommit(world.Context, spec).RunAsync(s_limit, CancellationToken.None);
        await UntilAsync(() => world.Locks(1).Count == 0, "it is decided");
        using CancellationTokenSource stop = new();
        Task upkeep = Upkeep(world).RunAsync(stop.Token);
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(30)));
        int refused = 0;
        world.OnRequest = request =>
        {
            // Only the background sweep may resolve the lock.
            if (request.Request is not (WriteRequest { Step: WriteStep.Resolve } or TransactionRequest { Question: TransactionRequestKind.Status }))
                return Task.CompletedTask;
            if (request.Request is WriteRequest)
                Interlocked.Increment(ref refused);
            return Task.FromException(new ShardLinkException("it is cut off", mayHaveLeft: false));
        };
        await AdvanceUntilAsync(world, () => Volatile.Read(ref refused) > 3, "the sweep tries to resolve the lock");
        Assert.That(Expired(world), Has.Count.EqualTo(1), "the decision is still there");
        Assert.That(world.Locks(2), Has.Count.EqualTo(1));

        // Once the shard is reachable, the lock is resolved from the decision, and only then is the decision removed.
        world.OnRequest = null;
        await AdvanceUntilAsync(world, () => Expired(world).Count == 0, "the decision goes");
        Assert.That(world.Locks(2), Is.Empty);
        Assert.That(await world.GetAsync(world.CreateContext(), world.Key(2)), Is.EqualTo("b"), "acknowledged, so it is there");
        await stop.CancelAsync();
        await upkeep;
    }

    // There are more records than one scan returns. The clock advances by only one round, because records left for the next round would
    // pile up.
    [Category("Slow")]
    [Test]
    public async Task R18_One_round_removes_all_records_whose_horizon_has_passed()
    {
        const int Count = 25_000;
        await using TwoShards world = await TwoShards.OpenAsync();
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(1)));
        await world.GetAsync(world.Context, world.Key(1));
        ShardReplica leader = world.Shards[0].Leader;
        Timestamp known = world.Oracle.Take();
        for (int i = 0; i < Count; i++)
        {
            WriteRequest mark = Replication.Requests.Put($"mark{i}", "") with { Step = WriteStep.Mark, KnownTimestamp = known };
            Assert.That((await leader.ExecuteAsync(mark, CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Missing));
        }

        Assert.That(leader.RecordCount, Is.EqualTo(Count));
        using CancellationTokenSource stop = new();
        Task upkeep = Upkeep(world).RunAsync(stop.Token);
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(30)));
        world.Time.Advance(TimeSpan.FromSeconds(10));
        await UntilAsync(() => leader.RecordCount == 0, "all are forgotten");
        Assert.That(Expired(world), Is.Empty);
        await stop.CancelAsync();
        await upkeep;
    }

    [Test]
    public async Task The_status_counts_the_records_of_decided_transactions()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 4 });
        Assert.That(CountRecords(), Is.Zero);
        WriteBatch batch = new();
        for (int i = 0; i < 40; i++)
            batch.Put(Bytes($"key{i}"), Bytes("a"));
        await node.WithLocks().WriteAsync(batch);
        await UntilAsync(() => CountRecords() == 1, "the decision is written");

        long? CountRecords() => node.GetStatus().Shards.Sum(static shard => shard.Replicas.Single().TransactionRecords);
    }

    [Category("Slow")]
    [Test]
    public async Task R18_Records_that_must_be_retained_too_long_are_logged()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(1)));
        await world.GetAsync(world.Context, world.Key(1));
        world.OnRequest = static request => request.Request is WriteRequest { Step: WriteStep.Resolve }
            ? Task.FromException(new ShardLinkException("it is cut off", mayHaveLeft: false))
            : Task.CompletedTask;
        CommitSpec spec = world.Spec(world.Oracle.Take(), (world.Key(1), "a"), (world.Key(2), "b")) with { Id = new(9, 2) };
        await new ShardCommit(world.Context, spec).RunAsync(s_limit, CancellationToken.None);
        await UntilAsync(() => world.Locks(1).Count == 0, "it is decided");
        using TestLog log = new();
        using CancellationTokenSource stop = new();
        Task upkeep = Upkeep(world, logger: log.CreateLogger("upkeep")).RunAsync(stop.Token);
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(30)));
        await AdvanceUntilAsync(world, () => log.Has("Shard 0001 keeps 1 records"), "the log says so");
        world.OnRequest = null;
        await AdvanceUntilAsync(world, () => log.Has("Shard 0001 keeps 0 records"), "and that it is over");
        await stop.CancelAsync();
        await upkeep;
    }

#if RULE_SWITCHES
    // Without the refusal, a prewrite delayed beyond the horizon would find its abort marker gone and create half a commit.
    [Test]
    public async Task R18_A_prewrite_from_before_the_horizon_is_refused_once_its_abort_marker_is_gone([Values] bool keepsTheRule)
    {
        await using TwoShards world = await TwoShards.OpenAsync(
            configure: options => options with { Rules = ReplicationRules.All with { R18RefusesTooOld = keepsTheRule } });
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(1)));
        await world.GetAsync(world.Context, world.Key(1));
        TaskCompletionSource late = new();
        world.OnRequest = request =>
            request is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } } ? late.Task : Task.CompletedTask;
        CommitSpec spec = world.Spec(world.Oracle.Take(), (world.Key(1), "a"), (world.Key(2), "b")) with { Id = new(9, 2) };
        Task<Timestamp> commit = new ShardCommit(world.Context, spec).RunAsync(s_limit, CancellationToken.None).AsTask();
        await UntilAsync(() => world.Locks(1).Count == 1, "the primary is locked");
        TransactionContext other = world.CreateContext();
        Task<string?> read = world.GetAsync(other, world.Key(1));
        await AdvanceUntilAsync(world, () => read.IsCompleted, "the owner's silence is noticed");
        Assert.That(await read, Is.Null, "rolled back");
        using CancellationTokenSource stop = new();
        Task upkeep = Upkeep(world).RunAsync(stop.Token);
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(30)));
        await AdvanceUntilAsync(world, () => Expired(world).Count == 0, "mark and abort are forgotten");
        await stop.CancelAsync();
        await upkeep;
        late.SetResult();
        await commit.ContinueWith(
            static ended => _ = ended.Exception, CancellationToken.None, TaskContinuationOptions.ExecuteSynchronously,
            TaskScheduler.Default);
        if (keepsTheRule)
        {
            Assert.That(commit.IsFaulted);
            Assert.That(await world.GetAsync(other, world.Key(2)), Is.Null);
        }
        else
        {
            Assert.That(commit.IsCompletedSuccessfully, "the anomaly: acknowledged although it was rolled back");
            Assert.That(await world.GetAsync(other, world.Key(1)), Is.Null);
        }
    }

    // The outcome is resolved before the write arrives, so an abort marker is set and "not written" is reported. The write is then delayed
    // until the marker is gone.
    [Test]
    public async Task R18_A_write_reported_as_unwritten_is_not_applied_once_its_abort_marker_is_gone([Values] bool keepsTheRule)
    {
        await using TwoShards world = await TwoShards.OpenAsync(
            configure: options => options with { Rules = ReplicationRules.All with { R18RefusesTooOld = keepsTheRule } });
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(1)));
        WriteRequest late = Replication.Requests.Put(Text(world.Key(1))!, "a") with { KnownTimestamp = world.Oracle.Take() };
        Assert.That(await world.Context.Resolver.FindOutcomeAsync(late, CancellationToken.None), Is.False);
        Assert.That(
            (await world.Shards[0].Leader.ExecuteAsync(late, CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Conflict),
            "the mark is there");
        using CancellationTokenSource stop = new();
        Task upkeep = Upkeep(world).RunAsync(stop.Token);
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(30)));
        await AdvanceUntilAsync(world, () => Expired(world).Count == 0, "the mark is forgotten");
        await stop.CancelAsync();
        await upkeep;
        ShardResponse response = await world.Shards[0].Leader.ExecuteAsync(late, CancellationToken.None);
        Assert.That(
            response.Status, Is.EqualTo(keepsTheRule ? ShardStatus.TooOld : ShardStatus.Ok),
            keepsTheRule ? "refused" : "the anomaly: it has happened after all");
    }
#endif

    // The write was applied, overwritten and collected. A lookup would find nothing, and "not written" would be false.
    [Test]
    public async Task R18_The_outcome_of_a_write_is_unknown_once_its_records_may_be_gone()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(1)));
        WriteRequest write = Replication.Requests.Put(Text(world.Key(1))!, "a") with { KnownTimestamp = world.Oracle.Take() };
        await world.Shards[0].Leader.ExecuteAsync(write, CancellationToken.None);
        Assert.That(await world.Context.Resolver.FindOutcomeAsync(write, CancellationToken.None), "asked in time");
        await world.Shards[0].Leader.ExecuteAsync(
            Replication.Requests.Put(Text(world.Key(1))!, "b") with { KnownTimestamp = world.Oracle.Take() }, CancellationToken.None);
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(30)));
        await world.GetAsync(world.Context, world.Key(1));
        await world.Shards[0].Leader.RaiseHistoryLimitAsync(At(TimeSpan.FromMinutes(20)), CancellationToken.None);
        await world.Shards[0].Leader.CollectVersionsAsync(1_000, CancellationToken.None);
        await Assert.ThrowsAsync<OutcomeUnknownException>(async () =>
            await world.Context.Resolver.FindOutcomeAsync(write, CancellationToken.None));
    }

    [Test]
    public async Task R18_The_outcome_of_a_cross_shard_commit_is_unknown_once_its_records_may_be_gone()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(1)));
        await world.GetAsync(world.Context, world.Key(1));
        world.OnRequest = static request => request.Request is WriteRequest { Step: WriteStep.Prewrite or WriteStep.Decide }
            ? Task.FromException(new ShardLinkException("it is cut off", mayHaveLeft: true))
            : Task.CompletedTask;
        OutcomeUnknownException? unknown = await Assert.ThrowsAsync<OutcomeUnknownException>(async () =>
            await world.Commit(world.Oracle.Take(), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(
                TwoShards.ShortLimit, CancellationToken.None));
        world.OnRequest = static request => request.Request is WriteRequest
            ? Task.FromException(new ObjectDisposedException("what goes on behind the call"))
            : Task.CompletedTask;
        await UntilAsync(() => world.Context.Background.Count == 0, "nothing goes on behind it");
        world.OnRequest = null;
        world.Oracle.AdvanceTo(At(TimeSpan.FromMinutes(30)));
        await world.GetAsync(world.Context, world.Key(1));
        OutcomeUnknownException? forgotten = await Assert.ThrowsAsync<OutcomeUnknownException>(async () => await unknown!.ResolveAsync());
        Assert.That(forgotten!.IsForgotten);
    }

    [Test]
    public async Task R19_A_new_leader_of_the_primary_restarts_the_heartbeat_timeout()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        TaskCompletionSource late = new();
        world.OnRequest = request =>
            request is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } } ? late.Task : Task.CompletedTask;
        CommitSpec spec = world.Spec(new(100), (world.Key(1), "a"), (world.Key(2), "b")) with { Id = new(9, 2) };
        Task<Timestamp> commit = new ShardCommit(world.Context, spec).RunAsync(s_limit, CancellationToken.None).AsTask();
        await UntilAsync(() => world.Locks(1).Count == 1, "the primary is locked");
        TimeSpan life = world.Shards[0].Leader.Options.LockLife;
        Assert.That(await StatusAsync(world, spec.Id), Is.EqualTo(ShardStatus.Live));
        world.Time.Advance(life - TimeSpan.FromMilliseconds(1));
        Assert.That(await StatusAsync(world, spec.Id), Is.EqualTo(ShardStatus.Live));
        world.Shards[0].Group.Elect(Replication.ScriptedShard.ReplicaOf(new(1), 2));
        Assert.That(await StatusAsync(world, spec.Id), Is.EqualTo(ShardStatus.Live), "the new leader starts counting");
        world.Time.Advance(life - TimeSpan.FromMilliseconds(1));
        Assert.That(await StatusAsync(world, spec.Id), Is.EqualTo(ShardStatus.Live));
        await BeatAsync(world, spec.Id);
        world.Time.Advance(life - TimeSpan.FromMilliseconds(1));
        Assert.That(await StatusAsync(world, spec.Id), Is.EqualTo(ShardStatus.Live), "a heartbeat counts");
        world.Time.Advance(TimeSpan.FromMilliseconds(1));
        Assert.That(await StatusAsync(world, spec.Id), Is.EqualTo(ShardStatus.Expired));
        late.SetResult();
        await commit.ContinueWith(
            static ended => _ = ended.Exception, CancellationToken.None, TaskContinuationOptions.ExecuteSynchronously,
            TaskScheduler.Default);
    }

    // One lock is written, the primary's prewrite is lost, and the coordinator dies. The primary must still start a timeout.
    [Test]
    public async Task R19_A_transaction_unknown_to_its_primary_times_out_from_the_first_status_request_or_heartbeat()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        OperationId id = new(9, 2);
        TimeSpan life = world.Shards[0].Leader.Options.LockLife;
        Assert.That(await StatusAsync(world, id), Is.EqualTo(ShardStatus.Live));
        world.Time.Advance(life - TimeSpan.FromMilliseconds(1));
        await BeatAsync(world, id);
        world.Time.Advance(life - TimeSpan.FromMilliseconds(1));
        Assert.That(await StatusAsync(world, id), Is.EqualTo(ShardStatus.Live), "a heartbeat without a lock counts");
        world.Time.Advance(TimeSpan.FromMilliseconds(1));
        Assert.That(await StatusAsync(world, id), Is.EqualTo(ShardStatus.Missing));

        // The reader that met the other lock sets an abort marker at the primary, so that the lost prewrite is refused if it arrives after
        // all.
        CommitSpec spec = world.Spec(new(100), (world.Key(1), "a"), (world.Key(2), "b")) with { Id = id };
        TaskCompletionSource late = new();
        world.OnRequest = request =>
            request is { Shard.Value: 1, Request: WriteRequest { Step: WriteStep.Prewrite } } ? late.Task : Task.CompletedTask;
        Task<Timestamp> commit = new ShardCommit(world.Context, spec).RunAsync(s_limit, CancellationToken.None).AsTask();
        await UntilAsync(() => world.Locks(2).Count == 1, "the other lock is there");
        Task<string?> read = world.GetAsync(world.CreateContext(), world.Key(2));
        await AdvanceUntilAsync(world, () => read.IsCompleted, "the owner's silence is noticed");
        Assert.That(await read, Is.Null);
        late.SetResult();
        await Assert.ThrowsAsync<TransactionConflictException>(async () => await commit);
        await UntilAsync(() => world.Locks(1).Count + world.Locks(2).Count == 0, "nothing is left");
    }

    private static TransactionUpkeep Upkeep(TwoShards world, TransactionContext? context = null, ILogger? logger = null) => new(
        context ?? world.CreateContext(world.Time), () =>
            world.Shards.Select(static shard => shard.Leader), static () => default, static () => s_horizon, s_horizon,
            logger ?? NullLogger.Instance);

    private static Timestamp At(TimeSpan time) => new((ulong)time.TotalMilliseconds << Timestamp.CounterBits);

    private static List<ExpiredOperation> Expired(TwoShards world)
    {
        List<ExpiredOperation> found = [];
        foreach (Replication.ScriptedShard shard in world.Shards)
            shard.Leader.FindExpiredOperations(Timestamp.Max, null, 1_000, found);
        return found;
    }

    private static async Task<ShardStatus> StatusAsync(TwoShards world, OperationId id) =>
        (await world.Shards[0].Leader.ExecuteAsync(new TransactionRequest
        {
            Question = TransactionRequestKind.Status,
            Transaction = id,
            Keys = [world.Key(1)],
            Timestamp = new(100),
        }, CancellationToken.None)).Status;

    private static async Task BeatAsync(TwoShards world, OperationId id) => Assert.That((await world.Shards[0].Leader.ExecuteAsync(
        new TransactionRequest { Question = TransactionRequestKind.Heartbeat, Transaction = id, Keys = [world.Key(1)] },
            CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Ok));

    private static Task AdvanceUntilAsync(TwoShards world, Func<bool> condition, string what) => UntilAsync(
        () =>
        {
            world.Time.Advance(TimeSpan.FromMilliseconds(500));
            return condition();
        },
        what);
}
