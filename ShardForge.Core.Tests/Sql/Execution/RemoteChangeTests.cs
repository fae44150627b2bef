using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>
/// Changes whose checks, policies, triggers and large values have to be fetched from another node. Each shard has one replica, and each
/// statement runs on every node.
/// </summary>
[Category("Slow")]
public sealed class RemoteChangeTests
{
    private const string Log = "select what from log order by id";
    private const string Upsert = "on conflict (id) do update set";

    private ShardForgeTestCluster _cluster = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            Nodes = 3,
            ShardCount = 3,
            ReplicationFactor = 1,
            ElectionTimeout = TimeSpan.FromSeconds(1),
            OperationTimeout = SqlCalls.Limit,
            ReadyTimeout = SqlCalls.Limit,
        });
        await _cluster[0].RunAsync("""
            create table ok (id int primary key); insert into ok select generate_series(1, 5);
            create function is_ok(i int) returns bool stable language plpgsql as 'begin return exists (select from ok where id = i); end';
            create function big(i int) returns text immutable return repeat('x', 20000 + i);
            create table checked (id int primary key, n int check (is_ok(n))); insert into checked values (1, 1), (2, 2);

            create role clerk; create table guarded (id int primary key, n int); insert into guarded values (1, 1), (2, 2), (3, 9);
            alter table guarded enable row level security; grant all on guarded, ok to clerk;
            create policy reads on guarded for select using (true);
            create policy adds on guarded for insert with check (exists (select from ok where ok.id = n));
            create policy small on guarded as restrictive for insert with check (is_ok(n + 1));
            create policy changes on guarded for update using (exists (select from ok where ok.id = n));
            create policy removes on guarded for delete using (exists (select from ok where ok.id = n));

            create table log (id serial primary key, what text);
            create function note() returns trigger language plpgsql as $$ begin
                insert into log (what) values (concat(tg_name, coalesce(new.n, old.n)));
                return case when tg_op = 'DELETE' then old else new end; end $$;
            create table noted (id int primary key, n int); insert into noted values (1, 1), (2, 9), (3, 3);
            create trigger a before insert or update or delete on noted when (is_ok(1)) execute function note();
            create trigger never before insert or update or delete on noted when (is_ok(9)) execute function note();
            create trigger b before insert or update on noted for each row when (is_ok(new.n)) execute function note();
            create trigger c after insert or update on noted for each row when (is_ok(new.n)) execute function note();
            create trigger d after delete on noted for each row when (is_ok(old.n)) execute function note();
            create trigger e after insert or update or delete on noted when (is_ok(1)) execute function note();

            create table docs (id int primary key, n int, body text, extra text); create unique index on docs (length(body));
            insert into docs select i, 0, big(i), big(10 * i) from generate_series(1, 3) i;
            create table spans (id int primary key, body text, exclude using gist (int4range(length(body), length(body) + 5) with &&));
            create table later (id int primary key, body text,
                exclude using gist (int4range(length(body), length(body) + 5) with &&) deferrable initially deferred);
            insert into spans values (1, big(0)), (2, big(10)); insert into later select * from spans;
            create table moved (id int primary key, n int, body text); insert into moved values (1, 0, big(1)), (2, 0, big(2));
            create function move() returns trigger language plpgsql as 'begin new.id := old.id + new.n; return new; end';
            create trigger move before update on moved for each row execute function move();

            create table parents (id int primary key, code int unique); insert into parents values (0, 0), (1, 1), (2, 2), (3, 3), (4, 4);
            create table kept (id int primary key, code int references parents (code) deferrable); insert into kept values (1, 1);
            create table reset (id int default 0 references parents on delete set default on update cascade);
            insert into reset values (2), (3)
            """);
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [TestCase("insert into checked values (3, 3), (4, 9)", "23514")]
    [TestCase("insert into checked values (3, 3), (4, 4) returning n", "3 4")]
    [TestCase("update checked set n = n + 4", "23514")]
    [TestCase("update checked set n = 9 where id = 1", "23514")]
    [TestCase($"insert into checked values (1, 3) {Upsert} n = 9", "23514")]
    [TestCase("merge into checked using ok on checked.id = ok.id when not matched then insert values (ok.id, ok.id + 1)", "23514")]
    [TestCase("alter table checked add check (is_ok(n + 4))", "23514")]
    public Task A_check_that_reads_a_table_decides_each_row(string text, string answer) => AssertOnEachNodeAsync(text, answer);

    [TestCase($"insert into checked values (1, 3), (2, 3) {Upsert} n = (select max(id) from ok where id < checked.n + 3) returning n",
        "3 4")]
    [TestCase($"insert into checked values (1, 3), (2, 4) {Upsert} n = 5 where is_ok(excluded.n + 2) returning id", "1")]
    public Task An_upsert_runs_the_subqueries_of_its_condition_and_assignments_for_each_row(string text, string answer) =>
        AssertOnEachNodeAsync(text, answer);

    [TestCase("insert into guarded values (4, 4) returning n", "4")]
    [TestCase("insert into guarded values (4, 4), (5, 0)", "42501")]
    [TestCase("insert into guarded values (4, 5)", "42501")]
    [TestCase("update guarded set n = n + 3 returning n", "4 5")]
    [TestCase("update guarded set n = n + 4", "42501")]
    [TestCase($"insert into guarded values (3, 1) {Upsert} n = 1", "42501")]
    [TestCase($"insert into guarded values (1, 1) {Upsert} n = 9", "42501")]
    [TestCase("merge into guarded using ok on guarded.id = ok.id when matched then delete", "42501")]
    [TestCase("merge into guarded using ok on guarded.id = ok.id when matched then update set n = 1", "42501")]
    [TestCase("merge into guarded using ok on guarded.id = ok.id when matched and n < 9 then delete; select id from guarded", "3")]
    public Task Policies_that_read_a_table_decide_each_old_and_new_row(string text, string answer) =>
        AssertOnEachNodeAsync($"set local role clerk; {text}", answer);

    [TestCase("insert into noted values (4, 4), (5, 9), (6, 2)", "a b4 b2 c4 c2 e")]
    [TestCase("update noted set n = n + 1", "a b2 b4 c2 c4 e")]
    [TestCase("update noted set n = 5 where id = 2", "a b5 c5 e")]
    [TestCase("delete from noted", "a d1 d3 e")]
    [TestCase("insert into noted values (1, 2), (4, 4) on conflict do nothing", "a b2 b4 c4 e")]
    [TestCase($"insert into noted values (1, 2), (4, 4) {Upsert} n = 5", "a a b2 b5 b4 c5 c4 e e")]
    [TestCase("with one as (delete from noted where id = 1 returning id) delete from noted using one where noted.id = 3", "a d1 d3 e")]
    public Task Triggers_whose_conditions_read_a_table_fire_in_order(string text, string answer) =>
        AssertOnEachNodeAsync($"{text}; {Log}", answer);

    [TestCase("delete from docs where id < 3; insert into docs values (7, 0, big(1)), (8, 0, big(2)) returning id", "7 8")]
    [TestCase("update docs set body = big(9) where id = 1; insert into docs values (7, 0, big(1)) returning id", "7")]
    [TestCase("update docs set id = -id; select id, length(body), length(extra) from docs where length(body) = 20002", "-2|20002|20020")]
    [TestCase("insert into docs values (7, 0, big(2)) on conflict (length(body)) do update set n = length(docs.extra) returning n",
        "20020")]
    [TestCase("insert into docs values (7, 0, big(2)), (8, 0, big(8)) on conflict do nothing returning id", "8")]
    [TestCase("update moved set n = 10; select id, length(body) from moved order by id", "11|20001 12|20002")]
    public Task A_row_with_large_values_takes_them_and_its_entries_along(string text, string answer) => AssertOnEachNodeAsync(text, answer);

    [TestCase("insert into spans values (3, big(14))", "23P01")]
    [TestCase("insert into spans values (3, big(4)), (4, big(5)) on conflict do nothing returning id", "4")]
    [TestCase($"insert into spans values (3, big(9)) {Upsert} body = null", "23P01")]
    [TestCase("update spans set body = big(6) where id = 1", "23P01")]
    [TestCase("update spans set id = -id returning id", "-1 -2")]
    [TestCase("insert into later values (3, big(5)), (4, big(14)); set constraints all immediate", "23P01")]
    [TestCase("insert into later values (3, big(4)); delete from later where id = 1; set constraints all immediate", "")]
    [TestCase("insert into later values (3, big(4)); alter table later add n int", "55006")]
    [TestCase("alter table docs add exclude using gist (int4range(length(extra), length(extra) + 11) with &&)", "23P01")]
    public Task An_exclusion_constraint_compares_large_values(string text, string answer) => AssertOnEachNodeAsync(text, answer);

    [TestCase("insert into kept values (2, 2), (3, 9)", "23503")]
    [TestCase("delete from parents where id in (1, 4)", "23503")]
    [TestCase("delete from parents where id in (0, 3)", "23503")]
    [TestCase("delete from parents where id > 1; select id from reset", "0 0")]
    [TestCase("update parents set id = id + 10; select id from reset order by id", "12 13")]
    [TestCase("set constraints all deferred; delete from parents where id in (1, 4); set constraints all immediate", "23503")]
    [TestCase("set constraints all deferred; insert into kept values (2, 9); update kept set id = -id; set constraints all immediate",
        "23503")]
    [TestCase("set constraints all deferred; insert into kept values (2, 9); delete from kept; set constraints all immediate", "")]
    public Task Foreign_keys_are_settled_before_the_statement_returns(string text, string answer) => AssertOnEachNodeAsync(text, answer);

    private async Task AssertOnEachNodeAsync(string text, string answer)
    {
        for (int node = 0; node < _cluster.Count; node++)
        {
            await using ShardForgeConnection session = await _cluster[node].OpenAsync("begin");
            Task<string> running = session.RunAsync(text);
            Assert.That(await running.StateAsync() is not "done" and var state ? state : await running, Is.EqualTo(answer), $"node {node}");
            await session.RunAsync("rollback");
        }
    }
}
