using System.Globalization;
using ShardForge.Admin;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.Vectors;

/// <summary>A vector index always fills a limit, in true order and from the query's snapshot.</summary>
[Category("Slow")]
[Category("Seeded")]
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class VectorIndexTests
{
    private const int Dimensions = 24;

    private static readonly int s_seed = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), out int given) ? given : 1;

    private readonly Random _random = new(s_seed);

    [SetUp]
    public void PrintSeed() => TestContext.Out.WriteLine($"SHARDFORGE_SEED={s_seed}");

    [TestCase("<->", "l2")]
    [TestCase("<#>", "ip")]
    [TestCase("<=>", "cosine")]
    public async Task Recall_holds_with_filters_joins_and_policies_while_the_data_drifts_and_shrinks(string symbol, string metric)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await OpenAsync(node, metric);
        for (int first = 0; first < 12_000; first += 1_000)
            await InsertAsync(session, first, 1_000, centre: first / 4_000f);
        await session.RunAsync("""
            create table parts as select i as part, i % 10 as kind from generate_series(0, 99) i; analyze;
            create role reader; grant select on t to reader;
            alter table t enable row level security; create policy few on t using (part < 10)
            """);
        string[] sources = ["t", "t where part < 10", "t join parts using (part) where kind = 3", "(select * from t where part > 5) t"];
        foreach (string source in sources)
            Assert.That(await session.RunAsync($"explain {Search(source, symbol, Draw(0))}"), Does.Contain("Vector Index Scan"), source);
        foreach (string source in sources.Concat(["t where part = 7", "t where part in (select part from parts where kind = 1)"]))
            await AssertRecallAsync(session, source, symbol);
        await session.RunAsync("set role reader");
        await AssertRecallAsync(session, "t", symbol);
        await session.RunAsync("reset role; delete from t where id % 2 = 1 or id < 4000");
        await AssertRecallAsync(session, "t", symbol);
        await session.RunAsync("delete from t where id >= 4100");
        await AssertRecallAsync(session, "t", symbol);
        await AssertConsistentAsync(node, entries: 50);
    }

    [TestCase(2, 20_000, 10)]
    [TestCase(24, 20_000, 10)]
    [TestCase(24, 250, 1_000)]
    public async Task Recall_holds_in_a_dense_cluster_among_scattered_vectors(int dimensions, int rows, int scatteredOneIn)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await node.OpenAsync($"""
            create extension vector; create table t (id int primary key, v vector({dimensions}));
            create index on t using hnsw (v vector_l2_ops)
            """);
        foreach (int[] ids in Enumerable.Range(0, rows).Chunk(1_000))
            await session.RunAsync($"insert into t values {string.Join(", ", ids.Select(id => $"({id}, '{Place(id % scatteredOneIn)}')"))}");
        await node.Node.Sql.Vectors.Count(default, (await FindIndexAsync(node)).Table.Id, notes: 1_000);

        await AssertRecallAsync(session, "t", "<->", _ => Place(1));
        await AssertRecallAsync(session, "t", "<->", _ => Place(0));

        string Place(int kind) => $"[{string.Join(',', Enumerable.Range(0, dimensions).Select(_ =>
            (kind == 0 ? 1_000 * _random.NextSingle() : 50 + (_random.NextSingle() / 20)).ToString(CultureInfo.InvariantCulture)))}]";
    }

    [Test]
    public async Task A_limit_gets_all_rows_that_pass_with_zero_vectors_and_nulls_last()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await OpenAsync(node, "cosine");
        await InsertAsync(session, 0, 3_000);
        await session.RunAsync($"insert into t values (-1, 0, array_fill(0, array[{Dimensions}])), (-2, 0, null); analyze");
        string target = Draw(0);

        // The planner expects these conditions to pass many rows.
        foreach (string source in (string[])["t where abs(id % 700) < 3 and id % 700 <= 0", "t where id * 1 < 0", "t where id * 1 < -5"])
        {
            string query = Search(source, "<=>", target);
            Assert.That(await session.RunAsync($"explain {query}"), Does.Contain("Vector Index Scan"), source);
            Assert.That(await session.RunAsync(query), Is.EqualTo(await ExactlyAsync(session, query)), source);
        }

        string all = await session.RunAsync($"select id from t order by v <=> '{target}' limit 4000");
        Assert.That(all.Split(' '), Is.Unique.And.Length.EqualTo(3_002));
        Assert.That(all, Does.EndWith(" -1 -2"));
        string zero = $"[{string.Join(',', new int[Dimensions])}]";
        Assert.That((await session.RunAsync(Search("t", "<=>", zero))).Split(' '), Has.Length.EqualTo(10));
    }

    [Test]
    public async Task A_small_writer_does_not_wait_until_the_bulk_load_of_another_is_indexed()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await OpenAsync(node, "l2"), loader = await node.Sql.OpenConnectionAsync();
        ClientTransaction upkeep = await node.Node.Sql.Client.BeginTransactionAsync(options: null, default);
        await upkeep.GetForUpdateAsync([(await FindIndexAsync(node)).TotalsKey], default);
        Task load = InsertAsync(loader, 0, 1_000);
        await SqlCalls.UntilAsync(async () => await session.RunAsync("select count(*) from t") == "1000", "the load to commit");

        await InsertAsync(session, 1_000, 1);
        Assert.That(load.IsCompleted, Is.False);
        upkeep.Rollback();
        await load;
    }

    [Test]
    public async Task A_selective_filter_uses_its_own_index()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await OpenAsync(node, "l2");
        await InsertAsync(session, 0, 3_000);
        await session.RunAsync("create index by_part on t (part); analyze");

        Assert.That(await session.RunAsync($"explain {Search("t where part = 7", "<->", Draw(0))}"),
            Does.Contain("by_part").And.Not.Contain("Vector"));
        Assert.That(await session.RunAsync($"explain {Search("t where part > 7", "<->", Draw(0))}"), Does.Contain("Vector"));
    }

    [Test]
    public async Task Ranks_joined_constants_and_volatile_columns_keep_the_index()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await OpenAsync(node, "l2");
        await InsertAsync(session, 0, 2_000);
        await session.RunAsync("""
            analyze; create sequence calls;
            create function twice(n int) returns int language plpgsql as 'begin return 2 * n; end'
            """);
        string target = $"'{Draw(0)}'::vector", other = $"'{Draw(0)}'::vector";
        string[] indexed =
        [
            $"select id, row_number() over (order by v <-> {target}) as place from t order by place limit least(2, 30) * 2 offset 1",
            $"select id, rank() over (order by v <-> {target}) from t limit 4",
            $"with q as (select {target} as e) select id, v <-> e from t, q where v <-> e < 9 order by v <-> e, id limit 4",
            $"select id from t cross join (select {target} as e) q order by v <-> q.e limit 4",
            $"select twice(id), random() < 2 from t order by v <-> {target} limit 4 offset 2",
        ];
        string[] scanned =
        [
            $"select id, row_number() over (order by v <-> {target}) as place from t order by place desc limit 4",
            $"select id, row_number() over (partition by part order by v <-> {target}) as place from t order by place, id limit 4",
            $"select id from t left join (select {target} as e) q on part = 7 order by v <-> e limit 4",
            $"select id from t, (select {target} as e union all select {other}) q order by v <-> e limit 4",
            $"select id from t where twice(id) > 9 order by v <-> {target} limit 4",
        ];
        foreach (string query in indexed.Concat(scanned))
        {
            string explained = await session.RunAsync($"explain {query}");
            Assert.That(explained.Contains("Vector Index Scan", StringComparison.Ordinal), Is.EqualTo(indexed.Contains(query)), query);
            Assert.That(await session.RunAsync(query), Is.EqualTo(await ExactlyAsync(session, query)), query);
        }

        Assert.That(await session.RunAsync($"select nextval('calls') from t order by v <-> {target} limit 2 offset 1"), Is.EqualTo("2 3"));
    }

    [Test]
    public async Task Many_equal_vectors_hide_no_other_row_and_ties_follow_further_keys()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await OpenAsync(node, "l2");
        string same = Draw(0);
        await InsertAsync(session, 0, 1_000);
        await session.RunAsync($"insert into t select i, i % 100, '{same}' from generate_series(1000, 10999) i");
        await InsertAsync(session, 11_000, 1_000);

        await AssertRecallAsync(session, "t", "<->");
        await AssertRecallAsync(session, "t where id * 1 not between 1000 and 10999", "<->");
        Assert.That(await session.RunAsync($"select id from t order by v <-> '{same}', id desc limit 2"), Is.EqualTo("10999 10998"));
        await AssertConsistentAsync(node, entries: 12_000);
        await session.RunAsync("delete from t where id between 1001 and 10999");
        Assert.That(await session.RunAsync(Search("t", "<->", same)), Does.StartWith("1000|0 "));
        await AssertConsistentAsync(node, entries: 2_001);
    }

    [Test]
    public async Task A_transaction_sees_its_snapshot_and_its_own_writes_and_does_not_conflict_with_the_upkeep()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await OpenAsync(node, "l2"), other = await node.OpenAsync("create table log (n int)");
        await InsertAsync(session, 0, 2_000);
        string target = Draw(0), query = Search("t", "<->", target);
        string before = await session.RunAsync($"begin isolation level repeatable read; {query}");
        await other.RunAsync($"delete from t where id in (select id from t order by v <-> '{target}' limit 600)");
        Assert.That(await session.RunAsync(query), Is.EqualTo(before));
        await session.RunAsync("commit; begin");

        await session.RunAsync($"update t set v = '{Draw(9)}' where id in (select id from t order by v <-> '{target}' limit 300)");
        await session.RunAsync($"insert into t values (-1, 0, '{target}'); savepoint s; delete from t where id = -1; rollback to s");
        Assert.That(await session.RunAsync(query), Does.StartWith("-1|0 ").And.EqualTo(await ExactlyAsync(session, query)));
        Assert.That(await other.RunAsync(query), Does.Not.StartWith("-1|"));
        await session.RunAsync("rollback");

        // The upkeep moves these notes after the serializable transaction has read them.
        await InsertAsync(other, 5_000, 3);
        await session.RunAsync($"begin isolation level serializable; {query}; insert into log values (1)");
        await node.Node.Sql.Vectors.Count(default, (await FindIndexAsync(node)).Table.Id, notes: 1_000);
        Assert.That(await session.RunAsync("commit").StateAsync(), Is.EqualTo("done"));
        await session.RunAsync($"begin isolation level serializable; {query}; insert into log values (2)");
        await other.RunAsync($"select count(*) from log; insert into t values (-2, 0, '{target}')");
        Assert.That(await session.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
    }

    [TestCase(3)]
    [TestCase(1)]
    [Spread]
    public async Task Writers_on_three_nodes_never_conflict_while_the_index_is_built_and_a_shard_splits(int replicas)
    {
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { Nodes = 3, ShardCount = 3, ReplicationFactor = replicas });
        await using ShardForgeConnection session =
            await cluster[0].OpenAsync($"create extension vector; create table t (id int primary key, part int, v vector({Dimensions}))");
        await InsertAsync(session, 0, 2_000);
        Task[] writers = [.. Enumerable.Range(0, 3).Select(WriteAsync)];
        await session.RunAsync("create index concurrently on t using hnsw (v vector_l2_ops)");
        await cluster[0].SplitShardAsync(1);
        await Task.WhenAll(writers);

        await AssertRecallAsync(session, "t", "<->");
        Assert.That((await cluster[1].Admin.CheckAsync()).Problems, Is.Empty);

        async Task WriteAsync(int number)
        {
            await using ShardForgeConnection writer = await cluster[number].Sql.OpenConnectionAsync();
            for (int round = 0, first = 10_000 * (number + 1); round < 12; round++, first += 50)
            {
                string target = Draw(0);
                await writer.RunAsync("begin");
                await InsertAsync(writer, first, 50);
                await writer.RunAsync($"update t set v = '{target}' where id = {first}");
                await writer.RunAsync($"delete from t where id % 60 = {(3 * round) + number} and id < 2000");
                await writer.RunAsync("commit");
                Assert.That(await writer.RunAsync(Search("t", "<->", target)), Does.StartWith($"{first}|0 "));
            }
        }
    }

    [Test]
    public async Task The_index_survives_a_rewrite_and_a_copy_and_check_finds_a_lost_list()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await OpenAsync(node, "l2");
        await InsertAsync(session, 0, 1_500);
        await session.RunAsync("alter table t alter part type numeric");
        await session.RunAsync("update t set id = -id where id < 600");
        await AssertRecallAsync(session, "t", "<->");
        await session.RunAsync($"create database copy template {await session.RunAsync("select current_database()")} colocation false");
        await AssertConsistentAsync(node, entries: 3_000);

        VectorLayout index = await FindIndexAsync(node);
        await node.Node.Sql.Client.RunInTransactionAsync(
            (transaction, _) =>
            {
                transaction.Put(index.ListKeyOf(1, isTail: false), value: null);
                return Task.FromResult(true);
            },
            options: null, default);
        Assert.That((await node.Admin.CheckAsync()).Problems.Select(static problem => problem.Name),
            Is.Not.Empty.And.All.EqualTo("t_v_idx"));
        await session.RunAsync("reindex table t");
        await AssertConsistentAsync(node, entries: 3_000);
    }

    private static async Task<VectorLayout> FindIndexAsync(ShardForgeCluster node) =>
        (await node.Node.Sql.Catalogs.ReadLatestAsync(node.Node.Sql.Client, default)).Tables
            .Single(static table => table.Name == "t").Storage.VectorIndexes[0];

    private static Task<ShardForgeConnection> OpenAsync(ShardForgeCluster node, string metric) => node.OpenAsync($"""
        create extension vector; create table t (id int primary key, part int, v vector({Dimensions}));
        create index on t using hnsw (v vector_{metric}_ops)
        """);

    private static string Search(string source, string symbol, string target) =>
        $"select id, v {symbol} '{target}' as distance from {source} order by distance limit 10";

    private static async Task<string> ExactlyAsync(ShardForgeConnection session, string query) =>
        await session.RunAsync($"set enable_indexscan = off; {query}; reset enable_indexscan");

    private static async Task AssertConsistentAsync(ShardForgeCluster node, int entries)
    {
        ConsistencyReport report = await node.Admin.CheckAsync();
        Assert.That(report.Problems.Select(static each => $"{each.Description}: {each.Count}"), Is.Empty);
        Assert.That(report.IndexEntries, Is.InRange(entries, entries + (2 * VectorUpkeep.NotesMin)));
    }

    private async Task AssertRecallAsync(ShardForgeConnection session, string source, string symbol, Func<int, string>? draw = null)
    {
        const int Queries = 12;
        int hits = 0;
        for (int i = 0; i < Queries; i++)
        {
            string query = Search(source, symbol, draw?.Invoke(i) ?? Draw(i % 3));
            double[] found = DistancesOf(await session.RunAsync(query)), best = DistancesOf(await ExactlyAsync(session, query));
            Assert.That(found, Has.Length.EqualTo(10).And.Ordered, query);
            hits += found.Count(each => each <= best[^1]);
        }

        Assert.That(hits / (10.0 * Queries), Is.AtLeast(0.93), source);

        static double[] DistancesOf(string rows) =>
            Array.ConvertAll(rows.Split(' '), static row => double.Parse(row.Split('|')[1], CultureInfo.InvariantCulture));
    }

    private async Task InsertAsync(ShardForgeConnection session, int first, int count, float centre = 0) => await session.RunAsync(
        $"insert into t values {string.Join(", ", Enumerable.Range(first, count).Select(id => $"({id}, {id % 100}, '{Draw(centre)}')"))}");

    // The first dimensions vary the most, as in embeddings, so that near rows are mostly in a few lists.
    private string Draw(float centre)
    {
        lock (_random)
        {
            IEnumerable<float> numbers =
                Enumerable.Range(0, Dimensions).Select(i => (i == 0 ? centre : 0) + ((_random.NextSingle() - 0.5f) * 8 / (4 + i)));
            return $"[{string.Join(',', numbers.Select(static each => each.ToString("0.###", CultureInfo.InvariantCulture)))}]";
        }
    }
}
