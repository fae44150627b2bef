using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Tests.Sql.RoundTrips;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Vectors;

/// <summary>The upkeep, the check and the search of a vector index whose lists have to be fetched from another node.</summary>
[Category("Slow")]
public sealed class RemoteVectorIndexTests : SingleReplicaFixture
{
    private const string Create = """
        create extension if not exists vector; drop table if exists t;
        create table t (id int primary key, v vector(2), tags int[]); create index on t using hnsw (v vector_l2_ops)
        """;

    [Test]
    public async Task The_lists_have_exactly_the_rows_while_they_divide_and_dissolve([Values(0, 1)] int number)
    {
        ShardForgeCluster node = Nodes[number];
        await node.RunAsync(Create);
        (string Statement, int Rows)[] steps =
        [
            ($"insert into t select i, {OnArc("i / 100.0")} from generate_series(1, 600) i", 600),
            ($"insert into t select i, {OnArc("1 + i / 1e6")} from generate_series(601, 900) i", 900),
            ($"update t set v = {OnArc("4 + id / 1e5")} where id <= 300", 900),
            ("delete from t where id > 600 and id % 100 <> 0", 603),
            ("delete from t where id <= 300 and id % 100 <> 0", 306),
            ("delete from t where id % 100 <> 0", 9),
        ];
        foreach ((string statement, int rows) in steps)
        {
            await node.RunAsync(statement);
            VectorLayout index = await SettleAsync(node);
            VectorStore store = new(index, await SnapshotAsync(node), default);
            List<VectorList> lists = await ReadListsAsync(store);
            Assert.That(lists.Where(static list => list.IsFull), Is.Empty, statement);
            Assert.That(lists.Where(static list => list.Count < (LengthBands.IsRoot(list.Id) ? 2 * list.Level : VectorList.EntriesMin)),
                Is.Empty, statement);
            Assert.That((lists.Where(static list => list.Level == 0).Sum(static list => list.Count), (await store.ReadTotalsAsync()).Rows),
                Is.EqualTo((rows, rows)), statement);
            Assert.That(await CheckAsync(node, index), Is.EqualTo($"{rows}"), statement);
        }
    }

    [Test]
    public async Task The_check_finds_damage_below_the_root_and_among_equal_vectors()
    {
        ShardForgeCluster node = Nodes[0];
        await node.RunAsync(Create);
        await node.RunAsync($"insert into t select i, {OnArc("least(i, 400) / 100.0")} from generate_series(1, 700) i");
        VectorLayout index = await SettleAsync(node);
        List<VectorList> lists = await ReadListsAsync(new VectorStore(index, await SnapshotAsync(node), default));
        VectorList twins = lists.First(static list => list is { Count: 0 } && !LengthBands.IsRoot(list.Id));
        byte[] twin = (await node.Node.Sql.Client.ScanAsync(index.TwinsOf(twins.Id), new ScanOptions(), default).LastAsync()).Key;
        byte[] single = lists.Where(static list => list.Level == 0).SelectMany(static list => list.ListMembers())
            .Last(static member => ListMember.IsRow(member));
        await node.Node.Sql.Client.RunInTransactionAsync(
            (transaction, _) =>
            {
                transaction.PutOwned(index.RowKeyOf(single), null);
                transaction.PutOwned(index.RowKeyOf(index.MemberOfTwin(twins.Id, twin)), null);
                return Task.FromResult(true);
            },
            options: null, default);

        for (int number = 0; number < Nodes.Count; number++)
            Assert.That(await CheckAsync(Nodes[number], index), Is.EqualTo("700; index entry has no row; index entry has no row"));
    }

    [Test]
    public async Task The_nearest_rows_with_a_rare_or_a_common_tag_are_found_on_each_node()
    {
        await Nodes[0].RunAsync($"{Create}; create index on t using gin (tags)");
        await Nodes[0].RunAsync($"insert into t select i, {OnArc("i / 400.0")}, array[i % 2, 2 + i % 200] from generate_series(1, 900) i");
        await SettleAsync(Nodes[0]);
        await Nodes[0].RunAsync("analyze t");

        for (int number = 0; number < Nodes.Count; number++)
        {
            foreach ((int tag, string ids) in ((int, string)[])[(0, "2 4 6"), (101, "99 299 499"), (999, "")])
            {
                Assert.That(
                    await Nodes[number].RunAsync($"select id from t where tags @> array[(select {tag})] order by v <-> '[0,1.5]' limit 3"),
                    Is.EqualTo(ids));
            }
        }
    }

    private static string OnArc(string angle) => $"array[1.5 * sin({angle}), 1.5 * cos({angle})]::vector";

    private static async Task<RowSnapshot> SnapshotAsync(ShardForgeCluster node) =>
        RowFeed.SnapshotAt(node.Node.Sql.Client, await node.Node.Sql.Client.TakeTimestampAsync(default));

    private static async Task<List<VectorList>> ReadListsAsync(VectorStore store)
    {
        List<VectorList> lists = [.. await store.ReadListsAsync((await store.ReadTotalsAsync()).Roots)];
        for (int i = 0; i < lists.Count; i++)
        {
            long[] below = [.. lists[i].ListMembers().Where(static each => !ListMember.IsRow(each)).Select(each => ListMember.IdOf(each))];
            lists.AddRange(await store.ReadListsAsync(below));
        }

        return lists;
    }

    private static async Task<VectorLayout> SettleAsync(ShardForgeCluster node)
    {
        VectorLayout index = (await FindTableAsync(node, "t")).Storage.VectorIndexes.Single();
        await SqlCalls.UntilAsync(
            async () =>
            {
                await node.Node.Sql.Vectors.Count(default, index.Table.Id, notes: 1_000);
                return !await node.Node.Sql.Client.ScanAsync(index.Notes, new ScanOptions(), default).AnyAsync();
            },
            "the notes to be moved");
        return index;
    }

    private static async Task<string> CheckAsync(ShardForgeCluster node, VectorLayout index)
    {
        List<string> problems = [];
        long? entries = await new VectorCheck(index, await SnapshotAsync(node), (problem, _) => problems.Add(problem), default).RunAsync();
        return string.Join("; ", problems.Prepend($"{entries}"));
    }
}
