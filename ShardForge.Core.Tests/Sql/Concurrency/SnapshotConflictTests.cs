using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests writes and row locks at REPEATABLE READ on rows that another session has changed since the snapshot.</summary>
public sealed class SnapshotConflictTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task StartAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await _node.RunAsync("""
            create table t (id int primary key, code int unique, n int); create index on t (n); create table child (id int references t);
            insert into t values (1, 10, 0), (2, 20, 0)
            """);
    }

    [TearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [TestCase("update t set n = 5 where id = 1", 1)]
    [TestCase("delete from t where id = 1", 1)]
    [TestCase("select from t where id = 1 for share nowait", 1)]
    [TestCase("select from t where id = 1 for update skip locked", 1)]
    [TestCase("select from t order by id for update", 2)]
    public async Task A_changed_row_fails_the_statement_before_it_waits(string statement, int lockedRow)
    {
        await using ShardForgeConnection session = await BeginAsync();
        await _node.RunAsync("update t set n = 1 where id = 1");
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; update t set n = 2 where id = {lockedRow}");

        Assert.That(await session.RunAsync($"set lock_timeout = '1s'; {statement}").StateAsync(), Is.EqualTo("40001"));
    }

    [Test]
    public async Task An_unchanged_row_is_waited_for([Values("rollback", "commit")] string end)
    {
        await using ShardForgeConnection session = await BeginAsync();
        await using ShardForgeConnection holder = await _node.OpenAsync("begin; update t set n = 2 where id = 1");
        (int waiter, int blocker) = (await session.PidAsync(), await holder.PidAsync());
        Task<string> update = session.RunAsync("update t set n = n + 5 where id = 1; commit").StateAsync();
        await _node.UntilBlockedAsync(waiter, blocker);
        await holder.RunAsync(end);

        Assert.That($"{await update} {await _node.RunAsync("select n from t where id = 1")}",
            Is.EqualTo(end == "commit" ? "40001 2" : "done 5"));
    }

    [TestCase("insert into t values (1, 10, 0)", "1|10 2|20")]
    [TestCase("insert into t values (1, 10, 0) on conflict (id) do update set n = 9", "1|10 2|20")]
    [TestCase("insert into t values (3, 10, 0)", "2|20 3|10")]
    [TestCase("update t set id = 1 where id = 2", "1|20")]
    public async Task A_key_that_was_freed_after_the_snapshot_can_be_reused(string statement, string expected)
    {
        await using ShardForgeConnection session = await BeginAsync();
        await _node.RunAsync("delete from t where id = 1");
        await session.RunAsync($"{statement}; table child; update t set n = 0 where id = 3; commit");

        foreach (string filter in (string[])["true", "n = 0", "code in (10, 20)"])
            Assert.That(await _node.RunAsync($"select id, code from t where {filter} order by id"), Is.EqualTo(expected), filter);
    }

    [Category("Slow")]
    [TestCase("select id, n from t order by id, n desc", "1|7 1|0 2|0")]
    [TestCase("select count(*) from t", "3")]
    [TestCase("select n from t where id = 1 order by n", "0 7")]
    [TestCase("select id from t where n = 0 order by id", "1 2")]
    [TestCase("select n from t where code = 10 order by n desc", "7 0")]
    [TestCase("select n from (values (1), (3)) v (id) join t using (id) order by n", "0 7")]
    [TestCase("update t set n = n + 1 where id = 1 and n > 0 returning n", "8")]
    [TestCase("delete from t where n = 7 returning id", "1")]
    [TestCase("update t set n = 1 where id = 1", "40001")]
    [TestCase("delete from t where n = 0", "40001")]
    [TestCase("update t set n = 1 from (values (7), (0)) v (x) where n = x and id = 1", "40001")]
    [TestCase("analyze t", "")]
    [TestCase("insert into child values (1)", "40001")]
    [TestCase("fetch 1 from locking", "40001")]
    [TestCase("fetch all from plain", "1|0 2|0")]
    public async Task A_reused_key_has_two_rows_until_the_insert_is_rolled_back(string statement, string expected)
    {
        await using ShardForgeConnection session = await BeginAsync();
        await session.RunAsync("declare locking cursor for select id from t order by id for update");
        await session.RunAsync("declare plain cursor for select id, n from t order by id");
        await _node.RunAsync("delete from t where id = 1");
        await session.RunAsync("savepoint s; insert into t values (1, 10, 7)");
        Task<string> run = session.RunAsync(statement);
        string state = await run.StateAsync();

        Assert.That(run.IsCompletedSuccessfully ? await run : state, Is.EqualTo(expected));
        Assert.That(await session.RunAsync("rollback to s; select id, n from t order by id"), Is.EqualTo("1|0 2|0"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_change_of_the_primary_key_never_shows_rows_other_than_the_snapshots(
        [Values("alter table keyed drop constraint keyed_pkey", "alter table keyless add primary key (id)")] string change,
        [Values] bool isOwn, [Values("", "delete from {0} where id = 1", "insert into {0} values (3)")] string meanwhile)
    {
        string table = change.Split(' ')[2];
        await _node.RunAsync("create table keyed (id int primary key); create table keyless (id int)");
        await _node.RunAsync($"insert into {table} values (1), (2)");
        await using ShardForgeConnection session = await _node.OpenAsync("begin isolation level repeatable read; table child; savepoint s");
        await _node.RunAsync($"select; {meanwhile.Replace("{0}", table, StringComparison.Ordinal)}");
        await (isOwn ? session.RunAsync(change) : _node.RunAsync(change));
        Task<string> read = session.RunAsync($"select id from {table} order by id");
        string state = await read.StateAsync();

        Assert.That(read.IsCompletedSuccessfully ? await read : state, Is.EqualTo(isOwn && meanwhile.Length == 0 ? "1 2" : "40001"));
        if (isOwn)
            Assert.That(await session.RunAsync($"rollback to s; select id from {table} order by id"), Is.EqualTo("1 2"));
    }

    [Test]
    public async Task A_primary_key_that_another_session_has_replaced_does_not_empty_the_snapshot()
    {
        await _node.RunAsync("create table keyed (id int primary key); insert into keyed values (1), (2)");
        await using ShardForgeConnection session = await _node.OpenAsync("begin isolation level repeatable read; table child");
        await _node.RunAsync("alter table keyed drop constraint keyed_pkey; alter table keyed add primary key (id)");

        Assert.That(await session.RunAsync("table keyed").StateAsync(), Is.EqualTo("40001"));
    }

    [TestCase(7, "0 9")]
    [TestCase(0, "40001")]
    public async Task Where_current_of_tells_the_two_rows_of_a_reused_key_apart(int fetched, string expected)
    {
        await using ShardForgeConnection session = await BeginAsync();
        await _node.RunAsync("delete from t where id = 1");
        await session.RunAsync($"insert into t values (1, 10, 7); declare c cursor for select from t where id = 1 and n = {fetched}");
        await session.RunAsync("move c");
        string state = await session.RunAsync("update t set n = 9 where current of c").StateAsync();

        Assert.That(state == "done" ? await session.RunAsync("select n from t where id = 1 order by n") : state, Is.EqualTo(expected));
    }

    [Test]
    public async Task A_primary_key_can_be_replaced_and_committed_after_rows_have_changed([Values] bool reads)
    {
        await _node.RunAsync("create table keyed (id int primary key); insert into keyed values (1), (2)");
        await using ShardForgeConnection session = await _node.OpenAsync("begin isolation level repeatable read; table child");
        await _node.RunAsync("delete from keyed where id = 1");
        await session.RunAsync("alter table keyed drop constraint keyed_pkey; alter table keyed add primary key (id)");

        Assert.That(await session.RunAsync(reads ? "table keyed" : "commit").StateAsync(), Is.EqualTo(reads ? "40001" : "done"));
    }

    [Test]
    public async Task A_reused_key_is_validated_if_its_lock_is_lost([Values("1, 30", "3, 10")] string keys)
    {
        await using ShardForgeConnection session = await BeginAsync();
        await _node.RunAsync("delete from t where id = 1");
        await session.RunAsync("insert into t values (1, 10, 5)");
        await session.LoseLocksAsync();
        await _node.RunAsync($"insert into t values ({keys}, 7)");

        Assert.That(await session.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
        Assert.That(await _node.RunAsync("select n from t order by n"), Is.EqualTo("0 7"));
    }

    [Test]
    public async Task A_serializable_transaction_does_not_replace_a_deleted_row_that_it_has_read()
    {
        await using ShardForgeConnection session = await _node.OpenAsync("begin isolation level serializable; select from t where id = 1");
        await _node.RunAsync("delete from t where id = 1");

        Assert.That(await session.RunAsync("insert into t values (1, 10, 5); commit").StateAsync(), Is.EqualTo("40001"));
    }

    [TestCase("delete from t where id = 1", 1, "40001")]
    [TestCase("insert into t values (3)", 3, "23503")]
    [TestCase("update t set n = 1", 1, "done")]
    public async Task A_foreign_key_check_reads_the_snapshot_of_a_locked_parent_table(string change, int parent, string expected)
    {
        await using ShardForgeConnection session = await BeginAsync();
        await _node.RunAsync(change);

        Assert.That(await session.RunAsync($"lock t; insert into child values ({parent}); commit").StateAsync(), Is.EqualTo(expected));
    }

    private Task<ShardForgeConnection> BeginAsync() => _node.OpenAsync("begin isolation level repeatable read; select 1 from t");
}
