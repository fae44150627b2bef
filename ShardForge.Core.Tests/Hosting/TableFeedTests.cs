using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

[Parallelizable(ParallelScope.All)]
public sealed class TableFeedTests
{
    private static readonly (string Statement, string? Delivered)[] s_steps =
    [
        ("create table t (id int primary key, v text); create table other (id int)", null),
        ("insert into t values (1, 'a'), (2, 'b'); insert into other values (1)", ">1,a >2,b"),
        ("begin; insert into t values (9, 'x'); rollback; select * from t for update", null),
        ("insert into t values (9, 'x'); delete from t where id = 9", null),
        ("update t set v = 'c' where id = 1; update t set id = 0 where id = 2", "2,b> >0,b 1,a>1,c"),
        ("alter table t add n int default 7; create index on t (v)", null),
        ("update t set v = null where id = 0", "0,b,7>0,,7"),
        ("alter table t drop v; update t set n = 8 where id = 1", "1,c,7>1,8"),
        ("alter table t alter n type text using n || '!'", "reset"),
        ("delete from t where id = 0", "0,7!>"),
        ("alter table t rename to u; insert into u values (3, 'u')", ">3,u"),
        ("alter table u rename to t; truncate t", "reset"),
        ("drop table t; create table t (id int, v text) partition by list (id)", null),
        ("create table t1 partition of t for values in (1); create table t2 partition of t default", null),
        ("insert into t values (1, 'p')", ">1,p"),
        ("update t set id = 2", "1,p> >2,p"),
        ("alter table t detach partition t2", "reset"),
        ("insert into t2 values (5, 'x'); insert into t values (1, 'end')", ">1,end"),
    ];

    [TestCase(1, false), TestCase(3, false, Category = "Slow"), TestCase(3, true, Category = "Slow")]
    public async Task Changes_arrive_in_whole_transactions_across_schema_changes_and_resume_anywhere(int nodes, bool onClientNode)
    {
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes });
        if (onClientNode)
            await cluster.AddClientNodeAsync();
        List<FeedPosition> positions = [await cluster[0].GetFeedPositionAsync()];
        await cluster[0].RunAsync(s_steps[0].Statement);
        await using IAsyncEnumerator<TableChangeSet> live =
            cluster[cluster.Count - 1].Sql.WatchTableAsync("t", FeedPosition.Now).GetAsyncEnumerator(limit.Token);
        Assert.That(await live.MoveNextAsync() && live.Current.IsProgress);
        foreach ((string statement, string? delivered) in s_steps[1..])
        {
            await cluster[0].RunAsync(statement);
            if (delivered is null)
                continue;
            Assert.That(Show(await NextAsync(live)), Is.EqualTo(delivered), statement);
            positions.Add(live.Current.Position);
        }

        // The last table of the name is another one, so a feed cannot start while the first has a different name.
        string[] all = [.. s_steps.Select(static step => step.Delivered).OfType<string>()];
        foreach (int from in Enumerable.Range(0, all.Length).Where(from => from == 0 || all[from - 1] != ">3,u"))
        {
            Assert.That(await cluster[from % cluster.Count].Sql.WatchTableAsync("public.t", positions[from])
                .Where(static set => !set.IsProgress)
                .Take(all.Length - from).Select(Show).ToListAsync(limit.Token), Is.EqualTo(all[from..]));
        }

        Assert.That(await cluster[0].Sql.ReadTableAsync("t", positions[5]).Select(Show).ToListAsync(), Is.EqualTo(["0,7!", "1,8!"]));
        await cluster[0].RunAsync("drop table t");
        Assert.That(await NextAsync(live).StateAsync(), Is.EqualTo("42P01"));
    }

    [Test]
    public async Task Rows_of_another_database_have_typed_and_large_values()
    {
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 1 });
        await cluster[0].RunAsync("create database shop");
        ShardForgeDataSource shop = cluster[0].Sql.ForDatabase("shop");
        await using ShardForgeConnection connection = await shop.OpenConnectionAsync();
        await connection.RunAsync("""
            create type mood as enum ('glad');
            create table "Orders" ("Id" int primary key, price numeric, mood mood, n int, body text)
            """);
        await connection.RunAsync("""
            insert into "Orders" select 1, 2.5, 'glad', null, string_agg(md5(i::text), '') from generate_series(1, 8000) i
            """);
        await connection.RunAsync("""update "Orders" set n = 1""");
        TableRowChange update = await shop.WatchTableAsync("Orders", FeedPosition.Beginning).SelectMany(static set => set.Changes)
            .FirstAsync(static change => change.Kind == RowChangeKind.Update, limit.Token);
        TableRow old = update.Old!;
        Assert.That((old.Get<long>("id"), old["price"], old["mood"], old.Get<int?>("n")), Is.EqualTo((1L, 2.5m, "glad", (int?)null)));
        Assert.That(update.Row.Get<string>("body"), Has.Length.EqualTo(256_000).And.EqualTo(old["body"]));
        Assert.That(await shop.ReadTableAsync("Orders", FeedPosition.Now).Select(Show).SingleAsync(), Is.EqualTo(Show(update.New)));
        Assert.That(() => old.Get<int>("n"), Throws.TypeOf<InvalidCastException>());
        Assert.That(() => old["none"], Throws.TypeOf<KeyNotFoundException>());
        foreach (string name in (string[])["Orders", "pg_class", "a.b.c.d", "\""])
            Assert.That(await cluster[0].Sql.WatchTableAsync(name, limit.Token).AnyAsync().AsTask().StateAsync(), Is.EqualTo("42P01"));
        Assert.That((await shop.WatchTableAsync("Orders", limit.Token).FirstAsync()).IsReset);
    }

    [Test]
    public async Task A_move_is_no_reset_unless_it_may_have_changed_values()
    {
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 2 });
        await node.RunAsync("create table t (id int primary key, v text); insert into t values (1, 'a'), (2, 'b'), (3, 'c')");
        await using IAsyncEnumerator<TableChangeSet> feed =
            node.Sql.WatchTableAsync("t", await node.GetFeedPositionAsync()).GetAsyncEnumerator(limit.Token);
        await node.RunAsync("vacuum full t");
        await node.RunAsync("alter table t set (colocation = false)");
        (string Statement, string Delivered)[] steps =
        [
            ("update t set v = 'x' where id = 1", "1,a>1,x"),
            ("delete from t where id = 2; alter table t set (colocation = true); update t set v = 'y' where id = 3", "2,b> 3,c>3,y"),
            ("alter table t alter v type text using v || '!'", "reset"),
            ("alter table t set (colocation = false); alter table t alter v type text using v || '?'", "reset"),
            ("delete from t where id = 1", "1,x!?>"),
        ];
        foreach ((string statement, string delivered) in steps)
        {
            await node.RunAsync(statement);
            Assert.That(Show(await NextAsync(feed)), Is.EqualTo(delivered), statement);
        }
    }

    [Test]
    public async Task Capitals_need_no_quotes_and_a_wrong_name_is_told_the_nearest_table()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync("""
            create schema shop; create schema "Sales"; create table shop."Items" as select 1 n; create table "Sales".items as select 2 n;
            create table "Sales"."Orders" as select 3 n; create view big as select * from shop."Items" where n > 1
            """);
        foreach ((string name, int n) in new[] { ("shop.Items", 1), ("SHOP.Items", 1), ("Sales.ITEMS", 2), ("\"Sales\".Orders", 3) })
            Assert.That((await node.Sql.ReadTableAsync(name, FeedPosition.Now).SingleAsync())["n"], Is.EqualTo(n), name);
        (string, string)[] wrong = [("Order", "\"Sales\".\"Orders\"?"), ("shop.item", "shop.\"Items\"?"), ("big", "view")];
        foreach ((string name, string said) in wrong)
        {
            await Assert.ThatAsync(async () => await node.Sql.WatchTableAsync(name, CancellationToken.None).FirstAsync(),
                Throws.TypeOf<ShardForgeSqlException>().With.Message.Contain(said));
        }
    }

    [Test]
    public async Task Renaming_a_value_of_an_enum_is_a_reset([Values("mood", "mood[]", "pair", "checked")] string type)
    {
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync($"""
            create type mood as enum ('glad'); create type other as enum ('x'); create type pair as (m mood); create domain checked mood;
            create table t (id int primary key, v {type})
            """);
        await using IAsyncEnumerator<TableChangeSet> feed =
            node.Sql.WatchTableAsync("t", await node.GetFeedPositionAsync()).GetAsyncEnumerator(limit.Token);
        await node.RunAsync("alter type mood add value 'sad' before 'glad'; alter type other rename value 'x' to 'y'");
        await node.RunAsync("insert into t values (1)");
        await node.RunAsync("alter type mood rename value 'glad' to 'happy'");
        Assert.That((Show(await NextAsync(feed)), Show(await NextAsync(feed))), Is.EqualTo((">1,", "reset")));
    }

    [Test]
    public async Task A_feed_from_the_beginning_of_a_new_cluster_repeats_no_position()
    {
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 1 });
        await cluster[0].RunAsync("create table t (id int primary key)");
        await cluster[0].RunAsync("insert into t values (1)");
        List<Timestamp> marks = await cluster[0].Sql.WatchTableAsync("t", FeedPosition.Beginning).TakeWhile(static set => set.IsProgress)
            .Select(static set => set.Position.Timestamp).ToListAsync(limit.Token);
        Assert.That(marks, Is.Not.Empty.And.Unique.And.Ordered);
    }

    [Test, Category("Slow")]
    public async Task A_staged_transaction_arrives_whole_unless_it_is_too_large_for_memory()
    {
        using CancellationTokenSource limit = new(2 * SqlCalls.Limit);
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 1, ShardCount = 2 });
        await cluster[0].RunAsync("create table t (id int primary key, v text)");
        await using IAsyncEnumerator<TableChangeSet> feed =
            cluster[0].Sql.WatchTableAsync("t", await cluster[0].GetFeedPositionAsync()).GetAsyncEnumerator(limit.Token);
        await cluster[0].RunAsync("insert into t select i, repeat('x', 1500) from generate_series(1, 24000) i");
        Assert.That((await NextAsync(feed)).Changes, Has.Count.EqualTo(24_000));
        await cluster[0].RunAsync("update t set v = v || 'y'");
        Assert.That((await NextAsync(feed)).IsReset);
    }

    [Test, Category("Slow")]
    public async Task A_copy_that_follows_the_feed_equals_the_table_after_a_rewrite_a_split_and_an_outage()
    {
        using CancellationTokenSource limit = new(2 * SqlCalls.Limit);
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        ShardForgeCluster node = cluster[0];
        FeedPosition start = await node.GetFeedPositionAsync();
        await node.RunAsync("create table t (id int primary key, n int); insert into t select i, 0 from generate_series(1, 3000) i");
        Task<Dictionary<int, int>> following = FollowAsync();
        Task changes = Task.WhenAll(cluster[1].RunAsync("alter table t alter n type numeric"), cluster[2].SplitShardAsync("any"));
        for (int i = 1; !changes.IsCompleted || i < 20; i++)
            await node.RunAsync($"update t set n = n + sign(id - 1500) where id in ({1 + (i % 999)}, {3000 - (i % 999)})");
        await changes;
        await Task.WhenAll(cluster.KillAsync(1), cluster.KillAsync(2));
        await Assert.ThatAsync(async () => await node.PutAsync("any", ""), Throws.InstanceOf<ShardForgeException>());
        await cluster.RestartAsync(1);
        await SqlCalls.UntilAsync(async () => await node.RunAsync("insert into t values (0, 0)") is "", "the last row");
        Assert.That(string.Join(' ', (await following).OrderBy(static row => row.Key).Select(static row => row.Value)),
            Is.EqualTo(await node.RunAsync("select n from t order by id")));

        async Task<Dictionary<int, int>> FollowAsync()
        {
            Dictionary<int, int> copy = [];
            await foreach (TableChangeSet set in node.Sql.WatchTableAsync("t", start, cancellationToken: limit.Token))
            {
                await foreach (TableRow row in set.IsReset ? node.Sql.ReadTableAsync("t", set.Position)
                    : set.Changes.Select(static change => change.Row).ToAsyncEnumerable())
                {
                    copy[row.Get<int>("id")] = row.Get<int>("n");
                }

                Assert.That(copy.Values.Sum(), Is.Zero);
                if (copy.ContainsKey(0))
                    break;
            }

            return copy;
        }
    }

    private static async Task<TableChangeSet> NextAsync(IAsyncEnumerator<TableChangeSet> feed)
    {
        do
            Assert.That(await feed.MoveNextAsync());
        while (feed.Current.IsProgress);
        return feed.Current;
    }

    private static string Show(TableChangeSet set) =>
        set.IsReset ? "reset" : string.Join(' ', set.Changes.Select(static change => $"{Show(change.Old)}>{Show(change.New)}"));

    private static string Show(TableRow? row) => row is null ? "" : string.Join(',', row.Columns.Select(row.Get<string>));
}
