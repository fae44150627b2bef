#if RULE_SWITCHES
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Testing;
using ShardForge.Tests.Replication;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Transactions;

/// <summary>
/// Disables one protocol rule at a time. The public history checker must report the resulting anomaly, and must accept the same steps with
/// the rule enabled.
/// </summary>
internal sealed class CaughtAnomalyTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(20);

    // Without the rule, the commit timestamp is the primary's minimum commit timestamp. A reader between the two shards' minimums sees one
    // key without the transaction and the other key with it.
    [Test]
    public async Task R14_Half_a_transaction_in_a_snapshot_is_caught([Values] bool keepsTheRule)
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        world.Context.Rules = new TransactionRules { R14LargestM = keepsTheRule };
        History history = new();
        TaskCompletionSource late = new();
        world.OnRequest = request =>
            request is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } } ? late.Task : Task.CompletedTask;
        HistoryTransaction writer = history.Begin();
        writer.Append("x", "a");
        writer.Append("y", "a");
        // With an even id, the first part, in the first shard, is the primary.
        CommitSpec spec = world.Spec(new(100), (world.Key(1), "a"), (world.Key(2), "a")) with { Id = new(9, 2) };
        Task<Timestamp> commit = new ShardCommit(world.Context, spec).RunAsync(s_limit, CancellationToken.None).AsTask();
        await UntilAsync(() => world.Locks(1).Count == 1, "the primary is locked");
        HistoryTransaction reader = history.Begin();
        Timestamp snapshot = world.Oracle.Take();
        reader.Read("y", await ReadAsync(world, world.Key(2), snapshot));
        late.SetResult();
        await commit;
        writer.Committed();
        reader.Read("x", await ReadAsync(world, world.Key(1), snapshot));
        reader.Committed();
        Check(history, IsolationLevel.Snapshot, keepsTheRule, "G-single");
    }

    // Without the rule, the commit is acknowledged when only one of two locks is written. A later reader does not see the other key.
    [Test]
    public async Task R15_An_acknowledged_write_that_is_not_visible_is_caught([Values] bool keepsTheRule)
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        world.Context.Rules = new TransactionRules { R15WaitsForAll = keepsTheRule };
        History history = new();
        TaskCompletionSource late = new();
        world.OnRequest = request =>
            request is { Shard.Value: 2, Request: WriteRequest { Step: WriteStep.Prewrite } } ? late.Task : Task.CompletedTask;
        HistoryTransaction writer = history.Begin();
        writer.Append("x", "a");
        writer.Append("y", "a");
        CommitSpec spec = world.Spec(new(100), (world.Key(1), "a"), (world.Key(2), "a")) with { Id = new(9, 2) };
        Task<Timestamp> commit = new ShardCommit(world.Context, spec).RunAsync(s_limit, CancellationToken.None).AsTask();
        await UntilAsync(() => world.Locks(1).Count == 1, "the primary is locked");
        if (keepsTheRule)
        {
            Assert.That(commit.IsCompleted, Is.False);
            late.SetResult();
        }

        await commit;
        writer.Committed();
        HistoryTransaction reader = history.Begin();
        reader.Read("y", await ReadAsync(world, world.Key(2), world.Oracle.Take()));
        reader.Committed();
        Check(history, IsolationLevel.Snapshot, keepsTheRule, "real time");
        late.TrySetResult();
    }

    [Test]
    public async Task R12_A_lost_update_is_caught([Values] bool keepsTheRule)
    {
        await using TwoShards world = await TwoShards.OpenAsync(
            configure: options => options with { Rules = ReplicationRules.All with { R12ConflictsAboveStart = keepsTheRule } });
        History history = new();
        HistoryTransaction first = history.Begin(), second = history.Begin();
        Timestamp snapshot = world.Oracle.Take();
        first.Read("x", await ReadAsync(world, world.Key(1), snapshot));
        second.Read("x", await ReadAsync(world, world.Key(1), snapshot));
        first.Append("x", "a");
        second.Append("x", "b");
        await EndAsync(first, world.Commit(snapshot, (world.Key(1), "a")));
        await EndAsync(second, world.Commit(snapshot, (world.Key(1), "b")));
        HistoryTransaction last = history.Begin();
        last.Read("x", await ReadAsync(world, world.Key(1), world.Oracle.Take()));
        last.Committed();
        Check(history, IsolationLevel.Snapshot, keepsTheRule, "Cycle");
    }

    [Test]
    public async Task R16_Write_skew_is_caught([Values] bool keepsTheRule)
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        world.Context.Rules = new TransactionRules { R16Validates = keepsTheRule };
        History history = new();
        byte[] x = world.Key(1), y = world.Key(2);
        HistoryTransaction first = history.Begin(), second = history.Begin();
        Timestamp snapshot = world.Oracle.Take();
        first.Read("x", await ReadAsync(world, x, snapshot));
        first.Append("y", "a");
        second.Read("y", await ReadAsync(world, y, snapshot));
        second.Append("x", "b");
        await EndAsync(first, new ShardCommit(world.Context, world.Spec(snapshot, (y, "a")) with { ReadKeys = [x] }));
        await EndAsync(second, new ShardCommit(world.Context, world.Spec(snapshot, (x, "b")) with { ReadKeys = [y] }));
        HistoryTransaction last = history.Begin();
        Timestamp end = world.Oracle.Take();
        last.Read("x", await ReadAsync(world, x, end));
        last.Read("y", await ReadAsync(world, y, end));
        last.Committed();
        Check(history, IsolationLevel.Serializable, keepsTheRule, "G2");
        Assert.That(history.FindViolation(IsolationLevel.Snapshot), Is.Null, "snapshot isolation allows it");
    }

    // A lock is resolved before the decision is durable, and the coordinator dies. The resolved key is overwritten and collected, so
    // recovery concludes that its prewrite never arrived.
    [Test]
    public async Task R15_An_acknowledged_commit_that_is_rolled_back_is_caught([Values] bool keepsTheRule)
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        world.Context.Rules = new TransactionRules { R15DecidesFirst = keepsTheRule };
        History history = new();
        byte[] x = world.Key(1), y = world.Key(2);
        world.OnRequest = static request =>
            request.Request is WriteRequest { Step: WriteStep.Decide } or TransactionRequest { Question: TransactionRequestKind.Hint }
            ? Task.FromException(new ObjectDisposedException("the coordinator"))
            : Task.CompletedTask;
        HistoryTransaction writer = history.Begin();
        writer.Append("x", "a");
        writer.Append("y", "a");
        ShardCommit commit = new(world.Context, world.Spec(new(100), (x, "a"), (y, "a")) with { Id = new(9, 2) });
        await commit.RunAsync(s_limit, CancellationToken.None);
        writer.Committed();
        await commit.Cleanup;
        world.OnRequest = null;

        TransactionContext other = world.CreateContext();
        HistoryTransaction next = history.Begin();
        next.Read("y", await PatientlyAsync(world, world.GetAsync(other, y)) is { } value ? [value] : []);
        next.Append("y", "b");
        await world.Shards[1].Leader.ExecuteAsync(Requests.Put(Text(y)!, "a,b"), CancellationToken.None);
        next.Committed();
        await world.Shards[1].Leader.RaiseHistoryLimitAsync(world.Oracle.Take(), CancellationToken.None);
        await world.Shards[1].Leader.CollectVersionsAsync(1_000, CancellationToken.None);
        HistoryTransaction last = history.Begin();
        last.Read("x", await PatientlyAsync(world, world.GetAsync(other, x)) is { } first ? [first] : []);
        last.Read("y", (await world.GetAsync(other, y))!.Split(','));
        last.Committed();
        Check(history, IsolationLevel.Snapshot, keepsTheRule, "Cycle");
    }

    // The decision is made and its response is lost. Without the rule, the coordinator reports "nothing was written" without knowing it.
    [Test]
    public async Task R21_A_commit_that_is_reported_as_aborted_is_caught([Values] bool keepsTheRule)
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        world.Context.Rules = new TransactionRules { R21AsksPrimary = keepsTheRule };
        History history = new();
        byte[] x = world.Key(1), y = world.Key(2);
        world.OnRequest = async request =>
        {
            if (request.Request is not WriteRequest { Step: WriteStep.Decide, CommitAt.IsZero: false })
                return;
            await world.Shards[request.Shard.Value - 1].Leader.ExecuteAsync(request, CancellationToken.None);
            throw new ShardLinkException("the answer is lost", mayHaveLeft: true);
        };
        HistoryTransaction writer = history.Begin();
        writer.Append("x", "a");
        writer.Append("y", "a");
        try
        {
            // Because the transaction has a read, only its own decision can commit it.
            await new ShardCommit(world.Context, world.Spec(new(100), (x, "a"), (y, "a")) with { ReadKeys = [world.Key(1, 5)] }).RunAsync(
                TwoShards.ShortLimit, CancellationToken.None);
            writer.Committed();
        }
        catch (ShardForgeException error) when (error.IsTransient)
        {
            writer.Aborted();
        }

        world.OnRequest = null;
        HistoryTransaction reader = history.Begin();
        reader.Read("x", await PatientlyAsync(world, world.GetAsync(world.CreateContext(), x)) is { } value ? [value] : []);
        reader.Committed();
        Check(history, IsolationLevel.Snapshot, keepsTheRule, "G1a");
    }

    // This is a deadlock and not an anomaly: each transaction holds the key that the other waits for.
    [Test]
    public async Task R20_A_deadlock_is_ended_by_transaction_age_or_without_that_rule_by_timeout([Values] bool keepsTheRule)
    {
        await using TwoShards world = await TwoShards.OpenAsync();
        world.Context.Rules = new TransactionRules { R20OldestWaits = keepsTheRule };
        byte[] x = world.Key(1), y = world.Key(2);
        TaskCompletionSource both = new();
        // The primary is the first key for an even id, and the second key for an odd id.
        CommitSpec older = world.Spec(new(10), (x, "older"), (y, "older")) with { Id = new(9, 2), Start = null };
        CommitSpec younger = world.Spec(new(20), (x, "younger"), (y, "younger")) with { Id = new(9, 3), Start = null };
        world.OnRequest = request => request.Request is WriteRequest { Step: WriteStep.Prewrite } prewrite
            && (prewrite.Id.Low == 2) == (request.Shard.Value == 2) ? both.Task : Task.CompletedTask;
        TimeSpan limit = keepsTheRule ? s_limit : TwoShards.ShortLimit;
        Task<Timestamp> first = new ShardCommit(world.Context, older).RunAsync(limit, CancellationToken.None).AsTask(),
            second = new ShardCommit(world.Context, younger).RunAsync(limit, CancellationToken.None).AsTask();
        await UntilAsync(() => world.Locks(1).Count == 1 && world.Locks(2).Count == 1, "each holds a key");
        both.SetResult();
        if (keepsTheRule)
        {
            await first;
            await Assert.ThrowsAsync<TransactionConflictException>(async () => await second);
            Assert.That(await world.GetAsync(world.Context, y), Is.EqualTo("older"));
        }
        else
        {
            // The transaction that times out first may unblock the other at the last moment.
            await Task.WhenAll((Task)first, second).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            await Assert.CatchAsync<ShardForgeException>(async () => await (first.IsFaulted ? first : second));
        }
    }

    // A deposed leader that does not know it yet answers from its stale state.
    [Test]
    public async Task R08_A_stale_read_of_a_single_key_is_caught([Values] bool keepsTheRule)
    {
        await using Replication.ScriptedShard shard = await Replication.ScriptedShard.OpenAsync(
            configure: options => options with { Rules = new() { R08NeedsLease = keepsTheRule } });
        RegisterHistory history = new();
        await PutAsync(shard, history, "old");
        shard.Group[Replication.ScriptedShard.ReplicaOf(new(1), 1)].HoldsApplies = true;
        shard.Group.Elect(Replication.ScriptedShard.ReplicaOf(new(1), 2), deposeOthers: false);
        await PutAsync(shard, history, "new", at: 2);
        await GetAsync(shard, history, at: 1);
        await GetAsync(shard, history, at: 2);
        Assert.That(history.FindViolation(), keepsTheRule ? Is.Null : Does.StartWith("key k"));
    }

    // The new leader has the entry but has not applied it, so an acknowledged write disappears and returns later.
    [Test]
    public async Task R10_An_acknowledged_write_that_the_new_leader_does_not_yet_show_is_caught([Values] bool keepsTheRule)
    {
        await using Replication.ScriptedShard shard = await Replication.ScriptedShard.OpenAsync(
            configure: options => options with { Rules = new() { R10WaitsForOwnEntry = keepsTheRule } });
        RegisterHistory history = new();
        await PutAsync(shard, history, "old");
        shard.Group[Replication.ScriptedShard.ReplicaOf(new(1), 2)].HoldsApplies = true;
        await PutAsync(shard, history, "new");
        shard.Group.HoldsCommits = true;
        shard.Group.Elect(Replication.ScriptedShard.ReplicaOf(new(1), 2));
        Task read = GetAsync(shard, history, at: 2);
        shard.Group[Replication.ScriptedShard.ReplicaOf(new(1), 2)].HoldsApplies = false;
        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
        await read;
        await GetAsync(shard, history, at: 2);
        Assert.That(history.FindViolation(), keepsTheRule ? Is.Null : Does.StartWith("key k"));
    }

    private static async Task PutAsync(Replication.ScriptedShard shard, RegisterHistory history, string value, int at = 1)
    {
        long start = history.Now();
        ShardResponse response = await shard[at].ExecuteAsync(Replication.Requests.Put("k", value), CancellationToken.None);
        Assert.That(response.Status, Is.EqualTo(ShardStatus.Ok));
        history.Put("k", value, start, isKnown: true);
    }

    private static async Task GetAsync(Replication.ScriptedShard shard, RegisterHistory history, int at)
    {
        long start = history.Now();
        ShardResponse response = await shard[at].ExecuteAsync(Replication.Requests.Get("k"), CancellationToken.None);
        if (response.Status == ShardStatus.Ok)
            history.Get("k", Text(response.Value), start);
    }

    // Advances virtual time so that the lock owner's heartbeat times out.
    private static async Task<string?> PatientlyAsync(TwoShards world, Task<string?> read)
    {
        await UntilAsync(
            () =>
            {
                world.Time.Advance(TimeSpan.FromMilliseconds(500));
                return read.IsCompleted;
            },
            "the owner's silence is noticed");
        return await read;
    }

    private static async Task EndAsync(HistoryTransaction recorded, ShardCommit commit)
    {
        try
        {
            await commit.RunAsync(s_limit, CancellationToken.None);
            recorded.Committed();
        }
        catch (TransactionConflictException)
        {
            recorded.Aborted();
        }
    }

    private static async Task<string[]> ReadAsync(TwoShards world, byte[] key, Timestamp at) =>
        await world.GetAsync(world.Context, key, at) is { } value ? [value] : [];

    private static void Check(History history, IsolationLevel isolation, bool keepsTheRule, string name)
    {
        string? violation = history.FindViolation(isolation);
        Assert.That(violation, keepsTheRule ? Is.Null : Does.Contain(name));
    }
}
#endif
