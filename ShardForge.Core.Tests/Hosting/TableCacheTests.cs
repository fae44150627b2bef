using System.Transactions;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Hosting;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

[Parallelizable(ParallelScope.All)]
public sealed class TableCacheTests
{
    private const string Create = "create table t (id int primary key, v text); insert into t values (1, 'a')";

    [Test]
    public async Task A_value_whose_row_changes_during_its_load_is_not_kept()
    {
        await using ShardForgeCluster node = await OpenAsync(Create);
        await using Cached<int> cached = await Cached<int>.StartAsync(node, 0, static id => $"select v from t where id = {id}");
        cached.AfterRead = async () =>
        {
            cached.AfterRead = null;
            await node.RunAsync("update t set v = 'b'");
            await cached.Cache.CatchUpAsync();
        };
        Assert.That(await cached.Cache.GetAsync(1), Is.EqualTo("a"));
        await cached.UntilKeptAsync(1);
        Assert.That(await cached.Cache.GetAsync(1), Is.EqualTo("b"));
    }

    [Test]
    public async Task No_change_of_the_rows_or_the_schema_leaves_a_value_stale()
    {
        await using ShardForgeCluster node = await OpenAsync("""
            create type mood as enum ('a', 'b'); create table t (id int primary key, v mood); create table u (id int, v text)
            """);
        await using Cached<int> cached = await Cached<int>.StartAsync(node, 0, static id => $"select v from t where id = {id}");
        (string Statement, string Value)[] steps =
        [
            ("insert into t values (1, 'a')", "a"),
            ("update t set v = 'b'", "b"),
            ("alter type mood rename value 'b' to 'c'", "c"),
            ("alter table t drop v, add v text default 'd'", "d"),
            ("alter table t alter id type bigint, alter v type text using v || '!'", "d!"),
            ("update t set id = 2", ""),
            ("alter table t rename to s; create view t as table s; update s set id = 1, v = 'e'", "e"),
            ("alter table s rename id to k; alter table s add w text default 'f'", "e"),
            ("drop view t; create view t as select k as id, w as v from s", "f"),
            ("update s set w = 'g'", "g"),
            ("drop view t; create view t as select id, u.v from s join u on k = id", ""),
            ("insert into u values (1, 'h')", "h"),
            ("drop view t; drop table s; create table t (id int primary key, v text); insert into t values (1, 'i')", "i"),
            ("truncate t", ""),
        ];
        foreach ((string statement, string value) in steps)
        {
            await node.RunAsync(statement);
            await cached.Cache.CatchUpAsync();
            Assert.That(await cached.Cache.GetAsync(1), Is.EqualTo(value), statement);
            if (!statement.Contains(" u ", StringComparison.Ordinal))
                await cached.UntilKeptAsync(1);
        }
    }

    [TestCase("alter table t drop constraint t_pkey, add primary key (other), add unique (id)")]
    [TestCase("alter table t drop constraint t_pkey, add primary key (other); alter table t rename to s; "
        + "create view t as select id, v from s")]
    public async Task Another_primary_key_leaves_no_value_stale(string migration)
    {
        await using ShardForgeCluster node =
            await OpenAsync("create table t (id int primary key, other int, v text); insert into t values (1, 7, 'a')");
        await using Cached<int> cached = await Cached<int>.StartAsync(node, 1, static id => $"select v from t where id = {id}");
        await node.RunAsync(migration);
        await cached.Cache.CatchUpAsync();
        Assert.That(await cached.Cache.GetAsync(1), Is.EqualTo("a"));
        await node.RunAsync("update t set v = 'b'");
        await cached.Cache.CatchUpAsync();
        Assert.That(await cached.Cache.GetAsync(1), Is.EqualTo("b"));
    }

    [Test]
    public async Task Keys_are_matched_with_rows_as_SQL_compares_them()
    {
        await using ShardForgeCluster node = await OpenAsync("""
            create extension citext; create table t (id int primary key, name citext, size numeric); insert into t values (1, 'tea', 1.0)
            """);
        await using Cached<(string Name, int Size)> cached = await Cached<(string Name, int Size)>.StartAsync(node, ("TEA", 1),
            static key => $"select id from t where name = '{key.Name}' and size = {key.Size} order by id",
            new() { KeyColumns = ["name", "size"] });
        await node.RunAsync("insert into t values (2, 'Tea', 1.00)");
        await cached.Cache.CatchUpAsync();
        Assert.That(await cached.Cache.GetAsync(("TEA", 1)), Is.EqualTo("1 2"));
        await node.RunAsync("update t set size = 2 where id = 1");
        await cached.Cache.CatchUpAsync();
        Assert.That(await cached.Cache.GetAsync(("TEA", 1)), Is.EqualTo("2"));
    }

    [Test]
    public async Task Keys_that_cannot_be_matched_are_never_cached()
    {
        using TestLog log = new();
        await using ShardForgeCluster node = await OpenAsync("create table t (day text primary key)");
        await using TestHost host = await TestHost.StartAsync(node, services => services
            .AddSingleton<Microsoft.Extensions.Logging.ILoggerFactory>(log)
            .AddShardForgeTableCache<DayOfWeek, string>("t", static (_, day, _) => new($"{day}")));
        await TestHost.UntilAsync(() => log.Has("a key of DayOfWeek cannot be compared with day text"), "the warning");
        Assert.That(await host.Get<TableCache<DayOfWeek, string>>().GetAsync(DayOfWeek.Monday), Is.EqualTo("Monday"));
        Assert.That(host.Get<TableCache<DayOfWeek, string>>().Count, Is.Zero);
    }

    [Test]
    public async Task The_cache_keeps_its_capacity_and_the_values_in_use_but_no_failure()
    {
        await using ShardForgeCluster node = await OpenAsync(Create);
        await using Cached<int> cached = await Cached<int>.StartAsync(
            node, 1, static id => $"select 100 / {id}", new() { Capacity = 16, MaxStaleness = TimeSpan.FromHours(1) });
        int before = cached.Loads;
        for (int id = 2; id < 102; id++)
            Assert.That((await cached.Cache.GetAsync(id), await cached.Cache.GetAsync(1)), Is.EqualTo(($"{100 / id}", "100")));
        Assert.That(cached.Cache.Count, Is.InRange(8, 16));
        for (int i = 0; i < 2; i++)
            Assert.That(await cached.Cache.GetAsync(0).AsTask().StateAsync(), Is.EqualTo("22012"));
        Assert.That(cached.Loads - before, Is.EqualTo(102));
    }

    [Test]
    public async Task A_load_does_not_see_the_transaction_of_its_caller()
    {
        await using ShardForgeCluster node = await OpenAsync(Create);
        await using Cached<int> cached = await Cached<int>.StartAsync(node, 0, static id => $"select v from t where id = {id}");
        using TransactionScope scope = new(TransactionScopeAsyncFlowOption.Enabled);
        await node.RunAsync("update t set v = 'uncommitted'");
        Assert.That(await cached.Cache.GetAsync(1), Is.EqualTo("a"));
    }

    [Test, Category("Slow")]
    public async Task A_copy_sees_the_commits_of_others_on_request_and_gives_no_old_value_when_it_is_cut_off()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await cluster[0].RunAsync(Create);
        await using Cached<int> cached = await Cached<int>.StartAsync(
            cluster[2], 1, static id => $"select v from t where id = {id}", new() { MaxStaleness = TimeSpan.FromSeconds(2) });
        for (int i = 0; i < 50; i++)
        {
            await cluster[i % 3].RunAsync($"update t set v = '{i}'");
            await cached.Cache.CatchUpAsync();
            Assert.That(await cached.Cache.GetAsync(1), Is.EqualTo($"{i}"), $"seed {cluster.Seed}");
        }

        await cached.UntilKeptAsync(1);
        cluster.Isolate(2);
        await TestHost.UntilAsync(() => !cached.Cache.GetAsync(1).AsTask().IsCompleted, "the cache to distrust its value");
    }

    private static async Task<ShardForgeCluster> OpenAsync(string schema)
    {
        ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1, Enlist = true });
        await node.RunAsync(schema);
        return node;
    }

    private sealed class Cached<TKey> : IAsyncDisposable
        where TKey : notnull
    {
        private TestHost _host = null!;
        private int _loads;

        public TableCache<TKey, string> Cache => _host.Get<TableCache<TKey, string>>();

        public int Loads => _loads;

        public Func<Task>? AfterRead { get; set; }

        /// <summary>Starts a cache of the table t, and waits until it keeps a first key.</summary>
        public static async Task<Cached<TKey>> StartAsync(
            ShardForgeCluster node, TKey first, Func<TKey, string> query, TableCacheOptions? options = null)
        {
            Cached<TKey> cached = new();
            cached._host = await TestHost.StartAsync(
                node, services => services.AddShardForgeTableCache<TKey, string>("t", LoadAsync, options));
            await cached.UntilKeptAsync(first);
            return cached;

            async ValueTask<string?> LoadAsync(IServiceProvider services, TKey key, CancellationToken cancellationToken)
            {
                Interlocked.Increment(ref cached._loads);
                string value = await node.RunAsync(query(key));
                await (cached.AfterRead?.Invoke() ?? Task.CompletedTask);
                return value;
            }
        }

        public Task UntilKeptAsync(TKey key) => SqlCalls.UntilAsync(
            async () =>
            {
                await Cache.GetAsync(key);
                int before = _loads;
                await Cache.GetAsync(key);
                return _loads == before;
            },
            $"the value of {key} to be kept");

        public ValueTask DisposeAsync() => _host.DisposeAsync();
    }
}
