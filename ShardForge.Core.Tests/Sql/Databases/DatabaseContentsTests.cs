using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Databases;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Databases;

/// <summary>What belongs to a database, what all databases share, and what follows a database that is renamed, moved or dropped.</summary>
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class DatabaseContentsTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 2 });
        await _node.RunAsync("create role r");
        await _node.RunAsync("create database d");
    }

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Test]
    public async Task The_emptied_default_database_has_no_publication_cast_or_default_privilege()
    {
        await using ShardForgeConnection tool = await _node.Sql.ForDatabase("postgres").OpenConnectionAsync();
        await tool.RunAsync("create publication p for all tables; alter default privileges grant select on tables to r");
        await tool.RunAsync("create cast (inet as uuid) with inout");
        await tool.RunAsync("drop database shardforge");
        await tool.RunAsync("create database shardforge");
        await tool.RunAsync("create cast (inet as uuid) with inout");
        Assert.That(await tool.RunAsync("select count(*) from pg_publication; select count(*) from pg_default_acl; "
            + "create table t (n int); select has_table_privilege('r', 't', 'select')"), Is.EqualTo("0 0 f"));
    }

    [Test, Category("Slow")]
    public async Task Each_kind_of_object_stays_in_its_database_and_its_copies_and_goes_with_them()
    {
        const string Found = """
            select collname::text from pg_collation where collname = 'own' union all select pubname from pg_publication
            union all select evtname from pg_event_trigger union all select cfgname from pg_ts_config where cfgname = 'own'
            union all select polname from pg_policy union all select description from pg_description where description = 'own'
            union all select 'own' from pg_default_acl union all select nspname from pg_namespace where nspowner = 'r'::regrole
            """;
        string[] before = await KeysAsync();
        await _node.RunAsync("create database a owner r");
        await _node.RunInAsync("a", """
            create schema own authorization r; create collation own from "C"; create table t (n int); create publication own for table t;
            create text search configuration own (copy = simple); create policy own on t using (true); comment on table t is 'own';
            alter default privileges grant select on tables to r;
            create function f() returns event_trigger language plpgsql as 'begin end';
            create event trigger own on sql_drop execute function f(); comment on database a is 'a'; revoke all on database a from public;
            alter database a set work_mem = '9MB'; alter role r in database a set work_mem = '8MB'
            """);
        await _node.RunAsync("create database b template a");
        Assert.That(await _node.RunAsync(Found) + await _node.RunInAsync("d", Found), Is.Empty);

        await _node.RunAsync("drop database a");
        Assert.That(await _node.RunInAsync("b", Found), Is.EqualTo("own own own own own own own own"));
        await _node.RunInAsync("d", "drop database b");
        Assert.That(await KeysAsync(), Is.EqualTo(before));

        async Task<string[]> KeysAsync() =>
            [.. (await ReadCatalogAsync()).Contents.Rows.ToArray().Select(static row => Convert.ToHexString(row.Key))];
    }

    [Test]
    public async Task What_is_said_about_roles_and_databases_outlives_the_database_in_which_it_was_said()
    {
        const string Shared = """
            select shobj_description('r'::regrole, 'pg_authid'), shobj_description(oid, 'pg_database'), datdba::regrole,
                pg_has_role('m', 'r', 'member'), has_database_privilege('m', 'template1', 'create'),
                has_database_privilege('m', 'postgres', 'create')
            from pg_database where datname = 'd'
            """;
        await _node.RunAsync("create database a");
        await _node.RunInAsync("a", """
            create role m in role r; comment on role r is 'role'; comment on database d is 'database'; alter database d owner to r;
            grant create on database template1, postgres to m
            """);
        await _node.RunAsync("drop database a");

        Assert.That((string[])[await _node.RunAsync(Shared), await _node.RunInAsync("d", Shared)], Is.All.EqualTo("role|database|r|t|t|t"));
    }

    [Test]
    public async Task Two_databases_swap_their_names_in_one_transaction_and_keep_everything_else()
    {
        const string Own = "select n, current_setting('app.n'), datconnlimit from t, pg_database where datname = current_database()";
        await _node.RunAsync("create database e");
        foreach ((string name, int n) in ((string, int)[])[("d", 11), ("e", 22)])
        {
            await _node.RunInAsync(name,
                $"create table t as select {n} n; alter database {name} set app.n = {n}; alter database {name} connection limit {n}");
        }

        await _node.RunAsync("""
            begin; alter database d rename to x; savepoint s; alter database x rename to y; alter database e connection limit 5;
            rollback to s; alter database e rename to d; alter database x rename to e; commit
            """);

        Assert.That($"{await _node.RunInAsync("d", Own)} {await _node.RunInAsync("e", Own)}", Is.EqualTo("22|22|22 11|11|11"));
        Assert.That(await _node.RunAsync("select datname from pg_database where length(datname) = 1 order by 1"), Is.EqualTo("d e"));
    }

    [Test]
    public async Task A_login_gets_the_most_specific_of_each_stored_setting_and_skips_an_invalid_one()
    {
        await _node.RunAsync("""
            create role gone; grant gone to r; alter role r in database d set role = gone; drop role gone;
            alter role r in database d set app.a = 'both'; alter role r set app.a = 'role'; alter role r set app.b = 'role';
            alter database d set app.b = 'database'; alter database d set app.c = 'database';
            alter role all set app.c = 'all'; alter role all set app.d = 'all'; alter role r set search_path = "A, b", c
            """);
        string[] names = ["app.a", "app.b", "app.c", "app.d", "search_path"];
        using SqlSession inside = await DatabaseLogin.OpenAsync(_node.Node.Sql, "d", "r", default);
        using SqlSession outside = await DatabaseLogin.OpenAsync(_node.Node.Sql, name: null, "r", default);

        Assert.That(names.Select(name => inside.Settings.Get(name)), Is.EqualTo(["both", "role", "database", "all", "\"A, b\", c"]));
        Assert.That(names[..4].Select(name => outside.Settings.Get(name)), Is.EqualTo(["role", "role", "all", "all"]));
        Assert.That(await _node.RunAsync("show app.c"), Is.EqualTo("all"));
    }

    [Test, Category("Slow")]
    public async Task R121_a_move_takes_objects_with_any_name_along_and_each_sequence_keeps_its_position()
    {
        await _node.RunInAsync("d", """
            create schema "S.x"; create table "S.x"."a""b" (id serial primary key); create table "select" (id serial primary key);
            create sequence "S.x".unused start 5; create sequence down increment -1; select setval('down', -7, false)
            """);
        foreach ((bool colocation, int n) in ((bool, int)[])[(false, 1), (true, 2)])
        {
            await _node.RunAsync($"alter database d colocation {colocation}");
            CatalogImage cluster = await ReadCatalogAsync();
            CatalogImage own = _node.Node.Sql.Catalogs.Of(cluster, cluster.Databases.All.Single(static each => each.Name == "d").Id);
            Assert.That(own.Tables.Select(static table => table.Home != SlotRange.All), Is.All.EqualTo(colocation));
            Assert.That(await _node.RunInAsync("d", """
                insert into "S.x"."a""b" default values returning id; insert into "select" default values returning id;
                select nextval('"S.x".unused'), nextval('down'), count(*) from "select"
                """), Is.EqualTo($"{n} {n} {n + 4}|{-6 - n}|{n}"));
        }
    }

    [Test, Category("Slow")]
    public async Task A_restarted_statement_in_another_database_keeps_the_lock_of_its_new_table_only()
    {
        await _node.RunInAsync("d", "create table t (n int); create table u (n int)");
        await using ShardForgeConnection migration = await _node.Sql.ForDatabase("d").OpenConnectionAsync();
        await using ShardForgeConnection writer = await _node.Sql.ForDatabase("d").OpenConnectionAsync();
        (int writing, int migrating) = (await writer.PidAsync(), await migration.PidAsync());
        await migration.RunAsync("begin; lock t; alter table t rename to former; alter table u rename to t");
        await writer.RunAsync("begin");
        Task insert = writer.RunAsync("insert into t values (1)");
        await _node.UntilBlockedAsync(writing, migrating);
        await migration.RunAsync("commit");
        await insert;

        await _node.RunInAsync("d", "drop table former");
        Assert.That(await _node.RunInAsync("d", "begin; lock t nowait").StateAsync(), Is.EqualTo("55P03"));
        Assert.That(await writer.RunAsync("commit; table t"), Is.EqualTo("1"));
    }

    private ValueTask<CatalogImage> ReadCatalogAsync() => new CatalogReader().ReadLatestAsync(_node.Node.Client, default);
}
