using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests for whom a statement waits, and what it holds meanwhile. The expected results are PostgreSQL's.</summary>
public sealed class WaitOrderTests
{
    private const string Snapshot = "begin isolation level repeatable read;";

    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task StartAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await _node.RunAsync("""
            create table t (id int primary key, code int unique, n int); insert into t values (1, 10, 0), (2, 20, 0); create table other ()
            """);
    }

    [TearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [TestCase("drop index by_n", "drop index if exists by_n", "t")]
    [TestCase("alter table t rename to old; alter table other rename to t", "alter table t add note text", "old")]
    public async Task DDL_that_has_waited_keeps_no_lock_on_a_table_that_it_no_longer_names(string first, string second, string free)
    {
        await _node.RunAsync("create index by_n on t (n)");
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {first}"), waiter = await _node.OpenAsync("begin");
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task ddl = waiter.RunAsync(second);
        await _node.UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("commit");
        await ddl;

        Assert.That(await holder.RunAsync($"begin; lock table {free} nowait; commit").StateAsync(), Is.EqualTo("done"));
        await waiter.RunAsync("commit");
    }

    [Test]
    public async Task A_row_with_several_holders_is_waited_for_one_holder_at_a_time()
    {
        const string Share = "select from t where id = 1 for share";
        await using ShardForgeConnection late = await _node.OpenAsync("begin; table t"), first = await _node.OpenAsync($"begin; {Share}");
        await using ShardForgeConnection second = await _node.OpenAsync($"begin; {Share}"), waiter = await _node.OpenAsync("select 1");
        (int waiting, int[] pids) = (await waiter.PidAsync(), [await first.PidAsync(), await second.PidAsync(), await late.PidAsync()]);
        Task update = waiter.RunAsync("update t set n = 1 where id = 1");
        await _node.UntilBlockedAsync(waiting, pids[0]);
        await late.RunAsync(Share);

        foreach ((ShardForgeConnection holder, int pid) in new[] { first, second, late }.Zip(pids))
        {
            await _node.UntilBlockedAsync(waiting, pid);
            Assert.That(await _node.RunAsync($"select cardinality(pg_blocking_pids({waiting}))"), Is.EqualTo("1"));
            await holder.RunAsync("commit");
        }

        await update;
    }

    [TestCase("delete from t where id = 1", "insert into t values (1, 11, 0)", "", "update t set n = 9 where id = 1 returning n", "")]
    [TestCase("delete from t where id = 1", "insert into t values (1, 11, 0)", "", "delete from t where code = 10 returning n", "")]
    [TestCase("update t set id = 5 where id = 1", "insert into t values (1, 11, 0)", "", "delete from t where code = 10 returning id", "5")]
    [TestCase("update t set n = 1 where id = 1", "update t set n = 2 where id = 1", Snapshot, "update t set n = 3 where id = 1", "40001")]
    [TestCase("update t set n = 1 where id = 1", "update t set n = 2 where id = 1", Snapshot, "select from t for share", "40001")]
    [TestCase("update t set code = 1 where id = 1", "delete from t where id = 1", Snapshot, "select from t for key share", "40001")]
    public async Task A_second_waiter_does_not_wait_for_the_first_if_its_version_of_the_row_is_gone(
        string held, string firstWait, string begin, string secondWait, string expected)
    {
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {held}"), first = await _node.OpenAsync("begin");
        await using ShardForgeConnection second = await _node.OpenAsync($"{begin} table other");
        int[] pids = [await holder.PidAsync(), await first.PidAsync(), await second.PidAsync()];
        Task firstRun = first.RunAsync(firstWait);
        await _node.UntilBlockedAsync(pids[1], pids[0]);
        Task<string> secondRun = second.RunAsync(secondWait);
        await _node.UntilBlockedAsync(pids[2], pids[firstWait.StartsWith("insert", StringComparison.Ordinal) ? 0 : 1]);
        await holder.RunAsync("commit");
        await firstRun;

        // The first waiter keeps its lock until the test ends.
        string state = await secondRun.StateAsync().WaitAsync(TimeSpan.FromMinutes(1));
        Assert.That(secondRun.IsCompletedSuccessfully ? await secondRun : state, Is.EqualTo(expected));
    }

    [TestCase("select from t where id = 1 for no key update", "55P03")]
    [TestCase("begin; update t set n = 1 where id = 1; rollback", "55P03")]
    [TestCase("update t set n = 1 where id = 1", "done")]
    [TestCase("begin; select from t where id = 1 for no key update; update t set n = 1 where id = 1; commit", "done")]
    [TestCase("select from t where id = 1 for no key update; select from t where id = 1 for key share", "55P03")]
    [TestCase("begin; select from t where id = 1 for no key update; commit; select from t where id = 1 for key share", "done")]
    public async Task A_share_lock_queues_after_an_exclusive_lock_that_left_no_new_version(string passing, string expected)
    {
        await using ShardForgeConnection holder = await _node.OpenAsync("begin; select from t where id = 1 for key share");
        await using ShardForgeConnection waiter = await _node.OpenAsync("select 1");
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task delete = waiter.RunAsync("delete from t where id = 1");
        await _node.UntilBlockedAsync(waiting, holding);
        await _node.RunAsync(passing);

        Assert.That(await _node.RunAsync("select from t where id = 1 for share nowait").StateAsync(), Is.EqualTo(expected));
        await holder.RunAsync("commit");
        await delete;
    }

    [Test]
    public async Task Nowait_skips_a_deleted_row_whose_key_now_belongs_to_a_locked_row()
    {
        await using ShardForgeConnection gate = await _node.OpenAsync("select pg_advisory_lock(1)");
        await using ShardForgeConnection reader = await _node.OpenAsync("select 1");
        (int reading, int holding) = (await reader.PidAsync(), await gate.PidAsync());
        Task<string> read = reader.RunAsync("select id from t where (select true from pg_advisory_lock(1)) for update nowait");
        await _node.UntilBlockedAsync(reading, holding);
        await _node.RunAsync("delete from t where id = 1; insert into t values (1, 11, 0)");
        await using ShardForgeConnection holder = await _node.OpenAsync("begin; update t set n = 1 where id = 1");
        await gate.RunAsync("select pg_advisory_unlock(1)");

        Assert.That(await read, Is.EqualTo("2"));
    }

    [Test]
    public async Task An_upsert_that_waits_outside_its_conflict_target_holds_its_earlier_keys()
    {
        await using ShardForgeConnection holder = await _node.OpenAsync("begin; delete from t where id = 2");
        await using ShardForgeConnection upsert = await _node.OpenAsync("select 1"), insert = await _node.OpenAsync("select 1");
        int[] pids = [await holder.PidAsync(), await upsert.PidAsync(), await insert.PidAsync()];
        Task upserting = upsert.RunAsync("insert into t values (5, 20, 0) on conflict (id) do update set n = 1");
        await _node.UntilBlockedAsync(pids[1], pids[0]);
        Task<string> inserting = insert.RunAsync("insert into t values (5, 50, 0)").StateAsync();
        await _node.UntilBlockedAsync(pids[2], pids[1]);
        await holder.RunAsync("commit");
        await upserting;

        Assert.That($"{await inserting} {await _node.RunAsync("select * from t where id = 5")}", Is.EqualTo("23505 5|20|0"));
    }

    [Test]
    public async Task An_upsert_that_has_waited_for_a_duplicate_does_not_check_its_earlier_keys_again()
    {
        await using ShardForgeConnection holder = await _node.OpenAsync("begin; delete from t where id = 2");
        await using ShardForgeConnection upsert = await _node.OpenAsync("select 1");
        (int waiting, int holding) = (await upsert.PidAsync(), await holder.PidAsync());
        Task<string> upserting = upsert.RunAsync("insert into t values (5, 20, 0) on conflict do nothing returning id");
        await _node.UntilBlockedAsync(waiting, holding);
        await using ShardForgeConnection insert = await _node.OpenAsync("begin; insert into t values (5, 50, 0)");
        await holder.RunAsync("rollback");

        Assert.That(await upserting, Is.Empty);
    }

    [TestCase("analyze t", "lock t in share update exclusive mode")]
    [TestCase("vacuum t", "create index on t (n)")]
    [TestCase("vacuum full t", "insert into t values (3)")]
    [TestCase("analyze", "drop table t")]
    [TestCase("analyze t (n)", "alter table t alter n type text")]
    [TestCase("alter table t add m int", "analyze t")]
    public async Task Analyze_and_vacuum_lock_their_table(string statement, string held)
    {
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {held}"), waiter = await _node.OpenAsync("select 1");
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task running = waiter.RunAsync(statement);
        await _node.UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("commit");
        await running;
    }

    [Test]
    public async Task Analyze_holds_one_table_at_a_time_and_can_skip_a_locked_one()
    {
        await using ShardForgeConnection holder = await _node.OpenAsync("begin; lock other"), waiter = await _node.OpenAsync("select 1");
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        await waiter.RunAsync("analyze (skip_locked) t, other");
        Task running = waiter.RunAsync("analyze t, other");
        await _node.UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("lock t nowait; commit");
        await running;
    }

    [TestCase("select count(*) from t", "0")]
    [TestCase("update t set n = 1 returning id", "")]
    public async Task A_wider_integer_column_counts_as_a_rewrite_for_an_older_snapshot(string statement, string expected)
    {
        await using ShardForgeConnection session = await _node.OpenAsync("begin isolation level repeatable read; table other");
        await _node.RunAsync("alter table t alter n type bigint");

        Assert.That(await session.RunAsync(statement), Is.EqualTo(expected));
        Assert.That(await session.RunAsync("insert into t values (1) on conflict do nothing").StateAsync(), Is.EqualTo("40001"));
        Assert.That(await _node.RunAsync("select id, n from t order by id"), Is.EqualTo("1|0 2|0"));
    }

    [Test]
    public async Task A_transaction_that_widens_a_column_sees_the_newest_rows()
    {
        await using ShardForgeConnection session = await _node.OpenAsync("begin isolation level repeatable read; table other");
        await _node.RunAsync("update t set n = 5");
        await session.RunAsync("alter table t alter n type bigint; update t set n = n + 1 where id = 1; commit");

        Assert.That(await _node.RunAsync("select n from t order by id"), Is.EqualTo("6 5"));
    }
}
