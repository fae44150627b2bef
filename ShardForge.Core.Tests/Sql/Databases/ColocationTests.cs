using System.Collections.Concurrent;
using Npgsql;
using ShardForge.Admin;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Testing;
using ShardForge.Tests.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.LargeTransactions;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Databases;

/// <summary>A database lives in its home, which can split, and which an option changes while clients write.</summary>
[Spread(false)]
[Parallelizable(ParallelScope.All)]
public sealed class ColocationTests
{
    private const string Shop = """
        create table customer (id serial primary key, mail text unique, tags int[], twice int generated always as (2 * id) stored);
        create index on customer using gin (tags);
        create index on customer (lower(mail) desc);
        create table orders (customer int references customer on delete cascade, n int, note text, primary key (customer, n));
        create index on orders using hash (note);
        create table booking (during int4range, exclude using gist (during with &&));
        create table part (id int primary key) partition by hash (id);
        create table part0 partition of part for values with (modulus 2, remainder 0);
        create table part1 partition of part for values with (modulus 2, remainder 1);
        create table piece (part int references part);
        create table heir (extra int) inherits (piece);
        insert into customer (mail, tags) select nullif('m' || i, 'm3'), array[i % 5] from generate_series(1, 40) i;
        insert into orders select id, n, 'n' || id from customer, generate_series(1, 2) n;
        insert into booking values ('[1,5)');
        insert into part select generate_series(1, 20);
        insert into piece values (7);
        create materialized view totals as select count(*) from orders;
        analyze
        """;

    [Test]
    public async Task New_databases_get_a_shard_each_and_are_spread_evenly()
    {
        await using ShardForgeCluster node = await OpenAsync();
        for (int i = 0; i < 6; i++)
            await node.RunAsync($"create database d{i}");
        await node.RunAsync("create database wide colocation false");

        DatabaseOverview[] all = [.. (await node.Admin.GetDatabasesAsync()).Where(static each => each.Name is not ['t', ..])];
        Assert.That(all[..^1].CountBy(static each => each.Shards.Single()).Select(static each => each.Value), Is.EqualTo([1, 2, 2, 2]));
        Assert.That(all[^1] is { IsColocated: false, Shards.Count: 4 }, Is.True);
        Assert.That(all[0].Shards, Is.EqualTo([node.Node.ClusterState.ShardOf(SystemTables.Slot).Shard.Value]));
        Assert.That(all.Select(static each => each.Home), Is.Unique);
    }

    [Test]
    public async Task R47_An_epoch_fences_a_writer_that_also_writes_outside_the_home(
        [Values("select", "notify c", "insert into wide select generate_series(1, 20)")] string beside)
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.RunAsync("create database shop");
        await node.RunInAsync("shop", "create table wide (id int primary key) with (colocation = false); create table t (n int)");
        await using ShardForgeConnection writer = await node.Sql.ForDatabase("shop").OpenConnectionAsync();
        await writer.RunAsync($"begin; {beside}; insert into t values (1)");
        await writer.LoseLocksAsync();
        await node.RunInAsync("shop", "create index on t (n)");
        Assert.That(await writer.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
    }

    [Test]
    public async Task R47_Each_shard_of_a_narrow_home_has_a_copy_of_the_fence([Range(1, 4)] int id)
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.RunAsync("create database shop");
        await node.SplitHomeAsync("shop");
        await node.SplitHomeAsync("shop");
        await node.RunInAsync("shop", "create table t (id int primary key, n int)");
        await using ShardForgeConnection writer = await node.Sql.ForDatabase("shop").OpenConnectionAsync();
        await writer.RunAsync($"begin; insert into t values ({id}, 1)");
        ShardForge.Transactions.Commits.ShardFence fence =
            TableEpoch.FenceOf([writer.Session.Transaction.Store!.Tables!.Fences[0].Storage]);
        foreach (int shard in (await node.HomeAsync("shop")).Shards)
        {
            SlotRange slots = node.Node.ClusterState.FindShard(new ShardId(shard))!.Slots;
            Assert.That(slots.Contains(NamespaceKey.SlotOf(fence(slots)!.Single().Span)), Is.True);
        }

        await writer.LoseLocksAsync();
        await node.RunInAsync("shop", "create index on t (n)");
        Assert.That(await writer.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
    }

    [Category("Slow")]
    [Test]
    public async Task R281_A_small_database_keeps_one_shard_while_its_neighbour_grows([Values] bool isOfOlderVersion)
    {
        using TempFolder data = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            DataDirectory = data,
            ShardCount = 2,
            MaxShardBytes = 1024 * 1024,
        });
        string[] small = ["a", "b", "c"];
        foreach (string name in small.Prepend("large"))
        {
            await node.RunAsync($"create database {name}");
            if (isOfOlderVersion)
                await GiveWholeShardAsync(node, name, new Slot(ushort.MaxValue));
            await node.RunInAsync(name, "create table t (id serial primary key, v uuid unique); insert into t (v) values (null)");
        }

        Assert.That((await node.HomeAsync("a")).Home == (await node.HomeAsync("large")).Home, Is.EqualTo(isOfOlderVersion));
        await node.RunInAsync("a", """
            create function refuse() returns event_trigger language plpgsql as $$ begin raise exception 'frozen'; end $$;
            create event trigger frozen on ddl_command_start execute function refuse()
            """);
        await node.RunInAsync("large", "insert into t (v) select gen_random_uuid() from generate_series(1, 30000)");
        await SqlCalls.UntilAsync(async () => (await node.HomeAsync("large")).Shards.Count > 1, "the split");
        foreach (string name in small)
        {
            DatabaseOverview home = await node.HomeAsync(name);
            Assert.That(home.Shards, Has.Count.EqualTo(1), name);
            Assert.That((await node.Admin.GetTablesAsync(name)).Single().Home, Is.EqualTo(home.Home), name);
            Assert.That(await node.RunInAsync(name, "insert into t (v) values (null); select count(*), max(id) from t"), Is.EqualTo("2|2"));
        }

        Assert.That((await node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [Category("Slow")]
    [Test]
    public async Task R272_The_default_database_of_an_upgraded_cluster_leaves_the_shard_of_the_catalog()
    {
        ShardForge.Metadata.Rebalancing.SteadyLoad.RoundsToLast = 5;
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            Nodes = 4,
            MaxShardBytes = 1L << 30,
            ElectionTimeout = TimeSpan.FromSeconds(1),
        });
        await cluster[0].RunAsync(Shop);
        await GiveWholeShardAsync(cluster[0], name: null, SystemTables.Slot);
        await TestData.UntilAsync(() => cluster[0].Node.ClusterState.ShardOf(SystemTables.Slot).Slots.Count == 256,
            TimeSpan.FromMinutes(2), "the catalog's own shard");
        DatabaseOverview home = await cluster[0].HomeAsync();
        Assert.That(home.Shards, Has.Count.EqualTo(1));
        Assert.That((await cluster[0].Admin.GetTablesAsync()).Select(static table => table.Home), Is.All.EqualTo(home.Home));
        Assert.That(await cluster[1].RunAsync("insert into customer (mail) values ('new') returning id; table totals"),
            Is.EqualTo("41 80"));
    }

    [TestCase("id serial primary key", "parent int references t", true)]
    [TestCase("id bigint generated by default as identity primary key", "parent bigint references t", true)]
    [TestCase("id uuid primary key", "parent uuid references t", false)]
    [TestCase("id uuid primary key", "n int", true)]
    [TestCase("id serial primary key", "n int unique", false)]
    public async Task Spreading_is_recommended_only_for_tables_that_gain_from_it(string key, string other, bool gains)
    {
        await using ShardForgeCluster node = await OpenAsync(shards: 1);
        await node.RunAsync($"create table t ({key}, {other})");
        Assert.That(
            ShardForge.Sql.Session.Databases.SpreadAdvice.For(
                await node.Node.Sql.Catalogs.ReadLatestAsync(node.Node.Client, default), "Shop", "n1"),
            gains ? Does.Contain("`alter database \"Shop\" colocation by_parent`").And.Contain("no longer rise in the order of inserts")
                : (NUnit.Framework.Constraints.IResolveConstraint)Is.Null);
    }

    [Test]
    public async Task R121_A_move_waits_only_for_DDL_in_its_own_database()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.RunAsync("create database other");
        await using ShardForgeConnection migration = await node.OpenAsync("begin; create table t (id int)");
        await using ShardForgeConnection mover = await node.OpenAsync("set lock_timeout = '20s'");
        await mover.RunAsync("alter database other colocation false");
        Assert.That((await node.HomeAsync("other")).IsColocated, Is.False);

        await mover.RunAsync("set lock_timeout = '50ms'");
        Assert.That(await mover.RunAsync("alter database postgres colocation false").StateAsync(), Is.EqualTo("55P03"));
        Assert.That(await mover.RunAsync("alter database template0 colocation false").StateAsync(), Is.EqualTo("55000"));
    }

    [Test]
    public async Task R122_A_number_that_is_drawn_without_the_lock_fails_the_move_of_its_sequence()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.RunAsync("create sequence s; select nextval('s')");
        await using ShardForgeConnection mover = await node.OpenAsync("begin");
        AlterSequence move = new(0, new ObjectName(0, null, "s"), IfExists: false, []) { MovesHome = true };
        using (ScriptRun script = new(mover.Session, new PreparedText([new(move, "ALTER SEQUENCE s")], parameterNames: null), [], default))
            await script.NextAsync();
        await mover.LoseLocksAsync();
        Assert.That(await node.RunAsync("select nextval('s')"), Is.EqualTo("2"));
        Assert.That(await mover.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
        Assert.That(await node.RunAsync("select nextval('s')"), Is.EqualTo("3"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_PostgreSQL_client_moves_a_database_with_the_extended_protocol()
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 1);
        await cluster[0].RunAsync("create table t as select 1 as n");
        await using NpgsqlDataSource clients = NpgsqlDataSource.Create(cluster.ConnectionStrings()[0]);
        await using NpgsqlCommand move = clients.CreateCommand("alter database postgres colocation false; table t");
        Assert.That(await move.ExecuteScalarAsync(), Is.EqualTo(1));
        Assert.That((await cluster[0].Admin.GetTablesAsync())[0].Home, Is.Null);
    }

    [Test]
    public async Task A_home_is_one_shard_however_many_there_are()
    {
        await using ShardForgeCluster node = await OpenAsync(shards: 17);
        Assert.That((await node.HomeAsync()).Shards, Has.Count.EqualTo(1));
    }

    [Test]
    public async Task Rows_indexes_sequences_and_advisory_locks_are_stored_in_the_home()
    {
        // A single storage node would keep the lock in its memory.
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 2, Durable = false });
        ShardForgeCluster node = cluster[0];
        await node.RunAsync("create database shop");
        await using ShardForgeConnection holder = await node.Sql.ForDatabase("shop").OpenConnectionAsync();
        await holder.RunAsync(Shop);
        await holder.RunAsync("select pg_advisory_lock(5)");

        SlotSpan home = (await node.HomeAsync("shop")).Home;
        ILookup<long, int> slots = await node.Node.Client.ScanAsync(RowSnapshot.RangeOf([]), new ScanOptions(), default).ToLookupAsync(
            static entry => Math.Max(CatalogRows.TableIdOf(entry.Key), 0), static entry => (int)NamespaceKey.SlotOf(entry.Key).Value);
        foreach (long table in (long[])[0, SystemTables.SequenceValues.Id, 88])
            Assert.That(slots[table], Is.Not.Empty.And.All.InRange(home.First, home.Last), $"table {table}");

        // The lock stays where it is when the database moves.
        await node.RunAsync("alter database shop colocation false");
        Assert.That(await node.RunInAsync("shop", "select pg_try_advisory_lock(5), objid from pg_locks where locktype = 'advisory'"),
            Is.EqualTo("f|5"));
    }

    [Category("Slow")]
    [Test]
    public async Task Every_kind_of_table_is_moved_and_copied_to_other_homes([Values] bool isLarge)
    {
        await using ShardForgeCluster node = await OpenAsync(shards: 3);
        node.Changes().SmallTableRowsMax = isLarge ? 0 : 1_000;
        await node.RunAsync("create database shop");
        await node.RunInAsync("shop", Shop);
        await node.RunAsync("create database twin template shop");
        await node.RunAsync("create database wide template shop colocation false");
        await node.RunAsync("create database narrow template wide");
        await node.RunAsync("alter database shop colocation false");
        await node.RunInAsync("wide", "alter database wide with colocation = true");

        foreach (string name in (string[])["shop", "twin", "wide", "narrow"])
        {
            SlotSpan? home = name == "shop" ? null : (await node.HomeAsync(name)).Home;
            Assert.That((await node.Admin.GetTablesAsync(name)).Select(static table => table.Home), Is.All.EqualTo(home), name);
            Assert.That(await node.RunInAsync(name, """
                insert into customer (mail) values ('new') returning id; select twice from customer where mail = 'm9';
                select count(*) from customer where tags @> '{2}'; select count(*) from orders where note = 'n4'; table totals
                """), Is.EqualTo("41 18 8 2 80"), name);
            Assert.That(await node.RunInAsync(name, "insert into booking values ('[4,6)')").StateAsync(), Is.EqualTo("23P01"));
            Assert.That(await node.RunInAsync(name, "delete from part where id = 7").StateAsync(), Is.EqualTo("23503"));
        }

        Assert.That((await node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [Test]
    public async Task A_table_keeps_its_own_option_which_dumps_do_not_see()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.RunAsync("""
            create table a (id int primary key) with (colocation = false, fillfactor = 70);
            create table b (a int references a);
            create table c with (colocation) as select 1 as n;
            create table d (n int) partition by list (n);
            create table e partition of d default with (colocation = off);
            insert into a values (1); insert into b values (1)
            """);
        Assert.That(await ColocatedAsync(), Is.EqualTo("bcd"));
        Assert.That(await node.RunAsync("select reloptions::text from pg_class where relname = 'a'"), Is.EqualTo("{fillfactor=70}"));
        Assert.That(await node.RunAsync("delete from a").StateAsync(), Is.EqualTo("23503"));
        await node.RunAsync("begin; alter table a reset (colocation); rollback");
        await node.RunAsync("alter database postgres colocation false");
        Assert.That(await ColocatedAsync(), Is.EqualTo("c"));
        await node.RunAsync("alter table a set (colocation = on); alter table c reset (colocation); truncate a, b");
        Assert.That(await ColocatedAsync(), Is.EqualTo("a"));

        async Task<string> ColocatedAsync() =>
            string.Concat((await node.Admin.GetTablesAsync()).Where(static each => each.Home is not null).Select(static each => each.Name));
    }

    [Test]
    public async Task Wrong_uses_of_the_option_are_refused()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.RunAsync("create role stranger; create table t (id int)");
        foreach ((string text, string state) in ((string, string)[])
        [
            ("alter table t set (colocation = maybe)", "22023"), ("create index on t (id) with (colocation)", "22023"),
            ("create table p (id int) partition by list (id) with (colocation = false)", "42809"),
            ("create database d colocation maybe", "42601"), ("alter database missing colocation true", "3D000"),
            ("alter database postgres colocation false is_template true", "0A000"),
            ("begin; alter database postgres colocation false", "25001"),
            ("insert into t values (1); alter database postgres colocation false", "25001"),
            ("set role stranger; alter database postgres colocation false", "42501"),
        ])
        {
            Assert.That(await node.RunAsync(text).StateAsync(), Is.EqualTo(state), text);
        }
    }

    [Test]
    public async Task An_older_snapshot_never_finds_a_moved_table_empty()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.RunAsync("create table t as select 7 as n");
        await using ShardForgeConnection late = await node.OpenAsync("begin isolation level repeatable read; select 1");
        await using ShardForgeConnection early = await node.OpenAsync("begin isolation level repeatable read; table t");
        await node.RunAsync("alter table t set (colocation = false)");
        await node.RunAsync("alter table t reset (colocation)");
        Assert.That(await early.RunAsync("table t"), Is.EqualTo("7"));
        Assert.That(await late.RunAsync("table t").StateAsync(), Is.EqualTo("40001"));
    }

    [TestCase("alter table parent set (colocation = false)")]
    [TestCase("reindex table parent")]
    public async Task An_older_snapshot_never_misses_a_moved_parent(string move)
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.RunAsync("create table parent (id int primary key); create table child (id int references parent)");
        await node.RunAsync("insert into parent values (1)");
        await using ShardForgeConnection late = await node.OpenAsync("begin isolation level repeatable read; select 1");
        await node.RunAsync(move);
        Assert.That(await late.RunAsync("insert into child values (1)").StateAsync(), Is.AnyOf("done", "40001"));
    }

    [Test]
    public async Task An_interrupted_move_is_continued_by_the_same_statement()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.RunAsync("create table a (n int); create table b (n int)");
        await using ShardForgeConnection writer = await node.OpenAsync("begin; insert into b values (1)");
        await using ShardForgeConnection mover = await node.OpenAsync("set lock_timeout = 100");
        Assert.That(await mover.RunAsync("alter database postgres colocation false").StateAsync(), Is.EqualTo("55P03"));
        await writer.RunAsync("insert into a values (2); commit");
        await node.RunAsync("alter database postgres colocation false");
        Assert.That((await node.Admin.GetTablesAsync()).Select(static table => table.Home), Is.All.Null);
        Assert.That(await node.RunAsync("table a; table b"), Is.EqualTo("2 1"));
    }

    [Test]
    public async Task Staged_writes_stay_in_the_home_until_the_transaction_leaves_it()
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.RunAsync("create table near (id int primary key); create table far (id int primary key) with (colocation = false)");
        node.Staging().BufferBytes = 0;
        await using ShardForgeConnection session = await node.OpenAsync(
            "begin; insert into near select generate_series(1, 50); savepoint s; insert into near select generate_series(51, 99)");
        Assert.That(CountStaging(), Is.EqualTo(1));
        await node.SplitHomeAsync();
        await session.RunAsync("insert into far select * from near; insert into far select id + 100 from far");
        Assert.That(CountStaging(), Is.EqualTo(5));
        await session.RunAsync("rollback to s; insert into far select * from near where id < 4; commit");
        Assert.That(await node.RunAsync("select count(*) from near; select count(*) from far"), Is.EqualTo("50 3"));

        int CountStaging() =>
            node.Node.Router.Maps.Current!.Shards.Count(route => node.Node.Client.Context.Local!.FindLeader(route.Shard)!.HasStagedWrites);
    }

    [Category("Slow")]
    [TestCase("i", 1)]
    [TestCase("i::bigint * i * i - 999999", 1)]
    [TestCase("md5(i::text)::uuid", 3)]
    [TestCase("'key/' || i", 1)]
    [TestCase("array[i / 9000, i / 700, i]", 1)]
    public async Task A_shard_that_is_scanned_in_key_ranges_gives_each_row_once(string key, int nodes)
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes);
        await cluster[0].RunAsync($"""
            create table t as select {key} as k, i from generate_series(1, 0) i; alter table t add primary key (k);
            insert into t select {key}, i from generate_series(1, 40000) i
            """);
        string rare = await cluster[0].RunAsync($"select i from generate_series(1, 40000) i where i % 997 = 0 order by {key}");
        await cluster[0].RunAsync("create index on t ((i + 1))");
        for (int round = 0; round < 2; round++)
        {
            ShardForgeCluster node = cluster[round % nodes];
            Assert.That(await node.RunAsync("select count(*), sum(i) from t"), Is.EqualTo("40000|800020000"));
            Assert.That(await node.RunAsync("select i from t where i % 997 = 0 order by k"), Is.EqualTo(rare));
            await node.SplitHomeAsync();
        }

        Assert.That((await cluster[0].Admin.CheckAsync()).Problems, Is.Empty);
    }

    [Category("Slow")]
    [Test]
    public async Task No_writer_fails_while_a_home_splits_changes_its_leader_and_moves([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes);
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        Random random = new(cluster.Seed);
        await cluster[0].RunAsync("create database shop");
        await cluster[0].RunInAsync("shop", """
            create table account (id int primary key, balance int); insert into account select generate_series(0, 1500), 0;
            create table payment (id serial primary key, account int references account); create index on payment (account)
            """);
        ConcurrentQueue<string> ids = new();
        using CancellationTokenSource over = new();
        Task[] clients = [.. Enumerable.Range(0, 3).Select(client => Task.Run(() => PayAsync(client)))];
        try
        {
            foreach (bool isColocated in (bool[])[false, true])
            {
                await GoOnAsync();
                await cluster.ShakeHomeAsync(random, "shop");
                await GoOnAsync();
                await cluster[nodes - 1].RunAsync($"alter database shop colocation {isColocated}");
            }

            await GoOnAsync();
        }
        finally
        {
            await over.CancelAsync();
            await Task.WhenAll(clients);
        }

        Assert.That((await cluster[0].RunInAsync("shop", "select id from payment")).Split(' '), Is.EquivalentTo(ids));
        Assert.That(await cluster[0].RunInAsync("shop", "select sum(balance) from account"), Is.EqualTo($"{ids.Count}"));
        Assert.That((await cluster[0].Admin.CheckAsync()).Problems, Is.Empty);

        Task GoOnAsync()
        {
            int target = ids.Count + 30;
            return SqlCalls.UntilAsync(
                () => Task.FromResult(ids.Count >= target || clients.Any(static client => client.IsFaulted)), "payments");
        }

        async Task PayAsync(int client)
        {
            await using ShardForgeConnection session = await cluster[client % nodes].Sql.ForDatabase("shop").OpenConnectionAsync();
            using PeriodicTimer pace = new(TimeSpan.FromMilliseconds(10));
            for (int i = 0; await pace.WaitForNextTickAsync() && !over.IsCancellationRequested; i++)
            {
                ids.Enqueue(await session.RunAsync($"begin; update account set balance = balance + 1 where id = {i % 9}; "
                    + $"insert into payment (account) values ({i % 9}) returning id; commit"));
            }
        }
    }

    [Category("Slow")]
    [Test]
    public async Task A_database_that_outgrows_its_shard_splits_and_the_command_shows_it()
    {
        using TempFolder data = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { DataDirectory = data, NodeId = "n1", ShardCount = 2, MaxShardBytes = 1024 * 1024 });
        await node.RunAsync("create table t (id serial primary key, v uuid unique)");
        int count = 0;
        await SqlCalls.UntilAsync(
            async () =>
            {
                await node.RunAsync("insert into t (v) select gen_random_uuid() from generate_series(1, 100)");
                Assert.That(await node.RunAsync("select count(*) from t"), Is.EqualTo($"{count += 100}"));
                return (await node.HomeAsync()).Shards.Count > 1;
            },
            "the split");
        Assert.That(await ToolRun.ReadAsync("databases", "--data", data), Does.Match(@"^\S+\tcolocated\t11776-12799\t\d+( \d+)+\tn1\tn1"));
    }

    /// <summary>Gives a database the home that version 0.6 has stored for it: all slots of a shard.</summary>
    private static async Task GiveWholeShardAsync(ShardForgeCluster node, string? name, Slot inShard)
    {
        SqlEngine sql = node.Node.Sql;
        CatalogImage catalog = await sql.Catalogs.ReadLatestAsync(node.Node.Client, CancellationToken.None);
        DatabaseEntry database = catalog.Databases.All.Single(each => name is null ? each.Id.IsDefault : each.Name == name);
        await DatabaseMove.NarrowAsync(sql.For(database), name ?? sql.ClusterName, Homes.Of(catalog, database)!.Value,
            node.Node.ClusterState.ShardOf(inShard).Slots, CancellationToken.None);
    }

    private static Task<ShardForgeCluster> OpenAsync(int shards = 4) =>
        ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = shards });
}
