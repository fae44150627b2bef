using System.Collections.Concurrent;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Hosting;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

[Parallelizable(ParallelScope.All)]
public sealed class TableConsumerTests
{
    private const string Create = """create table "Items" ("Id" int primary key, n int)""";
    private const string CreateTotal = "create table total (n bigint, changes int); insert into total values (0, 0)";

    [Test]
    public async Task A_consumer_outlives_a_table_that_is_missing_renamed_or_replaced_by_a_view([Values] bool onOneCopy)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        Mirror mirror = new();
        await using TestHost host = await StartAsync(node, mirror, onOneCopy);
        (string Statement, string Rows)[] steps =
        [
            ($"""{Create}; insert into "Items" values (1, 1)""", "1=1"),
            ("""alter table "Items" rename to b; update b set n = 2""", "1=2"),
            ("""alter table b rename n to m; create view "Items" as select "Id", m as n from b; update b set m = 3""", "1=3"),
            ("""drop view "Items"; drop table b""", "1=3"),
            ("""create table c (k int primary key, n int); insert into c values (2, 4)""", "1=3"),
            ("""create view "Items" ("Id", n) as select * from c""", "2=4"),
            ("insert into c values (3, 5)", "2=4 3=5"),
            ("truncate c", ""),
        ];
        foreach ((string statement, string rows) in steps)
        {
            await node.RunAsync(statement);
            await TestHost.UntilAsync(() => mirror.ToString() == rows, statement);
        }

        Assert.That(host.IsRunning);
    }

    [Test]
    public async Task A_table_with_the_same_name_in_lower_case_does_not_take_a_consumer_over([Values] bool onOneCopy)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync(Create);
        Mirror mirror = new();
        await using (await StartAsync(node, mirror, onOneCopy))
        {
            await TestHost.UntilAsync(() => mirror.Resets == 1, "the first reset");
            await node.RunAsync("""create table items ("Id" int primary key, n int); insert into "Items" values (1, 1)""");
            await TestHost.UntilAsync(() => mirror.ToString() == "1=1", "the row of the first table");
        }

        await node.RunAsync("""insert into "Items" values (2, 2)""");
        await using (await StartAsync(node, mirror, onOneCopy))
            await TestHost.UntilAsync(() => mirror.ToString() == "1=1 2=2", "the same table after a restart");
    }

    [Test]
    public async Task A_set_ends_where_the_columns_change()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync(Create);
        Mirror mirror = new();
        await using (await StartAsync(node, mirror, onOneCopy: true))
            await TestHost.UntilAsync(() => mirror.Resets == 1, "the first reset");
        await node.RunAsync("""insert into "Items" values (1, 1)""");
        await node.RunAsync("""alter table "Items" rename n to m""");
        await node.RunAsync("""insert into "Items" values (2, 2)""");
        await using (await StartAsync(node, mirror, onOneCopy: true))
            await TestHost.UntilAsync(() => mirror.Sets.Contains(">1"), "a set of the rows that this release can read");
    }

    [Test]
    public async Task A_consumer_on_one_copy_resumes_after_its_position_although_its_table_was_renamed()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync($"""{Create}; create table other ("Id" int primary key, n int); insert into other values (7, 7)""");
        Mirror mirror = new();
        await using (await StartAsync(node, mirror, onOneCopy: true))
            await TestHost.UntilAsync(() => mirror.Resets == 1, "the first reset");
        await node.RunAsync("""alter table "Items" rename to b""");
        foreach (string change in (string[])["insert into b values (1, 0)", "update b set n = 1", "update b set n = 2", "delete from b"])
            await node.RunAsync(change);
        await using (await StartAsync(node, mirror, onOneCopy: true))
            await TestHost.UntilAsync(() => mirror.Sets.Contains(">0 0>1 1>2 2>"), "all transactions in one set");
        Assert.That(mirror.Resets, Is.EqualTo(1));

        await using (await StartAsync(node, mirror, onOneCopy: true, table: "other"))
            await TestHost.UntilAsync(() => mirror.ToString() == "7=7", "a reset for another table under the same name");
    }

    [Test, Category("Slow")]
    public async Task A_failing_consumer_is_started_again_where_it_failed_and_health_names_it([Values] bool onOneCopy)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync(Create);
        Mirror mirror = new();
        await using TestHost host = await StartAsync(node, mirror, onOneCopy);
        await TestHost.UntilAsync(() => mirror.Resets == 1, "the first reset");
        mirror.Fails = true;
        await node.RunAsync("""insert into "Items" values (1, 1)""");
        Assert.That(await TestHost.UntilFailingAsync(node), Does.Contain("mirror").IgnoreCase.And.Contain("out of order"));
        Assert.That(node.GetStatus().Health, Is.EqualTo(ClusterHealth.Degraded));
        mirror.Fails = false;
        await TestHost.UntilAsync(() => mirror.ToString() == "1=1" && TestHost.FindFailing(node) is null, "the recovery");
        Assert.That((mirror.Resets, host.IsRunning), Is.EqualTo((1, true)));
    }

    [Test, Category("Slow")]
    public async Task Health_names_the_nearest_table_of_a_wrong_name()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync(Create);
        await using TestHost host = await StartAsync(node, new Mirror(), onOneCopy: false, table: "Itms");
        Assert.That(await TestHost.UntilFailingAsync(node), Does.Contain("Did you mean \"Items\"?"));
        await node.RunAsync("""alter table "Items" rename to itms""");
        await TestHost.UntilAsync(() => TestHost.FindFailing(node) is null, "the recovery");
    }

    [Test, Category("Slow")]
    public async Task A_consumer_whose_history_is_gone_gets_a_reset()
    {
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { Nodes = 1, ShardCount = 1, HistoryWindow = TimeSpan.FromSeconds(1) });
        ShardForgeCluster node = cluster[0];
        await node.RunAsync(Create);
        Mirror mirror = new();
        await using (await StartAsync(node, mirror, onOneCopy: true))
            await TestHost.UntilAsync(() => mirror.Resets == 1, "the first reset");
        FeedPosition stopped = await node.GetFeedPositionAsync();
        await node.RunAsync("""insert into "Items" values (1, 1)""");
        await SqlCalls.UntilAsync(IsGoneAsync, "the history to go");
        await using (await StartAsync(node, mirror, onOneCopy: true))
            await TestHost.UntilAsync(() => mirror.Resets == 2 && mirror.ToString() == "1=1", "the second reset");

        async Task<bool> IsGoneAsync()
        {
            Task reading = node.Sql.ReadTableAsync("Items", stopped).CountAsync().AsTask();
            await reading.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            return reading.Exception?.InnerException is HistoryGoneException;
        }
    }

    [Test]
    public async Task Effects_commit_with_the_position_or_not_at_all([Values("sql", "ef", "ef with retries")] string way)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 2 });
        await node.RunAsync($"""{Create}; {CreateTotal}; insert into "Items" values (0, 100)""");
        int calls = 0;
        await using TestHost host = await StartTotalAsync(node, way, fails: () => Interlocked.Increment(ref calls) % 2 == 1);
        await UntilTotalAsync(node, "100|0");
        for (int i = 1; i <= 3; i++)
            await node.RunAsync($"""insert into "Items" values ({i}, {i})""");
        await UntilTotalAsync(node, "106|3");
        Assert.That(await node.AddAsync("changes", 0), Is.EqualTo(3));
    }

    [Test, Category("Slow")]
    public async Task Each_change_of_six_writers_is_applied_once_while_the_consumer_fails_and_moves()
    {
        const int Writers = 6, Writes = 150;
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        await cluster.AddClientNodeAsync();
        await cluster[0].RunAsync($"""{Create}; {CreateTotal}; insert into "Items" select i, 1 from generate_series(0, 9) i""");
        Random random = new(cluster.Seed);
        List<TestHost> hosts = [await StartTotalAsync(cluster[3], "ef", Fails)];
        await UntilTotalAsync(cluster[0], "10|0");
        for (int node = 0; node < 3; node++)
            hosts.Add(await StartTotalAsync(cluster[node], node == 1 ? "sql" : "ef", Fails));
        Task writing = Task.WhenAll(Enumerable.Range(0, Writers).Select(async writer =>
        {
            for (int i = 0; i < Writes; i++)
                await cluster[writer % 3].RunAsync($"""update "Items" set n = n + 1 where "Id" = {(writer + i) % 10}""");
        }));
        await SqlCalls.UntilAsync(async () => await cluster[0].RunAsync("select changes > 0 from total") == "t", "the first changes");
        await hosts[0].DisposeAsync();
        await writing;
        await UntilTotalAsync(cluster[0], $"{10 + (Writers * Writes)}|{Writers * Writes}");
        Assert.That(await cluster[0].AddAsync("changes", 0), Is.EqualTo(Writers * Writes));
        await Task.WhenAll(hosts.Skip(1).Select(static host => host.DisposeAsync().AsTask()));

        bool Fails()
        {
            lock (random)
                return random.Next(5) == 0;
        }
    }

    [Test]
    public void Two_consumers_cannot_share_a_name() => Assert.That(
        static () => new ServiceCollection().AddShardForgeLeaderTableConsumer<Mirror>("a", "x")
            .AddShardForgeLeaderTableConsumer<Total>("b", "x"),
        Throws.InvalidOperationException);

    private static Task<TestHost> StartAsync(ShardForgeCluster node, Mirror mirror, bool onOneCopy, string table = "Items") =>
        TestHost.StartAsync(node, services => _ = onOneCopy
            ? services.AddSingleton(mirror).AddShardForgeLeaderTableConsumer<Mirror>(table, "mirror")
            : services.AddSingleton(mirror).AddShardForgeTableConsumer<Mirror>(table));

    private static Task<TestHost> StartTotalAsync(ShardForgeCluster node, string way, Func<bool> fails) => TestHost.StartAsync(node,
        services => services.AddSingleton(way).AddSingleton(fails).AddShardForgeLeaderTableConsumer<Total>("Items", "total")
            .AddDbContext<DbContext>(ef => ef.UseNpgsql(node.ConnectionString,
                npgsql => _ = way == "ef with retries" ? npgsql.EnableRetryOnFailure() : npgsql)));

    private static Task UntilTotalAsync(ShardForgeCluster node, string total) =>
        SqlCalls.UntilAsync(async () => await node.RunAsync("table total") == total, total);

    private sealed class Mirror : ITableConsumer
    {
        private readonly ConcurrentDictionary<int, int> _rows = new();

        public ConcurrentQueue<string> Sets { get; } = new();

        public int Resets { get; private set; }

        public bool Fails { get; set; }

        public async Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken)
        {
            if (Fails)
                throw new InvalidDataException("out of order");
            if (set.IsReset)
            {
                _rows.Clear();
                await foreach (TableRow row in set.ReadRowsAsync(cancellationToken))
                    _rows[row.Get<int>("Id")] = row.Get<int>("n");
                Resets++;
            }

            foreach (TableRowChange change in set.Changes)
            {
                if (change.New is { } row)
                    _rows[row.Get<int>("Id")] = row.Get<int>("n");
                else
                    _rows.TryRemove(change.Row.Get<int>("Id"), out _);
            }

            Sets.Enqueue(string.Join(' ', set.Changes.Select(static change => $"{change.Old?["n"]}>{change.New?["n"]}")));
        }

        public override string ToString() => string.Join(' ', _rows.ToArray().Select(static row => $"{row.Key}={row.Value}").Order());
    }

    /// <summary>Keeps the sum in a row and the number of changes in a key too, and may fail after it has written both.</summary>
    private sealed class Total(ShardForgeCluster node, DbContext context, string way, Func<bool> fails) : ITableConsumer
    {
        public Task WrapTransactionAsync(Func<Task> transaction) => context.Database.CreateExecutionStrategy().ExecuteAsync(transaction);

        public async Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken)
        {
            int sum = set.IsReset
                ? await set.ReadRowsAsync(cancellationToken).Select(static row => row.Get<int>("n")).SumAsync(cancellationToken)
                : set.Changes.Sum(static change => (change.New?.Get<int>("n") ?? 0) - (change.Old?.Get<int>("n") ?? 0));
            string update = $"update total set n = {(set.IsReset ? "" : "n + ")}{sum}, changes = changes + {set.Changes.Count}";
            await (way == "sql" ? (Task)node.RunAsync(update) : context.Database.ExecuteSqlRawAsync(update, cancellationToken));
            await node.AddAsync("changes", set.Changes.Count, cancellationToken);
            if (fails())
                throw new TransactionConflictException("The test has lost a conflict.");
        }
    }
}
