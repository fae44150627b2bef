using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Databases;

/// <summary>Who may change a database or its stored settings, and what the statements leave.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class DatabaseStatementTests
{
    private const string Stored = "select array_to_string(setconfig, ';') from pg_db_role_setting order by 1";

    [Test]
    public async Task A_stored_setting_is_replaced_in_its_place_and_goes_with_its_database()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync("create database d");
        (string Statement, string Settings)[] steps =
        [
            ("alter database d set lock_timeout = 1000; alter database d set app.x = 'a=b'", "lock_timeout=1000;app.x=a=b"),
            ("alter database d set LOCK_TIMEOUT = 2000", "lock_timeout=2000;app.x=a=b"),
            ("set app.y = 'now'; alter database d set app.y from current", "lock_timeout=2000;app.x=a=b;app.y=now"),
            ("create role r; alter database d owner to r; set role r; alter database d reset all", "app.x=a=b;app.y=now"),
            ("alter database d reset app.y", "app.x=a=b"),
            ("alter role r in database d set app.z = 1; alter role r set app.z = 2", "app.x=a=b app.z=1 app.z=2"),
        ];
        foreach ((string statement, string settings) in steps)
        {
            await node.RunAsync(statement);
            Assert.That(await node.RunAsync(Stored), Is.EqualTo(settings), statement);
        }

        await using (ShardForgeConnection session = await node.Sql.ForDatabase("d").OpenConnectionAsync())
            Assert.That(await session.RunAsync("set app.x = 'other'; reset all; show app.x"), Is.EqualTo("a=b"));
        await node.RunAsync("drop database d");
        Assert.That(await node.RunAsync(Stored), Is.EqualTo("app.z=2"));
    }

    [Test]
    public async Task Statements_are_refused_for_what_they_name_or_for_who_runs_them()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync("create role owner; create role maker createdb createrole; create role boss superuser");
        await node.RunAsync("grant maker to owner");
        await node.RunAsync("create database d owner owner");
        await node.RunAsync("create database closed allow_connections false");
        (string Role, string Statement, string State)[] refusals =
        [
            ("owner", "create database x", "42501"), ("owner", "alter database d rename to x", "42501"),
            ("owner", "alter database d owner to maker", "42501"), ("owner", "alter database d set app.x = 1", "42501"),
            ("owner", "alter database d set session_authorization = 'boss'", "42501"), ("owner", "alter database d owner to owner", "done"),
            ("owner", "alter role all set work_mem = '8MB'", "42501"), ("owner", "alter role owner set work_mem = '8MB'", "done"),
            ("owner", "alter role maker set work_mem = '8MB'", "42501"), ("maker", "alter role owner set work_mem = '8MB'", "42501"),
            ("maker", "alter role boss set work_mem = '8MB'", "42501"), ("maker", "create database x owner boss", "42501"),
            ("maker", "create database x template d", "42501"), ("maker", "drop database d", "42501"),
            ("maker", "alter database d set work_mem = '8MB'", "42501"), ("maker", "alter database d colocation false", "42501"),
            ("boss", "alter role pg_monitor set work_mem = '8MB'", "42939"), ("boss", "alter database d set \"a.b=c\" = 1", "42602"),
            ("boss", "alter database d rename to closed", "42P04"), ("boss", "alter database template1 rename to x", "0A000"),
            ("boss", "alter database closed colocation false", "55000"), ("boss", "alter database x colocation false", "3D000"),
            ("boss", "alter database d encoding 'UTF8'", "42601"), ("boss", "alter database d set tablespace x", "42704"),
            ("boss", "create database x is_template true is_template false", "42601"), ("boss", "create database x strategy x", "22023"),
            ("boss", "create database x is_template maybe", "42601"), ("boss", "create database x connection limit 'many'", "42601"),
            ("boss", "create database x locale_provider icu", "0A000"), ("boss", "create database x oid 70000", "0A000"),
            ("boss", "drop database postgres", "55006"), ("boss", "begin; drop database d", "25001"),
        ];
        List<string> states = [];
        foreach ((string role, string statement, _) in refusals)
        {
            await using ShardForgeConnection session = await node.OpenAsync($"set role {role}");
            states.Add($"{statement}: {await session.RunAsync(statement).StateAsync()}");
        }

        Assert.That(states, Is.EquivalentTo(refusals.Select(static each => $"{each.Statement}: {each.State}")));
        await using ShardForgeConnection inside = await node.Sql.ForDatabase("d").OpenConnectionAsync();
        Assert.That(await inside.RunAsync("drop database d").StateAsync(), Is.EqualTo("55006"));
        Assert.That(await inside.RunAsync("alter database d rename to x").StateAsync(), Is.EqualTo("0A000"));
    }

    [Test]
    public async Task A_rename_or_a_copy_waits_for_a_session_that_has_run_nothing(
        [Values("alter database d rename to e", "create database e template d")] string statement)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync("create database d");
        Task running;
        await using (await node.Sql.ForDatabase("d").OpenConnectionAsync())
        {
            running = node.RunAsync(statement);
            await Task.Delay(100);
            Assert.That(running.IsCompleted, Is.False);
        }

        await running;
        Assert.That(await node.RunAsync("select count(*) from pg_database where datname = 'e'"), Is.EqualTo("1"));
    }

    [Test]
    public async Task The_default_database_is_created_again_with_its_options_and_is_dropped_without_them()
    {
        const string Options = "select datconnlimit, datdba::regrole::text = 'r' from pg_database where datname = 'shardforge'";
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync("create database d");
        await using (ShardForgeConnection template = await node.Sql.ForDatabase("d").OpenConnectionAsync())
            await template.RunAsync("create table t (id int)");
        await using ShardForgeConnection tool = await node.Sql.ForDatabase("postgres").OpenConnectionAsync();
        await tool.RunAsync("create role r; create schema a; create schema b; alter database shardforge set app.x = 1");
        await tool.RunAsync("drop database shardforge");
        Assert.That(await tool.RunAsync($"{Stored}; select nspname from pg_namespace where nspname in ('a', 'b')"), Is.Empty);
        Assert.That(await tool.RunAsync("create database shardforge template d").StateAsync(), Is.EqualTo("0A000"));
        await tool.RunAsync("create database shardforge owner r connection limit 7");
        Assert.That(await tool.RunAsync(Options), Is.EqualTo("7|t"));
        await tool.RunAsync("drop database shardforge");
        await tool.RunAsync("create database shardforge");
        Assert.That(await tool.RunAsync(Options), Is.EqualTo("-1|f"));
    }
}
