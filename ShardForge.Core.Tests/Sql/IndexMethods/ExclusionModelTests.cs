using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.IndexMethods;

/// <summary>Compares exclusion constraints with the answers that their operators give in a query.</summary>
public sealed class ExclusionModelTests
{
    [Category("Slow")]
    [TestCase("x with &&", "one.x && other.x")]
    [TestCase("x with -|-", "one.x -|- other.x")]
    [TestCase("k with =, x with &&", "one.k = other.k and one.x && other.x")]
    [TestCase("k with <>, x with &&", "one.k <> other.k and one.x && other.x")]
    [TestCase("x with &&, y with &&", "one.x && other.x and one.y && other.y")]
    [TestCase("k with =, net inet_ops with &&", "one.k = other.k and one.net && other.net")]
    public async Task R110_A_row_waits_for_an_open_row_and_fails_on_a_committed_one_exactly_if_they_conflict(string columns, string meet)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync($"""
            create extension btree_gist; create table wanted (id int, k int, x int4range, y int4range, net inet);
            insert into wanted select i, nullif(i % 3, 2 * (i % 2)), int4range(i * 7 % 13, i * 7 % 13 + i % 5 * (i % 4)),
                int4range(i % 6, i % 6 + 2), ('10.0.0.' || i * 8 || '/' || 25 + i % 5)::inet from generate_series(1, 30) i;
            create table t (like wanted, exclude using gist ({columns}))
            """);
        await using ShardForgeConnection holder =
            await node.OpenAsync("begin; insert into t select * from wanted where id in (7, 13, 22) on conflict do nothing");
        string[] met = (await holder.RunAsync($"select distinct one.id from wanted one, t other where {meet}")).Split(' ');
        Assert.That(met, Has.Length.InRange(2, 28));

        await using ShardForgeConnection other = await node.OpenAsync("select");
        foreach (string state in (string[])["55P03", "23P01"])
        {
            for (int id = 1; id <= 30; id++)
            {
                string expected = met.Contains($"{id}") ? state : "done";
                await other.RunAsync($"begin; set local lock_timeout = {(expected == "55P03" ? 1 : 0)}");
                Assert.That(await other.RunAsync($"insert into t select * from wanted where id = {id}").StateAsync(),
                    Is.EqualTo(expected), $"row {id}");
                await other.RunAsync("rollback");
            }

            await holder.RunAsync("commit");
        }
    }

    [Test]
    public async Task An_update_is_checked_by_whichever_constraint_it_touches([Values("x", "y")] string column)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create table t (id int primary key, x int4range, y int4range, exclude using gist (x with &&), exclude using gist (y with &&));
            insert into t select i, int4range(i, i + 1), int4range(i, i + 1) from generate_series(1, 70) i
            """);
        Assert.That(() => node.RunAsync($"update t set {column} = int4range(100 + id % 69, 101 + id % 69)"),
            Throws.TypeOf<ShardForgeSqlException>().With.Property("ConstraintName").EqualTo($"t_{column}_excl"));
    }
}
