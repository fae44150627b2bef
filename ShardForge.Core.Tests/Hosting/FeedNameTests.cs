using System.Collections.Concurrent;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Hosting;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Backup;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Hosting;

/// <summary>Streams, caches and consumers show the table that the application's own connections reach by its name.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class FeedNameTests
{
    private const string Tables = """
        create table orders (id int primary key, n int); create table total (n int); insert into total values (0)
        """;

    // Each way leads to a database "shop" whose only order is (1, 5).
    private static readonly Dictionary<string, (string Database, string Statement)[]> s_ways = new()
    {
        ["exchanged"] = [("postgres", "alter database shop rename to broken"), ("postgres", "alter database copy rename to shop")],
        ["created again"] = [("postgres", "drop database shop with (force)"), ("postgres", "create database shop template copy")],
        ["schemas exchanged"] =
            [("shop", "alter schema public rename to broken"), ("shop", "alter schema copy rename to public")],
        ["search path"] = [("postgres", "alter database shop set search_path = copy")],
    };

    [Test]
    public async Task A_cache_and_a_consumer_go_with_the_name(
        [Values("exchanged", "created again", "schemas exchanged", "search path")] string way, [Values] bool isDown, [Values] bool isOne)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await CreateAsync(node);
        await ReplaceUnderAsync(node, node, way, isDown, isOne);
    }

    [Test, Category("Slow")]
    public async Task A_client_node_of_three_nodes_goes_with_the_name([Values] bool isDown)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await cluster.AddClientNodeAsync();
        await CreateAsync(cluster[0]);
        await ReplaceUnderAsync(cluster[3], cluster[1], "exchanged", isDown, isOne: true);
    }

    [Test]
    public async Task A_consumer_that_is_behind_gets_no_change_of_the_replaced_database([Values] bool isOfRelease05)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await CreateAsync(node);
        Total total = new(node);
        await using (await StartAsync(node, total, isOne: true))
            await UntilTotalAsync(node, "5");
        await ShortenNoteAsync(node, isOfRelease05);
        await RunAsync(node, "shop", "insert into orders values (2, 10)");
        await using (await StartAsync(node, total, isOne: true))
            await UntilTotalAsync(node, "15");

        await ShortenNoteAsync(node, isOfRelease05);
        await RunAsync(node, "shop", "insert into orders values (3, 1000)");
        await ReplaceAsync(node, "exchanged");
        await using (await StartAsync(node, total, isOne: true))
            await UntilTotalAsync(node, "5");
        Assert.That(total.Calls, Is.EqualTo(["reset 5", "10", "reset 5"]));
    }

    [Test]
    public async Task A_consumer_starts_over_in_a_database_that_is_restored_under_its_name([Values] bool isDown)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await CreateAsync(node);
        MemoryStore store = new();
        await node.BackupAsync(store, new() { Chain = "c", BytesPerSecond = 0 });
        await RunAsync(node, "shop", "insert into orders values (2, 10)");
        Total total = new(node);
        TestHost host = await StartAsync(node, total, isOne: true);
        await UntilTotalAsync(node, "15");
        if (isDown)
            await host.DisposeAsync();
        await node.RunAsync("drop database shop with (force)");
        await node.RestoreAsync(store, new() { Chain = "c", Database = "shop" });
        await using (isDown ? await StartAsync(node, total, isOne: true) : host)
            await UntilTotalAsync(node, "5");
    }

    [Test]
    public async Task A_call_during_which_the_names_are_exchanged_is_rolled_back()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await CreateAsync(node);
        await RunAsync(node, "copy", "create table seen as table total with no data");
        Total total = new(node);
        await using TestHost host = await StartAsync(node, total, isOne: true);
        await UntilTotalAsync(node, "5");
        TaskCompletionSource called = new(TaskCreationOptions.RunContinuationsAsynchronously), replaced = new();
        total.Before = async () =>
        {
            total.Before = null;
            called.SetResult();
            await replaced.Task;
            await RunAsync(node, "shop", "insert into seen values (1000)");
        };
        await RunAsync(node, "shop", "insert into orders values (2, 1000)");
        await called.Task.WaitAsync(SqlCalls.Limit);
        await ReplaceAsync(node, "exchanged");
        replaced.SetResult();
        await UntilTotalAsync(node, "5");
        Assert.That(await RunAsync(node, "shop", "table seen"), Is.Empty);
    }

    [Test]
    public async Task A_consumer_waits_for_the_name_and_misses_nothing_if_its_database_gets_it_back()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await CreateAsync(node);
        Total total = new(node);
        await using TestHost host = await StartAsync(node, total, isOne: true);
        await UntilTotalAsync(node, "5");
        TableCache<int, string> cache = host.Get<TableCache<int, string>>();
        Assert.That(await cache.GetAsync(1), Is.EqualTo("5"));
        await node.RunAsync("alter database shop rename to away");
        await RunAsync(node, "away", "insert into orders values (2, 10)");
        await cache.CatchUpAsync();
        Assert.That(await cache.GetAsync(1).AsTask().StateAsync(), Is.EqualTo("3D000"));
        await node.RunAsync("alter database away rename to shop");
        await UntilTotalAsync(node, "15");
        Assert.That(total.Calls, Is.EqualTo(["reset 5", "10"]));
    }

    [TestCase("exchanged", false), TestCase("exchanged", true), TestCase("created again", true)]
    [TestCase("schemas exchanged", false), TestCase("schemas exchanged", true)]
    [TestCase("search path", false), TestCase("search path", true)]
    public async Task A_stream_continues_under_the_name_with_a_reset(string way, bool isDown)
    {
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await CreateAsync(node);
        ShardForgeDataSource shop = node.Sql.ForDatabase("shop");
        FeedPosition start = await node.GetFeedPositionAsync();
        await RunAsync(node, "shop", "update orders set n = 6");
        await using IAsyncEnumerator<TableChangeSet> live = Watch(start);
        Assert.That(await live.MoveNextAsync());
        FeedPosition before = live.Current.Position;
        await ReplaceAsync(node, way);
        await using IAsyncEnumerator<TableChangeSet> resumed = Watch(before);
        IAsyncEnumerator<TableChangeSet> feed = isDown ? resumed : live;
        Assert.That(await feed.MoveNextAsync() && feed.Current.IsReset);
        Assert.That((await shop.ReadTableAsync("orders", feed.Current.Position).SingleAsync())["n"], Is.EqualTo(5));
        Assert.That((await shop.ReadTableAsync("orders", before).SingleAsync())["n"], Is.EqualTo(6));
        await RunAsync(node, "shop", "update orders set n = 7");
        Assert.That(await feed.MoveNextAsync() ? feed.Current.Changes[0].Old!["n"] : null, Is.EqualTo(5));

        IAsyncEnumerator<TableChangeSet> Watch(FeedPosition from) =>
            shop.WatchTableAsync("orders", from).Where(static set => !set.IsProgress).GetAsyncEnumerator(limit.Token);
    }

    [Test]
    public async Task A_stream_that_has_stopped_between_the_two_renames_of_an_exchange_gets_a_reset()
    {
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await CreateAsync(node);
        await RunAsync(node, "shop", "alter schema public rename to broken");
        FeedPosition between = await node.GetFeedPositionAsync();
        await RunAsync(node, "shop", "alter schema copy rename to public");
        await RunAsync(node, "shop", "update orders set n = 7");
        Assert.That(await node.Sql.ForDatabase("shop").WatchTableAsync("orders", between).Where(static set => !set.IsProgress)
            .Take(2).Select(static set => set.IsReset).ToListAsync(limit.Token), Is.EqualTo([true, false]));
    }

    private static async Task ReplaceUnderAsync(ShardForgeCluster node, ShardForgeCluster other, string way, bool isDown, bool isOne)
    {
        Total total = new(node);
        TestHost host = await StartAsync(node, total, isOne);
        await UntilTotalAsync(node, "5");
        await RunAsync(other, "shop", "update orders set n = 0");
        await UntilTotalAsync(node, "0");
        Assert.That(await ReadAsync(), Is.EqualTo("0"));
        if (isDown)
            await host.DisposeAsync();
        await ReplaceAsync(other, way);
        await RunAsync(other, "shop", "update orders set n = 20; insert into orders values (2, 100)");
        if (way != "created again")
        {
            await RunAsync(other, way == "exchanged" ? "broken" : "shop",
                $"insert into {(way == "schemas exchanged" ? "broken" : "public")}.orders values (3, 1000)");
        }

        await using TestHost running = host = isDown ? await StartAsync(node, total, isOne) : host;
        Assert.That(await ReadAsync(), Is.EqualTo("20"));
        await UntilTotalAsync(node, "120");
        await RunAsync(other, "shop", "update orders set n = 21 where id = 1");
        Assert.That(await ReadAsync(), Is.EqualTo("21"));
        await UntilTotalAsync(node, "121");

        async Task<string?> ReadAsync()
        {
            await host.Get<TableCache<int, string>>().CatchUpAsync();
            return await host.Get<TableCache<int, string>>().GetAsync(1);
        }
    }

    private static async Task CreateAsync(ShardForgeCluster node)
    {
        await node.RunAsync("create database shop");
        await RunAsync(node, "shop", $"""
            {Tables}; insert into orders values (1, 5);
            create schema copy; set search_path = copy; {Tables}; insert into orders values (1, 5)
            """);
        await node.RunAsync("create database copy template shop");
    }

    private static async Task ReplaceAsync(ShardForgeCluster node, string way)
    {
        foreach ((string database, string statement) in s_ways[way])
            await RunAsync(node, database, statement);
    }

    // Version 0.5 has stored the position and the table's OID alone, in the slot of the note's hash.
    private static async Task ShortenNoteAsync(ShardForgeCluster node, bool isWanted)
    {
        const string Name = "consumer/shop/total";
        SystemNotes central = new(node.Node.Client) { Slot = Slot.OfCatalog };
        byte[]? note = await central.ReadAsync(Name, default);
        Assert.That(note, Is.Not.Null, "no other shard than the catalog's is needed for the position");
        if (!isWanted)
            return;
        await central.ChangeAsync(Name, static _ => null, default);
        await new SystemNotes(node.Node.Client).ChangeAsync(Name, _ => note![..(FeedPosition.Bytes + sizeof(uint))], default);
    }

    private static async Task<string> RunAsync(ShardForgeCluster node, string database, string text)
    {
        await using ShardForgeConnection connection = await node.Sql.ForDatabase(database).OpenConnectionAsync();
        return await connection.RunAsync(text);
    }

    private static Task UntilTotalAsync(ShardForgeCluster node, string total) =>
        SqlCalls.UntilAsync(async () => await RunAsync(node, "shop", "table total") == total, total);

    private static Task<TestHost> StartAsync(ShardForgeCluster node, Total total, bool isOne) => TestHost.StartAsync(node, services =>
    {
        services.AddSingleton(total).AddShardForgeTableCache<int, string>(
            "orders", async (_, id, _) => await RunAsync(node, "shop", $"select n from orders where id = {id}"),
            new() { Database = "shop" });
        _ = isOne ? services.AddShardForgeLeaderTableConsumer<Total>("orders", "total", new() { Database = "shop" })
            : services.AddShardForgeTableConsumer<Total>("orders", new() { Database = "shop" });
    });

    private sealed class Total(ShardForgeCluster node) : ITableConsumer
    {
        public ConcurrentQueue<string> Calls { get; } = new();

        public Func<Task>? Before { get; set; }

        public async Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken)
        {
            await (Before?.Invoke() ?? Task.CompletedTask);
            int sum = set.IsReset
                ? await set.ReadRowsAsync(cancellationToken).Select(static row => row.Get<int>("n")).SumAsync(cancellationToken)
                : set.Changes.Sum(static change => (change.New?.Get<int>("n") ?? 0) - (change.Old?.Get<int>("n") ?? 0));
            Calls.Enqueue($"{(set.IsReset ? "reset " : "")}{sum}");
            await RunAsync(node, "shop", $"update total set n = {(set.IsReset ? "" : "n + ")}{sum}");
        }
    }
}
