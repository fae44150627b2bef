using ShardForge.Sql;
using ShardForge.Sql.AdoNet.Feed;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Sessions;

namespace ShardForge.Tests.Hosting;

/// <summary>What is derived from the feed of a table stays equal to the table (R140).</summary>
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class TableMirrorTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync() => _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Category("Slow")]
    [TestCase(5, false), TestCase(6, true)]
    public async Task A_mirror_follows_random_commits_from_any_position_and_is_reset_only_with_reason(int seed, bool isPartitioned)
    {
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await using ShardForgeConnection session = await _node.Sql.OpenConnectionAsync();
        RandomCommits commits = new(session, seed, isPartitioned);
        await session.RunAsync(commits.Tables);
        List<(FeedPosition At, string Statements, string[] Rows)> history = [(await _node.GetFeedPositionAsync(), "", [])];
        for (int i = 0; i < 50; i++)
        {
            (string statements, string[] rows) = await commits.NextAsync();
            history.Add((await _node.GetFeedPositionAsync(), statements, rows));
        }

        await session.RunAsync("insert into t values (9, 'end')");
        foreach (int from in (int[])[0, 17, 34])
        {
            List<string> mirror = await _node.Sql.ReadTableAsync("t", history[from].At).Select(Show).ToListAsync(limit.Token);
            await using IAsyncEnumerator<TableChangeSet> sets = _node.Sql.WatchTableAsync("t", history[from].At)
                .Where(static set => !set.IsProgress).GetAsyncEnumerator(limit.Token);
            await sets.MoveNextAsync();
            foreach ((FeedPosition at, string statements, string[] rows) in history[from..])
            {
                for (; sets.Current.Position.Timestamp <= at.Timestamp; await sets.MoveNextAsync())
                {
                    if (sets.Current.IsReset)
                    {
                        Assert.That(statements, Does.Match("truncate|using"));
                        mirror = await sets.Current.ReadRowsAsync().Select(Show).ToListAsync(limit.Token);
                    }

                    Assert.That(sets.Current.Changes.Select(static change => change.Kind != RowChangeKind.Delete), Is.Ordered, statements);
                    foreach (TableRowChange change in sets.Current.Changes)
                    {
                        Assert.That(change.Old is null || mirror.Remove(Show(change.Old)), statements);
                        if (change.New is not null)
                            mirror.Add(Show(change.New));
                    }
                }

                Assert.That(mirror, Is.EquivalentTo(rows), statements);
            }
        }

        static string Show(TableRow row) =>
            $"{row["id"]}|{row["name"]}|{row["n"]}|{(row["big"] is string big ? $"({big.Length})" : "")}";
    }

    [Test]
    public async Task The_shape_differs_after_each_change_that_makes_the_same_stored_rows_read_differently()
    {
        await _node.RunAsync("create type pair as (x int); create table t (id int primary key, v varchar(5), w text, p pair[])");
        (string Statement, bool Differs)[] steps =
        [
            ("create index on t (v); create table other (id int)", false), ("alter table t rename v to name", true),
            ("alter table t alter name type varchar(9)", true), ("alter table t alter w type varchar", true),
            ("alter type pair rename attribute x to y", true),
            ("alter type pair add attribute z int", true), ("alter table t drop w; alter table t add w varchar", true),
            ("alter table t drop w; alter table t add w varchar", true), ("alter table t set (colocation = false)", false),
            ("alter table t drop constraint t_pkey, add primary key (name)", true),
            ("alter table t rename to u; create view t as select id, name from u", true),
            ("alter view t rename column name to label", true), ("drop view t; create view t as select id, w as label from u", true),
        ];
        string shape = (await VersionAsync()).Shape;
        foreach ((string statement, bool differs) in steps)
        {
            await _node.RunAsync(statement);
            (string earlier, shape) = (shape, (await VersionAsync()).Shape);
            Assert.That(shape != earlier, Is.EqualTo(differs), statement);
        }
    }

    [Test]
    public async Task A_key_matches_its_row_in_the_order_of_the_primary_key_and_by_the_equality_of_its_types()
    {
        await _node.RunAsync("create table t (d date, n numeric, i bigint, at time, primary key (i, n, d)); "
            + "insert into t values ('2020-02-03', 5.00, 7, '04:05')");
        WatchedPart table = (await VersionAsync()).Root!;
        TableRow row = await _node.Sql.ReadTableAsync("t", FeedPosition.Now).SingleAsync();
        DateOnly day = new(2020, 2, 3);
        LookupColumns key = LookupColumns.TryCreate(table, [], [typeof(int), typeof(int), typeof(DateOnly)], out _)!;
        Assert.That(key.TryEncode((7, 5, day)), Is.EqualTo(key.Encode(row)));
        Assert.That(key.TryEncode((5, 7, day)), Is.Not.EqualTo(key.Encode(row)));
        Assert.That(key.TryEncode((7, 5, day.AddDays(1))), Is.Not.EqualTo(key.Encode(row)));

        LookupColumns named = LookupColumns.TryCreate(table, ["AT", "n"], [typeof(TimeOnly?), typeof(string)], out _)!;
        Assert.That(named.TryEncode((new TimeOnly(4, 5), "5.0")), Is.EqualTo(named.Encode(row)));
        Assert.That(named.TryEncode((new TimeOnly(4, 5), "five")), Is.Null);
        Assert.That(LookupColumns.TryCreate(table, [], [typeof(int), typeof(int)], out _), Is.Null);
        Assert.That(LookupColumns.TryCreate(table, [], [typeof(int), typeof(int), typeof(int)], out _), Is.Null);
    }

    [Test]
    public async Task The_rows_at_a_position_are_those_of_the_database_that_had_the_name_then()
    {
        foreach (string name in (string[])["shop", "spare"])
        {
            await _node.RunAsync($"create database {name}");
            await using ShardForgeConnection session = await _node.Sql.ForDatabase(name).OpenConnectionAsync();
            await session.RunAsync($"create table t as select '{name}' v");
        }

        FeedPosition before = await _node.GetFeedPositionAsync();
        await _node.RunAsync("alter database shop rename to old; alter database spare rename to shop");
        ShardForgeDataSource shop = _node.Sql.ForDatabase("shop");
        Assert.That((await shop.ReadTableAsync("t", before).SingleAsync())["v"], Is.EqualTo("shop"));
        Assert.That((await shop.ReadTableAsync("t", FeedPosition.Now).SingleAsync())["v"], Is.EqualTo("spare"));
    }

    [Test]
    public async Task Descendants_are_followed_at_any_depth_and_reset_the_feed_only_if_they_come_or_go_with_rows()
    {
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await _node.RunAsync("create type mood as enum ('a'); create table t (id int); create table c () inherits (t); "
            + "create table loose (m mood[], id int); insert into loose values ('{a}', 1)");
        FeedPosition start = await _node.GetFeedPositionAsync();
        string[] statements =
        [
            "create table g () inherits (c)", "insert into g values (2)", "alter table loose inherit c", "update t set id = 3 where id = 1",
            "alter type mood add value 'z' before 'a'", "truncate only c", "delete from g", "drop table g",
            "alter type mood rename value 'a' to 'b'", "insert into c values (4)", "delete from loose; alter table loose no inherit c",
            "insert into loose values (null, 5)", "insert into t values (6)",
        ];
        foreach (string statement in statements)
            await _node.RunAsync(statement);
        string[] expected = [">2", "reset", "1>3", "2>", "reset", ">4", "reset", ">6"];
        Assert.That(await _node.Sql.WatchTableAsync("t", start).Where(static set => !set.IsProgress).Take(expected.Length)
            .Select(static set => set.Changes is [var only] ? $"{only.Old?["id"]}>{only.New?["id"]}" : "reset").ToListAsync(limit.Token),
            Is.EqualTo(expected));
    }

    private async Task<WatchedVersion> VersionAsync() => (await _node.Sql.WatchTableAsync("t", FeedPosition.Now).FirstAsync()).Version;
}
