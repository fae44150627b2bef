using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Tests that catalog versions which are built from changes equal the stored ones, and which plans outlive a change.</summary>
[Spread]
public sealed class CatalogVersionTests
{
    private const string Start = """
        create role ann; create role staff; create schema a; create schema b; grant usage on schema a, b to ann;
        create type b.mood as enum ('sad', 'glad'); create domain b.small as int; create type b.pair as (m b.mood, n int);
        create table b.t (id serial primary key, n int default 1, m b.mood); insert into b.t values (100, 1, 'sad');
        create table b.u (id int primary key, n int); insert into b.u values (1, 1);
        create view b.v as select n from b.t;
        create function b.f(n numeric) returns text return 'numeric';
        create function b.g(n int) returns int immutable return n; create table b.x (n int); create unique index on b.x (b.g(n));
        grant all on all tables in schema b to ann; grant all on all sequences in schema b to ann;
        """;

    private const string Session = "set search_path = a, b; set role ann";

    [Category("Slow")]
    [TestCase("select * from t", "create table a.t (other int); grant select on a.t to ann")]
    [TestCase("select * from t", "create view a.t as select 2 as two; grant select on a.t to ann")]
    [TestCase("select * from t", "alter table b.t add column more int")]
    [TestCase("select * from t", "alter table b.t rename to old; alter table b.u rename to t")]
    [TestCase("select * from t", "alter type b.mood rename value 'sad' to 'blue'")]
    [TestCase("select * from t", "revoke select on b.t from ann")]
    [TestCase("select * from b.t", "revoke usage on schema b from ann")]
    [TestCase("select * from t", "revoke usage on schema b from ann")]
    [TestCase("select * from b.t", "alter schema b rename to c")]
    [TestCase("select n from t where id = 100", "truncate b.t")]
    [TestCase("select t from t", "alter table b.t drop column m")]
    [TestCase("select * from v", "create or replace view b.v as select n + 1 as n from b.t")]
    [TestCase("select * from v", "alter view b.v owner to staff")]
    [TestCase("select f(1)", "create function b.f(n int) returns text return 'int'")]
    [TestCase("select f(1)", "create function a.f(n numeric) returns text return 'earlier'")]
    [TestCase("select f(1)", "create or replace function b.f(n numeric) returns text return 'new'")]
    [TestCase("select f(1)", "revoke execute on function b.f from public")]
    [TestCase("select upper('a'::varchar)", "create function a.upper(s varchar) returns text return 'own'")]
    [TestCase("select 'sad'::mood", "create type a.mood as enum ('other')")]
    [TestCase("select 'sad'::b.mood", "revoke usage on schema b from ann")]
    [TestCase("select enum_range(null::mood)", "alter type b.mood add value 'new'")]
    [TestCase("select '(sad,1)'::pair", "alter type b.mood rename value 'sad' to 'blue'")]
    [TestCase("select n::small from u", "alter domain b.small add check (value > 5)")]
    [TestCase("select 't'::regclass::oid = 'b.t'::regclass::oid", "create sequence a.t")]
    [TestCase("select 'u_pkey'::regclass", "alter index b.u_pkey rename to other")]
    [TestCase("select count(*) from pg_class where relname = 'w'", "create table b.w ()")]
    [TestCase("insert into t (id) values (1) returning n", "alter table b.t alter n set default 2")]
    [TestCase("insert into t (n) values (1) returning id > 50", "alter sequence b.t_id_seq restart 60")]
    [TestCase("insert into x values (1), (2)", "create or replace function b.g(n int) returns int immutable return 0")]
    [TestCase("insert into x values (1)", "revoke execute on function b.g from public")]
    [TestCase("delete from u where id = 1", "create table b.child (u int references b.u); insert into b.child values (1)")]
    public async Task A_cached_plan_follows_a_change_that_it_depends_on(string statement, string change)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync(Start);
        await using ShardForgeConnection session = await node.OpenAsync(Session);
        string before = await AnswerAsync(statement);
        await AnswerAsync(statement);

        await node.RunAsync(change);

        string cached = await AnswerAsync(statement);
        Assert.That(cached, Is.EqualTo(await AnswerAsync($"{statement} -- planned anew")).And.Not.EqualTo(before));

        async Task<string> AnswerAsync(string text)
        {
            await session.RunAsync("begin");
            string answer = await SqlAnswers.AnswerAsync(session, text);
            await session.RunAsync("rollback");
            return answer;
        }
    }

    [Test]
    public async Task A_cached_plan_follows_temporary_tables_and_rollbacks()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync("create table t as select 1 as n; create temp table other ()");
        List<string> answers = [];
        foreach (string step in (string[])["begin", "savepoint s; create temp table t as select 2 as n", "rollback to s",
            "alter table t add column m int default 3", "rollback", "create temp table t as select 4 as n", "discard temp"])
        {
            await session.RunAsync(step);
            answers.Add(await session.RunAsync("select * from t"));
        }

        Assert.That(string.Join(' ', answers), Is.EqualTo("1 2 1 1|3 1 4 1"));
    }

    [Test]
    public async Task A_cached_plan_outlives_changes_that_it_does_not_depend_on()
    {
        string[] statements = ["select n, f(n), m > 'sad' from t where id = 100", "update u set n = 2", "select * from v"];
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync(Start);
        await using ShardForgeConnection session = await node.OpenAsync(Session);
        List<QueryPlan> before = await PlanAsync();

        await node.RunAsync("create schema c; create table c.t (id serial); create temp table t (); create view a.w as select * from b.t;"
            + "alter table b.x add column m b.mood; create type a.e as enum (); create function a.h() returns int return 1;"
            + "alter domain b.small set not null; grant select on c.t to ann; comment on table b.t is 'a table'; drop table b.x");

        Assert.That((await PlanAsync()).Zip(before, ReferenceEquals), Is.All.True);

        async Task<List<QueryPlan>> PlanAsync()
        {
            List<QueryPlan> plans = [];
            foreach (string statement in statements)
            {
                await session.RunAsync(statement);
                plans.Add(CachedPlans.Of(session, statement).Rows);
            }

            return plans;
        }
    }

    [Category("Slow")]
    [Test]
    public async Task Every_node_has_the_catalog_that_a_new_node_would_load()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await cluster[0].RunAsync(Start);
        await using ShardForgeConnection open = await cluster[2].OpenAsync("begin; create table a.late (id serial); savepoint s");
        string[] changes =
        [
            "comment on column b.t.n is 'n'; comment on constraint u_pkey on b.u is 'key'; alter table b.t owner to staff",
            "alter type b.mood add value 'new'; alter table b.u add t int references b.t; grant staff to ann",
            "begin; create table b.kept (); savepoint s; drop table b.t cascade; rollback to s; commit",
            $"create table b.wide ({string.Join(", ", Enumerable.Range(0, 1_600).Select(static i => $"c{i} int"))});"
                + "create table b.w2 (like b.wide)",
            "alter table b.t drop column n cascade; alter table b.u drop constraint u_pkey; alter function b.f rename to h",
            "create materialized view b.m as select * from b.t; alter schema b rename to c",
            "drop schema c cascade; drop schema public",
        ];
        foreach ((int i, string change) in changes.Index())
        {
            await cluster[i % 2].RunAsync(change);
            await open.RunAsync("rollback to s; create index on a.late (id)");
            await CompareAsync(cluster[(i + 1) % 2]);
        }

        await open.RunAsync("commit");
        for (int i = 0; i < 3; i++)
            await CompareAsync(cluster[i]);
        Assert.That((await cluster[0].Node.Sql.Catalogs.ReadLatestAsync(cluster[0].Node.Client, default)).Defined.Comments, Is.Empty);

        static async Task CompareAsync(ShardForgeCluster node) => Assert.That(
            Describe(await node.Node.Sql.Catalogs.ReadLatestAsync(node.Node.Client, default)),
            Is.EqualTo(Describe(await new CatalogReader().ReadLatestAsync(node.Node.Client, default))));

        static string[] Describe(CatalogImage catalog) =>
        [
            .. catalog.Contents.Rows.ToArray().Select(static row => Convert.ToHexString([.. row.Key, .. row.Value!])),
            .. NamedObject.AllOf(catalog).Select(each => $"{each} in {each.Schema} of {catalog.Security.OwnerOf(each.Oid)}, "
                + $"{catalog.Security.GrantsOn(each.Oid)?.Count} grants, used by {string.Join(',', catalog.Links.Mentioning(each.Name)!)}"),
            .. catalog.Objects.UserColumns.Select(static column => $"{column.Name} {column.Type} {column.Type.Definition?.Labels.Count}"),
            .. catalog.Objects.Constraints.Select(static each => $"{each.Name} {each.Referenced?.Name} {each.Relation.HasReferences}"),
            .. catalog.Defined.Comments.Select(static each => $"{each}"),
        ];
    }

    [Test]
    public async Task The_locks_of_a_long_ddl_transaction_hold_on_other_nodes()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using ShardForgeConnection first = await cluster[0].OpenAsync(
            "begin;" + string.Concat(Enumerable.Range(0, 50).Select(static i => $"create table t{i} (); savepoint s{i};"))
            + "rollback to s44; create table last ()");
        await using ShardForgeConnection second = await cluster[1].OpenAsync("create table t45 ()");
        (int firstPid, int secondPid) = (await first.PidAsync(), await second.PidAsync());

        Task<string> taken = second.RunAsync("create table t40 ()").StateAsync();
        await cluster[2].UntilBlockedAsync(secondPid, firstPid);
        await first.RunAsync("commit");

        Assert.That(await taken, Is.EqualTo("42P07"));
    }

    [Test]
    public async Task Drop_owned_does_not_deadlock_with_ddl_on_a_table_of_its_role()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync("create role ann; create role cy; create table t (); alter table t owner to ann");
        await using ShardForgeConnection first = await node.OpenAsync("begin; alter table t add column c int");
        await using ShardForgeConnection second = await node.Sql.OpenConnectionAsync();
        (int firstPid, int secondPid) = (await first.PidAsync(), await second.PidAsync());

        Task<string> drop = second.RunAsync("drop owned by ann").StateAsync();
        await node.UntilBlockedAsync(secondPid, firstPid);
        await first.RunAsync("grant select on t to cy; commit");

        Assert.That(await drop, Is.EqualTo("done"));
    }

    [Test]
    public async Task A_key_value_savepoint_undoes_ddl_too()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync("create table kept (n int); insert into kept values (1)");
        await using ShardForgeDbTransaction transaction = await session.BeginTransactionAsync();
        TransactionSavepoint savepoint = transaction.KeyValues.SetSavepoint();
        await session.RunAsync("create table undone (); drop table kept");
        transaction.KeyValues.RollbackTo(savepoint);
        await session.RunAsync("create table later ()");
        await transaction.CommitAsync();

        Assert.That(await node.RunAsync("select tablename from pg_tables where schemaname = 'public' order by 1"),
            Is.EqualTo("kept later"));
        Assert.That(await node.RunAsync("table kept"), Is.EqualTo("1"));
    }

    [Test]
    public async Task A_rollback_to_a_key_value_savepoint_removes_later_sql_savepoints()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync("create table t (n int)");
        await using ShardForgeDbTransaction transaction = await session.BeginTransactionAsync();
        await session.RunAsync("savepoint earlier");
        TransactionSavepoint savepoint = transaction.KeyValues.SetSavepoint();
        await session.RunAsync("savepoint later");
        transaction.KeyValues.RollbackTo(savepoint);
        await session.RunAsync("insert into t values (1)");

        Assert.That(await session.RunAsync("rollback to later").StateAsync(), Is.EqualTo("3B001"));
        await session.RunAsync("rollback to earlier");
        await transaction.CommitAsync();
        Assert.That(await node.RunAsync("select count(*) from t"), Is.EqualTo("0"));
    }

    [TestCase("grant select on t to ann", "drop role ann", "2BP01")]
    [TestCase("alter table t owner to ann", "drop role ann", "2BP01")]
    [TestCase("set role ann; create table own (); reset role", "drop role ann", "2BP01")]
    [TestCase("alter default privileges grant select on tables to ann", "drop role ann", "2BP01")]
    [TestCase("drop role ann", "grant select on t to ann", "42704")]
    [TestCase("drop role ann", "grant bob to ann", "42704")]
    public async Task A_role_is_locked_only_against_ddl_that_concerns_it(string held, string waiting, string state)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync("create role ann; create role bob; create role cy; create table t (); grant create on schema public to public");
        await using ShardForgeConnection unrelated = await node.OpenAsync("begin; create table u (); grant select on u to cy");
        await using ShardForgeConnection first = await node.OpenAsync($"begin; {held}"), second = await node.Sql.OpenConnectionAsync();
        (int firstPid, int secondPid) = (await first.PidAsync(), await second.PidAsync());

        Task<string> statement = second.RunAsync(waiting).StateAsync();
        await node.UntilBlockedAsync(secondPid, firstPid);
        await first.RunAsync("commit");

        Assert.That(await statement, Is.EqualTo(state));
        await unrelated.RunAsync("commit");
    }
}
