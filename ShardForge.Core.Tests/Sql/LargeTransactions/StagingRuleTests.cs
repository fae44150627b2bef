using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Sql;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Replication;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.LargeTransactions;

/// <summary>Tests the rules for staged writes, with transactions of a few rows.</summary>
[Parallelizable(ParallelScope.All)]
[Spread]
public sealed class StagingRuleTests
{
    private const string Sum = "select count(*), sum(v) from t";

    [Test]
    public async Task R84_A_key_is_validated_when_it_is_staged()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await using ShardForgeConnection large = await cluster[0].OpenAsync("begin; update t set v = v + 1");
        await large.LoseLocksAsync();
        await cluster[0].RunAsync("update t set v = 100 where id = 7");

        Assert.That(await large.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
        Assert.That(await cluster[0].RunAsync(Sum), Is.EqualTo("40|100"));
        await cluster[0].UntilPublishedAsync();
    }

    [Test]
    public async Task R84_A_conflict_in_any_key_range_of_a_round_fails_the_whole_transaction([Values(1, 2_000)] int id)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        cluster[0].Staging().BufferBytes = long.MaxValue;
        await cluster[0].RunAsync("create table s (id int primary key, v int) with (colocation = true)");
        const string Fill = "begin; insert into s select i, 1 from generate_series(1, 2000) i on conflict do nothing";
        await using ShardForgeConnection large = await cluster[0].OpenAsync(Fill);
        await large.LoseLocksAsync();
        await cluster[0].RunAsync($"insert into s values ({id}, 0)");
        await Assert.ThatAsync(large.StageAsync, Throws.TypeOf<TransactionConflictException>());

        await large.RunAsync($"rollback; {Fill}");
        await large.StageAsync();
        await large.RunAsync("commit");
        await cluster[0].UntilPublishedAsync();
        Assert.That((await cluster[0].RunAsync("select count(*), sum(v) from s"), cluster[0].CountStaged()), Is.EqualTo(("2000|1999", 0)));
    }

    [Test]
    public async Task R59_A_batch_of_new_keys_finds_a_duplicate_anywhere_in_its_range(
        [Values("published", "committed", "staged", "locked")] string state, [Values(101, 150, 200)] int id)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await cluster[0].RunAsync("create table s (id int primary key, code int unique) with (colocation = true)");
        cluster[0].PausePublishing(isPaused: state != "published");
        await using ShardForgeConnection first = await cluster[0].OpenAsync($"begin; insert into s values (0, {id})");
        await using ShardForgeConnection second = await cluster[0].OpenAsync("begin");
        (int firstPid, int secondPid) = (await first.PidAsync(), await second.PidAsync());
        if (state != "locked")
            await first.StageAsync();
        if (state is "published" or "committed")
            await first.RunAsync("commit");
        if (state == "published")
            await cluster[0].UntilPublishedAsync();

        Task inserts = second.RunAsync("insert into s select i, 301 - i from generate_series(101, 200) i");
        if (state is "staged" or "locked")
        {
            await cluster[0].UntilBlockedAsync(secondPid, firstPid);
            await first.RunAsync("commit");
        }

        Assert.That(await inserts.StateAsync(), Is.EqualTo("23505"));
        cluster[0].PausePublishing(isPaused: false);
    }

    [Test]
    public async Task R89_Sizes_include_committed_writes_that_are_not_published_yet([Values] bool isLsm)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1, isLsm ? null : StorageEngines.Sqlite());
        await cluster[0].RunAsync("create table s (id int primary key, code int unique)");
        cluster[0].PausePublishing();
        await cluster[0].RunAsync("begin; insert into s select i, i from generate_series(1, 40) i; commit");

        Assert.That(await cluster[0].RunAsync("select pg_table_size('s') > 0, pg_relation_size('s_code_key') > 0"), Is.EqualTo("t|t"));
        cluster[0].PausePublishing(isPaused: false);
    }

    [Test]
    public async Task R89_A_get_that_has_seen_the_record_prepared_finds_a_write_that_is_published_meanwhile()
    {
        HookedEngineFactory engines = new(StorageEngines.Lsm());
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1, engines);
        cluster[0].PausePublishing();
        Task<Action> committed = cluster[0].StopAtAsync(StagedPhase.Committed);
        Task<string> large = cluster[0].RunAsync("begin; update t set v = 1; commit");
        Action tellShards = await committed;
        ShardReplica replica = cluster[0].Node.Replicas.First(static each => each.Staged is [{ Ranges.Count: > 0 }]);

        List<DecidedTransaction> decided = [];
        Timestamp readAt = (await cluster[0].GetFeedPositionAsync()).Timestamp;
        GetRequest get = new() { Key = replica.Staged[0].Ranges[0].Start, ReadAt = readAt, Decided = decided };
        TaskCompletionSource paused = new(TaskCreationOptions.RunContinuationsAsynchronously), goesOn = new();
        AsyncLocal<bool> isReader = new();
        engines.OnSnapshot = () => _ = isReader.Value && paused.TrySetResult() && goesOn.Task.Wait(SqlCalls.Limit);
        Task<ShardResponse> read = Task.Run(() =>
        {
            isReader.Value = true;
            return replica.ExecuteAsync(new(replica.Shard, replica.Options.Epoch, get), CancellationToken.None).AsTask();
        });
        await paused.Task.WaitAsync(SqlCalls.Limit);

        // A later writer publishes the staged writes of its keys.
        tellShards();
        await large;
        decided.Add(new(replica.Staged[0].Id, replica.Staged[0].Commit));
        cluster[0].Staging().BufferBytes = long.MaxValue;
        await cluster[0].RunAsync("update t set v = 2");
        goesOn.SetResult();

        ShardResponse response = await read;
        Assert.That((response.Status, response.Timestamp), Is.EqualTo((ShardStatus.Ok, decided[0].Commit)));
        cluster[0].PausePublishing(isPaused: false);
    }

    [Test]
    public async Task R85_Staged_writes_are_row_locks_with_their_modes_and_queues([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes);
        ShardForgeCluster other = cluster[nodes - 1];
        await using ShardForgeConnection large = await cluster[0].OpenAsync(
            "begin; update t set v = 1 where id <= 38; delete from t where id = 39; insert into t values (41, 41, 1)");
        await large.StageAsync();
        Assert.That(large.Session.Transaction.Store!.Transaction.Rows.IsEmpty, Is.True, "no lock is left in memory");

        Assert.That(await other.RunAsync(Sum), Is.EqualTo("40|0"));
        Assert.That(await other.RunAsync("select id from t for update skip locked"), Is.EqualTo("40"));
        Assert.That(await other.RunAsync("select id from t where id = 5 for key share nowait"), Is.EqualTo("5"));
        Assert.That(await other.RunAsync("select id from t where id = 39 for key share nowait").StateAsync(), Is.EqualTo("55P03"));

        await using ShardForgeConnection first = await other.OpenAsync("select 1"), second = await other.OpenAsync("select 1");
        await using ShardForgeConnection duplicate = await other.OpenAsync("select 1");
        int[] pids = [await large.PidAsync(), await first.PidAsync(), await second.PidAsync(), await duplicate.PidAsync()];
        Task doubles = first.RunAsync("update t set v = v * 2 where id = 7");
        await other.UntilBlockedAsync(pids[1], pids[0]);
        Task adds = second.RunAsync("update t set v = v + 10 where id = 7");
        await other.UntilBlockedAsync(pids[2], pids[1]);
        Task inserts = duplicate.RunAsync("insert into t values (42, 41, 0)");
        await other.UntilBlockedAsync(pids[3], pids[0]);

        await large.RunAsync("commit");
        await Task.WhenAll(doubles, adds);
        Assert.That(await inserts.StateAsync(), Is.EqualTo("23505"));
        Assert.That(await other.RunAsync($"select v from t where id = 7; {Sum}"), Is.EqualTo("12 40|50"));
        await other.AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task R85_A_deadlock_through_staged_writes_is_detected()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await using ShardForgeConnection one =
            await cluster[0].OpenAsync("set deadlock_timeout = 20; begin; update t set v = 1 where id <= 20");
        await using ShardForgeConnection two =
            await cluster[0].OpenAsync("set deadlock_timeout = 20; begin; update t set v = 2 where id > 20");

        string[] states = await Task.WhenAll(
            one.RunAsync("update t set v = 1 where id = 30").StateAsync(), two.RunAsync("update t set v = 2 where id = 10").StateAsync());
        Assert.That(states, Is.EquivalentTo(["done", "40P01"]));
    }

    [Test]
    public async Task R86_A_repeated_point_read_sees_the_staged_writes([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes);
        await using ShardForgeConnection large = await cluster[nodes - 1].OpenAsync(
            "begin; update t set v = 7 where id <= 20; delete from t where id = 21; insert into t (id, v) values (1000, 8)");
        await large.StageAsync();
        for (int round = 0; round < 3; round++)
        {
            List<string> seen = [];
            foreach (int id in (int[])[1, 2, 3, 21, 1000, 22])
                seen.Add(await large.RunAsync($"select v from t where id = {id}"));
            Assert.That(seen, Is.EqualTo(["7", "7", "7", "", "8", "0"]), $"round {round}");
        }
    }

    [TestCase(3000, "21000")]
    [TestCase(9000, "done")]
    public async Task R86_An_upsert_tells_the_staged_rows_of_its_triggers_from_those_of_earlier_statements(int id, string expected)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        cluster[0].Staging().BufferBytes = 64 * 1024;
        await using ShardForgeConnection large = await cluster[0].OpenAsync($"""
            create function add_later() returns trigger language plpgsql as 'begin insert into t (id) values ({id}); return new; end';
            create trigger later before insert on t for each row when (new.id = 100) execute function add_later()
            """);
        await large.RunAsync("begin; insert into t (id) values (2000)");
        await large.StageAsync();
        await large.RunAsync("insert into t (id) values (2001)");

        Task<string> state = large.RunAsync("insert into t (id) select generate_series(100, 3000) on conflict (id) do update set v = 1")
            .StateAsync();

        Assert.That(await state, Is.EqualTo(expected));
    }

    [Test]
    public async Task R86_Savepoints_and_cursors_see_their_own_part_of_the_staged_writes()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        cluster[0].Staging().BufferBytes = long.MaxValue;
        await using ShardForgeConnection large = await cluster[0].OpenAsync("""
            begin; update t set v = 1 where id <= 20; declare early cursor for select sum(v) from t;
            savepoint s; update t set v = 5 where id > 10; delete from t where id = 1
            """);
        await large.StageAsync();
        Assert.That(await large.RunAsync($"{Sum}; select id from t where v = 1 order by id desc limit 2; fetch early"),
            Is.EqualTo("39|159 10 9 20"));

        await using ShardForgeConnection waiter = await cluster[0].OpenAsync("select 1");
        (int waiterPid, int largePid) = (await waiter.PidAsync(), await large.PidAsync());
        Task waits = waiter.RunAsync("update t set v = v + 100 where id = 30");
        await cluster[0].UntilBlockedAsync(waiterPid, largePid);
        await large.RunAsync("rollback to s");
        await waits;

        Assert.That(await cluster[0].RunAsync("select min(id) from (select id from t for update skip locked) free"), Is.EqualTo("21"));
        Assert.That(await large.RunAsync($"update t set v = v + 1 where id = 15; {Sum}; commit; {Sum}"), Is.EqualTo("40|121 40|121"));
        await cluster[0].UntilPublishedAsync();
        Assert.That(await cluster[0].RunAsync(Sum), Is.EqualTo("40|121"));
        await cluster[0].AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task R87_A_read_waits_for_a_shard_that_is_only_prepared(
        [Values(1, 3)] int nodes, [Values(Sum, "select 40, 40 * v from t where id = 3")] string query)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes);
        ShardForgeCluster other = cluster[nodes - 1];
        await using ShardForgeConnection before = await other.OpenAsync($"begin isolation level repeatable read; {Sum}");
        await using ShardForgeConnection early = await other.OpenAsync("begin isolation level repeatable read");
        await using ShardForgeConnection late = await other.OpenAsync("select 1");
        Task<Action> stopped = cluster[0].StopAtAsync(StagedPhase.Prepared);
        Task commits = cluster[0].RunAsync("update t set v = 1");
        Action goOn = await stopped;

        // Nobody can know the outcome yet. This snapshot is above the lower bound of the commit, and turns out to be below the commit.
        Assert.That(await before.RunAsync(query), Is.EqualTo("40|0"));
        Task<string> readsEarly = await other.StartUntilWaitAsync(early, query);
        Assert.That(readsEarly.IsCompleted, Is.False);

        // A leader on another node may ask for the outcome by itself from here on, so the read need not wait. The old rows are never right.
        stopped = cluster[0].StopAtAsync(StagedPhase.Committed);
        goOn();
        goOn = await stopped;
        Task<string> readsLate = await other.StartUntilWaitAsync(late, query);
        goOn();
        await commits;
        Assert.That(await Task.WhenAll(readsEarly, readsLate), Is.EqualTo(["40|0", "40|40"]));
    }

    [Category("Slow")]
    [TestCase(nameof(StagedPhase.Open), "40|0")]
    [TestCase(nameof(StagedPhase.Prepared), "40|0")]
    [TestCase(nameof(StagedPhase.Committed), "40|40")]
    public async Task R88_A_single_node_finds_the_outcome_after_a_power_cut(string phase, string sum)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await using ShardForgeConnection large = await cluster[0].OpenAsync("begin; update t set v = 1");
        await large.StageAsync();
        Task<Action>? stopped = phase == nameof(StagedPhase.Open) ? null : cluster[0].StopAtAsync(Enum.Parse<StagedPhase>(phase));
        Task commits = stopped is null ? Task.CompletedTask : large.RunAsync("commit");
        Action? goOn = stopped is null ? null : await stopped;
        CancellationToken stopping = cluster[0].Node.Transactions.Stopping;
        Task cut = cluster.PowerCutAsync(0);
        await Task.Delay(SqlCalls.Limit, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        goOn?.Invoke();
        await cut;
        await commits.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        await cluster.RestartAsync(0);
        cluster[0].Staging().SilenceMax = TimeSpan.Zero;
        await cluster[0].UntilPublishedAsync();
        Assert.That((await cluster[0].RunAsync(Sum), cluster[0].CountStaged()), Is.EqualTo((sum, 0)));
        await cluster[0].AssertIndexesAgreeAsync();
    }

    [Category("Slow")]
    [TestCase(nameof(StagedPhase.Open), "40|1")]
    [TestCase(nameof(StagedPhase.Prepared), "40|1")]
    [TestCase(nameof(StagedPhase.Committed), "40|41")]
    public async Task R88_The_shards_find_the_outcome_when_the_coordinator_is_killed(string phase, string sum)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 3);
        await using ShardForgeConnection large = await cluster[0].OpenAsync("begin; update t set v = 1");
        await large.StageAsync();
        Task<Action>? stopped = phase == nameof(StagedPhase.Open) ? null : cluster[0].StopAtAsync(Enum.Parse<StagedPhase>(phase));
        Task commits = stopped is null ? Task.CompletedTask : large.RunAsync("commit");
        Action? goOn = stopped is null ? null : await stopped;
        cluster[1].Staging().SilenceMax = cluster[2].Staging().SilenceMax = TimeSpan.Zero;
        cluster.Partition([0], [1, 2]);
        goOn?.Invoke();
        await cluster.KillAsync(0);
        await commits.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        await Task.WhenAll(cluster[1].UntilPublishedAsync(), cluster[2].UntilPublishedAsync());
        Assert.That(await cluster[1].RunAsync($"update t set v = v + 1 where id = 9; {Sum}"), Is.EqualTo(sum));
        await cluster[1].AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task R89_Committed_writes_are_read_and_overwritten_before_they_are_published(
        [Values("lsm", "sqlite", "inmemory")] string engine)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1, StorageEngines.Parse(engine));
        await using ShardForgeConnection before = await cluster[0].OpenAsync($"begin isolation level repeatable read; {Sum}");
        cluster[0].PausePublishing();
        await cluster[0].RunAsync("update t set v = 1; delete from t where id = 40");
        await using ShardForgeConnection between = await cluster[0].OpenAsync($"begin isolation level repeatable read; {Sum}");
        await cluster[0].RunAsync("update t set v = v + 1 where id <= 5");
        cluster[0].Staging().BufferBytes = long.MaxValue;
        await cluster[0].RunAsync("update t set v = v + 100 where id in (5, 6)");
        await cluster[0].RunAsync("delete from t where id = 7");

        await AssertRowsAsync();
        await cluster[0].SplitShardAsync(1);
        await AssertRowsAsync();
        cluster[0].PausePublishing(isPaused: false);
        await cluster[0].UntilPublishedAsync();
        await AssertRowsAsync();
        Assert.That(await before.RunAsync("update t set v = 9 where id = 20").StateAsync(), Is.EqualTo("40001"));

        async Task AssertRowsAsync()
        {
            Assert.That(await before.RunAsync(Sum), Is.EqualTo("40|0"));
            Assert.That(await between.RunAsync($"{Sum}; select v from t where id = 6"), Is.EqualTo("39|39 1"));
            Assert.That(await cluster[0].RunAsync($"{Sum}; select id from t order by id desc limit 1; select v from t where id = 5"),
                Is.EqualTo("38|243 39 102"));
            await cluster[0].AssertIndexesAgreeAsync();
        }
    }

    [Test]
    public async Task R89_Publishing_resumes_after_a_power_cut()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        cluster[0].PausePublishing();
        await cluster[0].RunAsync("update t set v = 1");
        await cluster.PowerCutAsync(0);
        await cluster.RestartAsync(0);

        Assert.That(await cluster[0].RunAsync(Sum), Is.EqualTo("40|40"));
        await cluster[0].UntilPublishedAsync();
        Assert.That(await cluster[0].RunAsync(Sum), Is.EqualTo("40|40"));
    }

    [Test]
    public async Task R90_A_transaction_that_others_have_aborted_neither_reads_nor_commits(
        [Values("select count(*) from t", "insert into t values (50, 50, 0); commit", "commit")] string next)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await using ShardForgeConnection large = await cluster[0].OpenAsync("begin; update t set v = 1");
        await large.StageAsync();
        ClientTransaction transaction = large.Session.Transaction.Store!.Transaction;
        await cluster[0].Staging().DecideAsync(transaction.Id, transaction.Staging.Reach);

        Assert.That(await large.RunAsync(next).StateAsync(), Is.EqualTo("40001"));
        Assert.That(await cluster[0].RunAsync(Sum), Is.EqualTo("40|0"));
    }

    [Test]
    public async Task R90_A_prepared_transaction_that_others_have_aborted_does_not_commit()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await using ShardForgeConnection large = await cluster[0].OpenAsync("begin; update t set v = 1");
        ClientTransaction transaction = large.Session.Transaction.Store!.Transaction;
        Task<Action> stopped = cluster[0].StopAtAsync(StagedPhase.Prepared);
        Task commits = large.RunAsync("commit");
        Action goOn = await stopped;
        await cluster[0].Staging().DecideAsync(transaction.Id, transaction.Staging.Reach);
        goOn();

        Assert.That(await commits.StateAsync(), Is.EqualTo("40001"));
        Assert.That(await cluster[0].RunAsync(Sum), Is.EqualTo("40|0"));
    }

    [Category("Slow")]
    [Test]
    public async Task R50_A_child_that_has_lost_its_lease_does_not_commit_beside_a_staged_delete_of_its_parent()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await cluster[0].RunAsync("create table child (id int primary key, parent int references t)");
        await using ShardForgeConnection child = await cluster[0].OpenAsync("begin; insert into child values (1, 7)");
        await child.LoseLeaseAsync();
        await using ShardForgeConnection large = await cluster[0].OpenAsync("begin; update t set v = 1; delete from t");
        Assert.That(large.Session.Transaction.Store!.UnchangedRanges, Is.Empty, "no range is kept for each parent");

        Assert.That(await child.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
        Assert.That(await large.RunAsync("commit; select count(*) from child"), Is.EqualTo("0"));
    }

    [Test]
    public async Task R91_A_child_commits_if_the_rollback_of_a_staged_delete_reaches_the_guard_key_late([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes);
        await cluster[0].RunAsync("create table child (id int primary key, code int references t (code))");
        (cluster[0].Staging().BufferBytes, cluster[0].Staging().RollbackWaitsMax) = (long.MaxValue, int.MaxValue);

        // Losing the lock gives the state in which the parent's shard has heard of the rollback, and the guard key's shard has not.
        await using ShardForgeConnection child =
            await cluster[0].OpenAsync("begin isolation level serializable; insert into child values (1, 7)");
        await child.LoseLocksAsync();
        await using ShardForgeConnection large = await cluster[0].OpenAsync("begin; delete from t");
        await large.StageAsync();
        Task<string> commits = await cluster[0].StartUntilWaitAsync(child, "commit");
        await large.RunAsync("rollback");

        Assert.That(await commits.StateAsync(), Is.EqualTo("done"));
        Assert.That(await cluster[0].RunAsync("select t.id from child join t using (code)"), Is.EqualTo("7"));
    }

    [Test]
    public async Task R91_Parents_with_a_null_key_do_not_share_a_staged_guard_key()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await cluster[0].RunAsync("create table child (code int references t (code)); update t set code = null");
        await using ShardForgeConnection large = await cluster[0].OpenAsync("begin; delete from t where id < 40");
        await large.StageAsync();

        await cluster[0].RunAsync("delete from t where id = 40");
        Assert.That(await large.RunAsync("commit; select count(*) from t"), Is.EqualTo("0"));
    }

    [Test]
    public async Task R86_A_rollback_to_an_old_savepoint_rebuilds_the_buffer()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        cluster[0].Staging().BufferBytes = long.MaxValue;
        await using ShardForgeConnection large = await cluster[0].OpenAsync("begin; update t set v = 1");
        await large.StageAsync();
        await large.RunAsync("update t set v = 2 where id <= 2; create table kept (); savepoint s; create table gone ()");
        for (int id = 1; id <= 12; id++)
            await large.RunAsync($"savepoint later; update t set v = 100 where id = {id}");

        await large.RunAsync("rollback to s; commit");
        Assert.That(await cluster[0].RunAsync($"{Sum}; select tablename from pg_tables where tablename in ('kept', 'gone')"),
            Is.EqualTo("40|42 kept"));
    }

    [Test]
    public async Task R91_Write_skew_with_a_large_transaction_is_refused_before_its_writes_are_published()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await cluster[0].RunAsync("create table other (id int primary key)");
        await using ShardForgeConnection scans = await cluster[0].OpenAsync($"begin isolation level serializable; {Sum}");
        await using ShardForgeConnection gets =
            await cluster[0].OpenAsync("begin isolation level serializable; select v from t where id = 3");
        cluster[0].PausePublishing();
        await cluster[0].RunAsync("begin isolation level serializable; select count(*) from other; update t set v = 1; commit");

        Assert.That(await scans.RunAsync("insert into other values (1); commit").StateAsync(), Is.EqualTo("40001"));
        Assert.That(await gets.RunAsync("insert into other values (2); commit").StateAsync(), Is.EqualTo("40001"));
    }

    [Test]
    public async Task R92_The_feed_passes_an_open_transaction_and_delivers_its_commit_whole()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await using ShardForgeConnection large = await cluster[0].OpenAsync("begin; update t set code = -code where id < 40");
        await large.StageAsync();
        StoreClient client = cluster[0].Node.Client;
        PlacedRange rows = ShardForge.Sql.Rows.Tables.RowSnapshot.RowsOf(large.Session.Transaction.Store!.Catalog!.Tables.Single());
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await using IAsyncEnumerator<int> sizes = client
            .WatchAsync(rows, new FeedPosition(await client.TakeTimestampAsync(default)), WatchOptions.Default, limit.Token)
            .Select(static set => set.Changes.Count).Where(static count => count > 0).GetAsyncEnumerator();

        cluster[0].Staging().BufferBytes = long.MaxValue;
        await cluster[0].RunAsync("update t set v = 1 where id = 40");
        Assert.That(await sizes.MoveNextAsync() ? sizes.Current : 0, Is.EqualTo(1));

        cluster[0].PausePublishing();
        await large.RunAsync("commit");
        await cluster[0].RunAsync("update t set v = 2 where id in (1, 40)");
        Task<bool> next = sizes.MoveNextAsync().AsTask();
        Timestamp commit = cluster[0].Node.Replicas.First().Staged.Single().Commit;
        foreach (ShardRoute route in client.Context.Router.Maps.Current!.Shards)
        {
            ChangesRequest changes = new()
            {
                Watch = client.Context.NextId(),
                Range = rows.Keys,
                Slots = route.Slots,
                After = commit.Previous,
                UpTo = await client.TakeTimestampAsync(default),
                BytesMax = 65_536,
            };
            using Deadline deadline = client.Context.StartDeadline(limit.Token);
            ShardResponse page = await client.Context.Router.ReadAsync(changes, (_, _) => route, deadline);
            Assert.That((page.Timestamp, page.Lock?.CommittedAt), Is.EqualTo((commit.Previous, commit)), "the shard holds its feed back");
        }

        cluster[0].PausePublishing(isPaused: false);
        Assert.That(await next ? sizes.Current : 0, Is.EqualTo(39));
        Assert.That(await sizes.MoveNextAsync() ? sizes.Current : 0, Is.EqualTo(2));
    }
}
