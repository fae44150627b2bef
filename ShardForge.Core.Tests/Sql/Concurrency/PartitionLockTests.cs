using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests which partitions and children DDL locks, and in what order. A parallel <c>pg_restore</c> relies on both.</summary>
public sealed class PartitionLockTests() : SchemaPerTestFixture("""
    create table root (id int not null, n int) partition by range (id);
    create table mid partition of root for values from (0) to (10) partition by range (id);
    create table leaf partition of mid for values from (0) to (10);
    create table parent (id int not null, n int); create table child () inherits (parent); create table other (id int primary key);
    create function pass() returns trigger language plpgsql as 'begin return new; end';
    create trigger passing before insert on root for each row execute function pass()
    """)
{
    // The expected tables are those that PostgreSQL 16 locks.
    [TestCase("alter table only root add primary key (id)", "root")]
    [TestCase("alter table root add primary key (id)", "leaf mid root")]
    [TestCase("alter table only root alter id set not null", "root")]
    [TestCase("alter table only root add unique (id, n)", "root")]
    [TestCase("alter table only root alter n set default 1", "root")]
    [TestCase("alter table root alter n set default 1", "leaf mid root")]
    [TestCase("alter table root replica identity full, enable row level security", "root")]
    [TestCase("alter table only root disable trigger passing", "root")]
    [TestCase("alter table root disable trigger passing", "leaf mid root")]
    [TestCase("alter table root add foreign key (n) references other", "leaf mid other root")]
    [TestCase("create policy p on root using (true)", "root")]
    [TestCase("create trigger t after insert on root execute function pass()", "root")]
    [TestCase("create trigger t after insert on root for each row execute function pass()", "leaf mid root")]
    [TestCase("create rule r as on delete to root do instead nothing", "root")]
    [TestCase("truncate only parent", "parent")]
    [TestCase("truncate only parent, parent", "parent")]
    [TestCase("truncate parent, only parent", "child parent")]
    [TestCase("alter table only parent add primary key (id); alter table other add foreign key (id) references parent", "other parent")]
    [TestCase("alter table parent add foreign key (n) references other", "other parent")]
    [TestCase("alter table parent add check (n > 0)", "child parent")]
    [TestCase("alter table parent add constraint own check (n > 0) no inherit; alter table parent drop constraint own", "parent")]
    [TestCase("alter table parent add constraint f foreign key (n) references other not valid; alter table parent validate constraint f",
        "other parent")]
    [TestCase("create trigger t after insert on root execute function pass(); drop trigger t on root", "root")]
    [TestCase("drop trigger passing on root", "leaf mid root")]
    [TestCase("create index a on only mid (n); create index b on leaf (n); alter index a attach partition b", "leaf mid")]
    [TestCase("update root set n = 1", "leaf mid root")]
    [TestCase("delete from root where id = 20", "root")]
    [TestCase("alter table only parent drop n", "child parent")]
    public async Task A_statement_locks_the_tables_that_it_reaches(string statement, string locked)
    {
        await using ShardForgeConnection session = await OpenAsync(1, $"begin; {statement}");

        Assert.That(await session.RunAsync("select string_agg(distinct relname, ' ') from pg_locks join pg_class on relation = oid "
            + "where pid = pg_backend_pid() and relkind in ('r', 'p')"), Is.EqualTo(locked));
    }

    [TestCase("only parent, parent", "1")]
    [TestCase("parent, only parent", "0")]
    public async Task The_first_mention_of_a_table_decides_whether_truncate_reaches_its_children(string list, string left)
    {
        await using ShardForgeConnection session = await OpenAsync(1, $"insert into child values (1); truncate {list}");

        Assert.That(await session.RunAsync("select count(*) from child"), Is.EqualTo(left));
    }

    [TestCase("analyze (skip_locked) root", 0)]
    [TestCase("analyze (skip_locked) leaf", 1)]
    public async Task Analyze_warns_only_of_a_skipped_table_that_it_names(string statement, int expected)
    {
        await using ShardForgeConnection holder = await OpenAsync(1, "begin; lock leaf in share mode"), session = await OpenAsync(2);
        int count = 0;
        session.Notice += (_, _) => count++;
        await session.RunAsync(statement);

        Assert.That(count, Is.EqualTo(expected));
    }

    [TestCase("alter table only root alter n set not null")]
    [TestCase("alter table only root add primary key (id, n)")]
    public async Task Not_null_with_only_waits_for_a_partition_that_drops_it(string ddl)
    {
        await using ShardForgeConnection dropping = await OpenAsync(1, "alter table mid alter n set not null");
        await dropping.RunAsync("begin; alter table mid alter n drop not null");

        Assert.That(await Cluster[2].RunAfterCommitOfAsync(dropping, $"set search_path = {Schema}; {ddl}").StateAsync(),
            Is.EqualTo("42P16"));
    }

    [Test]
    public async Task Attaching_the_last_index_does_not_deadlock_with_DDL_that_locks_the_tree()
    {
        await using ShardForgeConnection attaching = await OpenAsync(1, """
            create index of_root on only root (n); create index of_mid on only mid (n); create index of_leaf on leaf (n);
            alter index of_root attach partition of_mid
            """);
        await using ShardForgeConnection referencing = await OpenAsync(2, "begin; lock only root in share row exclusive mode");
        (int waiter, int holder) = (await attaching.PidAsync(), await referencing.PidAsync());
        Task<string> attached = attaching.RunAsync("alter index of_mid attach partition of_leaf").StateAsync();
        await Cluster[0].UntilBlockedAsync(waiter, holder);
        await referencing.RunAsync("alter table root add foreign key (n) references other; commit");

        Assert.That(await attached, Is.EqualTo("done"));
        Assert.That(await attaching.RunAsync("select indisvalid::text from pg_index where indexrelid = 'of_root'::regclass"),
            Is.EqualTo("true"));
    }

    [Test]
    public async Task A_query_that_has_written_goes_on_after_it_has_waited_for_a_leaf(
        [Values("select in_sql()", "select in_plpgsql()", "do 'begin perform in_plpgsql(); end'",
            "with a as (insert into other values (1) returning id), b as (insert into root values (11), (1)) table a")]
        string write,
        [Values("lock leaf", "create index on leaf (id)", "truncate leaf")] string ddl)
    {
        await using ShardForgeConnection migration = await OpenAsync(1, """
            create table rest partition of root default;
            create function in_sql() returns void language sql as 'insert into other values (1); insert into root values (11), (1)';
            create function in_plpgsql() returns void language plpgsql as
                'begin insert into other values (1); insert into root values (11), (1); end'
            """);
        await using ShardForgeConnection writer = await OpenAsync(2, "begin");
        await migration.RunAsync($"begin; {ddl}");
        (int waiter, int holder) = (await writer.PidAsync(), await migration.PidAsync());
        Task<string> written = writer.RunAsync($"{write}; commit").StateAsync();
        await Cluster[0].UntilBlockedAsync(waiter, holder);
        await migration.RunAsync("commit");

        Assert.That(await written, Is.EqualTo("done"));
        Assert.That(await migration.RunAsync("select id from root where id in (1, 11) union all table other order by 1"),
            Is.EqualTo("1 1 11"));
    }

    [TestCase("insert into root values (11), (1)")]
    [TestCase("do 'begin insert into root values (11), (1); end'")]
    [TestCase("do 'begin delete from other; end'")]
    public async Task A_restarted_statement_finds_no_setting_or_lock_of_its_first_attempt(string write)
    {
        await using ShardForgeConnection migration = await OpenAsync(1, """
            create table rest partition of root default; insert into other values (1); insert into root values (2, 1);
            alter table root add foreign key (n) references other on delete cascade;
            create function once() returns trigger language plpgsql as $$ begin
                if current_setting('app.done', true) is distinct from 'yes' then insert into parent values (1); end if;
                perform set_config('app.done', 'yes', true), pg_advisory_lock(tg_relid::bigint); return null; end $$;
            create trigger once before insert on root execute function once();
            create trigger once before delete on other execute function once()
            """);
        await using ShardForgeConnection writer = await OpenAsync(2, "begin");
        await migration.RunAsync("begin; create index on leaf (id)");
        (int waiter, int holder) = (await writer.PidAsync(), await migration.PidAsync());
        Task<string> written = writer.RunAsync($"{write}; commit").StateAsync();
        await Cluster[0].UntilBlockedAsync(waiter, holder);
        await migration.RunAsync("commit");

        Assert.That(await written, Is.EqualTo("done"));
        Assert.That(await writer.RunAsync("select count(*) from parent"), Is.EqualTo("1"));
        Assert.That(await writer.RunAsync("select count(*) from unnest('{root,root,other,other}'::regclass[]) r "
            + "where pg_advisory_unlock(r::oid::bigint)"), Is.EqualTo("1"));
    }

    [TestCase("raise notice '%', nextval('s')", "insert into root values (1)", "done", 1)]
    [TestCase("raise notice '%', nextval('s')", "do 'begin insert into root values (1); end'", "done", 1)]
    [TestCase("raise notice 'a'; perform pg_sleep(0); raise notice 'a'", "insert into root values (1)", "done", 2)]
    [TestCase("for i in 1..1500 loop raise notice '%', i; end loop", "insert into root values (1)", "done", 1500)]
    [TestCase("assert pg_advisory_unlock(77)", "insert into root values (1); do 'begin assert pg_advisory_unlock(77); end'", "done", 0)]
    [TestCase("perform pg_advisory_unlock_all()", "insert into root values (1)", "40001", 0)]
    [TestCase("raise notice 'a'", "select fetched()", "done", 1)]
    [TestCase("raise notice '%', nextval('s'); raise notice 'a'; perform pg_sleep(0)", "insert into root values (1)", "done", 3)]
    [TestCase("assert lastval() = 1; perform nextval('s')", "select nextval('s'); insert into root values (1)", "done", 0)]
    [TestCase("move c; assert found", "declare c cursor for select 1; insert into root values (1)", "done", 0)]
    [TestCase("open c for select 1", "insert into root values (1)", "done", 0)]
    [TestCase("close c", "declare c cursor for select 1; insert into root values (1)", "40001", 0)]
    [TestCase("move c", "declare c cursor for select from other for update; insert into root values (1)", "40001", 0)]
    public async Task A_restarted_statement_finds_its_session_as_it_was(string steps, string write, string state, int noticeCount)
    {
        await using ShardForgeConnection migration = await OpenAsync(1, $"""
            create sequence s;
            create function said() returns trigger language plpgsql as $$ declare c refcursor := 'c'; begin {steps}; return null; end $$;
            create trigger said before insert on root execute function said();
            create function fetched(out i int) language plpgsql as $$ declare c refcursor; begin
                insert into other values (1); open c for insert into root values (1) returning id; fetch c into i; assert i = 1; end $$
            """);
        await using ShardForgeConnection writer = await OpenAsync(2, "begin; select pg_advisory_lock(77), pg_advisory_lock(77)");
        int notices = 0;
        writer.Notice += (_, _) => notices++;
        await migration.RunAsync("begin; create index on leaf (id)");
        (int waiter, int holder) = (await writer.PidAsync(), await migration.PidAsync());
        Task<string> written = writer.RunAsync($"{write}; commit").StateAsync();
        await Cluster[0].UntilBlockedAsync(waiter, holder);
        await migration.RunAsync("commit");

        Assert.That((await written, notices), Is.EqualTo((state, noticeCount)));
        Assert.That(await migration.RunAsync("select count(*) from leaf where id = 1"), Is.EqualTo(state == "done" ? "1" : "0"));
    }

    [Test]
    public async Task A_writer_waits_at_a_middle_table_before_it_locks_a_leaf(
        [Values("update root set n = 2", "delete from root", "select from root for update")] string write)
    {
        await using ShardForgeConnection migration = await OpenAsync(1, "insert into root values (1)"), writer = await OpenAsync(2);
        await migration.RunAsync("begin; lock only mid");
        (int waiter, int holder) = (await writer.PidAsync(), await migration.PidAsync());
        Task<string> writing = writer.RunAsync(write).StateAsync();
        await Cluster[0].UntilBlockedAsync(waiter, holder);
        await migration.RunAsync("lock leaf nowait; alter table mid alter n set default 0; commit");

        Assert.That(await writing, Is.EqualTo("done"));
    }

    [Category("Slow")]
    [TestCase("{0}", "done done")]
    [TestCase("begin; {0}; commit", "40P01 done")]
    [TestCase("delete from other; {0}", "40P01 done")]
    public async Task DDL_that_deadlocks_in_a_family_starts_again_only_if_it_is_alone_in_its_transaction(string form, string outcome)
    {
        await using ShardForgeConnection down =
            await OpenAsync(1, "create table grandchild () inherits (child); create unique index on child (id)");
        await down.Session.TableLocks.Released;
        await using ShardForgeConnection gate = await OpenAsync(0, "begin; lock only child in row exclusive mode"), up = await OpenAsync(2);
        (int gateId, int downId, int upId) = (await gate.PidAsync(), await down.PidAsync(), await up.PidAsync());
        Task<string> checking = Start(down, "alter table parent add check (n > 0)");
        await Cluster[0].UntilBlockedAsync(downId, gateId);
        Task<string> referencing = Start(up, "alter table grandchild add foreign key (n) references child (id)");
        await Cluster[0].UntilBlockedAsync(upId, gateId);
        await gate.RunAsync("commit");

        Assert.That(string.Join(' ', (await Task.WhenAll(checking, referencing)).Order(StringComparer.Ordinal)), Is.EqualTo(outcome));

        Task<string> Start(ShardForgeConnection session, string ddl) =>
            session.RunAsync(form.Replace("{0}", ddl, StringComparison.Ordinal)).StateAsync();
    }

    [Test]
    public async Task An_index_that_was_kept_for_a_foreign_key_is_no_longer_attached()
    {
        await using ShardForgeConnection session = await OpenAsync(1, """
            create index of_leaf on leaf (n); alter table leaf add foreign key (n) references other;
            create index of_mid on mid (n); drop index of_mid; create index of_leaf on leaf (n)
            """);

        Assert.That(await session.RunAsync("drop index of_leaf").StateAsync(), Is.EqualTo("done"));
    }
}
