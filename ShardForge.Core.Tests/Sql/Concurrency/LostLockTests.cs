using ShardForge.Sql;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;
using ShardForge.Transactions.Locks;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests that a transaction which has lost a lock does not commit, and that one which has not goes on.</summary>
[Parallelizable(ParallelScope.All)]
[Spread]
public sealed class LostLockTests
{
    private static readonly TransactionOptions s_patient = new() { Timeout = SqlCalls.Limit };

    // What the paused node's transaction and the other session begin with. Each pair has an account and a table "gate" of its own.
    private static readonly (string Held, string Wanted)[] s_locks =
    [
        ("select from accounts where id = {0} for update", "select from accounts where id = {0} for key share"),
        ("select from accounts where id = {0} for no key update", "select from accounts where id = {0} for share"),
        ("select from accounts where id = {0} for share", "select from accounts where id = {0} for no key update"),
        ("select from accounts where id = {0} for key share", "select from accounts where id = {0} for update"),
        ("select from accounts where id = {0} for key share", "delete from accounts where id = {0}"),
        ("lock table gate{0} in exclusive mode", "lock table gate{0} in row share mode"),
        ("lock table gate{0} in row share mode", "lock table gate{0} in exclusive mode"),
        ("lock table gate{0} in share update exclusive mode", "lock table gate{0} in share update exclusive mode"),
    ];

    private static readonly (string Setup, string Migration, string Other)[] s_schemaChanges =
    [
        ("create type pair as (a int, b int)", "create table pairs (p pair)", "alter type pair alter attribute a type text"),
        ("create sequence numbers", "create table tickets (id int default nextval('numbers'))", "drop sequence numbers"),
        ("create role clerk; create table notes (id int)", "alter table notes owner to clerk", "drop role clerk"),
        ("select", "create function answer() returns int return 1", "create function answer() returns int return 2"),
    ];

    [Category("Slow")]
    [Test]
    public async Task R101_A_paused_node_commits_nothing_under_a_row_or_table_lock_that_another_has_got([Values] bool leadsTheShard)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(new() { ShardCount = 1 });
        await cluster[0].RunAsync("create table accounts (id int primary key); create table ledger (account int, amount int);"
            + string.Concat(s_locks.Select(static (_, id) =>
                $"create table gate{id} (); insert into accounts values ({id}); insert into ledger values ({id}, 100);")));
        int paused = (cluster.LeaderOf("any") + (leadsTheShard ? 0 : 1)) % 3;

        await RaceAsync(cluster, paused, [.. s_locks.Select(static (each, id) => (Withdraw(each.Held, id), Withdraw(each.Wanted, id)))]);

        Assert.That(await cluster[paused].RunAsync("select distinct sum(amount) from ledger group by account"), Is.EqualTo("0"));
        Assert.That(await cluster[paused].RunAsync("insert into ledger values (0, 1) returning amount"), Is.EqualTo("1"));

        static string Withdraw(string locking, int id) => locking.Replace("{0}", $"{id}", StringComparison.Ordinal)
            + $"; insert into ledger select {id}, -100 where (select sum(amount) from ledger where account = {id}) >= 100";
    }

    [Category("Slow")]
    [Test]
    public async Task R103_Of_two_conflicting_schema_changes_the_one_on_the_paused_node_fails()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(new());
        await cluster[0].RunAsync(string.Join(';', s_schemaChanges.Select(static each => each.Setup)));
        await RaceAsync(cluster, paused: 2, [.. s_schemaChanges.Select(static each => (each.Migration, each.Other))]);
        Assert.That(await cluster[2].RunAsync("select answer(), to_regclass('pairs'), to_regclass('tickets')"), Is.EqualTo("2||"));
    }

    [Category("Slow")]
    [Test]
    public async Task R103_A_node_that_comes_back_respects_a_table_lock_that_it_has_missed()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(new());
        await cluster[2].RunAsync("create table gate (id int); insert into gate values (1)");
        cluster.Partition([2]);
        await SqlCalls.UntilAsync(async () => await cluster[0].RunAsync("select count(*) from gate") == "1", "new leaders");
        await using ShardForgeConnection holder = await cluster[0].OpenAsync("begin; lock table gate in exclusive mode");
        cluster.Heal();

        // The first attempts may still be under the lease that has ended, and then cannot commit.
        await SqlCalls.UntilAsync(async () =>
        {
            string state = await cluster[2].RunAsync("set lock_timeout = 100; insert into gate values (2)").StateAsync();
            Assert.That(state, Is.Not.EqualTo("done"));
            return state == "55P03";
        }, "the lock to be known");
        await holder.RunAsync("insert into gate values (3); commit");
    }

    [Category("Slow")]
    [Test]
    public async Task R101_A_paused_node_commits_nothing_under_the_lock_of_a_key_that_another_has_got([Values] bool leadsTheShard)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(new());
        int paused = (cluster.LeaderOf("mutex") + (leadsTheShard ? 0 : 1)) % 3;
        await using ShardForgeTransaction first = await cluster[paused].BeginTransactionAsync(s_patient);
        await first.GetForUpdateAsync("mutex");
        await first.PutAsync("winner/1", "first");

        await cluster.PauseAsync(paused);
        await using (ShardForgeTransaction second = await cluster[(paused + 1) % 3].BeginTransactionAsync(s_patient))
        {
            await second.GetForUpdateAsync("mutex");
            await second.PutAsync("winner/2", "second");
            await second.CommitAsync();
        }

        await cluster.ResumeAsync(paused);
        Assert.That(async () => await first.CommitAsync(), Throws.InstanceOf<TransactionConflictException>());
        Assert.That(await cluster[paused].GetStringAsync("winner/1"), Is.Null);
    }

    [Category("Slow")]
    [Test]
    public async Task R60_The_lock_of_a_key_survives_a_leadership_transfer_and_a_split()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(new() { ShardCount = 1, ElectionTimeout = TimeSpan.FromSeconds(3) });
        await using ShardForgeTransaction holder = await cluster[0].BeginTransactionAsync(s_patient);
        await holder.GetForUpdateAsync("mutex");
        await holder.PutAsync("guarded", "holder");

        int shard = cluster[0].GetStatus().Shards[0].ShardId;
        await cluster[0].Admin.MoveLeaderAsync(shard, cluster[(cluster.LeaderOf("any") + 1) % 3].GetStatus().NodeId);
        await using ShardForgeTransaction next = await cluster[1].BeginTransactionAsync(s_patient);
        Task locked = next.GetForUpdateAsync("mutex").AsTask();
        await SqlCalls.UntilAsync(() => Task.FromResult(locked.IsCompleted || CountKeyLocks(cluster) == 2), "the waiter");
        await cluster[0].SplitShardAsync(shard);
        await SqlCalls.UntilAsync(() => Task.FromResult(locked.IsCompleted || CountKeyLocks(cluster) == 2), "the waiter");

        await holder.CommitAsync();
        await locked;
        Assert.That(await next.GetStringAsync("guarded"), Is.EqualTo("holder"));
    }

    [Category("Slow")]
    [Test]
    public async Task R104_A_commit_with_an_unknown_outcome_keeps_its_locks_until_it_is_decided()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(new() { ReplicationFactor = 1, ShardCount = 3 });
        int here = cluster.LeaderOf("mutex");
        string guarded = Enumerable.Range(0, 100).Select(static i => $"guarded/{i}").First(key => cluster.LeaderOf(key) != here);
        int there = cluster.LeaderOf(guarded);
        await using ShardForgeTransaction holder = await cluster[here].BeginTransactionAsync(s_patient);
        await holder.GetForUpdateAsync("mutex");
        await holder.PutAsync(guarded, "holder");

        await cluster.PauseAsync(there);
        using CancellationTokenSource impatient = new(TimeSpan.FromMilliseconds(300));
        Assert.That(async () => await holder.CommitAsync(impatient.Token), Throws.InstanceOf<OperationCanceledException>());
        await holder.RollbackAsync();
        await using ShardForgeTransaction next = await cluster[here].BeginTransactionAsync(s_patient);
        Task locked = next.GetForUpdateAsync("mutex").AsTask();
        await SqlCalls.UntilAsync(() => Task.FromResult(locked.IsCompleted || CountKeyLocks(cluster) == 2), "the waiter");
        Assert.That(locked.IsCompleted, Is.False);

        await cluster.ResumeAsync(there);
        await locked;
        Assert.That(await next.GetStringAsync(guarded), Is.EqualTo(await cluster[there].GetStringAsync(guarded)));
    }

    [Test]
    public void R104_The_locks_of_a_commit_that_is_being_settled_cause_no_deadlock([Values] bool isSettling)
    {
        SessionReport[] sessions = [LockManagerTests.Waiter(1), LockManagerTests.Waiter(2)];
        WaitForGraph graph = new([new LockReport("n1", sessions, [new(1, 2), new(2, 1)]) { Settling = isSettling ? [2] : [] }], []);

        Assert.That(graph.FindCycleToEnd(1) is null, Is.EqualTo(isSettling));
        Assert.That(graph.BlockersOf(1), Is.EqualTo([2]));
    }

    // The cleanup after a rewrite deletes all rows of the old storage, as the other session does here.
    [Test]
    public async Task R121_A_statement_that_has_lost_its_locks_does_not_report_a_missing_row()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(new() { ShardCount = 1 });
        await cluster[0].RunAsync("create table t (id int primary key, n int); insert into t values (1, 0)");
        await using ShardForgeConnection other = await cluster[0].OpenAsync("begin; delete from t");
        await using ShardForgeConnection paused = await cluster[1].OpenAsync("begin");
        Task updating = paused.RunAsync("update t set n = 1 where id = 1");
        await SqlCalls.UntilAsync(
            async () => await cluster[0].RunAsync("select count(*) from pg_locks where not granted") == "1", "the wait");

        NodeLockLease lease = cluster[1].Node.Transactions.LockLease!;
        await lease.EndAsync(lease.All.Live.Where(each => each.NodeId == lease.NodeId));
        await lease.RefreshAsync();
        await other.RunAsync("commit");

        Assert.That(await updating.StateAsync(), Is.EqualTo("40001"));
    }

    [Test]
    public async Task A_statement_that_waits_for_the_lease_of_a_stopping_node_is_told_of_the_stop()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync("select 1");

        // The first lease begins with the end of an earlier one, whose row another transaction has locked.
        StoreClient client = node.Node.Client;
        Guid earlier = Guid.NewGuid();
        await LeaseRows.CreateAsync(client, earlier, node.NodeId, CancellationToken.None);
        ClientTransaction blocker = await client.BeginTransactionAsync(s_patient, CancellationToken.None);
        await blocker.GetForUpdateAsync([LeaseRows.GuardOf(earlier)], CancellationToken.None);
        Task locking = session.RunAsync("select pg_advisory_lock(1)");
        await SqlCalls.UntilAsync(() => Task.FromResult(session.Session.Engine.Leases.CurrentId is not null), "the lease to begin");
        await node.DisposeAsync();

        // The stop may also fall between two attempts.
        await Assert.ThatAsync(() => locking, Throws.InstanceOf<ObjectDisposedException>().Or.Property("SqlState").EqualTo("57P01"));
    }

    [Test]
    public async Task R104_An_advisory_lock_that_is_released_after_a_settled_commit_causes_no_deadlock()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync("create table gate ()");
        await using ShardForgeConnection first = await node.OpenAsync("set deadlock_timeout = 1; begin; select pg_advisory_xact_lock(1)");
        await using ShardForgeConnection second = await node.OpenAsync("set deadlock_timeout = '1h'; begin; lock table gate");
        Task waiting = second.RunAsync("select pg_advisory_xact_lock(1)");
        await SqlCalls.UntilAsync(async () => await node.RunAsync("select count(*) from pg_locks where not granted") == "1", "the wait");

        // The session goes on while its release is held up.
        TaskCompletionSource release = new();
        first.Session.Locks.KeepUntil(release.Task);
        await first.RunAsync("commit");
        string state = await first.RunAsync("begin; set local lock_timeout = 500; lock table gate").StateAsync();
        release.SetResult();

        Assert.That((state, await waiting.StateAsync()), Is.EqualTo(("55P03", "done")));
    }

    [Category("Slow")]
    [Test]
    public async Task R102_Two_nodes_that_cannot_reach_each_other_keep_their_locks()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(new() { ElectionTimeout = TimeSpan.FromSeconds(1) });
        await cluster[0].RunAsync("create table gate (id int); create table other (id int)");
        await using ShardForgeConnection writer = await cluster[1].OpenAsync("begin; insert into gate values (1)");
        cluster.BlockLink(0, 1);
        cluster.BlockLink(1, 0);

        Assert.That(await cluster[0].RunAsync("begin; lock table gate nowait").StateAsync(), Is.EqualTo("55P03"));
        await cluster[0].RunAsync("begin; lock table other; commit");
        cluster.Heal();
        await writer.RunAsync("commit");
        Assert.That(await cluster[2].RunAsync("select id from gate"), Is.EqualTo("1"));
    }

    [Category("Slow")]
    [Test]
    public async Task R100_A_single_node_goes_on_after_a_pause()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(new() { Nodes = 1 });
        await using ShardForgeConnection holder = await cluster[0].OpenAsync("create table t (id int); insert into t values (1)");
        await holder.RunAsync("begin; lock table t in share mode; select from t for update; insert into t values (2)");
        await cluster.PauseAsync(0);
        await Task.Delay(TimeSpan.FromSeconds(6));
        await cluster.ResumeAsync(0);
        Assert.That(await holder.RunAsync("commit; select count(*) from t"), Is.EqualTo("2"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_transaction_that_has_timed_out_holds_no_advisory_lock()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection hung = await node.OpenAsync("select pg_advisory_lock(8), pg_advisory_xact_lock(9)");
        await hung.RunAsync("set transaction_timeout = '1500ms'");
        await hung.RunAsync("begin; select pg_advisory_xact_lock(7), pg_advisory_xact_lock(8)");

        Assert.That(await node.RunAsync("select pg_advisory_xact_lock(7) is null, pg_try_advisory_lock(8)"), Is.EqualTo("f|f"));
        Assert.That(await hung.RunAsync("commit").StateAsync(), Is.EqualTo("25P04"));
        Assert.That(await hung.RunAsync("select pg_try_advisory_xact_lock(7), pg_advisory_unlock(8)"), Is.EqualTo("t|t"));
    }

    [Test]
    public async Task A_serializable_child_depends_only_on_the_existence_of_its_parent()
    {
        const string Begin = "begin isolation level serializable";
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create table customers (id int primary key, mail text unique, visits int); insert into customers values (1, 'm', 0);
            create table orders (id int primary key, customer int references customers, mail text references customers (mail))
            """);
        await using ShardForgeConnection child = await node.OpenAsync($"{Begin}; insert into orders values (1, 1, 'm')");
        await node.RunAsync("update customers set visits = 1");
        Assert.That(await child.RunAsync("commit").StateAsync(), Is.EqualTo("done"));

        await child.RunAsync($"{Begin}; insert into orders values (2, 1, 'm'); savepoint s");
        Assert.That(await child.RunAsync("insert into orders values (3, 2, null)").StateAsync(), Is.EqualTo("23503"));
        await node.RunAsync("insert into customers values (2, 'n', 0)");
        Assert.That(await child.RunAsync("rollback to s; commit").StateAsync(), Is.EqualTo("40001"));

        // The transaction has learned that the parent exists, although it takes the child back.
        await child.RunAsync($"{Begin}; savepoint s; insert into orders values (4, 2, null); rollback to s");
        await node.RunAsync("delete from customers where id = 2");
        Assert.That(await child.RunAsync("insert into orders values (5, null, null); commit").StateAsync(), Is.EqualTo("40001"));
    }

    private static int CountKeyLocks(ShardForgeTestCluster cluster) =>
        Enumerable.Range(0, cluster.Count).SelectMany(node => cluster[node].Node.Replicas).Sum(static each => each.PessimisticLockCount);

    private static async Task RaceAsync(ShardForgeTestCluster cluster, int paused, (string Held, string Other)[] pairs)
    {
        List<ShardForgeConnection> holders = [];
        foreach ((string held, _) in pairs)
            holders.Add(await cluster[paused].OpenAsync($"begin; {held}"));
        await cluster.PauseAsync(paused);
        await Task.WhenAll(pairs.Select(pair => cluster[(paused + 1) % 3].RunAsync($"begin; {pair.Other}; commit")));
        await cluster.ResumeAsync(paused);
        foreach ((ShardForgeConnection holder, (string held, _)) in holders.Zip(pairs))
        {
            await using (holder)
                Assert.That(await holder.RunAsync("commit").StateAsync(), Is.EqualTo("40001"), held);
        }
    }

    private static async Task<ShardForgeTestCluster> StartAsync(ShardForgeTestClusterOptions options)
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(options with
        {
            ElectionTimeout = TimeSpan.FromTicks(Math.Max(options.ElectionTimeout.Ticks, 500 * TimeSpan.TicksPerMillisecond)),
            OperationTimeout = TimeSpan.FromMinutes(1),
            ReadyTimeout = TimeSpan.FromMinutes(2),
        });
        TestContext.Out.WriteLine($"seed {cluster.Seed}");
        return cluster;
    }
}
