using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Compares partitions with random bounds to a model.</summary>
public sealed class PartitionRoutingTests
{
    [Category("Slow")]
    [Test]
    public async Task Ranges_of_two_columns_refuse_overlaps_and_take_and_find_exactly_their_rows([Range(1, 3)] int seed)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create table t (a int, b int) partition by range (a, b); create table rest partition of t default");
        Random random = new(seed);
        List<(int Low, int High)> ranges = [];
        for (int i = 0; i < 14; i++)
        {
            int low = random.Next(20), high = low + random.Next(1, 5);
            bool isFree = ranges.TrueForAll(other => other.High <= low || high <= other.Low);
            string create = $"create table p{low}_{high} partition of t for values from ({BoundOf(low)}) to ({BoundOf(high)})";
            if (ranges.Contains((low, high)))
                continue;
            Assert.That(await node.RunAsync(create).StateAsync(), Is.EqualTo(isFree ? "done" : "42P17"), create);
            if (isFree)
                ranges.Add((low, high));
        }

        await node.RunAsync("""
            insert into t select a, b from generate_series(0, 4) a, unnest(array[-1, 0, 1, 2, null]) b; create table flat as table t
            """);
        IEnumerable<string> homes = Enumerable.Range(0, 25).Where(static place => place % 5 < 4).Select(
            place => ranges.Find(each => each.Low <= place && place < each.High) is { High: > 0 } at ? $"p{at.Low}_{at.High}" : "rest");
        Assert.That(await node.RunAsync("select tableoid::regclass::text from t where b is not null order by a, b"),
            Is.EqualTo(string.Join(' ', homes)));
        string[] operators = ["<", "<=", "=", "=", ">=", ">"];
        for (int i = 0; i < 60; i++)
        {
            string filter = $"a {operators[random.Next(6)]} {random.Next(5)}"
                + (i % 4 == 0 ? "" : $" and {(i % 4 == 1 ? "a" : "b")} {operators[random.Next(6)]} {random.Next(-1, 4)}");
            Assert.That(await node.RunAsync($"select * from t where {filter} order by a, b"),
                Is.EqualTo(await node.RunAsync($"select * from flat where {filter} order by a, b")), filter);
        }

        // Each value of the first column has five places, and the last of them comes after all its rows.
        static string BoundOf(int place) => $"{place / 5}, {(place % 5) switch { 0 => "minvalue", 4 => "maxvalue", int b => $"{b - 1}" }}";
    }

    [Test]
    public async Task A_leaf_takes_only_the_rows_that_all_its_ancestors_and_its_modulus_allow()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create table t (k int, n int) partition by list (k);
            create table listed partition of t for values in (7, null, 1) partition by hash (n);
            create table half partition of listed for values with (modulus 2, remainder 0);
            create table quarter partition of listed for values with (modulus 4, remainder 1)
            """);
        foreach (string bound in (string[])["listed for values with (modulus 4, remainder 2)",
            "listed for values with (modulus 2, remainder 1)", "t for values in (2, 7)", "t for values in (3, null)"])
        {
            Assert.That(await node.RunAsync($"create table more partition of {bound}").StateAsync(), Is.EqualTo("42P17"), bound);
        }

        await node.RunAsync("""
            create table last partition of listed for values with (modulus 4, remainder 3); create table rest partition of t default;
            insert into t select k, n from unnest(array[1, 2, 7, null]) k, generate_series(1, 20) n
            """);
        Assert.That(await node.RunAsync("select count(*), count(distinct tableoid) from listed"), Is.EqualTo("60|3"));
        foreach (string change in (string[])["update quarter set k = 2", "insert into half table quarter", "update rest set k = null"])
            Assert.That(await node.RunAsync(change).StateAsync(), Is.EqualTo("23514"), change);
    }
}
