using ShardForge.Backup;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Backup;

/// <summary>Tests the keys, sequences, privileges and ids that tie restored tables to each other and to the cluster.</summary>
[Parallelizable(ParallelScope.All)]
[Category("Slow")]
public sealed class RestoredRelationTests
{
    private const string Loose = "create collation c (provider = icu, locale = 'und-u-ks-level2', deterministic = false)";

    private static readonly RestoreOptions s_all = new() { Chain = "c" }, s_table = s_all with { Tables = ["t"] };

    [Test]
    public async Task Every_table_of_the_cluster_that_restored_tables_refer_to_enforces_their_keys_at_once()
    {
        const string Parents = """
            create type e as enum ('a', 'b'); create table p (k int primary key); create schema s; create table s.p (k e primary key);
            insert into p values (1), (2); insert into s.p values ('a'), ('b')
            """;
        MemoryStore store = await BackUpAsync($"""
            {Parents}; create table t (a int references p on delete cascade, b e references s.p on update cascade);
            create table u (a int references p); insert into t values (1, 'b'), (2, 'a'); insert into u values (2)
            """);
        await using ShardForgeCluster db = await OpenAsync($"create table other (a serial); {Parents}; delete from s.p where k = 'b'");
        await using ShardForgeConnection earlier = await db.OpenAsync("delete from p where k = 0; update s.p set k = 'a' where false");
        Assert.That((await db.RestoreAsync(store, s_all with { Tables = ["t", "u"] })).Warnings, Has.Count.EqualTo(3));
        Assert.That(await earlier.RunAsync("delete from p where k = 2").StateAsync(), Is.EqualTo("23503"));
        Assert.That(await db.RunAsync("alter table t validate constraint t_b_fkey").StateAsync(), Is.EqualTo("23503"));
        Assert.That(await earlier.RunAsync("delete from p where k = 1; update s.p set k = 'b'; table t"), Is.EqualTo("2|b"));
    }

    [Test]
    public async Task Tables_that_refer_to_each_other_keep_doing_so_beside_their_renamed_originals()
    {
        const string Objects = """
            create table t (k int primary key, other int); create table u (k int primary key, other int references t);
            alter table t add constraint valid foreign key (other) references u;
            alter table u add constraint unchecked foreign key (k) references t not valid;
            insert into t values (1, null); insert into u values (1, 1)
            """;
        MemoryStore store = await BackUpAsync(Objects);
        await using ShardForgeCluster db = await OpenAsync($"""
            {Objects}; insert into t values (2, null); insert into u values (2, 2);
            alter table t rename to old_t; alter table u rename to old_u
            """);
        await db.RestoreAsync(store, s_all with { Tables = ["u", "t"] });
        Assert.That(await db.RunAsync("insert into t values (3, 2)").StateAsync(), Is.EqualTo("23503"));
        Assert.That(await db.RunAsync("insert into u values (2, 2)").StateAsync(), Is.EqualTo("23503"));
        Assert.That(await db.RunAsync("""
            drop table old_t, old_u;
            select conname, confrelid::regclass::text, convalidated from pg_constraint where contype = 'f' order by 1
            """), Is.EqualTo("u_other_fkey|t|t unchecked|t|f valid|u|t"));
    }

    [Test]
    public async Task Each_sequence_goes_on_from_its_own_state([Values] bool isWhole)
    {
        MemoryStore store = await BackUpAsync("""
            create sequence unused start 40; create sequence down increment -1; create sequence placed;
            create table t (a bigint default nextval('unused'), b bigint default nextval('down'), c bigint default nextval('placed'),
                d serial, e int generated always as identity);
            select setval('down', -5000), setval('placed', 700, false), setval('t_d_seq', 9000), setval('t_e_seq', 20000)
            """);
        await using ShardForgeCluster db = await OpenAsync("create table t (d serial); insert into t default values; drop table t");
        await db.RestoreAsync(store, isWhole ? s_all : s_table);
        Assert.That(await db.RunAsync("insert into t default values returning *"), Is.EqualTo("40|-5001|700|9001|20001"));
    }

    [Test]
    public async Task A_sequence_of_a_table_that_stays_behind_comes_without_an_owner_and_needs_its_own_name()
    {
        MemoryStore store = await BackUpAsync("""
            create schema s; create table s.other (id serial); select setval('s.other_id_seq', 70);
            create schema r; create function r.f() returns int return 5; create sequence unrelated;
            create table t (a int default nextval('s.other_id_seq'), b int default r.f())
            """);
        await using ShardForgeCluster db = await OpenAsync("create schema s; create table s.other_id_seq (); create table mine (id int)");
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_table), Throws.InvalidOperationException);
        await db.RunAsync("drop schema s cascade; create sequence other_id_seq");
        await db.RestoreAsync(store, s_table);
        Assert.That(await db.RunAsync("insert into t default values returning *"), Is.EqualTo("71|5"));
        Assert.That(await db.RunAsync("drop table t, mine; select schemaname, sequencename from pg_sequences order by 1"),
            Is.EqualTo("public|other_id_seq s|other_id_seq"));
        Assert.That(await db.RunAsync("select count(*) from pg_namespace where nspname in ('r', 's')"), Is.EqualTo("2"));
    }

    [Test]
    public async Task Comments_and_privileges_come_with_each_added_object_and_leave_the_existing_ones_alone()
    {
        const string Shared = "create function shared() returns int return 1";
        MemoryStore store = await BackUpAsync($"""
            create role boss; create role clerk; {Shared}; create function added() returns int return 2;
            create table t (a serial, b int default shared() constraint small check (b < added())); create index i on t (b);
            insert into t default values; alter table t owner to boss; alter function shared owner to boss;
            alter table t enable row level security; alter table t force row level security;
            grant usage on sequence t_a_seq to clerk; revoke execute on function added, shared from public;
            comment on table t is 'table'; comment on column t.b is 'column'; comment on index i is 'index';
            comment on constraint small on t is 'check'; comment on function shared is 'theirs'
            """);
        await using ShardForgeCluster db =
            await OpenAsync($"create role clerk; create role boss; {Shared}; comment on function shared is 'ours'");
        await db.RestoreAsync(store, s_table);
        Assert.That(await db.RunAsync("""
            select obj_description('t'::regclass, 'pg_class'), col_description('t'::regclass, 2),
                obj_description('i'::regclass, 'pg_class'),
                (select obj_description(oid, 'pg_constraint') from pg_constraint where conname = 'small'),
                obj_description(oid, 'pg_proc'), proowner::regrole::text = 'boss', has_sequence_privilege('clerk', 't_a_seq', 'usage'),
                has_function_privilege('clerk', 'added()', 'execute'), has_function_privilege('clerk', 'shared()', 'execute')
            from pg_proc where proname = 'shared'
            """), Is.EqualTo("table|column|index|check|ours|f|t|f|t"));
        Assert.That(await db.RunAsync("select count(*) from t; set role boss; select count(*) from t"), Is.EqualTo("1 0"));
    }

    [TestCase("create type other as enum ()", true)]
    [TestCase("create type other as enum (); " + Loose, true)]
    [TestCase("create collation c (provider = icu, locale = 'und-u-ks-level2')", false)]
    [TestCase("create collation c (provider = icu, locale = 'und-u-ks-level1', deterministic = false)", false)]
    public async Task A_unique_column_keeps_its_collation_or_is_refused(string other, bool fits)
    {
        MemoryStore store = await BackUpAsync($"{Loose}; create table t (a text collate c unique); insert into t values ('a')");
        await using ShardForgeCluster db = await OpenAsync(other);
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_table), fits ? Throws.Nothing : Throws.InvalidOperationException);
        Assert.That(await db.RunAsync("insert into t values ('A')").StateAsync(), Is.EqualTo(fits ? "23505" : "42P01"));
        Assert.That(await db.RunAsync("drop collation c").StateAsync(), Is.EqualTo(fits ? "2BP01" : "done"));
    }

    [Test]
    public async Task An_index_of_words_is_restored_only_beside_the_same_configuration([Values] bool isSame)
    {
        const string Words = "create text search configuration words (copy = english)";
        MemoryStore store = await BackUpAsync($"{Words}; create table t (a text); create index on t using gin (to_tsvector('words', a))");
        await using ShardForgeCluster db = await OpenAsync($"create type other as enum (); {Words}");
        if (!isSame)
            await db.RunAsync("alter text search configuration words alter mapping for asciiword with simple");
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_table), isSame ? Throws.Nothing : Throws.InvalidOperationException);
    }

    [Test]
    public async Task Partitions_children_and_materialized_views_come_only_with_their_database()
    {
        MemoryStore store = await BackUpAsync("""
            create table p (k int primary key) partition by list (k); create table one partition of p for values in (1, 2);
            create table base (k int); create table child () inherits (base); insert into p values (1); insert into child values (5);
            create materialized view m as select k from base; create unique index on m (k); insert into child values (6)
            """);
        await using ShardForgeCluster db = await OpenAsync("select 1");
        foreach (string name in new[] { "p", "child" })
            await Assert.ThatAsync(() => db.RestoreAsync(store, s_all with { Tables = ["base", name] }), Throws.InvalidOperationException);
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all with { Tables = ["m"] }), Throws.TypeOf<ConfigurationException>());
        await db.RestoreAsync(store, s_all with { TargetDatabase = "copy" });
        await using ShardForgeConnection copy = await db.Sql.ForDatabase("copy").OpenConnectionAsync();
        Assert.That(await copy.RunAsync("table p; table m; select sum(k) from base"), Is.EqualTo("1 5 11"));
        Assert.That(await copy.RunAsync("insert into p values (1)").StateAsync(), Is.EqualTo("23505"));
    }

    [Test]
    public async Task Tables_that_are_created_after_a_restore_share_no_id_with_restored_or_dropped_ones(
        [Values] bool isWhole, [Values] bool isSourceOlder)
    {
        string many = string.Concat(Enumerable.Range(0, 6).Select(static i => $"create table t{i} as select {i} as a;"));
        MemoryStore store = await BackUpAsync(isSourceOlder ? many : "create table t0 as select 0 as a");
        await using ShardForgeCluster db = await OpenAsync(isSourceOlder ? "select 1" : $"{many} drop table t0, t1, t2, t3, t4, t5");
        await db.RestoreAsync(store, isWhole ? s_all : s_all with { TargetDatabase = "copy" });
        await using ShardForgeConnection copy = await (isWhole ? db.Sql : db.Sql.ForDatabase("copy")).OpenConnectionAsync();
        for (int i = 0; i < 8; i++)
            Assert.That(await copy.RunAsync($"create table n{i} (a int); insert into n{i} values (9); table n{i}"), Is.EqualTo("9"));
        for (int i = 0; i < (isSourceOlder ? 6 : 1); i++)
            Assert.That(await copy.RunAsync($"table t{i}"), Is.EqualTo($"{i}"));
    }

    [Test]
    public async Task A_restore_of_everything_leaves_no_setting_or_comment_of_the_empty_cluster()
    {
        MemoryStore store = await BackUpAsync("create schema s; create table s.t as select 1 as a; drop schema public");
        await using ShardForgeCluster db =
            await OpenAsync("comment on schema public is 'own'; alter database template1 set work_mem = '3MB'");
        await db.RestoreAsync(store, s_all);
        Assert.That(await db.RunAsync("""
            table s.t; select count(*) from pg_namespace where nspname = 'public'; select count(*) from pg_db_role_setting;
            select count(*) from pg_description where description = 'own'
            """), Is.EqualTo("1 0 0 0"));
    }

    [TestCase("alter database shop owner to clerk", false)]
    [TestCase("grant create on database shop to clerk", false)]
    [TestCase("create table elsewhere (); alter table elsewhere owner to clerk; alter database template1 owner to clerk", true)]
    public async Task A_database_needs_the_roles_of_its_own_privileges_under_their_old_ids(string change, bool fits)
    {
        MemoryStore store = await BackUpAsync("create role clerk", "create database shop", change);
        await using ShardForgeCluster db = await OpenAsync("create role stranger; create role clerk");
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all with { Database = "shop" }),
            fits ? Throws.Nothing : Throws.InvalidOperationException.With.Message.Contains("role clerk"));
    }

    [Test]
    public async Task A_restore_into_another_database_waits_for_its_open_definitions_and_yields_to_a_table_of_the_same_name()
    {
        MemoryStore store = await BackUpAsync("create table t as select 1 as a");
        await using ShardForgeCluster db = await OpenAsync("create database shop");
        await using ShardForgeConnection holder = await db.Sql.ForDatabase("shop").OpenConnectionAsync();
        await holder.RunAsync("begin; create table unrelated (a int)");
        Task restore = db.RestoreAsync(store, s_table with { TargetDatabase = "shop" });
        await SqlCalls.UntilAsync(
            async () => restore.IsCompleted || await db.RunAsync("select count(*) from pg_locks where not granted") != "0", "a wait");
        await holder.RunAsync("create table t as select 2 as a; commit");
        await Assert.ThatAsync(() => restore, Throws.InvalidOperationException);
        await holder.RunAsync("alter table t rename to mine");
        await db.RestoreAsync(store, s_table with { TargetDatabase = "shop" });
        Assert.That(await holder.RunAsync("table t; table mine"), Is.EqualTo("1 2"));
    }

    private static async Task<MemoryStore> BackUpAsync(params string[] steps)
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenAsync(steps);
        await source.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        return store;
    }

    private static async Task<ShardForgeCluster> OpenAsync(params string[] steps)
    {
        ShardForgeCluster db = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit });
        foreach (string step in steps)
            await db.RunAsync(step);
        return db;
    }
}
