using System.Text;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Sql;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Backup;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions.Locks;

namespace ShardForge.Tests.Sql.LargeTransactions;

/// <summary>Tests statements that stage their writes many times, beside the rest of the system.</summary>
[Parallelizable(ParallelScope.All)]
[Spread]
public sealed class LargeTransactionTests
{
    private const string Sum = "select count(*), sum(v) from t";

    [Category("Slow")]
    [Test]
    public async Task A_transaction_writes_more_than_the_limit_of_keys_and_values()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await cluster[0].RunAsync("create table wide (id int primary key, v bytea)");
        cluster[0].Staging().BufferBytes = 8 * 1024 * 1024;

        await cluster[0].RunAsync("insert into wide select i, repeat('x', 100000)::bytea from generate_series(1, 700) i");
        Assert.That(await cluster[0].RunAsync("select count(*), sum(length(v)) from wide"), Is.EqualTo("700|70000000"));
        await cluster[0].RunAsync("alter table t add note text; update t set note = repeat('x', 200000)");
        Assert.That(await cluster[0].RunAsync("select sum(length(note)) from t"), Is.EqualTo("8000000"));
    }

    [Category("Slow")]
    [Test]
    public async Task Statements_whose_rows_exceed_work_mem_change_each_row_once()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await using ShardForgeConnection session = await cluster[0].OpenAsync("""
            create table child (id int primary key, parent int references t on delete cascade, next int references child);
            create index on child (parent); create index on child (next); set work_mem = '64kB'
            """);
        await session.RunAsync("begin");
        string lines = string.Concat(Enumerable.Range(41, 4_960).Select(static i => $"{i}\t{i}\t0\n"));
        await session.CopyFromAsync("copy t from stdin", new MemoryStream(Encoding.UTF8.GetBytes(lines)));

        Assert.That(await session.RunAsync($"update t set v = v + 1, code = -code; {Sum}"), Is.EqualTo("5000|5000"));
        Assert.That(await session.RunAsync($"update t set v = v + 1 from generate_series(1, 2) twice; {Sum}"), Is.EqualTo("5000|10000"));
        Assert.That(
            await session.RunAsync("savepoint s; insert into t select id + 5000, id - 4999, 0 from t order by id desc").StateAsync(),
            Is.EqualTo("23505"));
        Assert.That(await session.RunAsync("rollback to s; insert into child select id, id, id + 1 from t").StateAsync(),
            Is.EqualTo("23503"));
        await session.RunAsync(
            "rollback to s; insert into child select id, id, least(id + 1, 5000) from t; delete from t where id <= 100; commit");

        Assert.That(await session.RunAsync($"{Sum}; select count(*) from child"), Is.EqualTo("4900|9800 4900"));
        await cluster[0].AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task An_update_that_streams_an_index_scan_does_not_meet_its_own_entries()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await cluster[0].RunAsync("insert into t select i, i, i from generate_series(41, 3000) i");
        await using ShardForgeConnection session = await cluster[0].OpenAsync("set work_mem = '64kB'; set enable_seqscan = off");

        await session.RunAsync("update t set v = v + 10000 where v between 0 and 50000");
        await session.RunAsync(
            "begin; update t set v = 10001 where id = 1; update t set v = v + 10000 where v between 0 and 50000; commit");
        Assert.That(await session.RunAsync("select count(*), min(v), max(v) from t"), Is.EqualTo("3000|20000|23000"));
    }

    [Test]
    public async Task A_merge_that_exceeds_work_mem_decides_every_row_by_the_state_before_it()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await cluster[0].RunAsync("insert into t select i, i, 0 from generate_series(41, 1500) i");
        await using ShardForgeConnection session = await cluster[0].OpenAsync("set work_mem = '64kB'");
        Assert.That(await session.RunAsync($"""
            merge into t using generate_series(2000, 1, -1) s on id = s
            when matched and id <= 100 then delete
            when matched then update set v = 1 + (select count(*) from t other where other.id = t.id - 1000 and other.v = 0)
            when not matched then insert values (s, s - 1500 + case when s > 1600 then 2000 else 0 end, 10);
            {Sum}
            """), Is.EqualTo("1900|6900"));

        const string Twice = "(select generate_series(101, 2000) union all select 700) s (s)";
        Assert.That(await session.RunAsync($"merge into t using {Twice} on id = s when matched then update set v = 0").StateAsync(),
            Is.EqualTo("21000"));
        Assert.That(await session.RunAsync(Sum), Is.EqualTo("1900|6900"));
        await cluster[0].AssertIndexesAgreeAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task An_upsert_that_has_staged_its_rows_knows_which_it_has_affected()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await using ShardForgeConnection session =
            await cluster[0].OpenAsync("begin; insert into t select i, i, 0 from generate_series(41, 3000) i; savepoint s");
        static string Upsert(int last) => $"""
            insert into t select i, i, 1 from (select generate_series(1, 3199) union all select {last}) s (i)
            on conflict (id) do update set v = t.v + 1
            """;

        // These rows were written in the statement's first round, in a later one, and in the last batch.
        foreach (int repeated in new[] { 1, 1_500, 3_199 })
            Assert.That(await session.RunAsync($"rollback to s; {Upsert(repeated)}").StateAsync(), Is.EqualTo("21000"));
        Assert.That(await session.RunAsync($"rollback to s; {Upsert(3_200)}; {Upsert(3_200)}; commit; {Sum}"), Is.EqualTo("3200|6400"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_statement_whose_overlapped_round_meets_a_lock_is_retried_and_waits()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await cluster[0].RunAsync("insert into t select i, i, 0 from generate_series(41, 4500) i");
        await using ShardForgeConnection holder = await cluster[0].OpenAsync("begin; update t set v = 100 where id = 2500");
        await using ShardForgeConnection large = await cluster[0].OpenAsync("select 1");
        (int largePid, int holderPid) = (await large.PidAsync(), await holder.PidAsync());

        Task updates = large.RunAsync("update t set v = v + 1");
        await cluster[0].UntilBlockedAsync(largePid, holderPid);
        await holder.RunAsync("commit");
        await updates;
        Assert.That(await large.RunAsync(Sum), Is.EqualTo("4500|4600"));
        await cluster[0].AssertIndexesAgreeAsync();
    }

    [Test]
    [Category("Slow")]
    public async Task R155_A_statement_with_locks_finds_a_duplicate_in_its_round_in_flight([Values] bool hasSavepoint)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 3);
        cluster.DelayLinks(TimeSpan.FromMilliseconds(5));
        await using ShardForgeConnection large = await cluster[1].OpenAsync(
            $"begin; insert into t select i, i, 1 from generate_series(41, 3500) i; {(hasSavepoint ? "savepoint s" : "select 1")}");

        Assert.That(await large.RunAsync("insert into t select case i when 7000 then 5976 else i end from generate_series(3501, 7000) i")
            .StateAsync(), Is.EqualTo("23505"));
        await large.RunAsync(hasSavepoint ? "rollback to s; commit" : "rollback");
        Assert.That(await cluster[0].RunAsync($"insert into t values (5976); {Sum}"), Is.EqualTo(hasSavepoint ? "3501|3460" : "41|0"));
        await cluster[0].AssertIndexesAgreeAsync();
    }

    [Test]
    [Category("Slow")]
    public async Task R155_A_new_leader_is_told_of_the_locks_of_a_round_until_it_has_succeeded()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await using ShardForgeConnection large = await cluster[0].OpenAsync("begin; select from t for update");
        TransactionRowLocks locks = large.Session.Transaction.Store!.Transaction.Rows;
        TaskCompletionSource round = new();
        locks.Forget([.. locks.Read.Select(each => (each.Key, locks.Find(each.Key).Level))], round.Task);

        foreach (int shard in (int[])[1, 2])
            await cluster[0].Admin.SplitShardAsync(shard);
        Assert.That(await cluster[0].RunAsync("select id from t for update skip locked"), Is.Empty);
    }

    [Category("Slow")]
    [TestCase("sqlite", "commit", "8040|0")]
    [TestCase("sqlite", "rollback", "40|0")]
    [TestCase("lsm", "commit", "8040|0")]
    public async Task Staged_writes_are_removed_in_steps_which_resume_after_a_power_cut(string engine, string end, string sum)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1, StorageEngines.Parse(engine));
        cluster[0].AllowPublishing(steps: 1);
        await cluster[0].RunAsync($"begin; insert into t select i, i, 0 from generate_series(41, 8040) i; {end}");
        await SqlCalls.UntilAsync(
            () => Task.FromResult(cluster[0].Node.Replicas.All(static replica => replica.Publisher.StepsLeft == 0)), "one step");

        // SQLite deletes key by key, so a step removes its own part. The LSM engine removes all with one range tombstone at the end.
        Assert.That(cluster[0].CountStaged(), engine == "lsm" ? Is.EqualTo(24_000) : Is.InRange(6_000, 21_000));
        Assert.That(await cluster[0].RunAsync($"update t set v = 0 where id = 41; {Sum}"), Is.EqualTo(sum));
        await cluster.PowerCutAsync(0);
        await cluster.RestartAsync(0);
        await cluster[0].UntilPublishedAsync();
        Assert.That((await cluster[0].RunAsync(Sum), cluster[0].CountStaged()), Is.EqualTo((sum, 0)));
        await cluster[0].AssertIndexesAgreeAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task Readers_see_all_or_nothing_while_shards_split_and_leaders_move()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 3);
        await cluster[0].RunAsync("insert into t select i, i, 0 from generate_series(41, 2500) i");
        Task changes = ChangeShardsAsync();
        int rounds = 0;
        Task writes = Task.Run(async () =>
        {
            for (; rounds < 3 || !changes.IsCompleted; rounds++)
                await cluster[rounds % 3].RunAsync("update t set v = v + 1");
        });
        for (int read = 0; !writes.IsCompleted; read++)
            Assert.That(await cluster[read % 3].RunAsync("select count(*), count(distinct v) from t"), Is.EqualTo("2500|1"));

        await Task.WhenAll(writes, changes);
        Assert.That(await cluster[1].RunAsync(Sum), Is.EqualTo($"2500|{2500 * rounds}"));
        await cluster[1].UntilPublishedAsync();
        await cluster[1].AssertIndexesAgreeAsync();

        async Task ChangeShardsAsync()
        {
            for (int shard = 1; shard <= 2; shard++)
            {
                await cluster[0].SplitShardAsync(shard);

                // A transfer gives up if its target lags, which is no fault of the statements.
                await ((Task)cluster[0].Admin.MoveLeaderAsync(3, cluster[shard].GetStatus().NodeId))
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }

    [Test]
    public async Task A_backup_has_the_committed_staged_writes_and_not_the_open_ones()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        MemoryStore store = new();
        await cluster[0].BackupAsync(store, new BackupOptions { Chain = "c" });
        await using ShardForgeConnection open = await CommitWithoutPublishingAsync(cluster[0]);
        await cluster[0].BackupAsync(store, new BackupOptions { Chain = "c" });

        await using ShardForgeCluster restored = await OpenEmptyAsync();
        await restored.RestoreAsync(store, new RestoreOptions { Chain = "c" });
        Assert.That(await restored.RunAsync(Sum), Is.EqualTo("39|30"));
        await restored.AssertIndexesAgreeAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task R92_The_archive_and_an_index_build_stream_a_commit_that_is_too_large_for_the_feed([Values] bool isWide)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        ShardForgeCluster node = cluster[0];
        (node.Staging().BufferBytes, int rows) = (4 * 1024 * 1024, isWide ? 400 : 200_000);
        await node.RunAsync("create table large (id int primary key, v int, note text); insert into large values (-1), (-2), (-3)");
        MemoryStore store = new();
        await node.BackupAsync(store, new BackupOptions { Chain = "c" });
        await using (BackupArchive archive = await node.StartArchiveAsync(store, new ArchiveOptions { Chain = "c" }))
        {
            node.Hurry();
            node.Changes().OnPhase = phase => phase != RebuildPhase.CatchingUp ? Task.CompletedTask : node.RunAsync(
                $"insert into large select i, i, repeat('x', {(isWide ? 60_000 : 0)}) from generate_series(1, {rows}) i");
            Timestamp before = await node.Node.Client.TakeTimestampAsync(default);
            await node.RunAsync("create index on large (v)");
            await SqlCalls.UntilAsync(() => Task.FromResult(archive.RestorableUntil > before), "the large commit to be archived");
            await node.RunAsync("update large set v = 0 where id = 7");
        }

        await using ShardForgeCluster restored = await OpenEmptyAsync();
        await restored.RestoreAsync(store, new RestoreOptions { Chain = "c" });
        foreach (ShardForgeCluster each in new[] { node, restored })
        {
            Assert.That(await each.RunAsync("select count(*) from large; set enable_seqscan = off; select count(*) from large where v > 0"),
                Is.EqualTo($"{rows + 3} {rows - 1}"));
        }
    }

    [Test]
    public async Task Recover_copies_the_committed_staged_writes_and_not_the_open_ones()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await using ShardForgeConnection open = await CommitWithoutPublishingAsync(cluster[0]);
        string directory = cluster[0].Node.Config.DataDirectory!;
        await cluster.KillAsync(0);

        await using StoppedNode stopped = StoppedNode.Open(directory);
        await using ShardForgeCluster recovered = await OpenEmptyAsync();
        await (await ClusterRecovery.PlanAsync([stopped])).CopyToAsync(recovered.Admin);
        Assert.That(await recovered.RunAsync(Sum), Is.EqualTo("39|30"));
        await recovered.AssertIndexesAgreeAsync();
    }

    private static async Task<ShardForgeCluster> OpenEmptyAsync() =>
        await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, OperationTimeout = SqlCalls.Limit });

    // Returns a session whose transaction is open, with staged writes.
    private static async Task<ShardForgeConnection> CommitWithoutPublishingAsync(ShardForgeCluster node)
    {
        node.PausePublishing();
        await node.RunAsync("update t set v = 1 where id <= 30; delete from t where id = 40");
        ShardForgeConnection open = await node.OpenAsync("begin; update t set v = 100 where id > 25");
        await open.StageAsync();
        return open;
    }
}
