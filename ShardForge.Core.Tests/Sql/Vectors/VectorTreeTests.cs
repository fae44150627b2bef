using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Types.Indexing;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.Vectors;

/// <summary>The trees of a vector index lose no row, however deep they are and however long the vectors.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class VectorTreeTests
{
    [Test]
    public async Task A_walk_through_three_levels_gives_each_list_once_and_the_nearest_first([Values(0, 1)] int level)
    {
        (Random random, Dictionary<long, VectorList> lists) = (new(1), []);
        VectorList root = Build(2, new float[RandomRotation.Block], spread: 8);
        VectorList[] wanted = [.. lists.Values.Where(list => list.Level == level)];
        VectorList nearest = wanted[wanted.Length / 3];
        ListWalk walk = new(root, ids => new([.. ids.Select(id => lists[id])]), new(nearest.Centre, isOfProducts: false));
        List<VectorList> found = [];
        while (await walk.NextAsync(level, count: 7) is [_, ..] some)
            found.AddRange(some);
        Assert.That(found[0], Is.SameAs(nearest));
        Assert.That(found.Select(static list => list.Id).Order(), Is.EqualTo(wanted.Select(static list => list.Id).Order()));

        VectorList Build(int height, float[] centre, float spread)
        {
            VectorList list = new(lists.Count, height, centre);
            lists.Add(list.Id, list);
            for (int i = 0; height > 0 && i < 26; i++)
            {
                float[] near = [.. centre.Select(each => each + (spread * (random.NextSingle() - 0.5f)))];
                VectorList child = Build(height - 1, near, spread / 40);
                list.Add(ListMember.OfList(child.Id), child.Centre);
            }

            return list;
        }
    }

    [Test]
    public void No_point_of_a_band_has_a_better_score_than_the_band([Values] bool isOfProducts)
    {
        VectorMetric metric = isOfProducts ? VectorMetric.InnerProduct : VectorMetric.Euclidean;
        for (float length = 0.01f; length < 100; length *= 1.03f)
        {
            long root = LengthBands.RootOf(metric, [length]);
            Assert.That(LengthBands.IsRoot(root));
            foreach (double other in (double[])[0, length / 3, length, 3 * length])
            {
                double score = isOfProducts ? -other * length : Math.Pow(other - length, 2);
                Assert.That(LengthBands.BestScoreOf(metric, root, other), Is.AtMost(score));
            }
        }

        Assert.That(LengthBands.IsRoot(LengthBands.RootOf(metric, [0])));
    }

    [Test]
    public void The_bound_of_a_code_is_just_below_the_true_score([Values(100, 300)] int dimensions, [Values] bool isOfProducts)
    {
        Random random = new(dimensions);
        VectorList list = new(1, level: 0, Point());
        float[][] points = [.. Enumerable.Range(0, 50).Select(_ => Point()), list.Centre];
        Array.ForEach(points, point => list.Add([1], point));
        VectorCode.Estimator estimator = new(Point(), isOfProducts);
        estimator.Enter(list.Centre, list.Bits);
        int i = 0;
        foreach (VectorList.Entry entry in list)
            Assert.That(estimator.ScoreExactly(points[i++]) - estimator.Score(entry.Code, deviations: 5), Is.InRange(-0.01, 18));

        float[] Point() => RandomRotation.For(dimensions).Apply([.. Enumerable.Range(0, dimensions).Select(_ => random.NextSingle())]);
    }

    [Test]
    public void Totals_keep_their_roots_in_the_form_of_either_feature_level()
    {
        VectorTotals[] all = [new(1, 0, 0, []), new(1, 5, 0, [0]), new(4, 0, 0, [0]), new(1, 0, 9, [0, 1L << 40])];
        foreach (VectorTotals totals in all)
        {
            VectorTotals read = VectorTotals.Read(totals.Encode());
            Assert.That((read.NextId, read.Rows, read.Version), Is.EqualTo((totals.NextId, totals.Rows, totals.Version)));
            Assert.That(read.Roots, Is.EqualTo(totals.Roots));
            Assert.That(totals.Encode().Length == 16, Is.EqualTo(totals.Version == 0));
        }
    }

    [TestCase("l2", "<->"), TestCase("ip", "<#>"), Category("Slow")]
    public async Task Rows_are_found_after_they_have_changed_their_band_their_key_or_the_predicate(string metric, string symbol)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync($"""
            create extension vector; create table t (id int primary key, v vector(2), shown bool);
            create index on t using hnsw (v vector_{metric}_ops) where shown
            """);
        string[] changes =
        [
            "insert into t select i, array[sin(i), cos(i)], i % 7 > 0 from generate_series(1, 400) i",
            "update t set v = v * array[id, id]::vector where id % 5 > 0", "update t set shown = not shown where id % 3 = 0",
            "update t set id = -id where id % 2 = 0", "update t set v = '[0,0]' where id = 1; update t set v = '[1e18,1e17]' where id = 5",
        ];
        foreach (string change in changes)
        {
            await node.RunAsync(change);
            await SettleAsync(node);
            foreach (string point in (string[])["'[0.3,0.9]'", "'[-90,140]'"])
            {
                // Rows can tie, so their distances are compared.
                string search = $"select v {symbol} {point} from t where shown order by 1 limit 3";
                Assert.That(await node.RunAsync($"set enable_seqscan = off; explain {search}"), Does.Contain("t_v_idx"));
                Assert.That(await node.RunAsync($"set enable_seqscan = off; {search}"),
                    Is.EqualTo(await node.RunAsync($"select (v {symbol} {point}) * 1 from t where shown order by 1 limit 3")), change);
            }
        }
    }

    [Test, Category("Slow")]
    public async Task A_tree_grows_to_three_levels_and_shrinks_to_one_list()
    {
        // Long keys and vectors make the lists of both lower levels short.
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync("""
            create extension vector; create table t (id text primary key, n int, v vector(2000));
            create index on t using hnsw (v vector_cosine_ops)
            """);
        await node.RunAsync("insert into t select i || repeat('x', 1200), i, (array[sin(i / 300.0), cos(i / 300.0)]::real[] "
            + "|| array_fill(0::real, '{1998}'))::vector from generate_series(1, 1200) i");
        Assert.That((await SettleAsync(node)).Single().Level, Is.EqualTo(2));
        await node.RunAsync("delete from t where n > 300 and n % 200 > 0");
        await SettleAsync(node);
        await node.RunAsync("delete from t where n % 200 > 0");
        VectorList root = (await SettleAsync(node)).Single();
        Assert.That((root.Level, root.Count), Is.EqualTo((0, 6)));
    }

    /// <summary>Has the upkeep move all notes, checks the index, and returns its roots.</summary>
    private static async Task<VectorList[]> SettleAsync(ShardForgeCluster node)
    {
        StoreClient client = node.Node.Sql.Client;
        VectorLayout index = (await node.Node.Sql.Catalogs.ReadLatestAsync(client, default)).Tables
            .Single(static table => table.Name == "t").Storage.VectorIndexes.Single();
        await SqlCalls.UntilAsync(
            async () =>
            {
                await node.Node.Sql.Vectors.Count(default, index.Table.Id, notes: 1_000);
                return !await client.ScanAsync(index.Notes, new ScanOptions(), default).AnyAsync();
            },
            "the notes to be moved");
        (Timestamp now, List<string> problems) = (await client.TakeTimestampAsync(default), []);
        long? rows = await new VectorCheck(index, RowFeed.SnapshotAt(client, now), (text, _) => problems.Add(text), default).RunAsync();
        VectorStore store = new(index, RowFeed.SnapshotAt(client, now), default);
        VectorTotals totals = await store.ReadTotalsAsync();
        Assert.That(problems, Is.Empty);
        Assert.That(totals.Rows, Is.EqualTo(rows));
        return await store.ReadListsAsync(totals.Roots);
    }
}
