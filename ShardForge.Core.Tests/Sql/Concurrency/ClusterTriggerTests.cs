using System.Text;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Triggers and row-level security beside other sessions, on three nodes. Each test has a schema of its own.</summary>
public sealed class ClusterTriggerTests() : SchemaPerTestFixture(Tables)
{
    private const string Tables = """
        create table t (id int primary key, n int); create table log (old int, new int); insert into t values (1, 0), (2, 0);
        create function note() returns trigger language plpgsql as $$
        begin insert into log values (old.n, new.n); return coalesce(new, old); end $$
        """;

    [Test]
    public async Task A_trigger_fires_once_with_the_version_that_the_statement_waited_for(
        [Values("before", "after")] string time,
        [Values("update t set n = n + 1 where id = 2", "update t set n = n + 1 where n >= 0 and id > 1",
            "insert into t values (2, 0) on conflict (id) do update set n = t.n + 1",
            "merge into t using (values (2)) s (id) on t.id = s.id when matched then update set n = n + 1")] string change)
    {
        await using ShardForgeConnection waiter =
            await OpenAsync(0, $"create trigger noted {time} update on t for each row when (new.n <> 10) execute function note()");
        await waiter.RunAsync(change);
        await using ShardForgeConnection holder = await OpenAsync(1, "begin; update t set n = 10 where id = 2");
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task<string> changing = waiter.RunAsync(change);
        await Cluster[2].UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("commit");
        await changing;

        Assert.That(await waiter.RunAsync("select string_agg(old || '>' || new, ' ' order by old) from log"), Is.EqualTo("0>1 10>11"));
    }

    [Test]
    public async Task A_row_that_changes_while_a_statement_trigger_runs_is_not_overwritten()
    {
        await using ShardForgeConnection waiter = await OpenAsync(0, """
            create table gate (id int primary key); insert into gate values (1);
            create function pass() returns trigger language plpgsql as $$
            begin perform from gate for update; perform from log; return null; end $$;
            create trigger passing before update of id on t execute function pass()
            """);
        await using ShardForgeConnection holder = await OpenAsync(1, "begin; select from gate for update");
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task<string> changing = waiter.RunAsync("update t set id = id, n = n + 1");
        await Cluster[2].UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("update t set n = 10; insert into t values (3, 0); commit");
        await changing;

        Assert.That(await waiter.RunAsync("select string_agg(n::text, ' ' order by id) from t"), Is.EqualTo("11 11 0"));
    }

    [Test]
    public async Task Contended_autocommit_updates_leave_one_log_row_each([Values("before", "after")] string time)
    {
        await using ShardForgeConnection admin =
            await OpenAsync(0, $"create trigger noted {time} update on t for each row execute function note()");
        await Task.WhenAll(Enumerable.Range(0, 3).Select(async node =>
        {
            await using ShardForgeConnection session = await OpenAsync(node);
            for (int i = 0; i < 15; i++)
                await session.RunAsync("update t set n = n + 1 where id = 1");
        }));

        Assert.That(await admin.RunAsync("select count(*) || ' ' || count(distinct old) || ' ' || max(new) from log"),
            Is.EqualTo("45 45 45"));
    }

    [Test]
    public async Task A_cached_statement_follows_trigger_changes_on_another_node()
    {
        await using ShardForgeConnection admin = await OpenAsync(0), writer = await OpenAsync(1);
        (string Ddl, string Count)[] steps =
        [
            ("select 1", "0"), ("create trigger noted after update on t for each row execute function note()", "3"),
            ("alter table t disable trigger noted", "3"), ("alter table t enable trigger all", "6"),
            ("create or replace function note() returns trigger language plpgsql as 'begin delete from log; return null; end'", "0"),
        ];
        foreach ((string ddl, string count) in steps)
        {
            await admin.RunAsync(ddl);
            for (int i = 0; i < 3; i++)
                await writer.RunAsync("update t set n = n + 1 where id = 1");
            Assert.That(await admin.RunAsync("select count(*) from log"), Is.EqualTo(count), ddl);
        }
    }

    [Test]
    public async Task A_writer_that_waited_for_create_trigger_fires_it()
    {
        await using ShardForgeConnection writer = await OpenAsync(1);
        await writer.RunAsync("update t set n = n + 1 where id = 1");
        await using ShardForgeConnection admin =
            await OpenAsync(0, "begin; create trigger noted after update on t for each row execute function note()");
        (int waiting, int holding) = (await writer.PidAsync(), await admin.PidAsync());
        Task<string> changing = writer.RunAsync("update t set n = n + 1 where id = 1");
        await Cluster[2].UntilBlockedAsync(waiting, holding);
        await admin.RunAsync("commit");
        await changing;

        Assert.That(await admin.RunAsync("select new from log"), Is.EqualTo("2"));
    }

    [Test]
    public async Task Copy_fires_statement_triggers_once_and_row_triggers_after_its_last_row()
    {
        await using ShardForgeConnection session = await OpenAsync(1, """
            set work_mem = '64kB';
            create function count_added() returns trigger language plpgsql as $$
            begin insert into log select count(*), (select count(*) from log) from added; return null; end $$;
            create trigger noted after insert on t for each row execute function note();
            create trigger counted after insert on t referencing new table as added execute function count_added()
            """);
        using MemoryStream rows = new(Encoding.UTF8.GetBytes(string.Concat(Enumerable.Range(3, 2_500).Select(static id => $"{id}\t1\n"))));
        await session.CopyFromAsync("copy t from stdin", rows);
        await session.CopyFromAsync("copy t from stdin", Stream.Null);

        Assert.That(await session.RunAsync("select string_agg(old || '>' || new, ' ' order by new) from log"),
            Is.EqualTo("2500>2500 0>2501"));
    }

    [Test]
    public async Task A_cached_query_shows_each_role_its_own_rows_and_follows_a_new_policy()
    {
        await using ShardForgeConnection admin = await OpenAsync(0, $"""
            create role one; create role two; grant usage on schema {Schema} to public; grant all on t to public;
            alter table t enable row level security; create policy first on t to one using (id = 1)
            """);
        await using ShardForgeConnection one = await OpenAsync(1, "set role one"), two = await OpenAsync(1, "set role two");
        await using ShardForgeConnection all = await OpenAsync(1);
        for (int i = 0; i < 3; i++)
            Assert.That(await AskAsync(), Is.EqualTo("0,0,"));
        await admin.RunAsync("alter policy first on t to two");
        Assert.That(await AskAsync(), Is.EqualTo("0,,0"));

        async Task<string> AskAsync() =>
            string.Join(',',
                await Task.WhenAll(new[] { all, one, two }.Select(static each => each.RunAsync("select n from t where id = 1"))));
    }

    [Test]
    public async Task A_transaction_with_an_older_snapshot_obeys_a_new_policy()
    {
        await using ShardForgeConnection admin = await OpenAsync(0, $"""
            create role early; create table kept as select generate_series(1, 3) id;
            grant usage on schema {Schema} to public; grant all on kept to public
            """);
        await using ShardForgeConnection reader = await OpenAsync(1, "set role early");
        await reader.RunAsync("begin isolation level repeatable read; select count(*) from kept");
        await admin.RunAsync("alter table kept enable row level security, add n int; create policy first on kept using (id = 1)");

        Assert.That(await reader.RunAsync("select count(*) from kept"), Is.EqualTo("1"));
    }

    [Test]
    public async Task An_update_skips_a_row_that_has_left_its_policy_during_the_wait()
    {
        await using ShardForgeConnection holder = await OpenAsync(0, $"""
            create role waiter; grant usage on schema {Schema} to public; grant all on t to public;
            alter table t enable row level security; create policy small on t using (n < 10) with check (true)
            """);
        await using ShardForgeConnection waiter = await OpenAsync(1, "set role waiter");
        await holder.RunAsync("begin; update t set n = 10 where id = 1");
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task<string> changing = waiter.RunAsync("update t set n = 5 returning id");
        await Cluster[2].UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("commit");

        Assert.That(await changing, Is.EqualTo("2"));
    }
}
