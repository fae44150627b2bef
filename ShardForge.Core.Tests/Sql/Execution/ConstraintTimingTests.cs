using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Which constraints a change has to pass, when, and with which values.</summary>
[Spread]
public sealed class ConstraintTimingTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync() => _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Test]
    public async Task Set_constraints_takes_the_first_schema_of_the_path_that_has_the_name()
    {
        await _node.RunAsync("""
            create table t (id int constraint k unique deferrable); create schema other; create table other.t (id int constraint k unique)
            """);
        Assert.That(await _node.RunAsync("begin; set search_path = public, other; set constraints k deferred; rollback").StateAsync(),
            Is.EqualTo("done"));
    }

    [Test]
    public async Task Set_constraints_reaches_the_trigger_of_a_partition([Values("public", "other")] string schema)
    {
        await _node.RunAsync($"""
            create schema other; create table t (id int) partition by list (id); create table {schema}.t1 partition of t default;
            create function fail() returns trigger language plpgsql as 'begin raise exception ''fired''; end';
            create constraint trigger k after insert on t deferrable for each row execute function fail()
            """);
        Assert.That(await _node.RunAsync("begin; set constraints k deferred; insert into t values (1); rollback").StateAsync(),
            Is.EqualTo("done"));
    }

    [TestCase("set constraints k deferred", "done")]
    [TestCase("set constraints other.k deferred", "23505")]
    [TestCase("set constraints l, k deferred", "done")]
    [TestCase("set constraints l deferred", "23505")]
    [TestCase("set constraints all deferred; set constraints k immediate", "23505")]
    [TestCase("set constraints k immediate; set constraints all deferred", "done")]
    [TestCase("set constraints k deferred; set constraints all immediate", "23505")]
    [TestCase("savepoint s; set constraints k deferred; rollback to s", "23505")]
    [TestCase("savepoint s; set constraints all deferred; rollback to s", "23505")]
    [TestCase("set constraints k deferred; savepoint s; set constraints all immediate; rollback to s", "done")]
    [TestCase("set constraints all deferred; commit; begin", "23505")]
    [TestCase("set constraints k deferred; reindex table t21", "done")]
    public async Task Set_constraints_reaches_all_partitions_and_follows_savepoints(string text, string state)
    {
        await _node.RunAsync("""
            create table t (id int, n int, constraint k unique (id) deferrable, constraint l unique (id, n) deferrable)
                partition by list (id);
            create table t1 partition of t for values in (1); create table t2 partition of t default partition by list (id);
            create table t21 (n int, id int, check (id > 0)); alter table t2 attach partition t21 default;
            create schema other; create table other.t (id int constraint k unique deferrable)
            """);
        Assert.That(await _node.RunAsync($"begin; {text}; insert into t values (2, 1), (2, 2); rollback").StateAsync(), Is.EqualTo(state));
    }

    [TestCase("insert into t values (2, 1)", "23505")]
    [TestCase("insert into t (id, r) values (2, '[2,4)')", "23P01")]
    [TestCase("insert into t (id, r) values (2, '[3,4)'); update t set r = '[1,9)' where id = 2", "23P01")]
    [TestCase("insert into t (id, p) values (2, 9); update t set p = 8 where id = 1", "1|8 2|9")]
    [TestCase("delete from p", "1|1")]
    [TestCase("update p set id = 2", "1|1")]
    [TestCase("insert into t (id, p) values (2, 1); commit; set session_replication_role = replica; delete from p; "
        + "set session_replication_role = origin; insert into t (id, p) values (3, 1)", "23503")]
    public async Task A_replica_session_skips_foreign_keys_but_no_immediate_unique_or_exclusion_constraint(string text, string answer)
    {
        await _node.RunAsync("""
            create table p (id int primary key); insert into p values (1);
            create table t (id int, u int unique, r int4range, p int references p on delete cascade on update cascade,
                exclude using gist (r with &&));
            insert into t values (1, 1, '[1,3)', 1)
            """);
        Assert.That(await AnswerAsync($"begin; set session_replication_role = replica; {text}; commit; select id, p from t order by id"),
            Is.EqualTo(answer));
    }

    [TestCase("on delete set null (b)", "delete from p where b = 2", "1|1|1 2|1| 3||2")]
    [TestCase("on delete set default (b)", "delete from p where b = 2", "1|1|1 2|1|1 3||2")]
    [TestCase("on delete set default (b)", "delete from p", "23503")]
    [TestCase("on delete set default (b)", "delete from p where b = 1", "23503")]
    [TestCase("on delete set null (b) on update set null", "update p set b = 5 where b = 2", "1|1|1 2|| 3||2")]
    [TestCase("on update cascade", "update p set b = null where b = 2", "1|1|1 2|1| 3||2")]
    [TestCase("on update cascade", "update p set b = 2.00 where b = 2", "1|1|1 2|1|2.00 3||2")]
    [TestCase("on update restrict", "update p set a = a, b = b", "1|1|1 2|1|2 3||2")]
    [TestCase("on delete restrict initially deferred", "delete from p where b = 2; insert into p values (2, 1)", "23503")]
    [TestCase("on update restrict initially deferred", "delete from p where b = 2; insert into p values (2, 1)", "1|1|1 2|1|2 3||2")]
    [TestCase("on delete cascade initially deferred", "delete from p where b = 2; insert into p values (2, 1)", "1|1|1 3||2")]
    [TestCase("on delete cascade", "merge into p using (values (2)) s (i) on b = i when matched then delete", "1|1|1 3||2")]
    [TestCase("on update cascade", "insert into p values (2, 1) on conflict (a, b) do update set a = 7", "1|1|1 2|7|2 3||2")]
    [TestCase("", "with d as (delete from p where b = 2 returning *) insert into p table d", "1|1|1 2|1|2 3||2")]
    public async Task A_referential_action_changes_only_its_columns_of_its_children(string action, string text, string answer)
    {
        await _node.RunAsync($"""
            create table p (b numeric, a int, unique (a, b)); insert into p values (1, 1), (2, 1);
            create table c (id int, a int, b numeric default 1, foreign key (b, a) references p (b, a) {action});
            insert into c values (1, 1, 1), (2, 1, 2), (3, null, 2)
            """);
        Assert.That(await AnswerAsync($"begin; {text}; commit; table c order by id"), Is.EqualTo(answer));
    }

    [TestCase("alter table t add check (n < length(body))", "23514")]
    [TestCase("alter table t add check (n = 0 or t::text not like '%y)')", "23514")]
    [TestCase("alter table t add g int generated always as (length(body) - n) stored check (g > 0)", "23514")]
    [TestCase("alter table t add g int generated always as (nullif(length(body), n)) virtual not null", "23502")]
    [TestCase("alter table t enable row level security; create policy p on t using (true) with check (n < length(body)); "
        + "create role r; grant all on t to r; set role r", "42501")]
    [TestCase("alter table t rename to b; create view t as select * from b where n < length(body) with check option", "44000")]
    public async Task An_update_is_checked_against_the_large_value_that_it_keeps(string rule, string state)
    {
        await using ShardForgeConnection session = await _node.OpenAsync(
            "create table t (id int primary key, n int, body text); insert into t values (1, 0, repeat('x', 29999) || 'y')");
        await session.RunAsync(rule);
        foreach (string text in (string[])["update t set n = @ where id = 1", "update t set n = @",
            "insert into t values (1, 0, 'z') on conflict (id) do update set n = @"])
        {
            Assert.That(await session.RunAsync(text.Replace("@", "0", StringComparison.Ordinal)).StateAsync(), Is.EqualTo("done"), text);
            Assert.That(await session.RunAsync(text.Replace("@", "30000", StringComparison.Ordinal)).StateAsync(), Is.EqualTo(state), text);
        }
    }

    [TestCase("insert into c values (2, 1)", "23505")]
    [TestCase("update c set p = 2", "23503")]
    public async Task A_deferred_check_outlasts_the_DDL_that_its_transaction_runs_on_other_tables(string text, string state)
    {
        await _node.RunAsync("""
            create table p (id int primary key); insert into p values (1); create table q (id int primary key initially deferred);
            create table c (id int, p int unique initially deferred references p initially deferred)
            """);
        Assert.That(await AnswerAsync($"""
            begin; insert into c values (1, 1); {text}; insert into q values (1);
            alter table q add n int; reindex table p; alter table p rename to o; commit
            """), Is.EqualTo(state));
    }

    private async Task<string> AnswerAsync(string text)
    {
        Task<string> running = _node.RunAsync(text);
        return await running.StateAsync() is not "done" and var state ? state : await running;
    }
}
