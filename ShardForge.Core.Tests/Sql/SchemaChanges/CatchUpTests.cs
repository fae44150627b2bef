using ShardForge.Sql;
using ShardForge.Sql.Ddl.SchemaChanges;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>A copy of a table ends with the rows that writers have left, whenever they wrote them.</summary>
[Spread]
public sealed class CatchUpTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        _node.Changes().SmallTableRowsMax = 2;
        await _node.RunAsync("""
            create table t (id int primary key, u int not null, n int); insert into t select i, i, i % 3 from generate_series(1, 8) i
            """);
    }

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Category("Slow")]
    [TestCase("create unique index on t (u) include (n)")]
    [TestCase("create unique index on t (nullif(u, 3)) where n > 0")]
    [TestCase("alter table t add unique (u) deferrable, add unique (n, u), add check (u > 0)")]
    [TestCase("alter table t add exclude using gist (int4range(u, u + 1) with &&)")]
    [TestCase("alter table t add twice int generated always as (2 * u) stored unique")]
    [TestCase("alter table t alter id type numeric, add unique (u)")]
    public async Task R48_Values_that_move_between_rows_in_every_phase_are_no_duplicates(string change)
    {
        await _node.RunAsync("create index on t (n); create table twin as table t");
        Random random = new(change.Length);
        RunOnceInEach([RebuildPhase.Scanning, RebuildPhase.Loading, RebuildPhase.CatchingUp, RebuildPhase.WaitingForWriters], async () =>
        {
            for (int i = 0; i < 4; i++)
            {
                int u = random.Next(1, 9);
                string text = random.Next(4) switch
                {
                    0 => $"update @ set u = {u + 1} - u where u <= {u}",
                    1 => $"update @ set n = (n + 1) % 3 where u >= {u}",
                    2 => $"update @ set id = (select max(id) + 1 from @) where u = {u}",
                    _ => $"delete from @ where u = {u}; insert into @ select max(id) + 1, {u}, 1 from @",
                };
                await _node.RunAsync(string.Join(';', text.Replace("@", "t", StringComparison.Ordinal),
                    text.Replace("@", "twin", StringComparison.Ordinal)));
            }
        });
        await _node.RunAsync(change);
        Assert.That(await _node.RunAsync("select id, u, n from t order by id"), Is.EqualTo(await _node.RunAsync("table twin order by id")));
        await _node.UntilSweptAsync();
        Assert.That((await _node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [TestCase("create unique index on t (u)", "update t set u = 9 - u; delete from t where id = 2", "done")]
    [TestCase("create unique index on t (u)", "update t set u = 1 where id = 2", "23505")]
    [TestCase("alter table t add unique (u) deferrable", "update t set u = 1 where id = 2", "23505")]
    [TestCase("alter table t add exclude using gist (int4range(u, u + 1) with &&)", "update t set u = 1 where id = 2", "23P01")]
    [TestCase("alter table t add unique (u), add check (u < 9)", "insert into t values (9, 9)", "23514")]
    [TestCase("alter table t add unique (u), add foreign key (u) references p", "delete from p where id = 4", "23503")]
    [TestCase("alter table t add unique (u), add foreign key (u) references p", "insert into t values (9, 9)", "23503")]
    [TestCase("alter table t alter u type int8 using 10 * u", "update t set u = 9 where id = 8", "done")]
    public async Task R48_A_retry_checks_the_write_that_made_the_first_attempt_fail(string change, string late, string state)
    {
        await _node.RunAsync("create table p (id int primary key); insert into p select id from t");
        await using ShardForgeConnection slow = await _node.OpenAsync($"begin; {late}");
        string sum = await slow.RunAsync($"select sum(u) * {(change.Contains("using 10", StringComparison.Ordinal) ? 10 : 1)} from t");
        await slow.LoseLocksAsync();
        RunOnceInEach([RebuildPhase.Committing], () => slow.RunAsync("commit"));
        Assert.That(await _node.RunAsync(change).StateAsync(), Is.EqualTo(state));
        Assert.That(await _node.RunAsync("select sum(u) from t"), Is.EqualTo(sum));
        await _node.UntilSweptAsync();
        Assert.That((await _node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [Test]
    public async Task A_bulk_copy_includes_the_writes_of_its_own_transaction_and_survives_a_rollback_of_later_ones(
        [Values("create unique index on t (u) include (n)", "alter table t alter id type numeric, add unique (u)")] string change)
    {
        await _node.RunAsync("insert into t values (9, 1, 0)");
        await _node.RunAsync($"""
            begin; delete from t where id = 1; update t set u = 0 where id = 2; insert into t values (10, 2, 0);
            savepoint s; {change}; delete from t where u = 3; rollback to s; {change};
            update t set u = 11 where u = 4; savepoint s; {change}; truncate t; rollback to s; commit
            """);
        await _node.UntilSweptAsync();
        Assert.That(await _node.RunAsync("select id from t order by u"), Is.EqualTo("2 9 10 3 5 6 7 8 4"));
        await _node.AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task R48_A_new_foreign_key_never_misses_the_loss_of_a_parent(
        [Values("t add foreign key (u) references p", "c add foreign key (u) references p", "c add foreign key (u) references t",
            "t add foreign key (u) references t", "t alter n type text, add foreign key (u) references t",
            "t alter id type int8 using id + 0, add foreign key (u) references t")] string change,
        [Values(3, 7)] int lost, [Values("Loading", "WaitingForWriters")] string phase)
    {
        await _node.RunAsync("""
            update t set u = 9 - id; create index on t (u);
            create table p (id int primary key) partition by range (id); create table p1 partition of p for values from (0) to (5);
            create table p2 partition of p default; insert into p select id from t;
            create table c (u int) partition by range (u); create table c1 partition of c for values from (0) to (5);
            create table c2 partition of c default; insert into c select id from t; create index on c (u)
            """);
        string delete = "not run";
        RunOnceInEach([Enum.Parse<RebuildPhase>(phase)], async () =>
            delete = await _node.RunAsync($"set lock_timeout = 20; delete from {change[^1]} where id = {lost}").StateAsync());
        string state = await _node.RunAsync($"alter table {change}").StateAsync();
        Assert.That(state, Is.EqualTo(delete == "done" ? "23503" : "done"), delete);
    }

    [Category("Slow")]
    [Test]
    public async Task R48_A_unique_value_may_move_to_a_row_in_another_batch_of_the_catch_up()
    {
        await _node.RunAsync("insert into t select i, i from generate_series(9, 1300) i");
        RunOnceInEach([RebuildPhase.Loading, RebuildPhase.WaitingForWriters], () => _node.RunAsync("update t set u = (u + 500) % 1300"));
        await _node.RunAsync("create unique index on t (u)");
        await _node.AssertIndexesAgreeAsync();
    }

    private void RunOnceInEach(HashSet<RebuildPhase> phases, Func<Task> action) =>
        _node.Changes().OnPhase = phase => phases.Remove(phase) ? action() : Task.CompletedTask;
}
