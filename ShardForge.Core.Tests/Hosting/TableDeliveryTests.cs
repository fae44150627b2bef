using System.Collections.Concurrent;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Hosting;
using ShardForge.Sql;
using ShardForge.Sql.AdoNet.Feed;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

/// <summary>What can be watched, how its changes are joined to sets, and how a consumer is called for them.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class TableDeliveryTests
{
    private const string Create = "create table t (id int primary key, n int)";

    [Test]
    public async Task Only_a_view_of_plain_columns_of_all_rows_can_be_watched()
    {
        await using ShardForgeCluster node = await OpenAsync($"{Create}; insert into t values (1, 2)");
        string[] others =
        [
            "select * from t where n > 0", "select * from t limit 1", "select * from t offset 1", "select distinct n from t",
            "select distinct on (n) id from t", "select n from t group by n", "select id, n + 1 from t", "select * from only t",
            "select t.id from t, t u", "select id from t union select n from t", "select id, n from t u (n, id)",
            "with t as (select * from t where n > 0) select * from t",
        ];
        foreach (string query in others)
        {
            await node.RunAsync($"drop view if exists v; create view v as {query}");
            Task reading = node.Sql.ReadTableAsync("v", FeedPosition.Now).CountAsync().AsTask();
            Assert.That(await reading.StateAsync(), Is.EqualTo("42P01"), query);
        }

        await node.RunAsync("drop view v; create view v as select n as id, id as n from t");
        TableRow row = await node.Sql.ReadTableAsync("v", FeedPosition.Now).SingleAsync();
        Assert.That((row["id"], row["n"]), Is.EqualTo((2, 1)));
    }

    [Test]
    public async Task A_row_finds_its_columns_as_a_data_reader_does()
    {
        await using ShardForgeCluster node = await OpenAsync("""
            create table t ("N" int, n int, empty int, twice int generated always as (2 * n) virtual); insert into t values (1, 2)
            """);
        TableRow row = await node.Sql.ReadTableAsync("t", FeedPosition.Now).SingleAsync();
        Assert.That(row.Columns, Is.EqualTo(["N", "n", "empty"]));
        Assert.That((row.Get<long?>("N"), row.Get<string>("n"), row.Get<int?>("EMPTY")), Is.EqualTo((1L, "2", (int?)null)));
        Assert.That(() => row.Get<int>("empty"), Throws.TypeOf<InvalidCastException>());
        Assert.That(() => row["twice"], Throws.TypeOf<KeyNotFoundException>());
    }

    [Test]
    public async Task A_batch_has_whole_transactions_up_to_its_size_and_ends_before_a_reset_or_an_error()
    {
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await using ShardForgeCluster node = await OpenAsync(Create);
        FeedPosition start = await node.GetFeedPositionAsync();
        string[] statements =
        [
            "insert into t values (1), (2), (3)", "update t set n = 1 where id = 1", "delete from t where id = 2",
            "insert into t values (4)", "truncate t", "insert into t values (5)",
        ];
        foreach (string statement in statements)
            await node.RunAsync(statement);

        await using TableFeed feed = new(node.Sql, "t", start, WatchOptions.Default);
        List<string> seen = [];
        while (!seen.Contains("Insert 5"))
        {
            TableChangeSet set = await feed.NextBatchAsync(changesWanted: 2, limit.Token);
            Assert.That(set.Changes.Count(change => change.Position != set.Changes[^1].Position), Is.LessThan(2));
            seen.AddRange(set.IsReset ? ["reset"] : set.Changes.Select(static change => $"{change.Kind} {change.Row["id"]}"));
        }

        Assert.That(seen, Is.EqualTo(["Insert 1", "Insert 2", "Insert 3", "Update 1", "Delete 2", "Insert 4", "reset", "Insert 5"]));
        await node.RunAsync("delete from t");
        await node.RunAsync("drop table t");
        seen.Clear();
        Assert.That(await ReadOnAsync().StateAsync(), Is.EqualTo("42P01"));
        Assert.That(seen, Is.EqualTo(["Delete"]));

        async Task ReadOnAsync()
        {
            while (true)
                seen.AddRange((await feed.NextBatchAsync(changesWanted: 9, limit.Token)).Changes.Select(static each => $"{each.Kind}"));
        }
    }

    [Test, Category("Slow")]
    public async Task A_failed_reset_is_repeated_with_a_new_consumer_after_the_first_and_its_scope_are_disposed([Values] bool onOneCopy)
    {
        await using ShardForgeCluster node = await OpenAsync(Create);
        ConcurrentQueue<string> events = new();
        await using TestHost host = await TestHost.StartAsync(node, services => _ = onOneCopy
            ? services.AddSingleton(events).AddScoped<Scoped>().AddShardForgeLeaderTableConsumer<FailsOnce>("t", "once")
            : services.AddSingleton(events).AddScoped<Scoped>().AddShardForgeTableConsumer<FailsOnce>("t"));
        await TestHost.UntilAsync(() => events.Count >= 6, "two calls");
        Assert.That(events.Take(6), Is.EqualTo(["reset", "consumer", "scope", "reset", "consumer", "scope"]));
    }

    [Test]
    public void Options_that_cannot_work_are_refused_at_registration()
    {
        TableCacheOptions[] wrong =
        [
            new() { Capacity = 0 }, new() { MaxStaleness = TimeSpan.FromMilliseconds(99) }, new() { MaxStaleness = TimeSpan.FromHours(25) },
        ];
        ServiceCollection services = new();
        foreach (TableCacheOptions options in wrong)
            Assert.That(() => Add(options), Throws.TypeOf<ArgumentOutOfRangeException>());
        Assert.That(() => services.AddShardForgeTableConsumer<FailsOnce>("t", new() { BatchSize = 0 }),
            Throws.TypeOf<ArgumentOutOfRangeException>());
        Add(new() { Capacity = 1, MaxStaleness = TimeSpan.FromMilliseconds(100) });
        Assert.That(() => Add(new()), Throws.InvalidOperationException);

        void Add(TableCacheOptions options) => services.AddShardForgeTableCache<int, string>("t", static (_, _, _) => new(""), options);
    }

    private static async Task<ShardForgeCluster> OpenAsync(string schema)
    {
        ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync(schema);
        return node;
    }

    private sealed class Scoped(ConcurrentQueue<string> events) : IAsyncDisposable
    {
        public ConcurrentQueue<string> Events => events;

        public async ValueTask DisposeAsync()
        {
            await Task.Delay(20);
            events.Enqueue("scope");
        }
    }

    private sealed class FailsOnce(Scoped scoped) : ITableConsumer, IAsyncDisposable
    {
        public Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken)
        {
            scoped.Events.Enqueue(set.IsReset ? "reset" : "changes");
            return scoped.Events.Count == 1 ? throw new InvalidDataException("out of order") : Task.CompletedTask;
        }

        public async ValueTask DisposeAsync()
        {
            await Task.Delay(50);
            scoped.Events.Enqueue("consumer");
        }
    }
}
