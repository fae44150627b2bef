using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Triggers fire as often as in PostgreSQL, and see whole rows.</summary>
[Spread]
public sealed class TriggerFiringTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync() => _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCase("with a as (delete from t where id = 1) delete from t where id = 3", "before DELETE,DELETE 1 3")]
    [TestCase("delete from p where id < 4", "before DELETE,DELETE 1 2 3")]
    [TestCase("update p set id = -id where id > 2", "before UPDATE,UPDATE 3 4 > -4 -3")]
    [TestCase("update t set id = null where false", "before UPDATE,UPDATE")]
    [TestCase("insert into t values (1), (5), (2) on conflict (id) do update set id = 6 where t.id = 2",
        "before INSERT,before UPDATE,UPDATE 2 > 6,INSERT 5")]
    [TestCase("insert into t values (1), (5), (5) on conflict do nothing", "before INSERT,INSERT 5")]
    public async Task Statement_triggers_fire_once_with_the_rows_of_all_parts_of_a_statement(string text, string log)
    {
        await CreateAsync("""
            create table p (id int primary key); insert into p select generate_series(1, 6); insert into p values (0);
            create table t (id int unique references p on delete cascade on update cascade); insert into t select generate_series(1, 4);
            create function ids() returns trigger language plpgsql as $$ declare o text; n text; begin
                if tg_op <> 'INSERT' then select string_agg(id::text, ' ' order by id) into o from stale; end if;
                if tg_op <> 'DELETE' then select string_agg(id::text, ' ' order by id) into n from fresh; end if;
                insert into log (line) values (trim(tg_op || ' ' || concat_ws(' > ', o, n))); return null; end $$;
            create function early() returns trigger language plpgsql as
                $$ begin insert into log (line) values ('before ' || tg_op); return null; end $$;
            create trigger b before insert or update or delete on t execute function early();
            create trigger i after insert on t referencing new table fresh execute function ids();
            create trigger u after update on t referencing old table stale new table fresh execute function ids();
            create trigger d after delete on t referencing old table stale execute function ids()
            """);
        Assert.That(await LogOfAsync(text), Is.EqualTo(log));
    }

    [TestCase("savepoint s; insert into t values (2); rollback to s; insert into t values (3)", "k 1,k 3")]
    [TestCase("savepoint s; set constraints k immediate; rollback to s; insert into log (line) values ('end')", "end,k 1")]
    [TestCase("set constraints k immediate; insert into t values (2); insert into log (line) values ('end')", "k 1,k 2,end")]
    [TestCase("update t set id = 2; delete from t", "k 1,k 1 2,k 2")]
    [TestCase("alter trigger k on t rename to l", "l 1")]
    [TestCase("drop trigger k on t", "")]
    [TestCase("do 'begin insert into t values (2); perform 1 / 0; exception when others then insert into t values (3); end'", "k 1,k 3")]
    public async Task A_deferred_trigger_fires_once_for_each_change_that_is_kept(string text, string log)
    {
        await CreateAsync("""
            create table t (id int);
            create constraint trigger k after insert or update or delete on t initially deferred for each row execute function note()
            """);
        Assert.That(await LogOfAsync($"begin; insert into t values (1); {text}; commit"), Is.EqualTo(log));
    }

    [Test]
    public async Task A_deferred_trigger_keeps_the_large_value_that_a_later_version_of_its_function_reads()
    {
        await CreateAsync("""
            create table t (id int primary key, n int, body text); insert into t values (1, 0, repeat('x', 30000));
            create constraint trigger k after update on t initially deferred for each row execute function note()
            """);
        Assert.That(await LogOfAsync("""
            begin; update t set n = 1; delete from t;
            create or replace function note() returns trigger language plpgsql as
                $$ begin insert into log (line) values (length(old.body || new.body)); return null; end $$; commit
            """), Is.EqualTo("60000"));
    }

    [TestCase("after update on t for each row when (old.body like '%y')", "update t set n = 1", "k 2 2")]
    [TestCase("after update on t for each row when (new.body like '%y')", "update t set id = -id", "k 2 -2")]
    [TestCase("after update on t for each row when (old is distinct from new)", "update t set n = id - 1", "k 2 2")]
    [TestCase("after update on t for each row when (old.body <> new.body)", "update t set body = repeat('x', 30000)", "k 2 2")]
    [TestCase("after delete on t for each row when (old.body like '%y')", "delete from t", "k 2")]
    [TestCase("after update on t for each row when (new.body like '%y')",
        "insert into t values (1), (2) on conflict (id) do update set n = 1", "k 2 2")]
    [TestCase("after update on t for each row; create trigger z before update on t for each row "
        + "execute function suppress_redundant_updates_trigger()", "update t set body = repeat('x', 30000)", "k 2 2")]
    public async Task A_trigger_is_chosen_by_large_values_that_the_statement_does_not_read(string trigger, string text, string log)
    {
        string[] parts = trigger.Split(';');
        await CreateAsync($"""
            create table t (id int primary key, n int, body text);
            insert into t values (1, 0, repeat('x', 30000)), (2, 0, repeat('x', 29999) || 'y');
            create trigger k {parts[0]} execute function note(); {parts.ElementAtOrDefault(1)}
            """);
        Assert.That(await LogOfAsync(text), Is.EqualTo(log));
    }

    [TestCase("update t set n = id", "a 1 1,a 3 3", "1|21 2|0 3|61")]
    [TestCase("insert into t values (2), (3), (4) on conflict (id) do update set n = 1", "a 3 3", "1|0 2|0 3|21 4|")]
    [TestCase("merge into t using (values (2), (3)) s (i) on id = i when matched then update set n = i", "a 3 3", "1|0 2|0 3|61")]
    public async Task Before_triggers_pass_their_row_on_and_generated_columns_follow_the_last(string text, string log, string rows)
    {
        await CreateAsync("""
            create table t (id int primary key, n int, g int generated always as (coalesce(2 * n + sign(n)::int, n)) stored);
            create index on t (g); insert into t values (1, 0), (2, 0), (3, 0);
            create function grow() returns trigger language plpgsql as 'begin new.n = 10 * new.n; return new; end';
            create function skip() returns trigger language plpgsql as 'begin return null; end';
            create trigger b1 before update on t for each row execute function grow();
            create trigger b2 before update on t for each row when (new.id = 2 and new.n >= 10) execute function skip();
            create trigger a after update on t for each row execute function note()
            """);
        Assert.That(await LogOfAsync(text), Is.EqualTo(log));
        Assert.That(await _node.RunAsync("select id, g from t order by id"), Is.EqualTo(rows));
        await _node.AssertIndexesAgreeAsync();
    }

    [TestCase("insert into t values (1), (2)", "1|0 2|1")]
    [TestCase("insert into t select generate_series(1, 3)", "1|0 2|1 3|2")]
    [TestCase("insert into t values (1), (1), (2) on conflict do nothing", "1|0 2|1")]
    [TestCase("merge into t using generate_series(1, 3) i on id = i when not matched then insert values (i)", "1|0 2|1 3|2")]
    public async Task A_before_trigger_that_reads_its_table_sees_the_earlier_rows_of_the_statement(string text, string rows)
    {
        await CreateAsync("""
            create table t (id int primary key, n int); create function size() returns int8 language sql as 'select count(*) from t';
            create function counted() returns trigger language plpgsql as 'begin new.n = size(); return new; end';
            create trigger b before insert on t for each row execute function counted()
            """);
        Assert.That(await _node.RunAsync($"{text}; table t order by id"), Is.EqualTo(rows));
    }

    private Task<string> CreateAsync(string text) => _node.RunAsync($"""
        create table log (at serial, line text); create function note() returns trigger language plpgsql as
            $$ begin insert into log (line) values (concat_ws(' ', tg_name, old.id, new.id)); return null; end $$; {text}
        """);

    private async Task<string> LogOfAsync(string text)
    {
        await _node.RunAsync(text);
        return await _node.RunAsync("select string_agg(line, ',' order by at) from log");
    }
}
