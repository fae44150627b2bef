using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Triggers and checks that wait for the end of their statement or transaction.</summary>
public sealed class QueuedEventTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync() => _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Category("Slow")]
    [Test]
    public async Task Triggers_of_more_rows_than_a_batch_fire_in_order_with_their_own_rows()
    {
        await _node.RunAsync("""
            create table t (id int primary key, n int); create table log (id serial primary key, what text);
            create function note() returns trigger language plpgsql as
                $$ begin insert into log (what) values (concat(tg_name, old.n, '>', new.n)); return null; end $$;
            create trigger a after insert or update or delete on t for each row execute function note();
            create trigger b after insert or update or delete on t for each row execute function note();
            create trigger s after insert or update or delete on t execute function note()
            """);
        (string, Func<int, string>)[] changes =
        [
            ("insert into t select i, i from generate_series(1, 1100) i", static i => $">{i}"),
            ("update t set n = n + 1", static i => $"{i}>{i + 1}"),
            ("with one as (delete from t where id <= 600 returning id) delete from t where id > (select max(id) from one)",
                static i => $"{i + 1}>"),
        ];
        foreach ((string change, Func<int, string> row) in changes)
        {
            Assert.That(await _node.RunAsync($"delete from log; {change}; select what from log order by id"),
                Is.EqualTo(string.Join(' ', Enumerable.Range(1, 1100).Select(i => $"a{row(i)} b{row(i)}").Append("s>"))));
        }
    }

    [Category("Slow")]
    [Test]
    public async Task Foreign_key_events_that_have_left_memory_keep_their_constraint_and_new_key()
    {
        await _node.RunAsync("""
            create table p (id int primary key); insert into p select generate_series(1, 3100);
            create table a (id int primary key references p on update cascade); insert into a values (1), (3100);
            create table b (id int primary key, p int references p on update set null); insert into b values (1, 2), (2, 3099);
            create index on b (p); create table c (one int references p, other int references a)
            """);
        Assert.That(await _node.RunAsync("update p set id = -id; select id from a order by id; select count(*), count(p) from b"),
            Is.EqualTo("-3100 -1 2|0"));
        Assert.That(() => _node.RunAsync("insert into c select -i, case when i = 2 then -2 else -1 end from generate_series(1, 3100) i"),
            Throws.TypeOf<ShardForgeSqlException>().With.Property("ConstraintName").EqualTo("c_other_fkey"));
    }

    [TestCase("savepoint s; set constraints all deferred; rollback to s; insert into c values (9)", "23503")]
    [TestCase("savepoint s; set constraints fk deferred; rollback to s; insert into c values (9)", "23503")]
    [TestCase("set constraints fk deferred; set constraints all immediate; insert into c values (9)", "23503")]
    [TestCase("set constraints all deferred; insert into c values (9); set constraints uq immediate", "done")]
    [TestCase("set constraints all deferred; insert into c (u) values (1), (1); set constraints fk immediate", "done")]
    [TestCase("set constraints all deferred; insert into c values (9); set constraints uq immediate; commit", "23503")]
    [TestCase("set constraints all deferred; insert into c (u) values (1), (1); set constraints fk immediate; commit", "23505")]
    [TestCase("set constraints all deferred; insert into c (u) values (1), (1); set constraints fk, uq immediate", "23505")]
    [TestCase("set constraints all deferred; insert into c (u) values (1), (1); savepoint s; delete from c; "
        + "set constraints all immediate; rollback to s; commit", "23505")]
    [TestCase("set constraints all deferred; insert into c (r) values ('[1,5)'), ('[4,9)'); savepoint s; delete from c; "
        + "set constraints all immediate; alter table c add n int; rollback to s; commit", "23P01")]
    [TestCase("set constraints all deferred; insert into c (u) values (1), (1); alter table p add n int; commit", "23505")]
    public async Task A_deferred_check_stays_pending_until_its_own_constraint_is_due(string text, string state)
    {
        await _node.RunAsync("""
            create table p (id int primary key);
            create table c (p int constraint fk references p deferrable, u int constraint uq unique deferrable, r int4range,
                exclude using gist (r with &&) deferrable)
            """);
        Assert.That(await _node.RunAsync($"begin; {text}").StateAsync(), Is.EqualTo(state));
    }

    [TestCase("insert into t values (1)", "done")]
    [TestCase("insert into t values (4)", "23503")]
    public async Task The_commit_runs_the_checks_that_its_deferred_triggers_add(string insert, string state)
    {
        await _node.RunAsync("""
            create table p (id int primary key); insert into p values (3);
            create table c (p int references p initially deferred); create table t (n int);
            create function next() returns trigger language plpgsql as
                'begin if new.n < 3 then insert into t values (new.n + 1); else insert into c values (new.n); end if; return null; end';
            create constraint trigger next after insert on t initially deferred for each row execute function next()
            """);
        await using ShardForgeConnection session = await _node.OpenAsync($"begin; {insert}");
        Assert.That(await session.RunAsync("commit").StateAsync(), Is.EqualTo(state));
        Assert.That(await _node.RunAsync("select p from c"), Is.EqualTo(state == "done" ? "3" : ""));
    }

    [Category("Slow")]
    [Test]
    public async Task Rows_that_outgrow_their_batch_are_each_changed_once([Values] bool hasTrigger)
    {
        await _node.RunAsync("""
            create table t (id int primary key, n int, body text); insert into t select generate_series(1, 12), 0;
            create index on t (length(body)); create function pass() returns trigger language plpgsql as 'begin return new; end'
            """);
        if (hasTrigger)
            await _node.RunAsync("create trigger pass before update on t for each row execute function pass()");
        string ids = string.Join(' ', Enumerable.Range(1, 12));
        Assert.That(await _node.RunAsync("update t set n = n + 1, body = repeat('x', 400000 + id) returning id"), Is.EqualTo(ids));
        Assert.That(await _node.RunAsync("select count(*) from t where n = 1 and length(body) = 400000 + id"), Is.EqualTo("12"));
        await _node.RunAsync("""
            create table log (id serial, gone int);
            create function note() returns trigger language plpgsql as 'begin insert into log (gone) values (old.id); return null; end';
            create trigger note after delete on t for each row execute function note()
            """);
        Assert.That(await _node.RunAsync("delete from t; select gone from log order by id"), Is.EqualTo(ids));
        Assert.That((await _node.Admin.CheckAsync()).Problems, Is.Empty);
    }
}
