using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Tests.Replication;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Transactions;

/// <summary>
/// Tests the rules of the commit coordinator and the lock resolver, each with a history that would break without the rule.
/// </summary>
internal sealed class ShardCommitTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(20);

    [Test]
    public async Task R15_A_commit_returns_after_one_round_of_consensus()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        foreach (Replication.ScriptedShard shard in world.Shards)
            shard.Group.HoldsCommits = true;
        Task<Timestamp> commit = world.Commit(new(100), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(
            s_limit, CancellationToken.None).AsTask();
        await UntilAsync(() => world.Shards.All(static shard => shard.Group.UncommittedCount == 1), "both prewrites are proposed");
        Assert.That(commit.IsCompleted, Is.False);
        long[] before = [.. world.Shards.Select(static shard => shard.Group.CommitIndex.Value)];
        foreach (Replication.ScriptedShard shard in world.Shards)
            shard.Group.Commit(1);
        Timestamp committed = await commit;
        Assert.That(
            world.Shards.Select(static shard => shard.Group.CommitIndex.Value), Is.EqualTo(before.Select(static index => index + 1)),
            "one entry a shard, in parallel, and the caller goes on");
        foreach (Replication.ScriptedShard shard in world.Shards)
        {
            shard.Group.HoldsCommits = false;
            shard.Group.Commit();
        }

        await UntilAsync(() => world.Locks(1).Count + world.Locks(2).Count == 0, "decision and resolution follow");
        Assert.That(await world.GetAsync(world.Context, world.Key(1), committed), Is.EqualTo("a"));
        Assert.That(await world.GetAsync(world.Context, world.Key(2), committed), Is.EqualTo("b"));
    }

    [Test]
    public async Task R23_A_read_only_transaction_proposes_nothing()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        await world.Commit(new(100), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(s_limit, CancellationToken.None);
        await UntilAsync(() => world.Locks(1).Count + world.Locks(2).Count == 0, "it is resolved");
        long[] before = [.. world.Shards.Select(static shard => shard.Group.CommitIndex.Value)];
        ClientTransaction reader = new(
            world.Context, new TransactionOptions { Isolation = IsolationLevel.Serializable }, world.Oracle.Take(), world.Oracle.Last,
            TimeProvider.System.GetTimestamp(), world.Context.Snapshots.Open(default));
        Assert.That(await reader.GetAsync(world.Key(1), CancellationToken.None), Is.EqualTo(Bytes("a")));
        Assert.That(await reader.GetAsync(world.Key(2), CancellationToken.None), Is.EqualTo(Bytes("b")));
        await reader.CommitAsync(CancellationToken.None);
        Assert.That(world.Shards.Select(static shard => shard.Group.CommitIndex.Value), Is.EqualTo(before));
    }

    // The decision is durable at the primary, and the other shard does not know it yet. The reader does not wait, and the lock is resolved
    // in the background.
    [Test]
    public async Task R23_A_read_only_transaction_reads_past_decided_locks_and_proposes_nothing()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        TaskCompletionSource resolutions = new();
        world.OnRequest = request => request.Request switch
        {
            WriteRequest { Step: WriteStep.Resolve } => resolutions.Task,
            TransactionRequest { Question: TransactionRequestKind.Hint } =>
                Task.FromException(new ShardLinkException("it is lost", mayHaveLeft: false)),
            _ => Task.CompletedTask,
        };
        CommitSpec spec = world.Spec(new(100), (world.Key(1), "a"), (world.Key(2), "b")) with { Id = new(9, 2) };
        await new ShardCommit(world.Context, spec).RunAsync(s_limit, CancellationToken.None);
        await UntilAsync(() => world.Locks(1).Count == 0, "it is decided");
        long[] before = [.. world.Shards.Select(static shard => shard.Group.CommitIndex.Value)];
        TransactionContext other = world.CreateContext();
        ClientTransaction reader = new(
            other, new TransactionOptions { Isolation = IsolationLevel.Serializable }, world.Oracle.Take(), world.Oracle.Last,
            TimeProvider.System.GetTimestamp(), other.Snapshots.Open(default));
        Assert.That(await reader.GetAsync(world.Key(2), CancellationToken.None).AsTask().WaitAsync(s_limit), Is.EqualTo(Bytes("b")));
        List<string?> scanned = [];
        await foreach (KeyValuePair<byte[], byte[]> entry in reader.ScanAsync(KeyRange.All, new ScanOptions(), CancellationToken.None))
            scanned.Add(Text(entry.Value));
        await reader.CommitAsync(CancellationToken.None);
        Assert.That(scanned, Is.EquivalentTo(new[] { "a", "b" }));
        Assert.That(world.Shards.Select(static shard => shard.Group.CommitIndex.Value), Is.EqualTo(before));
        Assert.That(world.Locks(2), Has.Count.EqualTo(1));
        resolutions.SetResult();
        await UntilAsync(() => world.Locks(2).Count == 0, "the lock ends behind it");
    }

    // The id chooses the primary, which is prewritten first, so different ids split different shards.
    [Test]
    public async Task R15_No_write_is_omitted_when_shards_split_while_prewrites_are_sent([Values(0, 1, 2, 3)] int id)
    {
        await using TwoShards world = await TwoShards.OpenAsync(spareCount: 6);
        world.Current = Quarters(1, splitQuarter: null);
        ShardMap after = Quarters(2, splitQuarter: (id + 1) % 4);
        world.OnRequest = request =>
        {
            if (request.Request is WriteRequest { Step: WriteStep.Prewrite })
                world.Current = after;
            return Task.CompletedTask;
        };
        CommitSpec spec = world.Spec(new(100), [.. Enumerable.Range(0, 40).Select(static i => (Bytes($"key{i:D2}"), "a"))]) with
        {
            Id = new(
            9, 4 + (ulong)id)
        };
        Timestamp committed = await new ShardCommit(world.Context, spec).RunAsync(s_limit, CancellationToken.None);
        TransactionContext other = world.CreateContext();
        foreach (KeyWrite write in spec.Writes)
            Assert.That(await world.GetAsync(other, write.Key.ToArray(), committed), Is.EqualTo("a"), Text(write.Key.ToArray()));
        await UntilAsync(
            () => Enumerable.Range(1, world.Shards.Length).Sum(shard => world.Locks(shard).Count) == 0,
            "decision and resolutions follow, also where the shards are others by now");
    }

    // Builds a map of four shards, of which one may be split in two.
    private static ShardMap Quarters(ulong version, int? splitQuarter)
    {
        List<ShardRoute> routes = [];
        for (int quarter = 0; quarter < 4; quarter++)
        {
            int first = quarter * 0x4000, end = first + 0x4000, middle = quarter == splitQuarter ? first + 0x2000 : end;
            routes.Add(new ShardRoute(new(quarter + 1), new SlotRange((ushort)first, (ushort)(middle - 1)), default, ["n1"]));
            if (middle < end)
                routes.Add(new ShardRoute(new(quarter + 5), new SlotRange((ushort)middle, (ushort)(end - 1)), default, ["n1"]));
        }

        return new ShardMap(version, PartitionRule.WholeKey, routes);
    }

#if RULE_SWITCHES
    // The coordinator dies after its prewrites, so its decision is never sent.
    [Test]
    public async Task R17_A_commit_whose_coordinator_died_is_resolved_by_whoever_meets_its_locks([Values] bool resolvesLargestM)
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        await world.GetAsync(world.Context, world.Key(2));
        world.OnRequest = static request =>
            request.Request is WriteRequest { Step: WriteStep.Decide or WriteStep.Resolve } or TransactionRequest { Question: TransactionRequestKind.Hint }
            ? Task.FromException(new ShardLinkException("the coordinator is dead", mayHaveLeft: false))
            : Task.CompletedTask;
        Timestamp committed = await world.Commit(new(100), (world.Key(1), "a"), (world.Key(2), "b"), (world.Key(2, 1), "c")).RunAsync(
            s_limit, CancellationToken.None);
        world.OnRequest = null;
        TransactionContext other = world.CreateContext();
        other.Rules = new TransactionRules { R14LargestM = resolvesLargestM };
        world.Oracle.AdvanceTo(new(committed.Value + 50));
        Task<string?> read = world.GetAsync(other, world.Key(2), world.Oracle.Take());
        await ExpireAsync(world, read);
        Assert.That(await read, Is.EqualTo("b"), "acknowledged, so it is there");
        Assert.That(await world.GetAsync(other, world.Key(1)), Is.EqualTo("a"));
        await UntilAsync(() => world.Locks(1).Count == 0, "it is decided");
        Timestamp found = MvccReader.Read(world.Shards[0].Leader.Engine, world.Key(1), Timestamp.Max).Timestamp;
        if (resolvesLargestM)
            Assert.That(found, Is.EqualTo(committed));
    }
#endif

    // If all keys were checked at once, the requests would keep timing out together and the locks would stay.
    [Test]
    public async Task R17_A_large_commit_whose_coordinator_died_is_resolved_in_parts()
    {
        const int KeyCount = 2_500, AskedMax = 1_024;
        await using TwoShards world = await TwoShards.OpenAsync();
        int asked = 0, askedMost = 0;
        TaskCompletionSource enough = new(TaskCreationOptions.RunContinuationsAsynchronously);
        world.OnRequest = async request =>
        {
            if (!enough.Task.IsCompleted && request.Request
                is WriteRequest { Step: WriteStep.Decide or WriteStep.Resolve } or TransactionRequest { Question: TransactionRequestKind.Hint })
                throw new ShardLinkException("the coordinator is dead", mayHaveLeft: false);
            if (request.Request is not WriteRequest { Step: WriteStep.Mark })
                return;
            askedMost = Math.Max(askedMost, Interlocked.Increment(ref asked));
            if (askedMost == AskedMax)
                enough.TrySetResult();
            await enough.Task;
            Interlocked.Decrement(ref asked);
        };
        await world.Commit(new(100), [.. Enumerable.Range(0, KeyCount).Select(static i => (Bytes($"large{i}"), "a"))]).RunAsync(
            s_limit, CancellationToken.None);
        Task<string?> read = world.GetAsync(world.CreateContext(), Bytes("large7"));
        await ExpireAsync(world, read);
        Assert.That(await read, Is.EqualTo("a"), "acknowledged, so it is there");
        Assert.That(askedMost, Is.EqualTo(AskedMax));
    }

    [Test]
    public async Task R17_A_prewrite_that_never_arrived_is_marked_and_its_transaction_rolled_back()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        TaskCompletionSource late = new();
        world.OnRequest = request =>
            request is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } } ? late.Task : Task.CompletedTask;
        Task<Timestamp> commit = world.Commit(new(100), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(
            s_limit, CancellationToken.None).AsTask();
        await UntilAsync(() => world.Locks(1).Count == 1, "the first lock is there");
        TransactionContext other = world.CreateContext();
        Task<string?> read = world.GetAsync(other, world.Key(1));
        await ExpireAsync(world, read);
        Assert.That(await read, Is.Null);
        late.SetResult();
        await Assert.ThrowsAsync<TransactionConflictException>(async () => await commit);
        Assert.That(await world.GetAsync(other, world.Key(2)), Is.Null);
        await UntilAsync(() => world.Locks(1).Count + world.Locks(2).Count == 0, "nothing is left");
    }

#if RULE_SWITCHES
    [Test]
    public async Task R16_Locks_of_a_transaction_with_reads_are_never_inferred_as_committed([Values] bool keepsTheRule)
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        TaskCompletionSource validation = new();
        world.OnRequest = request => request.Request is ValidateRequest ? validation.Task : Task.CompletedTask;
        CommitSpec spec = world.Spec(new(100), (world.Key(1), "a"), (world.Key(2), "b")) with { ReadKeys = [world.Key(1, 5)] };
        Task<Timestamp> commit = new ShardCommit(world.Context, spec).RunAsync(s_limit, CancellationToken.None).AsTask();
        await UntilAsync(() => world.Locks(1).Count + world.Locks(2).Count == 2, "both locks are there");
        // A key that the transaction read changes before validation, so it must not commit.
        await world.Shards[0].Leader.ExecuteAsync(Replication.Requests.Put(Text(world.Key(1, 5))!, "changed"), CancellationToken.None);
        TransactionContext other = world.CreateContext();
        other.Rules = new TransactionRules { R16RollsBackExplicit = keepsTheRule };
        Task<string?> read = world.GetAsync(other, world.Key(1));
        await ExpireAsync(world, read);
        Assert.That(
            await read, keepsTheRule ? Is.Null : Is.EqualTo("a"),
            keepsTheRule ? "rolled back" : "the anomaly: committed although its read had changed");
        validation.SetResult();
        if (keepsTheRule)
            await Assert.ThrowsAsync<TransactionConflictException>(async () => await commit);
        else
            await commit.ContinueWith(
                static ended => _ = ended.Exception, CancellationToken.None, TaskContinuationOptions.ExecuteSynchronously,
                TaskScheduler.Default);
    }

    [Test]
    public async Task R16_A_read_key_that_changed_before_the_commit_timestamp_is_a_conflict([Values] bool keepsTheRule)
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        world.Context.Rules = new TransactionRules { R16Validates = keepsTheRule };
        await world.Shards[0].Leader.ExecuteAsync(Replication.Requests.Put(Text(world.Key(1, 5))!, "changed"), CancellationToken.None);
        CommitSpec spec = world.Spec(new(100), (world.Key(1), "a"), (world.Key(2), "b")) with { ReadKeys = [world.Key(1, 5)] };
        Task<Timestamp> commit = new ShardCommit(world.Context, spec).RunAsync(s_limit, CancellationToken.None).AsTask();
        if (keepsTheRule)
            await Assert.ThrowsAsync<TransactionConflictException>(async () => await commit);
        else
            Assert.That((await commit).IsZero, Is.False, "the anomaly: write skew is possible");
    }
#endif

    // The error stands for a bug. If heartbeats continued, the other locks would stay as long as the node lives.
    [Test]
    public async Task R19_A_coordinator_stops_its_heartbeats_after_any_error()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        world.OnRequest = static request => request is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } }
            ? throw new InvalidOperationException("unforeseen")
            : Task.CompletedTask;
        await Assert.ThrowsAsync<InvalidOperationException>(
            async () => await world.Commit(new(100), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(s_limit, CancellationToken.None));
        Assert.That(world.Context.Open.Since(long.MaxValue), Is.Empty);
        await UntilAsync(() => world.Locks(1).Count == 0, "its lock is taken away");
        Assert.That(await world.GetAsync(world.Context, world.Key(1)), Is.Null);
    }

    [Test]
    public async Task R20_A_younger_transaction_does_not_wait_for_the_lock_of_an_older_one()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        TaskCompletionSource late = new();
        OperationId held = default;
        world.OnRequest = request => request is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } prewrite }
            && prewrite.Id == held ? late.Task : Task.CompletedTask;
        CommitSpec first = world.Spec(new(50), (world.Key(1), "first"), (world.Key(2), "first"));
        held = first.Id;
        Task<Timestamp> older = new ShardCommit(world.Context, first).RunAsync(s_limit, CancellationToken.None).AsTask();
        await UntilAsync(() => world.Locks(1).Count == 1, "the older one holds a key");
        await Assert.ThrowsAsync<TransactionConflictException>(async () =>
            await world.Commit(world.Oracle.Take(), (world.Key(1), "younger"), (world.Key(2, 1), "younger"))
            .RunAsync(s_limit, CancellationToken.None));

        // An even older transaction waits until the key is free.
        CommitSpec oldest = world.Spec(world.Oracle.Take(), (world.Key(1), "oldest"), (world.Key(2, 2), "oldest")) with { Age = new(10), Start = null };
        Task<Timestamp> waiting = new ShardCommit(world.Context, oldest).RunAsync(s_limit, CancellationToken.None).AsTask();
        await UntilAsync(() => world.Locks(2).Any(it => it.Lock.Transaction == oldest.Id), "the oldest one has its other key");
        Assert.That(waiting.IsCompleted, Is.False);
        late.SetResult();
        await older;
        await waiting;
        Assert.That(await world.GetAsync(world.Context, world.Key(1)), Is.EqualTo("oldest"));
    }

    [Test]
    public async Task R21_After_a_lost_response_only_the_primary_determines_the_outcome()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        using CancellationTokenSource stop = new();
        // Shard 2 receives every prewrite, and all its responses are lost.
        world.OnRequest = async request =>
        {
            if (request is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } })
            {
                await world.Shards[1].Leader.ExecuteAsync(request, CancellationToken.None);
                throw new ShardLinkException("the answer is lost", mayHaveLeft: true);
            }
        };
        ShardForgeException? error = await Assert.CatchAsync<ShardForgeException>(async () =>
            await world.Commit(new(100), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(
                TwoShards.ShortLimit, CancellationToken.None));
        world.OnRequest = null;
        string? first = await world.GetAsync(world.Context, world.Key(1)), second = await world.GetAsync(world.Context, world.Key(2));
        Assert.That(error, Is.InstanceOf<ShardUnavailableException>(), "the primary was reached, so it is known");
        Assert.That((first, second), Is.EqualTo(((string?)null, (string?)null)), "nothing was written after all");
    }

    [Test]
    public async Task R21_A_prewrite_that_is_refused_after_a_lost_request_fails_as_a_conflict()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        await world.Shards[1].Leader.ExecuteAsync(Replication.Requests.Put(Text(world.Key(2))!, "changed"), CancellationToken.None);
        world.OnRequest = static request => request.Request is WriteRequest { Step: WriteStep.Prewrite, IsRetry: false }
            ? throw new ShardLinkException("the request is lost", mayHaveLeft: true) : Task.CompletedTask;

        await Assert.ThrowsAsync<TransactionConflictException>(async () =>
            await world.Commit(new(100), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(s_limit, CancellationToken.None));
        Assert.That(await world.GetAsync(world.Context, world.Key(1)), Is.Null);
        Assert.That(await world.GetAsync(world.Context, world.Key(2)), Is.EqualTo("changed"));
    }

    [Test]
    public async Task R21_Without_the_primary_the_outcome_is_unknown_until_it_is_resolved_later()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        bool isCut = false;
        world.OnRequest = async request =>
        {
            if (request is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } })
                await world.Shards[1].Leader.ExecuteAsync(request, CancellationToken.None);
            if (Volatile.Read(ref isCut) || request
                is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } } or { Request: WriteRequest { Step: WriteStep.Decide } })
                throw new ShardLinkException("the answer is lost", mayHaveLeft: true);
        };
        OutcomeUnknownException? unknown = await Assert.ThrowsAsync<OutcomeUnknownException>(async () =>
            await world.Commit(new(100), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(
                TwoShards.ShortLimit, CancellationToken.None));
        world.OnRequest = null;
        bool happened = await unknown!.ResolveAsync();
        Assert.That(await world.GetAsync(world.Context, world.Key(1)), Is.EqualTo(happened ? "a" : null));
        Assert.That(await world.GetAsync(world.Context, world.Key(2)), Is.EqualTo(happened ? "b" : null));
    }

    [Test]
    public async Task A_caller_that_cancels_while_the_primary_is_asked_is_told_of_its_cancellation()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        using CancellationTokenSource caller = new();
        world.OnRequest = async request =>
        {
            if (request is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } })
                throw new OutcomeUnknownException("The answer is lost.");
            if (request.Request is not WriteRequest { Step: WriteStep.Decide } || caller.IsCancellationRequested)
                return;
            await caller.CancelAsync();
            throw new ShardLinkException("the answer is lost", mayHaveLeft: true);
        };
        await Assert.CatchAsync<OperationCanceledException>(async () =>
            await world.Commit(new(100), (world.Key(1), "a"), (world.Key(2), "b")).RunAsync(s_limit, caller.Token));
    }

    [Test]
    public async Task R20_A_batch_that_always_meets_other_locks_fails_as_unavailable_and_not_as_a_conflict()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        world.OnRequest = static request => request.Request is WriteRequest { Step: WriteStep.Prewrite }
            ? throw new TransactionConflictException("Somebody is in the way.")
            : Task.CompletedTask;
        await Assert.ThrowsAsync<ShardUnavailableException>(async () =>
            await BatchCommit.RunAsync(
                world.Context, [new(world.Key(1), new byte[1]), new(world.Key(2), new byte[1])], TwoShards.ShortLimit,
                CancellationToken.None));
    }

    [Category("Slow")]
    [Test]
    public async Task The_status_request_to_the_primary_counts_against_the_timeout_of_the_call()
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        List<TimeSpan> limits = [];
        TransactionContext context = ScriptedClient.Create(world, world.Oracle, onCall: limits.Add);
        world.OnRequest = static _ => throw new ShardLinkException("no answer comes", mayHaveLeft: true);
        TimeSpan limit = TimeSpan.FromSeconds(1);
        ShardCommit commit = new(context, world.Spec(new(100), (world.Key(1), "a"), (world.Key(2), "b")));
        await Assert.ThrowsAsync<OutcomeUnknownException>(async () => await commit.RunAsync(limit, CancellationToken.None));
        Assert.That(limits, Has.Count.EqualTo(3), "the map, the prewrites, the question");
        // A timer may end the prewrites one tick early, and the status request then gets that tick.
        Assert.That(limits[1] + limits[2], Is.LessThanOrEqualTo(limit + TimeSpan.FromMilliseconds(20)));
    }

    // Advances virtual time, so that the lock owner's heartbeat times out, until the waiting task completes.
    private static Task ExpireAsync(TwoShards world, Task until) => UntilAsync(
        () =>
        {
            world.Time.Advance(TimeSpan.FromMilliseconds(500));
            return until.IsCompleted;
        },
        "the owner's silence is noticed");
}
