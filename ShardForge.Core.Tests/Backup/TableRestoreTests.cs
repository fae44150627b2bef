using System.Data.Common;
using ShardForge.Backup;
using ShardForge.Sql;
using ShardForge.Tests.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Backup;

/// <summary>Tests the restore of all or some SQL tables into clusters that already have objects of their own.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class TableRestoreTests
{
    private const string Shop = """
        create role clerk;
        create schema shop;
        create type shop.state as enum ('new', 'paid');
        create function shop.twice(n int) returns int language sql immutable return 2 * n;
        create domain amount as int check (value > 0);
        create sequence tickets start 500;
        create table customers (id int primary key, name text unique);
        create table shop."Orders" (
            id serial primary key, customer int references customers, state shop.state, states shop.state[], total amount,
            ticket bigint default nextval('tickets'));
        insert into customers values (1, 'Ada'), (2, 'Bob');
        insert into shop."Orders" (customer, state, states, total) select 1 + i % 2, 'paid', '{new,paid}', i from generate_series(1, 60) i;
        create unique index doubled on shop."Orders" (shop.twice(total));
        create view names as select name from customers;
        grant select on shop."Orders" to clerk;
        comment on table shop."Orders" is 'what was bought'
        """;

    private const string Audited = """
        create table items (id int, name text); create type pair as (item items, n int);
        create table history (item items); create table pairs (p pair[]);
        insert into history values (row(1, 'a'));
        create function label(items) returns text language sql return $1.name;
        create function label(pair) returns text language sql return ($1.item).name;
        create function refuse() returns event_trigger language plpgsql as $$ begin raise 'no'; end $$;
        create event trigger audit on sql_drop execute function refuse();
        create table notes (kind text check (kind in ('audit', 'label', 'pair'))); insert into notes values ('audit');
        create rule kept as on delete to notes do instead nothing
        """;

    private const string Orders = "shop.\"Orders\"";
    private static readonly RestoreOptions s_all = new() { Chain = "c" },
        s_orders = s_all with { Tables = [Orders], AcceptDifferences = true };

    [Test]
    public async Task Everything_is_restored_into_a_cluster_where_the_same_tables_were_used_and_dropped()
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenShopAsync(store), db = await OpenAsync();
        await RunAsync(db, Shop.Replace("(1, 60)", "(1, 3)", StringComparison.Ordinal));
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all), Throws.InvalidOperationException);
        Assert.That(db.GetStatus().Problems, Is.Empty);
        await RunAsync(db, "drop schema shop cascade; drop table customers cascade; drop domain amount; drop sequence tickets");
        await RunAsync(db, "drop role clerk");
        await db.RestoreAsync(store, s_all);
        await AssertOrdersAsync(db);
        Assert.That(await RunAsync(db, "select * from names order by 1"), Is.EqualTo("Ada Bob"));
        Assert.That(await RunAsync(db, $"select has_table_privilege('clerk', '{Orders}', 'select')"), Is.EqualTo("True"));
        Assert.That(await StateOfAsync(db, "delete from customers"), Is.EqualTo("23503"));
        Assert.That(await db.GetStringAsync("key"), Is.EqualTo("value"));
        await RunAsync(db, "create table later (id serial, a int unique); insert into later (a) values (7)");
        Assert.That(await RunAsync(db, "select * from later"), Is.EqualTo("1 7"));
    }

    [Test]
    public async Task A_table_is_restored_with_its_dependencies_into_a_cluster_with_other_tables()
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenShopAsync(store), db = await OpenAsync();
        await RunAsync(db, "create type own as enum ('x'); create table mine (id serial, a own); insert into mine (a) values ('x')");
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all with { Tables = ["nothing"] }), Throws.TypeOf<ConfigurationException>());
        RestoreInfo done = await db.RestoreAsync(store, s_orders);
        Assert.That(done.Warnings, Has.Some.Contains("Orders_customer_fkey").And.Some.Contains("clerk"));
        await AssertOrdersAsync(db);
        Assert.That(await StateOfAsync(db, "select * from customers"), Is.EqualTo("42P01"));
        Assert.That(await RunAsync(db, "select id, a::text from mine"), Is.EqualTo("1 x"));
        Assert.That(await db.GetAsync("key"), Is.Null);
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_orders), Throws.InvalidOperationException);
    }

    [TestCase("bigint", "int")]
    [TestCase("int", "bigint")]
    [TestCase("int", "int, int default 0")]
    public async Task A_restored_table_and_an_existing_one_keep_their_overloads_and_sequences(string restored, string existing)
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenShopAsync(store, TableWith(restored, 100)), db = await OpenAsync();
        await RunAsync(db, $"{TableWith(existing, 200)}; alter table t rename to mine");
        await db.RestoreAsync(store, s_all with { Tables = ["t"] });

        Assert.That(await RunAsync(db, "insert into t values (2) returning b"), Is.EqualTo("100"));
        Assert.That(await RunAsync(db, "insert into mine values (2) returning b"), Is.EqualTo("200"));
        Assert.That(await StateOfAsync(db, "insert into t values (1)"), Is.EqualTo("23505"));
        Assert.That(await StateOfAsync(db, "insert into mine values (1)"), Is.EqualTo("23505"));
        await RunAsync(db, "drop table mine");
        Assert.That((await db.Admin.CheckAsync()).Problems, Is.Empty);

        static string TableWith(string parameters, int offset) => $"""
            create function f({parameters}) returns int immutable return $1 + {offset};
            create sequence s;
            create table t (a int, b int default f(0), code text default 'n' || nextval('s'));
            alter sequence s owned by t.code;
            create unique index on t (f(a));
            insert into t values (1)
            """;
    }

    [Test]
    public async Task A_restore_waits_for_an_open_definition_that_its_operator_would_take_over()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync(), source = await OpenShopAsync(store, """
            create function f(int, numeric) returns numeric immutable return 0;
            create operator + (leftarg = int, rightarg = numeric, function = f);
            create table t (a int, b numeric default 1 + 0.5)
            """);
        await using ShardForgeConnection holder =
            await db.OpenAsync("begin; create table mine as select 1 as a; create unique index on mine ((a + 0.5))");
        Task restore = db.RestoreAsync(store, s_all with { Tables = ["t"] });
        await SqlCalls.UntilAsync(
            async () => restore.IsCompleted || await RunAsync(db, "select count(*) from pg_locks where not granted") != "0", "a wait");
        await holder.RunAsync("commit");
        await restore;

        Assert.That(await StateOfAsync(db, "insert into mine values (1)"), Is.EqualTo("23505"));
        Assert.That(await RunAsync(db, "insert into t values (1) returning b"), Is.EqualTo("0"));
    }

    [Test]
    public async Task A_pinned_call_is_restored_into_a_cluster_with_other_ids()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync(), source = await OpenShopAsync(store, """
            create table other (n int);
            create function counted() returns bigint return (select count(*) from other);
            create function f(int) returns int immutable return $1;
            create table t (a int, b bigint default counted()); create unique index on t (f(a)); insert into t values (1);
            create function f(int, int default 0) returns int return 0
            """);
        RestoreInfo done = await db.RestoreAsync(store, s_all with { Tables = ["t"], AcceptDifferences = true });

        Assert.That(done.Warnings, Has.Some.Contains("counted"));
        Assert.That(await StateOfAsync(db, "insert into t values (1, 0)"), Is.EqualTo("23505"));
    }

    [Test]
    public async Task A_table_is_restored_beside_its_composite_type_that_was_altered_before_the_backup()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        await RunAsync(db, "create type pair as (a int); alter type pair add attribute b int; create table t as select (1, 2)::pair as p");
        await db.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        await RunAsync(db, "drop table t");
        await db.RestoreAsync(store, s_all with { Tables = ["t"] });

        Assert.That(await RunAsync(db, "select p::text from t"), Is.EqualTo("(1,2)"));
    }

    [Test]
    public async Task A_restored_table_keeps_its_policies_and_a_partition_is_refused()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        await RunAsync(db, """
            create role tenant; create table notes (id int); insert into notes values (1), (2); grant select on notes to tenant;
            alter table notes enable row level security; create policy first on notes using (id = 1);
            create table days (day int) partition by list (day); create table monday partition of days for values in (1)
            """);
        await db.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        await RunAsync(db, "drop table notes, days");

        Assert.That((await db.RestoreAsync(store, s_all with { Tables = ["notes"] })).Warnings, Is.Empty);
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all with { Tables = ["monday"] }), Throws.InvalidOperationException);
        Assert.That(await RunAsync(db, "select count(*) from notes"), Is.EqualTo("2"));
        Assert.That(await RunAsync(db, "set role tenant; select count(*) from notes"), Is.EqualTo("1"));
    }

    [Test]
    public async Task A_database_is_restored_with_its_rules_event_triggers_and_stored_row_types()
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenShopAsync(store, Audited), db = await OpenAsync();
        await db.RestoreAsync(store, s_all);
        await RunAsync(db, "delete from notes");

        Assert.That(await RunAsync(db, "select kind, label(item) from notes, history"), Is.EqualTo("audit a"));
        Assert.That(await StateOfAsync(db, "drop table pairs"), Is.EqualTo("P0001"));
    }

    [Test]
    public async Task A_table_comes_with_its_rules_and_without_event_triggers_and_row_types_that_it_seems_to_name()
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenShopAsync(store, Audited), db = await OpenAsync();

        Assert.That((await db.RestoreAsync(store, s_all with { Tables = ["notes"] })).Warnings, Is.Empty);
        Assert.That(await RunAsync(db, """
            select evtname from pg_event_trigger union all select proname from pg_proc where proname = 'label'
            union all select typname from pg_type where typname = 'pair'
            """), Is.Empty);
        Assert.That(await RunAsync(db, "delete from notes; select kind from notes"), Is.EqualTo("audit"));
    }

    [Test]
    public async Task A_table_is_restored_into_a_database_that_stores_row_types()
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenShopAsync(store), db = await OpenAsync();
        await RunAsync(db, Audited);
        await db.RestoreAsync(store, s_orders);

        await AssertOrdersAsync(db);
    }

    [Test]
    public async Task A_table_that_stores_a_row_type_is_refused([Values("history", "pairs")] string table)
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenShopAsync(store, Audited), db = await OpenAsync();

        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all with { Tables = ["items", table] }),
            Throws.InvalidOperationException.With.Message.Contains("row type"));
        Assert.That(db.GetStatus().Problems, Is.Empty);
    }

    [Test]
    public async Task A_table_brings_its_operators_casts_aggregates_and_operator_classes([Values] bool hasOwnObjects)
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenAsync(), db = await OpenAsync();
        await RunAsync(source, """
            create extension pg_trgm; create extension btree_gin;
            create type size as enum ('s', 'm');
            create function length_of(size) returns int language sql immutable return length($1::text);
            create cast (size as int) with function length_of(size);
            create function near(int, int) returns bool language sql immutable return abs($1 - $2) < 2;
            create operator ~=~ (leftarg = int, rightarg = int, function = near);
            create function times(int, int) returns int language sql immutable return $1 * $2;
            create aggregate product(int) (sfunc = times, stype = int, initcond = '1');
            create function six() returns int language sql as 'select product(i) from generate_series(1, 3) i';
            create table things (n int check (n ~=~ 5) default six(), size size check (size::int = 1), name text);
            create index on things using gin (name gin_trgm_ops, n)
            """);
        await source.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        if (hasOwnObjects)
            await RunAsync(db, "create function near(int, int) returns bool language sql immutable return abs($1 - $2) < 2");

        await db.RestoreAsync(store, s_all with { Tables = ["things"] });
        Assert.That(await StateOfAsync(db, "insert into things (size) values ('m') returning n"), Is.EqualTo("6"));
        Assert.That(await StateOfAsync(db, "insert into things (n) values (9)"), Is.EqualTo("23514"));
        Assert.That(await RunAsync(db, "select extname from pg_extension order by 1"), Is.EqualTo("btree_gin pg_trgm plpgsql"));
        Assert.That(await RunAsync(db, "select count(*) from pg_namespace where nspname = 'pg_catalog'"), Is.EqualTo("1"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_table_is_restored_to_a_point_in_time_beside_its_renamed_original()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenShopAsync(store);
        Timestamp before;
        await using (await db.StartArchiveAsync(store, new ArchiveOptions { Chain = "c" }))
        {
            await RunAsync(db, $"alter table {Orders} add note text default 'n'; update {Orders} set note = 'late' where id = 1");
            await RunAsync(db, $"create index on {Orders} (note)");
            before = await db.Node.Client.TakeTimestampAsync(CancellationToken.None);
            await RunAsync(db, $"truncate {Orders}; alter table {Orders} rename to wrong; alter type shop.state add value 'lost'");
        }

        await db.RestoreAsync(store, s_orders with { AtTimestamp = before });
        await RunAsync(db, "drop table shop.wrong");
        await AssertOrdersAsync(db);
        Assert.That(await RunAsync(db, $"select id from {Orders} where note = 'late'"), Is.EqualTo("1"));
        Assert.That(await RunAsync(db, $"select has_table_privilege('clerk', '{Orders}', 'select')"), Is.EqualTo("True"));
        Assert.That(await StateOfAsync(db, "delete from customers"), Is.EqualTo("23503"));
        await RunAsync(db, $"alter table {Orders} validate constraint \"Orders_customer_fkey\"");
    }

    // A hundred events of 64 KB are a commit that the change feed omits, and that the archive reads with a scan.
    [Category("Slow")]
    [Test]
    public async Task Neither_the_archive_nor_an_incremental_backup_has_the_journal_of_an_outbox([Values(32, 2_000)] int hashes)
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync(), source = await OpenShopAsync(store,
            "create table outbox (id int primary key, event text); create publication events for table outbox");
        long before = store.Objects.Values.Sum(static bytes => (long)bytes.Length);
        await using (await source.StartArchiveAsync(store, new ArchiveOptions { Chain = "c" }))
        {
            await RunAsync(source, $"""
                begin;
                insert into outbox select i % 100, string_agg(md5(i::text), '') from generate_series(1, 100 * {hashes}) i group by 1;
                delete from outbox;
                insert into outbox values (1, 'kept');
                commit
                """);
        }

        await source.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        Assert.That(store.Objects.Values.Sum(static bytes => (long)bytes.Length) - before, Is.LessThan(100 * 32 * hashes / 2));
        await db.RestoreAsync(store, s_all);
        Assert.That(await RunAsync(db, "select * from outbox"), Is.EqualTo("1 kept"));
    }

    [TestCase("create schema shop; create type shop.state as enum ('paid', 'new')")]
    [TestCase("create domain amount as text")]
    [TestCase("create domain amount as int check (value > 10)")]
    [TestCase("create schema shop; create function shop.twice(n int) returns int language sql immutable return 3 * n")]
    public async Task A_restore_that_would_change_the_meaning_of_the_rows_is_refused(string other)
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenShopAsync(store), db = await OpenAsync();
        await RunAsync(db, other);
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_orders), Throws.InvalidOperationException.With.Message.Contains("differs"));
    }

    [Test]
    public async Task An_interrupted_restore_shows_no_table_and_can_be_resumed_or_abandoned([Values] bool isGivenUp)
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenShopAsync(store), db = await OpenAsync();
        int reads = 0;
        store.Reading = _ => db.GetStatus().Problems.Count > 0 && Interlocked.Increment(ref reads) == 3
            ? throw new IOException() : Task.CompletedTask;
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_orders), Throws.TypeOf<IOException>());
        Assert.That(await RunAsync(db, "select count(*) from pg_tables where schemaname = 'shop'"), Is.EqualTo("0"));
        if (isGivenUp)
        {
            int hidden = await CountRowKeysAsync(db);
            await db.Node.Admin.DropHoldAsync(db.GetStatus().Problems.Single().Split('\'')[^2]);
            Assert.That(db.GetStatus().Problems, Is.Empty);
            Assert.That(await CountRowKeysAsync(db), Is.LessThan(Math.Min(hidden, 3)), "only the counters of ids stay");
        }

        await RunAsync(db, "create table meanwhile (id serial primary key); insert into meanwhile default values");
        await db.RestoreAsync(store, s_orders);
        await AssertOrdersAsync(db);
        Assert.That(await RunAsync(db, "select * from meanwhile"), Is.EqualTo("1"));
    }

    [Test]
    public async Task The_command_restores_tables_with_the_foreign_keys_between_them()
    {
        using TempFolder data = new(), store = new();
        await using ShardForgeCluster source = await OpenShopAsync(new FolderObjectStore(store));
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data, ShardCount = 1 });
        ToolRun run = await ToolRun.CallAsync(
            "restore", store, "--chain", "c", "--tables", Orders, "Customers", "--accept-differences", "--data", data);
        Assert.That((run.Code, run.Error.Contains("clerk", StringComparison.Ordinal)), Is.EqualTo((0, true)), run.Error);
        await AssertOrdersAsync(db);
        Assert.That(await RunAsync(db, "select convalidated from pg_constraint where contype = 'f'"), Is.EqualTo("True"));
        Assert.That(await StateOfAsync(db, "delete from customers"), Is.EqualTo("23503"));
    }

    private static async Task AssertOrdersAsync(ShardForgeCluster db)
    {
        Assert.That(await RunAsync(db, $"select count(*), sum(total) from {Orders}"), Is.EqualTo("60 1830"));
        Assert.That(await RunAsync(db, $"select id, state::text, states::text from {Orders} where shop.twice(total) = 14"),
            Is.EqualTo("7 paid {new,paid}"));
        Assert.That(await RunAsync(db, $"insert into {Orders} (total) values (99) returning id > 60, ticket >= 560"),
            Is.EqualTo("True True"));
        Assert.That(await StateOfAsync(db, $"insert into {Orders} (total) values (7)"), Is.EqualTo("23505"));
        Assert.That(await StateOfAsync(db, $"insert into {Orders} (total) values (0)"), Is.EqualTo("23514"));
        Assert.That(await RunAsync(db, $"select obj_description('{Orders}'::regclass, 'pg_class')"), Is.EqualTo("what was bought"));
    }

    private static Task<ShardForgeCluster> OpenAsync() => ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 3 });

    private static async Task<ShardForgeCluster> OpenShopAsync(IObjectStore store, string objects = Shop)
    {
        ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await RunAsync(db, objects);
        await db.PutAsync("key", "value");
        await db.BackupAsync(store, new BackupOptions { Chain = "c", TableBytesMax = 2_000, BytesPerSecond = 0 });
        return db;
    }

    private static async Task<int> CountRowKeysAsync(ShardForgeCluster db) => await db.Node.Client.ExportAsync(
        NamespaceKey.Prefix(KeyNamespace.Tables, []), after: null, await db.Node.Client.TakeTimestampAsync(default), default).CountAsync();

    private static async Task<string> RunAsync(ShardForgeCluster db, string text)
    {
        await using DbCommand command = db.Sql.CreateCommand(text);
        await using DbDataReader reader = await command.ExecuteReaderAsync();
        List<object> values = [];
        while (await reader.ReadAsync())
            values.AddRange(Enumerable.Range(0, reader.FieldCount).Select(reader.GetValue));
        return string.Join(' ', values);
    }

    private static async Task<string?> StateOfAsync(ShardForgeCluster db, string text)
    {
        try
        {
            return await RunAsync(db, text);
        }
        catch (DbException error)
        {
            return error.SqlState;
        }
    }
}
