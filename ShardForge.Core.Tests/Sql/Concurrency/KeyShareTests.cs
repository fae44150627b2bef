using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests FOR KEY SHARE on rows that other sessions update. The expected results are PostgreSQL's.</summary>
public sealed class KeyShareTests
{
    private const string Update = "update t set n = n + 1 where id = 1", Lock = "select from t where id = 1 for update";

    private ShardForgeCluster _node = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await _node.RunAsync("""
            create table t (id int primary key, code int unique, n int);
            create table child (id int references t, code int references t (code));
            create table renumbered (id int primary key, code int unique, n int);
            create table follower (id int references renumbered, code int references renumbered (code));
            create function renumber() returns trigger language plpgsql as 'begin new.id = 2; new.code = 20; return new; end';
            create trigger renumber before update on renumbered for each row execute function renumber()
            """);
    }

    [SetUp]
    public Task FillAsync() => _node.RunAsync("delete from child; delete from t; insert into t values (1, 10, 0), (2, 20, 0)");

    [OneTimeTearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [TestCase($"{Lock}; {Update}", "", "1")]
    [TestCase($"{Update}; {Lock}", "", "0")]
    [TestCase($"{Update}; {Lock}", "nowait", "0")]
    [TestCase($"{Update}; {Lock}; {Update}", "skip locked", "2")]
    [TestCase($"{Update}; delete from t where id = 1", "nowait", "")]
    public async Task A_waiter_sees_the_new_version_only_after_an_update_under_for_update(string change, string policy, string expected)
    {
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {change}"), waiter = await _node.OpenAsync("select 1");
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task<string> locking = waiter.RunAsync($"select n from t where id = 1 for key share {policy}");
        await _node.UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("commit");

        Assert.That(await locking, Is.EqualTo(expected));
    }

    [Test]
    public async Task Nowait_and_skip_locked_apply_to_a_lock_on_the_version_that_was_read()
    {
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {Lock}; {Update}");

        Assert.That(await _node.RunAsync("select from t for key share nowait").StateAsync(), Is.EqualTo("55P03"));
        Assert.That(await _node.RunAsync("select id from t order by id limit 1 for key share skip locked"), Is.EqualTo("2"));
        await holder.RunAsync("rollback");
    }

    [Test]
    public async Task A_snapshot_fails_only_after_an_update_under_for_update(
        [Values(Update, $"{Lock}; {Update}", "update t set code = 11 where id = 1|update t set code = 10 where id = 1")] string changes,
        [Values("select from t for key share", "insert into child values (1, null)", "insert into child values (null, 10)")] string use)
    {
        await using ShardForgeConnection session = await _node.OpenAsync("begin isolation level repeatable read; table t");
        foreach (string change in changes.Split('|').Append(Update))
            await _node.RunAsync(change);

        Assert.That(await session.RunAsync(use).StateAsync(), Is.EqualTo(changes == Update ? "done" : "40001"));
        await session.RunAsync("rollback");
    }

    [Test]
    public async Task A_key_that_a_trigger_changes_excludes_a_new_child([Values] bool isChildFirst, [Values(
        "update renumbered set n = 1",
        "insert into renumbered values (1, null) on conflict (id) do update set n = 1",
        "insert into renumbered values (3, 10) on conflict (code) do update set n = 1")] string change)
    {
        const string Insert = "insert into follower values (1, 10)";
        await _node.RunAsync("delete from follower; delete from renumbered; insert into renumbered values (1, 10, 0)");
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {(isChildFirst ? Insert : change)}");
        await using ShardForgeConnection waiter = await _node.OpenAsync("select 1");
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task<string> second = waiter.RunAsync(isChildFirst ? change : Insert).StateAsync();
        await _node.UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("commit");

        Assert.That(await second, Is.EqualTo("23503"));
    }

    [TestCase("select from t where id = 2 for key share")]
    [TestCase("select from t order by id limit 1 for key share skip locked")]
    [TestCase("select from t order by id limit 1 for update skip locked")]
    public async Task A_snapshot_neither_waits_for_nor_skips_a_row_whose_key_has_changed(string query)
    {
        await using ShardForgeConnection session = await _node.OpenAsync("begin isolation level repeatable read; table t");
        await _node.RunAsync("update t set code = 21 where id = 2");
        await using ShardForgeConnection holder = await _node.OpenAsync("begin; select from t for update");

        Assert.That(await session.RunAsync($"set lock_timeout = '1s'; {query}").StateAsync(), Is.EqualTo("40001"));
        await session.RunAsync("rollback");
        await holder.RunAsync("rollback");
    }
}
