using ShardForge.Backup;
using ShardForge.Backup.Restore;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Backup;

/// <summary>Tests that restored tables keep their meaning under new ids, and leave the objects of the cluster as they are.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class RestoredObjectTests
{
    private const string Own = """
        create type own as enum ('x'); create function mine(int) returns int immutable return -1;
        create table kept (id serial primary key, a own); insert into kept (a) values ('x')
        """;

    private static readonly RestoreOptions s_all = new() { Chain = "c" }, s_table = s_all with { Tables = ["t"] };

    [TestCase("""
        create type e as enum ('b'); alter type e add value 'a' before 'b'; create domain d as e[] check (cardinality(value) > 0);
        create type p as (n int, m d); create table t (v p); insert into t values (row(1, '{b,a}'))
        """, "select v::text, ((v).m)[1] > ((v).m)[2] from t", "(1,\"{b,a}\")|t")]
    [TestCase("""
        create function inside(int) returns int language sql immutable as 'select $1 * 2';
        create function outside(int) returns int language sql immutable as 'select INSIDE($1) + 1';
        create sequence s start 7; create function draw() returns bigint language sql as $$ select nextval('s') $$;
        create table t (a int, b int generated always as (outside(a)) stored, c bigint default draw())
        """, "insert into t (a) values (3) returning b, c", "7|7")]
    [TestCase("""
        create table t (x int, id int generated always as identity (start 5 increment 5) primary key, up int references t, v text);
        alter table t drop x; insert into t (v) values ('a'); truncate t; insert into t (v) values ('b');
        alter table t add w int default 4; alter table t alter id restart with 50; insert into t (up, v) values (10, 'c')
        """, "insert into t (up) values (50); select id > 50, up, v, w from t order by id", "f||b|4 f|10|c|4 t|50||4")]
    [TestCase("""
        create text search dictionary plain (template = simple); create text search configuration words (copy = english);
        alter text search configuration words alter mapping for asciiword with plain;
        create table t (a text); create index on t using gin (to_tsvector('words', a)); insert into t values ('running')
        """, "select to_tsvector('words', a)::text from t where to_tsvector('words', a) @@ 'running'", "'running':1")]
    [Category("Slow")]
    public async Task A_table_brings_what_it_needs_indirectly_into_a_cluster_with_other_ids(string objects, string query, string rows)
    {
        MemoryStore store = await BackUpAsync(objects);
        await using ShardForgeCluster db = await OpenAsync(Own);
        Assert.That((await db.RestoreAsync(store, s_table)).Warnings, Is.Empty);
        Assert.That(await db.RunAsync(query), Is.EqualTo(rows));
        Assert.That(await db.RunAsync("create table later (a int); select id, a::text, mine(1) from kept"), Is.EqualTo("1|x|-1"));
        Assert.That((await db.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [TestCase("create function g(int) returns int immutable return $1 + 1", false)]
    [TestCase("create function g(int) returns bigint immutable return $1", false)]
    [TestCase("create function g(text) returns int immutable return 0", true)]
    [TestCase("create schema s; create function s.g(int) returns int immutable return 0", true)]
    [TestCase("create function h() returns int return 2", true)]
    [TestCase("create schema s; create type s.e as enum ('z')", true)]
    [TestCase("create type e as enum ('z')", false)]
    [Category("Slow")]
    public async Task Only_the_same_object_that_shapes_the_rows_even_indirectly_must_agree(string other, bool fits)
    {
        MemoryStore store = await BackUpAsync("""
            create function g(int) returns int immutable return $1; create function f(int) returns int immutable return g($1);
            create function h() returns int return 1; create type e as enum ('a'); create domain d as e;
            create table t (a int, b int default h(), c d); create unique index on t (f(a)); insert into t values (1, 1, 'a')
            """);
        await using ShardForgeCluster db = await OpenAsync(other);
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_table), fits ? Throws.Nothing : Throws.InvalidOperationException);
        Assert.That(await db.RunAsync("insert into t values (1)").StateAsync(), Is.EqualTo(fits ? "23505" : "42P01"));
    }

    [Test]
    public async Task A_shared_sequence_of_the_cluster_is_not_set_back_and_an_owned_one_comes_apart_from_its_namesake()
    {
        const string Objects = "create sequence s; create table t (a serial, b bigint default nextval('s')); insert into t default values";
        MemoryStore store = await BackUpAsync(Objects);
        await using ShardForgeCluster db = await OpenAsync(
            $"{Own}; {Objects}; alter table t rename to old; select setval('s', 5000), setval('t_a_seq', 9000)");
        await db.RestoreAsync(store, s_table);
        Assert.That(await db.RunAsync("insert into t default values returning a between 2 and 8999, b > 5000"), Is.EqualTo("t|t"));
        Assert.That(await db.RunAsync("insert into old default values returning a > 9000"), Is.EqualTo("t"));
        Assert.That(await db.RunAsync("drop table t; select sequencename from pg_sequences order by 1"),
            Is.EqualTo("kept_id_seq s t_a_seq"));
    }

    [Test]
    public async Task Two_restored_copies_of_a_database_share_no_rows_large_values_or_sequences()
    {
        MemoryStore store = await BackUpAsync("""
            create table t (id serial primary key, v text);
            insert into t (v) select string_agg(md5(i::text), '') from generate_series(1, 4000) i
            """);
        await using ShardForgeCluster db = await OpenAsync(Own);
        await db.RestoreAsync(store, s_all with { TargetDatabase = "one" });
        await db.RestoreAsync(store, s_all with { TargetDatabase = "two" });
        await using ShardForgeConnection connection = await db.Sql.OpenConnectionAsync();
        await connection.ChangeDatabaseAsync("one");
        await connection.RunAsync("delete from t; select setval('t_id_seq', 9000)");
        await connection.ChangeDatabaseAsync("two");
        Assert.That(await connection.RunAsync("select id, right(v, 32) = md5('4000'), nextval('t_id_seq') between 2 and 8999 from t"),
            Is.EqualTo("1|t|t"));
    }

    [TestCase("create role clerk", "select count(*) from pg_roles where rolname = 'clerk'")]
    [TestCase("create database shop", "select count(*) from pg_database where datname = 'shop'")]
    [TestCase("create schema s", "select count(*) from pg_namespace where nspname = 's'")]
    [TestCase("create table mine as select 1 as a", "select a from mine")]
    [Category("Slow")]
    public async Task An_object_that_is_created_during_a_restore_of_everything_stays_and_the_restore_is_refused(string create, string query)
    {
        MemoryStore store = await BackUpAsync("create table t as select 1 as a");
        await using ShardForgeCluster db = await OpenAsync("select 1");
        RestoreRecord record = new(db.Node.Client, RestoreRecord.NameOf(s_all));
        store.Reading = async _ =>
        {
            if (await record.ReadAsync(default) is not null)
                await db.RunAsync(create);
        };
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all), Throws.InvalidOperationException.With.Message.Contains("not empty"));
        Assert.That((await db.RunAsync(query), await db.RunAsync("table t").StateAsync()), Is.EqualTo(("1", "42P01")));
    }

    [Test]
    public async Task An_incremental_backup_brings_back_no_dropped_table_index_or_row()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync("select 1"), source = await OpenAsync("""
            create table gone (a int); create table t (a int primary key, b int); create unique index once on t (b);
            insert into t values (1, 1), (2, 2)
            """);
        await source.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        await source.RunAsync("drop table gone; drop index once; delete from t where a = 1; create index on t (b, a)");
        await source.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        await db.RestoreAsync(store, s_all);
        Assert.That(await db.RunAsync("table gone").StateAsync(), Is.EqualTo("42P01"));
        Assert.That(await db.RunAsync("insert into t values (3, 2); select a from t where b > 0 order by a"), Is.EqualTo("2 3"));
        Assert.That((await db.Admin.CheckAsync()).Problems, Is.Empty);
    }

    private static async Task<MemoryStore> BackUpAsync(string objects)
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenAsync(objects);
        await source.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        return store;
    }

    private static async Task<ShardForgeCluster> OpenAsync(string objects)
    {
        ShardForgeCluster db = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit });
        await db.RunAsync(objects);
        return db;
    }
}
