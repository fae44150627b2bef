using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Which locks the later steps of a change wait for, and which it keeps of the rows that it leaves alone.</summary>
[Spread]
public sealed class ChangeLockTests
{
    private const string Merge = "merge into t using (values (1), (2)) s (i) on id = i";

    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await _node.RunAsync("""
            create table t (id int primary key, n int, body text); insert into t values (1, 0, ''), (2, 0, '');
            create function skip() returns trigger language plpgsql as 'begin return null; end'
            """);
    }

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCase("create trigger s before update on t for each row execute function skip()", "update t set n = 1")]
    [TestCase("create trigger s before delete on t for each row execute function skip()", "delete from t")]
    [TestCase("select", "insert into t values (1), (2) on conflict (id) do update set n = 1 where t.n > 0")]
    public async Task A_row_that_is_skipped_stays_locked_but_keeps_no_duplicate_waiting(string setup, string change)
    {
        await _node.RunAsync(setup);
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {change}");
        await AssertOnlyLockedAsync();
    }

    [TestCase("update t set n = 5 where n = 0")]
    [TestCase("delete from t where n = 0")]
    [TestCase($"{Merge} when matched and n = 0 then delete")]
    public async Task A_row_that_fails_its_recheck_stays_locked_but_keeps_no_duplicate_waiting(string change)
    {
        await using ShardForgeConnection first = await _node.OpenAsync("begin; update t set n = 1 where id = 2");
        await using ShardForgeConnection second = await _node.OpenAsync("begin");
        Task<string> waiting = await StartBlockedAsync(second, change, first);
        await first.RunAsync("commit");
        await waiting;
        await AssertOnlyLockedAsync();
    }

    [TestCase("update t set id = id + n where id = 2")]
    [TestCase("update t set id = id + n")]
    [TestCase($"{Merge} when matched then update set id = id + n")]
    [TestCase($"{Merge} when matched and n = 0 then update set body = 'x' when matched then delete")]
    public async Task R50_A_change_that_gives_up_a_key_only_after_its_recheck_waits_for_a_new_child(string change)
    {
        await _node.RunAsync("create table c (t int references t)");
        await using ShardForgeConnection child = await _node.OpenAsync("begin; insert into c values (2)");
        await using ShardForgeConnection first = await _node.OpenAsync("begin; update t set n = 10 where id = 2");
        await using ShardForgeConnection second = await _node.OpenAsync("begin");
        (int waiter, int holder) = (await second.PidAsync(), await child.PidAsync());
        Task<string> waiting = await StartBlockedAsync(second, change, first);
        await first.RunAsync("commit");
        await _node.UntilBlockedAsync(waiter, holder);
        await child.RunAsync("commit");
        Assert.That(await waiting.StateAsync(), Is.EqualTo("23503"));
    }

    [TestCase("update t set n = length(body) where body not like 'a%'; select n from t order by id", "0 20001")]
    [TestCase("delete from t where length(body) < 20001 returning id", "1")]
    [TestCase($"{Merge} when matched and body like 'b%' then update set n = length(body) when matched then delete; select n from t",
        "20001")]
    [TestCase("insert into t values (2) on conflict (id) do update set n = length(t.body) returning n", "20001")]
    public async Task R45_A_statement_that_waited_reads_the_large_value_of_the_new_version(string change, string answer)
    {
        await _node.RunAsync("update t set body = repeat('c', 20000) where id = 2");
        await using ShardForgeConnection first = await _node.OpenAsync("begin; update t set body = repeat('b', 20001) where id = 2");
        Assert.That(await _node.RunAfterCommitOfAsync(first, change), Is.EqualTo(answer));
    }

    [Test]
    public async Task R45_A_join_that_exceeds_work_mem_tries_a_changed_row_with_its_other_partners()
    {
        await using ShardForgeConnection first = await _node.OpenAsync("begin; update t set n = 700 * id");
        string changed = await _node.RunAfterCommitOfAsync(first, """
            set work_mem = 64; update t set body = x from generate_series(1, 1500) x where n = 0 or n = x;
            select body from t order by id
            """);
        Assert.That(changed, Is.EqualTo("700 1400"));
    }

    [TestCase("commit", "23505")]
    [TestCase("rollback", "done")]
    public async Task A_deferred_unique_check_waits_for_the_writer_of_its_second_constraint(string end, string state)
    {
        await _node.RunAsync("create table u (a int unique initially deferred, b int unique initially deferred)");
        await using ShardForgeConnection first = await _node.OpenAsync("begin; insert into u values (1, 1), (null, null)");
        await using ShardForgeConnection second = await _node.OpenAsync("begin; insert into u values (null, null), (2, 2), (3, 1)");
        Task<string> commit = await StartBlockedAsync(second, "commit", first);
        await first.RunAsync(end);
        Assert.That(await commit.StateAsync(), Is.EqualTo(state));
    }

    [TestCase("commit", "23P01")]
    [TestCase("rollback", "done")]
    public async Task R110_A_row_waits_for_each_transaction_that_it_meets(string end, string state)
    {
        await _node.RunAsync("create table b (x int4range, y int4range, exclude using gist (x with &&), exclude using gist (y with &&))");
        await using ShardForgeConnection one = await _node.OpenAsync("begin; insert into b values ('[1,2)', null)");
        await using ShardForgeConnection two = await _node.OpenAsync("begin; insert into b values (null, '[1,2)')");
        await using ShardForgeConnection three = await _node.OpenAsync("begin; insert into b values (null, '[2,900)')");
        await using ShardForgeConnection late = await _node.OpenAsync("begin");
        int waiter = await late.PidAsync();
        Dictionary<string, ShardForgeConnection> open = new() { [$"{await two.PidAsync()}"] = two, [$"{await three.PidAsync()}"] = three };
        Task<string> insert = await StartBlockedAsync(late, "insert into b values ('[1,3)', '[1,3)')", one);
        await one.RunAsync("rollback");
        while (open.Count > 0)
        {
            string blocker = "";
            await SqlCalls.UntilAsync(
                async () => open.ContainsKey(blocker = await _node.RunAsync($"select unnest(pg_blocking_pids({waiter}))")), "the wait");
            await open[blocker].RunAsync(open.Count == 1 ? end : "rollback");
            open.Remove(blocker);
        }

        Assert.That(await insert.StateAsync(), Is.EqualTo(state));
    }

    [Test]
    public async Task R110_A_rollback_to_a_savepoint_frees_only_the_rows_after_it()
    {
        await _node.RunAsync("create table b (x int4range, exclude using gist (x with &&))");
        await using ShardForgeConnection first =
            await _node.OpenAsync("begin; insert into b values ('[1,2)'); savepoint s; insert into b values ('[2,3)')");
        await using ShardForgeConnection second = await _node.OpenAsync("begin");
        Task<string> freed = await StartBlockedAsync(second, "insert into b values ('[2,3)')", first);
        await first.RunAsync("rollback to s");
        await freed;
        await first.RunAsync("insert into b values ('[3,4)')");
        foreach (string taken in (string[])["[1,2)", "[3,4)"])
            Assert.That(await _node.RunAsync($"set lock_timeout = 1; insert into b values ('{taken}')").StateAsync(), Is.EqualTo("55P03"));
    }

    [Test]
    public async Task An_upsert_that_skips_an_excluded_row_needs_to_see_it_in_its_snapshot()
    {
        await _node.RunAsync("create table b (x int4range, exclude using gist (x with &&)); insert into b values ('[1,2)')");
        await using ShardForgeConnection old = await _node.OpenAsync("begin isolation level repeatable read; select from b");
        await _node.RunAsync("insert into b values ('[5,6)')");
        Assert.That(await old.RunAsync("insert into b values ('[0,3)') on conflict do nothing returning x"), Is.Empty);
        Assert.That(await old.RunAsync("insert into b values ('[4,7)') on conflict do nothing").StateAsync(), Is.EqualTo("40001"));
    }

    private async Task AssertOnlyLockedAsync()
    {
        Assert.That(await _node.RunAsync("select from t where id = 2 for update nowait").StateAsync(), Is.EqualTo("55P03"));
        Assert.That(await _node.RunAsync("begin; insert into t values (2)").StateAsync(), Is.EqualTo("23505"));
    }

    private async Task<Task<string>> StartBlockedAsync(ShardForgeConnection waiter, string text, ShardForgeConnection holder)
    {
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task<string> running = waiter.RunAsync(text);
        await _node.UntilBlockedAsync(waiting, holding);
        return running;
    }
}
