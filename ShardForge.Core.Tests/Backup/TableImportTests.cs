using ShardForge.Backup;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Backup;

/// <summary>Tests how restored tables and databases meet the names, types, keys and roles that a cluster has by then.</summary>
public sealed class TableImportTests
{
    private static readonly RestoreOptions s_table = new() { Chain = "c", Tables = ["t"], AcceptDifferences = true };

    [Test]
    [Category("Slow")]
    public async Task A_foreign_key_is_kept_only_for_a_key_with_the_same_names_and_types()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync(store, """
            create table p (a int, b int, primary key (a, b)); insert into p values (1, 2);
            create table t (x int, y int, constraint fk foreign key (x, y) references p); insert into t values (1, 2)
            """);
        string[] others =
        [
            "create table p (a int, b int)", "create table p (a int primary key, b int)",
            "create table p (a int, b text, primary key (a, b))", "create table p (a int, c int, primary key (a, c))",
            "create table p (a int, b int); create unique index on p (a, b) where a > 0",
            "create table p (a int, c int); create unique index on p (a, (c + 1))",
        ];
        foreach (string other in others)
        {
            await db.RunAsync($"drop table t; drop table p; {other}");
            Assert.That((await db.RestoreAsync(store, s_table)).Warnings.Single(), Does.Contain("fk of t is left out"), other);
        }

        await db.RunAsync("drop table t; drop table p; create table p (z int, b int, a int, unique (b, a))");
        await using ShardForgeConnection earlier = await db.OpenAsync("insert into p values (0, 2, 1); delete from p where z = 1");
        Assert.That((await db.RestoreAsync(store, s_table)).Warnings.Single(), Does.Contain("fk of t is not valid until"));
        Assert.That(await db.RunAsync("select convalidated from pg_constraint where conname = 'fk'"), Is.EqualTo("f"));
        Assert.That(await earlier.RunAsync("delete from p").StateAsync(), Is.EqualTo("23503"));
        Assert.That(await db.RunAsync("insert into t values (2, 1)").StateAsync(), Is.EqualTo("23503"));
        await db.RunAsync("alter table t validate constraint fk");
    }

    [TestCase("create domain d as int", "alter domain d set not null", false)]
    [TestCase("create domain d as int not null check (value > 0)", "drop domain d; create domain d as int", true)]
    [TestCase("create domain d as int", "alter domain d add check (value > 0) not valid", true)]
    [TestCase("create type d as enum ('a')", "alter type d add value 'b'", true)]
    [TestCase("create type d as enum ('a', 'b')", "alter type d rename value 'b' to 'c'", false)]
    [TestCase("create type d as (a int, b int)", "drop type d; create type d as (a int, b text)", false)]
    [TestCase("create type d as enum ()", "drop type d; create domain d as int", false)]
    [TestCase("create type d as enum ('a')", "drop type d; create table d ()", false)]
    [TestCase("create type d as enum ('a')", "create type t as enum ('a')", false)]
    [TestCase("create domain d as int", "alter function f strict", false)]
    [TestCase("create domain d as int", "alter function f stable", false)]
    public async Task A_table_is_restored_beside_objects_that_have_only_become_more_lenient(string type, string change, bool fits)
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync(store, $"""
            {type}; create function f(n int) returns int language sql immutable return n;
            create table t (a d, n int); create index on t (f(n))
            """);
        await db.RunAsync($"drop table t; {change}");
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_table), fits ? Throws.Nothing : Throws.InvalidOperationException);
        Assert.That(await db.RunAsync("select count(*) from pg_tables where tablename = 't'"), Is.EqualTo(fits ? "1" : "0"));
        Assert.That(db.GetStatus().Problems, Has.None.Contains("A restore from"), "a conflict is found before the restore begins");
    }

    [Test]
    public async Task A_taken_name_gets_the_first_number_that_neither_catalog_has_within_the_length_of_a_name()
    {
        MemoryStore store = new();
        string longest = new('x', 63), shortened = longest[1..] + "1";
        await using ShardForgeCluster db = await OpenAsync(
            store, $"create table t (a int); create index i on t (a); create index i1 on t (a); create index {longest} on t (a)");
        await db.RunAsync("drop index i1; alter table t rename to old; create table i2 ()");
        Assert.That((await db.RestoreAsync(store, s_table with { Tables = ["t", "public.T"] })).Warnings, Is.EquivalentTo(new[]
        {
            "i is restored as i3, since its name is taken.", $"{longest} is restored as {shortened}, since its name is taken.",
        }));
        Assert.That(await db.RunAsync("select indexname from pg_indexes where tablename = 't' order by 1"),
            Is.EqualTo($"i1 i3 {shortened}"));
        foreach (string name in new[] { "\"t", "a.public.t", "\"T\"" })
            await Assert.ThatAsync(() => db.RestoreAsync(store, s_table with { Tables = [name] }), Throws.TypeOf<ConfigurationException>());
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_table with { TargetDatabase = "none" }),
            Throws.InvalidOperationException.With.Message.Contains("no database none"));
    }

    [Test]
    public async Task Owners_and_privileges_go_to_the_roles_of_the_same_name_and_a_definer_must_exist()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync(store, """
            create role boss; create role clerk; create role gone;
            create function f() returns int language sql security definer return 1; alter function f owner to boss;
            create table t (a int default f(), b int); alter table t owner to boss;
            grant select (a), update (b) on t to clerk; grant all on t to gone; grant delete on t to public
            """);
        await db.RunAsync("drop table t; drop function f; drop role boss, clerk, gone; create role stranger; create role clerk");
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_table), Throws.InvalidOperationException.With.Message.Contains("of boss"));
        await db.RunAsync("create role boss");
        Assert.That((await db.RestoreAsync(store, s_table)).Warnings.Single(), Does.Contain("no role gone"));
        Assert.That(await db.RunAsync("""
            select tableowner, (select proowner::regrole::text from pg_proc where proname = 'f'),
                has_column_privilege('clerk', 't', 'a', 'select'), has_column_privilege('clerk', 't', 'b', 'select'),
                has_column_privilege('clerk', 't', 'b', 'update'),
                has_table_privilege('stranger', 't', 'select'), has_table_privilege('stranger', 't', 'delete')
            from pg_tables where tablename = 't'
            """), Is.EqualTo("boss|boss|t|f|t|f|t"));
    }

    [Test]
    public async Task A_database_comes_with_its_owner_privileges_comment_and_the_settings_of_the_roles_that_still_exist()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync(store, "create role boss; create role clerk; create role gone");
        await db.RunAsync("create database shop owner boss");
        await db.RunAsync("""
            comment on database shop is 'sales'; revoke connect on database shop from public;
            alter role clerk in database shop set work_mem = '2MB'; alter role gone in database shop set work_mem = '3MB';
            alter database template1 set work_mem = '4MB'
            """);
        await db.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        await db.RunAsync("drop role gone");
        RestoreOptions options = new() { Chain = "c", Database = "shop", TargetDatabase = "again" };
        foreach (string name in new[] { "", new string('x', 64), "a\0b" })
        {
            await Assert.ThatAsync(
                () => db.RestoreAsync(store, options with { TargetDatabase = name }), Throws.TypeOf<ConfigurationException>());
        }

        await db.RestoreAsync(store, options);
        Assert.That(await db.RunAsync("""
            select datdba::regrole::text, shobj_description(d.oid, 'pg_database'), has_database_privilege('clerk', 'again', 'connect'),
                setrole::regrole::text, setconfig::text
            from pg_database d join pg_db_role_setting on setdatabase = d.oid where datname = 'again'
            """), Is.EqualTo("boss|sales|f|clerk|{work_mem=2MB}"));
    }

    private static async Task<ShardForgeCluster> OpenAsync(MemoryStore store, string objects)
    {
        ShardForgeCluster db = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit });
        await db.RunAsync(objects);
        await db.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        return db;
    }
}
