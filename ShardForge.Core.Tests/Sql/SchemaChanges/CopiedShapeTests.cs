using ShardForge.Sql;
using ShardForge.Sql.Ddl.SchemaChanges;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Copies, validations and loads are right for unusual shapes of keys, indexes and constraints.</summary>
[Spread]
public sealed class CopiedShapeTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync() => _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCase("create index on t ((length(s) + late))")]
    [TestCase("create unique index on t ((length(s) + late))")]
    [TestCase("create index on t (id) where length(s) + late > 20")]
    [TestCase("create unique index on t (late desc, n) include (s) with (placed_by = 'late')")]
    [TestCase("create index on t (n nulls first) include (late) where s like '%x'")]
    [TestCase("create index on t using hash (s)")]
    [TestCase("alter table t drop constraint t_pkey, add primary key (n, late)")]
    [TestCase("alter table t alter id type text, alter s type varchar(40000)")]
    public async Task A_bulk_copy_computes_the_entries_that_writers_later_remove(string change)
    {
        await _node.RunAsync("""
            create table t (id int primary key, gone int, n numeric, s text) with (colocation = false);
            insert into t select i, i, i + 0.50, repeat('x', 10 * i) from generate_series(1, 6) i; create index on t (n desc);
            alter table t drop gone, add late int default 7; update t set late = 8 where id = 2
            """);
        string rows = await _node.RunAsync("table t order by n");
        _node.Changes().SmallTableRowsMax = 2;
        await _node.RunAsync(change);
        Assert.That(await _node.RunAsync("table t order by n"), Is.EqualTo(rows));
        Assert.That((await _node.Admin.CheckAsync()).Problems, Is.Empty);
        await _node.RunAsync("update t set late = late + 1, s = s || 'x' where n > 3; delete from t where n < 2");
        Assert.That((await _node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [TestCase("(a, b) references p (x, y)", "create index on c (a)")]
    [TestCase("(a, b) references p (x, y)", "create index on c (b desc, a, s)")]
    [TestCase("(a, b) references p (y, x)", "create unique index on c (a, b) with (placed_by = 'b')")]
    [TestCase("(a, a) references p (x, y)", "create index on c (a)")]
    [TestCase("(a, a) references p (x, y)", "create index on c (a, b)")]
    [TestCase("(a) references p (x)", "create index on c (a) where a > 3")]
    [TestCase("(a) references p (x)", "create index on c using gin ((array[a]))")]
    [TestCase("(a) references p (n)", "create index on c (a)")]
    [TestCase("(s) references p (s)", "create index on c (s desc)")]
    [TestCase("(s) references p (s)", "create index on c using hash (s)")]
    public async Task R48_A_new_foreign_key_finds_the_child_of_a_lost_parent_whatever_the_indexes(string key, string index)
    {
        await _node.RunAsync($"""
            create table p (x int8 unique, y int2, n numeric unique, s text unique, unique (x, y));
            insert into p select i, i, i, repeat('s', 300) || i from generate_series(1, 6) i;
            create table c (a int, b int, s varchar) with (colocation = false); insert into c select x, y, s from p where x < 5; {index}
            """);
        _node.Changes().SmallTableRowsMax = 2;
        foreach ((int lost, string state) in ((int, string)[])[(5, "done"), (2, "23503")])
        {
            RunOnceIn(RebuildPhase.Loading, $"delete from p where x = {lost}");
            Assert.That(await _node.RunAsync($"begin; alter table c add foreign key {key}; rollback").StateAsync(), Is.EqualTo(state));
        }
    }

    [TestCase("insert into c values (7); commit; delete from p where id = 7", "23503")]
    [TestCase("insert into p values (8); commit; insert into c values (8); commit; delete from p where id = 8", "23503")]
    [TestCase("insert into p values (8); commit; insert into c values (8)", "done")]
    [TestCase("delete from p where id = 2; commit; update c set p = 7 where p = 2", "done")]
    [TestCase("update p set id = id + 10; commit; update c set p = p + 10 where p > 1", "23503")]
    public async Task R48_A_new_foreign_key_follows_both_tables_through_several_commits(string meanwhile, string state)
    {
        await _node.RunAsync("""
            create table p (id int primary key); insert into p select generate_series(1, 7);
            create table c (p int); create index on c (p); insert into c select generate_series(1, 4)
            """);
        _node.Changes().SmallTableRowsMax = 2;

        // The first commit is caught up with in a round of its own.
        string[] parts = meanwhile.Split("; commit;");
        Dictionary<RebuildPhase, string> due = new()
        {
            [RebuildPhase.Loading] = string.Join("; commit;", parts[..^1]),
            [RebuildPhase.WaitingForWriters] = parts[^1],
        };
        _node.Changes().OnPhase = phase => due.Remove(phase, out string? text) ? _node.RunAsync(text) : Task.CompletedTask;
        Assert.That(await _node.RunAsync("alter table c add foreign key (p) references p").StateAsync(), Is.EqualTo(state));
    }

    [TestCase("alter table t add g int generated always as (nullif(n, 3)) stored not null", "23502")]
    [TestCase("alter table t add g int generated always as (n + 1) stored check (g <> 4)", "23514")]
    [TestCase("alter table t alter m type int8 using nullif(m, 3)", "23502")]
    [TestCase("alter table t alter m type int8 using m - 3", "23514")]
    [TestCase("alter table t alter id type int8 using least(id, 5)", "23505")]
    [TestCase("alter table t alter id type int8 using nullif(id, 3)", "23502")]
    [TestCase("alter table t alter u type int8 using least(u, 5)", "23505")]
    [TestCase("alter table t alter r type int8range using int8range(lower(r), upper(r) + 1)", "23P01")]
    [TestCase("alter table t alter late set not null", "23502")]
    [TestCase("alter table t drop constraint t_pkey, add primary key (id, late)", "23502")]
    [TestCase("alter table t alter f type int8 using f + 1", "23503")]
    [TestCase("alter table p alter id type int8 using id + 1", "23503")]
    public async Task A_change_of_values_is_checked_by_the_constraints_that_exist(string change, string state)
    {
        await _node.RunAsync("""
            create table p (id int primary key); insert into p select generate_series(1, 6);
            create table t (id int primary key, n int, m int not null check (m <> 0), u int unique deferrable, r int4range,
                f int references p, exclude using gist (r with &&));
            insert into t select i, i, i, i, int4range(i, i + 1), i from generate_series(1, 6) i;
            alter table t add late int; update t set late = 1 where id <> 3
            """);
        foreach (int rowsMax in (int[])[1_000, 2])
        {
            _node.Changes().SmallTableRowsMax = rowsMax;
            Assert.That(await _node.RunAsync(change).StateAsync(), Is.EqualTo(state), $"{rowsMax}");
        }
    }

    [Category("Slow")]
    [TestCase("create index on t (n)")]
    [TestCase("alter table t alter n type int8")]
    [TestCase("create unique index on t (n, id)")]
    public async Task A_rollback_of_a_load_keeps_the_loads_and_copies_before_its_savepoint(string change)
    {
        const string Load = "insert into t select i, i % 7, repeat('x', 2000) from generate_series";
        await _node.RunAsync("create table t (id int primary key, n int, body text); insert into t values (0)");
        await _node.RunAsync($"""
            begin; truncate t; {Load}(1, 150) i; {change}; savepoint a; {Load}(151, 300) i; {change}; {Load}(301, 450) i; rollback to a;
            insert into t select id + 200, n, body from t; savepoint b; truncate t; {Load}(1, 150) i; rollback to b; commit
            """);
        await _node.UntilSweptAsync();
        Assert.That(await _node.RunAsync("select count(*), sum(id), sum(length(body)) from t"), Is.EqualTo("300|52650|600000"));
        await _node.AssertIndexesAgreeAsync();
    }

    [Category("Slow")]
    [TestCase("unique (u)", "null", "done")]
    [TestCase("unique nulls not distinct (u)", "null", "23505")]
    [TestCase("unique (u)", "1.00", "23505")]
    [TestCase("unique (u) deferrable", "1.00", "23505")]
    [TestCase("exclude (u with =)", "1.00", "23P01")]
    [TestCase("check (u > 0)", "0", "23514")]
    public async Task A_load_is_checked_against_buffered_and_loaded_rows(string constraint, string value, string state)
    {
        string rows = "select i, case when i > 1 then i else {0} end, repeat('x', 2000) from generate_series";
        string first = rows.Replace("{0}", value == "0" ? "1" : value, StringComparison.Ordinal);
        foreach (int count in (int[])[1, 150])
        {
            Assert.That(await _node.RunAsync($"""
                begin; create table t (id int primary key, u numeric, body text, {constraint}); insert into t {first}(1, {count}) i;
                insert into t select i, case when i < 350 then i else {value} end, repeat('x', 2000) from generate_series(201, 350) i;
                rollback
                """).StateAsync(), Is.EqualTo(state), $"{count}");
        }
    }

    private void RunOnceIn(RebuildPhase when, string? text) => _node.Changes().OnPhase = phase =>
        phase == when && Interlocked.Exchange(ref text, null) is { } due ? _node.RunAsync(due) : Task.CompletedTask;
}
