using Npgsql;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Databases;

/// <summary>The databases of a cluster share its roles and nothing else. The tests share one cluster, and each has its own names.</summary>
public sealed class DatabaseTests
{
    private ShardForgeTestCluster _cluster = null!;

    [OneTimeSetUp]
    public async Task StartAsync() => _cluster = await Connections.StartClusterAsync();

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [Test]
    public async Task A_copy_has_the_objects_rows_and_sequences_of_its_template_and_then_a_life_of_its_own()
    {
        await _cluster[0].RunAsync("create database model");
        await RunAsync(0, "model", """
            create type mood as enum ('sad', 'glad');
            create table small (id serial primary key, feels mood, name text unique);
            create table large as select g as id, repeat('x', 100) as pad from generate_series(1, 3000) g;
            create index on large (id);
            create function total() returns bigint language sql return (select count(*) from small);
            create materialized view one as select 1 as n;
            insert into small (feels, name) values ('glad', 'a'), ('sad', 'b');
            comment on table small is 'few'
            """);
        await _cluster[1].RunAsync("create database copied template model");

        const string Look = "select total(), (select count(*) from large), (select id from large where id = 77), (table one)";
        Assert.That(await RunAsync(2, "copied", Look), Is.EqualTo("2|3000|77|1"));
        Assert.That(await RunAsync(2, "copied", "insert into small (name) values ('c') returning id, obj_description('small'::regclass)"),
            Is.EqualTo("3|few"));
        Assert.That(await StateAsync(RunAsync(1, "copied", "insert into small (name) values ('a')")), Is.EqualTo("23505"));
        await RunAsync(1, "copied",
            "delete from large where id > 100; alter sequence small_id_seq increment 10; alter table small add z int");
        Assert.That(await RunAsync(0, "model", "insert into small (name) values ('d') returning *"), Is.EqualTo("3||d"));
        Assert.That(await RunAsync(0, "model", Look), Is.EqualTo("3|3000|77|1"));
        Assert.That(await StateAsync(_cluster[0].RunAsync("table small")), Is.EqualTo("42P01"));
        Assert.That((await _cluster[2].Admin.CheckAsync()).Problems, Is.Empty);

        await _cluster[2].RunAsync("drop database model");
        Assert.That(await RunAsync(0, "copied", Look), Is.EqualTo("3|100|77|1"));
        await _cluster[2].RunAsync("drop database copied");
        Assert.That(await StateAsync(RunAsync(0, "copied", "select 1")), Is.EqualTo("3D000"));
    }

    [Test]
    public async Task One_text_has_a_plan_for_each_database_on_the_fast_paths_too()
    {
        await _cluster[0].RunAsync("create database plans");
        await RunAsync(0, "plans", "create table t (id int primary key, v text); insert into t values (1, 'first')");
        await _cluster[0].RunAsync("create database plans2 template plans");
        await RunAsync(0, "plans2", "update t set v = 'second'");
        await using ShardForgeConnection connection = await _cluster[1].Sql.ForDatabase("plans").OpenConnectionAsync();
        await using ShardForgeCommand read = new("select v from t where id = 1", connection);
        foreach ((string name, string value) in new[] { ("plans", "first"), ("plans2", "second"), ("plans", "first") })
        {
            await connection.ChangeDatabaseAsync(name);
            for (int i = 0; i < 4; i++)
            {
                Assert.That(await read.ExecuteScalarAsync(), Is.EqualTo(value));
                Assert.That(await connection.RunAsync("update t set v = v where id = 1 returning v"), Is.EqualTo(value));
                Assert.That(await connection.RunAsync("select current_database()"), Is.EqualTo(connection.Database).And.EqualTo(name));
            }
        }

        Assert.That(await connection.RunAsync("select v from plans.public.t"), Is.EqualTo("first"));
        Assert.That(await StateAsync(connection.RunAsync("select v from plans2.public.t")), Is.EqualTo("0A000"));
        Assert.That(await StateAsync(connection.RunAsync("drop table plans2.public.t")), Is.EqualTo("0A000"));
    }

    [Test]
    public async Task Locks_and_channels_belong_to_a_database()
    {
        await _cluster[0].RunAsync("create database locks");
        await RunAsync(0, "locks", "create table t (id int)");
        await _cluster[0].RunAsync("create database locks2 template locks");
        await using NpgsqlConnection holder = await _cluster[0].ConnectAsync("Database=locks");
        List<string> heard = [];
        holder.Notification += (_, each) => heard.Add(each.Payload);
        await holder.AskAsync("listen news");
        await holder.AskAsync("begin; lock table t; select pg_advisory_xact_lock(7)");

        const string Lock = "begin; lock table t nowait; commit", Try = "select pg_try_advisory_xact_lock(7)";
        Assert.That(await StateAsync(RunAsync(1, "locks2", Lock)), Is.EqualTo("done"));
        Assert.That(await StateAsync(RunAsync(1, "locks", Lock)), Is.EqualTo("55P03"));
        Assert.That((await RunAsync(1, "locks2", Try), await RunAsync(1, "locks", Try), await _cluster[1].RunAsync(Try)),
            Is.EqualTo(("t", "f", "t")));
        Assert.That(await _cluster[2].RunAsync($"""
            select distinct locktype, d.datname, a.datname from pg_locks join pg_database d on d.oid = database
            join pg_stat_activity a using (pid) where pid = {holder.ProcessID} and a.datid = d.oid order by 1
            """), Is.EqualTo("advisory|locks|locks relation|locks|locks"));

        await holder.AskAsync("commit");
        await _cluster[1].RunAsync("notify news, 'default'");
        await RunAsync(1, "locks2", "notify news, 'other'");
        await RunAsync(1, "locks", "notify news, 'own'");
        Assert.That(await holder.WaitAsync(Connections.Patience), Is.True);
        Assert.That(string.Join(' ', heard), Is.EqualTo("own"));
    }

    [Test]
    public async Task Roles_are_shared_and_privileges_settings_and_limits_apply_at_login()
    {
        await _cluster[0].RunAsync("create role ann login createdb; create role bob login");
        await using (NpgsqlConnection ann = await _cluster[0].ConnectAsync("Username=ann"))
            await ann.AskAsync("create database anns");
        await using (NpgsqlConnection ann = await _cluster[1].ConnectAsync("Username=ann;Database=anns"))
        {
            await ann.AskAsync("create table t (id int); grant select on t to bob; revoke connect on database anns from public");
            await ann.AskAsync("alter database anns set work_mem = '1MB'; alter database anns set lock_timeout = '3s'");
        }

        Assert.That(await StateAsync(_cluster[2].ConnectAsync("Username=bob;Database=anns")), Is.EqualTo("42501"));
        Assert.That(await StateAsync(_cluster[2].RunAsync("drop role bob")), Is.EqualTo("2BP01"));
        await _cluster[2].RunAsync("""
            grant connect on database anns to bob; alter database anns connection limit 1;
            alter role bob set work_mem = '2MB'; alter role bob set timezone = 'Asia/Tokyo';
            alter role bob in database anns set work_mem = '3MB'
            """);
        const string Settings =
            "select concat_ws(' ', current_setting('work_mem'), current_setting('lock_timeout'), current_setting('timezone'))";
        await using NpgsqlConnection bob = await _cluster[0].ConnectAsync("Username=bob;Database=anns;Timezone=Europe/Oslo");
        await bob.AskAsync("set work_mem = '9MB'; reset all");
        Assert.That(await bob.AskAsync(Settings), Is.EqualTo("3MB 3s Europe/Oslo"));
        Assert.That(await RunAsync(1, "anns", Settings), Is.EqualTo("1MB 3s UTC"));
        Assert.That(await StateAsync(_cluster[1].ConnectAsync("Username=bob;Database=anns")), Is.EqualTo("53300"));
        Assert.That(await StateAsync(bob.AskAsync("create table own (id int)")), Is.EqualTo("42501"));
        Assert.That(await StateAsync(bob.AskAsync("create database bobs")), Is.EqualTo("42501"));
    }

    [Test]
    public async Task An_owner_neither_ends_the_sessions_of_others_nor_drops_the_default_database_from_its_own()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync("create role eve login; create database home owner eve; create database shared owner eve");
        await using ShardForgeConnection eve = await node.Sql.ForDatabase("home").OpenConnectionAsync(),
            other = await node.Sql.ForDatabase("shared").OpenConnectionAsync();
        await eve.RunAsync("set role eve");
        Assert.That(await StateAsync(eve.RunAsync("drop database shared with (force)")), Is.EqualTo("42501"));
        Assert.That(await StateAsync(eve.RunAsync($"drop database \"{node.Sql.Database}\"")), Is.EqualTo("42501"));
        Assert.That(await StateAsync(eve.RunAsync("alter database home set \"SESSION_REPLICATION_ROLE\" = replica")), Is.EqualTo("42501"));
        Assert.That(await StateAsync(node.Sql.ForDatabase("template0").OpenConnectionAsync().AsTask()), Is.EqualTo("55000"));
    }

    [Test]
    public async Task The_default_database_is_not_dropped_from_another_one_after_a_change_in_the_same_text()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync("create table t (id int); create database home; create database spare");
        await using ShardForgeConnection home = await node.Sql.ForDatabase("home").OpenConnectionAsync();
        await using ShardForgeCommand both = new($"drop database spare; drop database \"{node.Sql.Database}\"", home);
        Assert.That(await StateAsync(both.ExecuteNonQueryAsync()), Is.EqualTo("25001"));
        Assert.That(await node.RunAsync("select count(*) from t"), Is.EqualTo("0"));
    }

    [Test]
    public async Task Force_ends_the_sessions_on_all_nodes()
    {
        await _cluster[0].RunAsync("create database forced");
        await using NpgsqlConnection client = await _cluster[1].ConnectAsync("Database=forced");
        await client.AskAsync("create table t (id int); create temp table own (id int)");
        await using ShardForgeConnection local = await _cluster[2].Sql.ForDatabase("forced").OpenConnectionAsync();
        await local.RunAsync("begin; insert into t values (1)");
        await _cluster[0].RunAsync("drop database forced with (force)");
        Assert.That(await StateAsync(local.RunAsync("commit")), Is.EqualTo("57P01"));
        await Assert.ThatAsync(() => client.AskAsync("select 1"), Throws.InstanceOf<NpgsqlException>());
        Assert.That(await StateAsync(_cluster[1].ConnectAsync("Database=forced")), Is.EqualTo("3D000"));
        await _cluster[1].RunAsync("create database forced");
        Assert.That(await StateAsync(RunAsync(2, "forced", "table t")), Is.EqualTo("42P01"));
    }

    [Test]
    public async Task A_session_that_force_has_missed_is_terminated_when_it_notices_the_drop([Values] bool readsRows)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync("create database missed");
        ShardForgeDataSource source = node.Sql.ForDatabase("missed");
        await using ShardForgeConnection holder = await source.OpenConnectionAsync(), writer = await source.OpenConnectionAsync(),
            idle = await source.OpenConnectionAsync(), sleeper = await source.OpenConnectionAsync();
        await holder.RunAsync("create table t (id serial, n int); select pg_advisory_lock(1)");
        Task writing = writer.RunAsync(
            $"{(readsRows ? "select nextval('t_id_seq')" : "insert into t (n) select 1")} from pg_advisory_lock(1)");
        Task sleeping = sleeper.RunAsync("select pg_sleep(80)");
        await SqlCalls.UntilAsync(async () => await holder.RunAsync("select count(*) from pg_locks where not granted") == "1", "the wait");

        // These are like sessions that connect after the drop has looked for users.
        foreach (ShardForgeConnection late in (ShardForgeConnection[])[holder, writer, idle])
            node.Node.Sql.Clients.Remove(late.Session.Activity);
        await node.RunAsync("drop database missed with (force)");
        await holder.CloseAsync();

        Assert.That(await StateAsync(writing), Is.EqualTo("57P01"));
        Assert.That(await StateAsync(sleeping), Is.EqualTo("57P01"));
        SqlException missing = new(SqlState.UndefinedTable, "the sequence was dropped");
        Assert.That(
            await DroppedDatabase.ExplainAsync(idle.Session, missing, new CancellationToken(canceled: true)), Is.Not.SameAs(missing));
        Assert.That(await StateAsync(idle.RunAsync("table t")), Is.EqualTo("57P01"));
    }

    [Test]
    [Category("Slow")]
    public async Task A_database_that_is_used_on_another_node_is_not_dropped_renamed_or_copied()
    {
        await _cluster[0].RunAsync("create database used1; create database used2; create database used3");
        await using NpgsqlConnection first = await _cluster[1].ConnectAsync("Database=used1"),
            second = await _cluster[2].ConnectAsync("Database=used2");
        await using ShardForgeConnection third = await _cluster[2].Sql.ForDatabase("used3").OpenConnectionAsync();
        string[] statements = ["create database never template used1", "alter database used2 rename to other", "drop database used3"];
        Assert.That(await Task.WhenAll(statements.Select(text => StateAsync(_cluster[0].RunAsync(text)))), Is.All.EqualTo("55006"));
    }

    [Test]
    public async Task The_default_database_has_two_names_and_is_emptied_under_the_name_of_the_cluster()
    {
        await using ShardForgeTestCluster cluster = await Connections.StartClusterAsync();
        string name = cluster[0].Sql.Database;
        await cluster[0].RunAsync("create table t (id int); create database other");
        await using NpgsqlConnection alias = await cluster[1].ConnectAsync(), other = await cluster[2].ConnectAsync("Database=other");
        await other.AskAsync($"alter database \"{name}\" set work_mem = '5MB'");
        Assert.That(await cluster[1].RunAsync("show work_mem"), Is.EqualTo("5MB"));
        const string Listed = "select string_agg(datname, ' ' order by oid) from pg_database where datallowconn";
        Assert.That(await alias.AskAsync(Listed), Is.EqualTo("template1 postgres other"));
        Assert.That(await other.AskAsync(Listed), Is.EqualTo($"template1 {name} other"));

        await other.AskAsync($"drop database \"{name}\"");
        Assert.That(await StateAsync(cluster[0].ConnectAsync($"Database={name}")), Is.EqualTo("3D000"));
        await alias.AskAsync($"create database \"{name}\"");
        await using NpgsqlConnection again = await cluster[0].ConnectAsync($"Database={name}");
        Assert.That(await again.AskAsync("select to_regclass('t') is null and current_setting('work_mem') = '64MB'"), Is.True);
    }

    [Test]
    [Category("Slow")]
    public async Task A_kill_during_a_copy_leaves_a_whole_database_or_none_and_dropping_leaves_no_key()
    {
        await using ShardForgeTestCluster cluster = await Connections.StartClusterAsync();
        for (int i = 0; i < cluster.Count; i++)
            cluster[i].Hurry();
        await cluster[0].RunAsync("create database big");
        await using (ShardForgeConnection big = await cluster[0].Sql.ForDatabase("big").OpenConnectionAsync())
            await big.RunAsync(
                "create table t (id serial, pad text); insert into t (pad) select repeat('x', 200) from generate_series(1, 20000)");
        Task copying = cluster[0].RunAsync("create database half template big");
        await SqlCalls.UntilAsync(async () =>
            copying.IsCompleted || await JobRows.ReadAllAsync(cluster[1].Node.Client, default).AnyAsync(), "a claim");
        await cluster.KillAsync(0);
        await copying.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await SqlCalls.UntilAsync(async () => !await JobRows.ReadAllAsync(cluster[1].Node.Client, default).AnyAsync(), "the job's end");

        if (await cluster[1].RunAsync("select 1 from pg_database where datname = 'half'") == "1")
        {
            await using ShardForgeConnection half = await cluster[1].Sql.ForDatabase("half").OpenConnectionAsync();
            Assert.That(await half.RunAsync("select count(*) from t"), Is.EqualTo("20000"));
        }

        await cluster[1].RunAsync("drop database if exists half");
        await cluster[2].RunAsync("drop database big");
        await cluster[1].UntilSweptAsync();
        Assert.That(await cluster[1].Node.Client.ScanAsync(DatabaseTables.Everything, new ScanOptions(), default).CountAsync(), Is.Zero);
    }

    [TestCase("create database postgres", "42P04")]
    [TestCase("create database x template nothing", "3D000")]
    [TestCase("create database x owner nobody", "42704")]
    [TestCase("create database x colour 1", "42601")]
    [TestCase("create database x connection limit -5", "22023")]
    [TestCase("create database x encoding 'LATIN1'", "0A000")]
    [TestCase("create database x locale 'de_DE.UTF-8'", "0A000")]
    [TestCase("begin; create database x", "25001")]
    [TestCase("drop database template1", "42809")]
    [TestCase("drop database nothing", "3D000")]
    [TestCase("begin; create table granted (); grant select, maintain on granted to public", "done")]
    [TestCase("drop database if exists nothing", "done")]
    [TestCase("alter database postgres allow_connections false", "22023")]
    [TestCase("alter database postgres rename to x", "0A000")]
    [TestCase("alter database postgres set nothing = 1", "42704")]
    [TestCase("alter role all set work_mem = 'much'", "22023")]
    public async Task A_statement_ends_with(string statement, string state) =>
        Assert.That(await StateAsync(_cluster[0].RunAsync(statement)), Is.EqualTo(state));

    [Test]
    public async Task Other_nodes_follow_the_creation_and_the_drop_of_a_large_catalog()
    {
        await _cluster[0].RunAsync("create database wide");
        await RunAsync(0, "wide", $"create table t ({string.Join(", ", Enumerable.Range(1, 300).Select(static i => $"c{i} int"))})");
        await _cluster[1].RunAsync("create database wide2 template wide; alter database wide rename to wide3");
        Assert.That(await RunAsync(2, "wide2", "select count(c300) from t"), Is.EqualTo("0"));
        Assert.That(await RunAsync(0, "wide3", "select count(c300) from t"), Is.EqualTo("0"));
        DatabaseId id = _cluster[2].Node.Sql.Catalogs.Versions.Last!.Item2.Databases.Find("wide2", clusterName: "")!.Id;
        await _cluster[0].RunAsync("drop database wide2");
        CatalogImage after = await _cluster[2].Node.Sql.Catalogs.ReadLatestAsync(_cluster[2].Node.Client, default);
        Assert.That(after.Contents.Rows.HasAny(DatabaseTables.RangeOf(id)), Is.False);
    }

    private static async Task<string> StateAsync(Task work) => await Connections.StateAsync(work) ?? "done";

    private async Task<string> RunAsync(int node, string database, string text)
    {
        await using ShardForgeConnection connection = await _cluster[node].Sql.ForDatabase(database).OpenConnectionAsync();
        return await connection.RunAsync(text);
    }
}
