using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Types.Indexing;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.Vectors;

/// <summary>The keys of a vector index, their check, and the parts that a search is made of.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class VectorStorageTests
{
    private const string Create = """
        create extension vector; create table t (id int primary key, v vector(2));
        create index on t using hnsw (v vector_cosine_ops); create index on t using hnsw (v vector_l2_ops)
        """;

    [Test, Category("Slow")]
    public async Task Each_index_of_a_table_keeps_exact_totals_and_no_stray_key_while_it_grows_and_shrinks()
    {
        await using ShardForgeCluster node = await OpenAsync();
        (string Statement, int Rows)[] steps =
        [
            ("insert into t select i, array[sin(i), cos(i)] from generate_series(1, 700) i", 700),
            ("insert into t select i, '[0.6,0.8]' from generate_series(701, 1000) i", 1_000),
            ("update t set v = case when id % 4 = 0 then null else array[cos(id), sin(id)]::vector end where id % 2 = 0", 750),
            ("delete from t where id > 4", 3),
        ];
        foreach ((string statement, int rows) in steps)
        {
            await node.RunAsync(statement);
            foreach (VectorLayout index in await SettleAsync(node))
            {
                VectorStore store = new(index, await SnapshotAsync(node), default);
                VectorTotals totals = await store.ReadTotalsAsync();
                List<byte[]> owned = [index.TotalsKey];
                for (Queue<long> ids = new(totals.Roots); ids.TryDequeue(out long id);)
                {
                    VectorList list = (await store.ReadListsAsync([id]))[0];
                    Assert.That(list.IsFull, Is.False, statement);
                    Assert.That(list.Count, Is.AtLeast(LengthBands.IsRoot(id) ? 2 * list.Level : list.Count == 0 ? 0 : 8), statement);
                    List<byte[]> twins = await KeysAsync(node, index.TwinsOf(id)), members = list.ListMembers();
                    members.FindAll(static each => !ListMember.IsRow(each)).ForEach(each => ids.Enqueue(ListMember.IdOf(each)));
                    members.AddRange(twins.Select(twin => index.MemberOfTwin(id, twin)));
                    owned.AddRange([index.ListKeyOf(id, isTail: false), index.ListKeyOf(id, isTail: true), .. twins]);
                    owned.AddRange(members.Select(each => index.PlaceKeyOf(each)));
                }

                List<byte[]> stored = await KeysAsync(node, index.Notes with { Keys = KeyRange.Prefix(index.Notes.Keys.Start[..^1]) });
                Assert.That(stored.Except(owned, ByteOrder.Instance), Is.Empty, statement);
                Assert.That((totals.Rows, await CheckAsync(node, index)), Is.EqualTo((rows, $"{rows}")), statement);
            }
        }
    }

    [TestCase("no place", "3; index entry does not match its row; row has no index entry")]
    [TestCase("no entry", "2; rows are missing from their lists")]
    [TestCase("no row", "3; index entry has no row")]
    [TestCase("other vector", "3; index entry does not match its row")]
    [TestCase("no root", "0; list is missing or does not match its parent; rows are missing from their lists")]
    public async Task The_check_names_each_kind_of_damage(string damage, string report)
    {
        await using ShardForgeCluster node = await OpenAsync();
        await node.RunAsync("insert into t values (1, '[1,0]'), (2, '[0,1]'), (3, '[-1,0]')");
        VectorLayout index = (await SettleAsync(node))[0];
        VectorStore store = new(index, await SnapshotAsync(node), default);
        VectorList root = (await store.ReadListsAsync((await store.ReadTotalsAsync()).Roots)).Single();
        byte[][] members = [.. root.ListMembers()];
        float[] other = (await store.ReadPointsAsync(members))[1]!;
        if (damage is "no entry" or "other vector")
            root.Remove(members[0]);
        if (damage == "other vector")
            root.Add(members[0], other);
        store.WriteList(root.Id, damage == "no root" ? null : root);
        if (damage is "no place" or "no row")
            store.Writes.Add(new StoredEntry(damage == "no row" ? index.RowKeyOf(members[0]) : index.PlaceKeyOf(members[0]), null));
        await node.Node.Sql.Client.RunInTransactionAsync(
            (transaction, _) =>
            {
                store.Writes.ForEach(write => transaction.PutOwned(write.Key, write.Value));
                return Task.FromResult(true);
            },
            options: null, default);
        Assert.That(await CheckAsync(node, index), Is.EqualTo(report));
    }

    [Test]
    public async Task The_cache_has_the_newest_version_of_each_index_that_is_searched_within_its_budget()
    {
        await using ShardForgeCluster node = await OpenAsync();
        VectorLayout[] indexes = await SettleAsync(node);
        VectorListCache cache = new(bytesMax: 2_000);
        Assert.That(Search(0, version: 0, times: 9), Is.Null);
        Assert.That(Search(0, version: 5, times: 2), Is.Null);
        VectorListCache.Lists old = Search(0, version: 5, times: 1)!;
        Assert.That(Fill(old), Is.EqualTo(2));
        Assert.That(Search(0, version: 4, times: 9), Is.Null);
        Assert.That(Search(0, version: 5, times: 1), Is.SameAs(old));

        VectorListCache.Lists newer = Search(0, version: 6, times: 3)!;
        Assert.That((newer.ById.Count, Fill(old), Fill(newer)), Is.EqualTo((0, 2, 2)));
        Assert.That(Fill(Search(1, version: 1, times: 3)!), Is.Zero);
        VectorListCache.Lists busy = Search(1, version: 1, times: 2_000)!;
        Assert.That(Fill(busy), Is.EqualTo(2));
        Assert.That(Search(1, version: 1, times: 2_000), Is.SameAs(busy));

        VectorListCache.Lists? Search(int index, long version, int times) =>
            Enumerable.Range(0, times).Select(_ => cache.Open(indexes[index], new VectorTotals(1, 0, version, []))).ToArray()[^1];

        int Fill(VectorListCache.Lists lists)
        {
            foreach (int id in (int[])[0, 0, 1, 2, 3])
                cache.Keep(lists, new VectorList(id, level: 0, new float[RandomRotation.Block]));
            return lists.ById.Count;
        }
    }

    [Test]
    public void A_list_keeps_its_members_through_bodies_and_short_tails()
    {
        Random random = new(1);
        VectorList list = new(1, level: 0, new float[RandomRotation.Block]);
        Dictionary<byte[], float[]> model = new(ByteOrder.Instance);
        (byte[] body, int bodies) = ([], 0);
        for (int step = 1; step <= 600; step++)
        {
            int number = random.Next(60);
            byte[] member = ListMember.OfRow([(byte)number, .. new byte[number % 5]]);
            list.Remove(member);
            if (!model.Remove(member))
                list.Add(member, model[member] = [.. list.Centre.Select(_ => random.NextSingle() - 0.5f)]);
            Assert.That(list.Count, Is.EqualTo(model.Count));
            if (step % 5 != 0)
                continue;
            (byte[]? written, byte[]? tail) = list.Encode();
            (body, bodies) = written is null ? (body, bodies) : (written, bodies + 1);
            list = new VectorList(1, body, tail);
            Assert.That(list.ListMembers().Select(Convert.ToHexString).Order(), Is.EqualTo(model.Keys.Select(Convert.ToHexString).Order()));
            Assert.That(model.All(each => list.HasPoint(each.Key, each.Value)));
        }

        Assert.That(bodies, Is.InRange(2, 1 + (600 / 24)));
    }

    [Test]
    public async Task A_search_reads_the_best_band_first_and_no_band_that_cannot_have_a_nearer_point()
    {
        Dictionary<long, VectorList> roots = [];
        foreach (int length in (int[])[64, 16, 1, 4])
        {
            long id = LengthBands.RootOf(VectorMetric.Euclidean, PointAt(length));
            (roots[id] = new VectorList(id, level: 0, PointAt(length))).Add([(byte)length], PointAt(length));
        }

        List<long> read = [];
        NearestMembers nearest = new(PointAt(5), VectorMetric.Euclidean, count: 2, deviations: 0);
        await nearest.SearchAsync(
            [.. roots.Keys],
            ids =>
            {
                read.AddRange(ids);
                return new([.. ids.Select(id => roots[id])]);
            },
            breadth: 40);
        Assert.That(nearest.Finish().Select(static each => (int)each.Member[0]), Is.EqualTo([4, 1]));
        Assert.That(read, Is.EqualTo(roots.Keys.Skip(2).Reverse()));

        static float[] PointAt(int length) => RandomRotation.For(1).Apply([length]);
    }

    private static async Task<ShardForgeCluster> OpenAsync()
    {
        ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync(Create);
        return node;
    }

    private static async Task<RowSnapshot> SnapshotAsync(ShardForgeCluster node) =>
        RowFeed.SnapshotAt(node.Node.Sql.Client, await node.Node.Sql.Client.TakeTimestampAsync(default));

    private static async Task<List<byte[]>> KeysAsync(ShardForgeCluster node, PlacedRange range) =>
        await node.Node.Sql.Client.ScanAsync(range, new ScanOptions(), default).Select(static entry => entry.Key).ToListAsync();

    /// <summary>Has the upkeep move all notes, and returns the indexes.</summary>
    private static async Task<VectorLayout[]> SettleAsync(ShardForgeCluster node)
    {
        VectorLayout[] indexes = [.. (await node.Node.Sql.Catalogs.ReadLatestAsync(node.Node.Sql.Client, default)).Tables
            .Single(static table => table.Name == "t").Storage.VectorIndexes];
        foreach (VectorLayout index in indexes)
        {
            await SqlCalls.UntilAsync(
                async () =>
                {
                    await node.Node.Sql.Vectors.Count(default, index.Table.Id, notes: 1_000);
                    return (await KeysAsync(node, index.Notes)).Count == 0;
                },
                "the notes to be moved");
        }

        return indexes;
    }

    private static async Task<string> CheckAsync(ShardForgeCluster node, VectorLayout index)
    {
        List<string> problems = [];
        long? entries = await new VectorCheck(index, await SnapshotAsync(node), (problem, _) => problems.Add(problem), default).RunAsync();
        return string.Join("; ", problems.Prepend($"{entries}"));
    }
}
