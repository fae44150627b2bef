using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Session.Upkeep;
using ShardForge.Sql.Types.Collating;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Indexes with an ICU collation, when the nodes get another version of ICU.</summary>
/// <remarks>A process has one ICU. So the catalog is given another version, or a node claims one.</remarks>
[Category("Slow")]
public sealed class IcuChangeTests
{
    private const string Collations = """
        create collation de (provider = icu, locale = 'de');
        create collation folded (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
        """;

    private const string Rows = """
        ; insert into t values (1, 'b'), (2, 'Ä'); insert into t select i, 'n' || i from generate_series(3, 1200) i
        """;

    [SetUp]
    public void RequireIcu() => Assume.That(Icu.Instance, Is.Not.Null, "The host has no ICU.");

    [TestCase("create table t (id int primary key, name text collate de unique)")]
    [TestCase("create table t (id int unique, name text collate folded primary key)")]
    [TestCase("create table t (id int, name text collate de unique); create table c (name text collate de references t (name))")]
    public async Task A_node_that_starts_with_another_ICU_takes_writes_at_once_and_rebuilds(string tables)
    {
        using TempFolder data = new();
        ShardForgeConfig config = new() { DataDirectory = data, ShardCount = 1 };
        await using (ShardForgeCluster before = await ShardForgeCluster.OpenAsync(config))
        {
            await before.RunAsync(Collations + tables + Rows);
            await OutdatedIndexTests.ReplaceIndexesAsync(
                before, static index => index.CollationVersion is null ? index : index with { CollationVersion = "1.0 (ICU 4.0)" });
        }

        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config);
        await node.RunAsync("insert into t values (0, 'a')");
        Assert.That(await node.RunAsync("insert into t values (-1, 'b')").StateAsync(), Is.EqualTo("23505"));
        await UntilVersionAsync(node, Icu.Required.Version);
        Assert.That(await node.RunAsync("select id from t where name <= 'b' order by name"), Is.EqualTo("0 2 1"));
        await node.AssertIndexesAgreeAsync();
    }

    [TestCase("create table t (id int primary key, name text collate de unique)", "portable", "23505")]
    [TestCase("create table t (id int unique, name text collate de primary key)", "portable", "23505")]
    [TestCase("create table t (id int primary key, name text collate de unique deferrable)", "portable", "23505")]
    [TestCase("create table t (id int primary key, name text collate folded unique)", "suspended", "23505")]
    [TestCase("create table t (id int primary key, name text collate de); create unique index on t (lower(name))", "suspended", "23505")]
    [TestCase("create table t (id int primary key, name text collate de, exclude (name with =))", "suspended", "23P01")]
    public async Task Nodes_with_different_versions_all_write_and_rebuild_once_they_agree(string tables, string state, string duplicate)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(tables, state);
        for (int i = 0; i < cluster.Count; i++)
        {
            ShardForgeCluster node = cluster[i];
            await node.RunAsync($"insert into t values (-{i}, 'x{i}'); update t set name = 'y{i}' where name = 'n{i + 10}'");
            Assert.That(await node.RunAsync("insert into t values (-9, 'b')").StateAsync(), Is.EqualTo(duplicate));
            Assert.That(await node.RunAsync("update t set name = 'x0' where id = 1").StateAsync(), Is.EqualTo(duplicate));
            await node.RunAsync("delete from t where name = 'b'; insert into t values (1, 'b')");
            Assert.That(await node.RunAsync("select id from t where name <= 'b' order by name"), Is.EqualTo("2 1"));
            Assert.That(await node.RunAsync("select id from t where (name, id) < ('b', 5) order by name limit 2"), Is.EqualTo("2 1"));
            Assert.That(await node.RunAsync("select min(name) from t"), Is.EqualTo("Ä"));
        }

        Assert.That(await cluster[0].RunAsync("insert into t select i, 'z' || i % 1100 from generate_series(2000, 3100) i").StateAsync(),
            Is.EqualTo(duplicate));
        Assert.That(await cluster[0].RunAsync("select count(*) from pg_index where not indisvalid"), Is.EqualTo("0"));
        cluster[2].Node.Sql.IcuIndexes.ClaimedVersion = null;
        await UntilVersionAsync(cluster[0], Icu.Required.Version);
        Assert.That(await cluster[1].RunAsync("select count(*) from t"), Is.EqualTo("1203"));
        Assert.That((await cluster[0].Admin.CheckAsync()).Problems, Is.Empty);
    }

    [Test]
    public async Task Foreign_keys_hold_while_the_nodes_differ([Values("primary key", "unique")] string key)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(
            $"create table t (id int, name text collate de {key}); create table c (name text collate de references t (name))", "portable");
        await cluster[2].RunAsync("insert into c values ('b')");
        Assert.That(await cluster[1].RunAsync("insert into c values ('B')").StateAsync(), Is.EqualTo("23503"));
        Assert.That(await cluster[0].RunAsync("delete from t where id = 1").StateAsync(), Is.EqualTo("23503"));
        Assert.That(await cluster[0].RunAsync("explain select id from t where name = 'b'"), Does.Contain("t_"));
    }

    [Test]
    public async Task A_partition_that_is_created_while_the_nodes_differ_follows_the_others()
    {
        await using ShardForgeTestCluster cluster = await StartAsync("""
            create table t (id int, name text collate de) partition by range (id); create unique index on t (name, id);
            create table low partition of t for values from (0) to (5000)
            """, "portable");
        await cluster[2].RunAsync("create table high partition of t for values from (5000) to (9000); insert into t values (5000, 'a')");
        await UntilVersionAsync(cluster[0], "portable");
        Assert.That(await cluster[1].RunAsync("insert into t values (5000, 'a')").StateAsync(), Is.EqualTo("23505"));
        cluster[2].Node.Sql.IcuIndexes.ClaimedVersion = null;
        await UntilVersionAsync(cluster[0], Icu.Required.Version);
        Assert.That(await cluster[1].RunAsync("select id from t order by name limit 3"), Is.EqualTo("5000 2 1"));
    }

    [Test]
    public async Task Writers_whose_keys_may_differ_take_turns()
    {
        await using ShardForgeTestCluster cluster =
            await StartAsync("create table t (id int primary key, name text collate folded unique)", "suspended");
        await using ShardForgeConnection first = await cluster[0].OpenAsync("begin; insert into t values (-1, 'Ann')");
        Assert.That(await cluster[2].RunAsync("set lock_timeout = 50; insert into t values (-2, 'Bob')").StateAsync(), Is.EqualTo("55P03"));
        Task<string> second = cluster[2].RunAsync("insert into t values (-2, 'ANN')").StateAsync();
        await first.RunAsync("commit");
        Assert.That(await second, Is.EqualTo("23505"));
    }

    [Test]
    public async Task A_key_that_cannot_be_shared_is_a_problem_of_the_node_until_the_nodes_agree()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 2, ShardCount = 1 });
        Array.ForEach([cluster[0], cluster[1]], static node => node.Hurry());
        cluster[1].Node.Sql.IcuIndexes.ClaimedVersion = "4.0";
        await cluster[0].RunAsync(Collations + "create table t (id int, name text collate folded primary key)" + Rows);
        await OutdatedIndexTests.ReplaceIndexesAsync(cluster[0], static index => index with { CollationVersion = "1.0 (ICU 4.0)" });
        await TestData.UntilAsync(
            () => cluster[0].GetStatus().ProblemDetails.Any(static problem => problem.Kind == HealthProblemKinds.Version), "the problem");
        Assert.That(await cluster[0].RunAsync("insert into t values (0, 'a')").StateAsync(), Is.EqualTo("55000"));
        Assert.That(await cluster[0].RunAsync("select id from t where name = 'B'"), Is.EqualTo("1"));

        cluster[1].Node.Sql.IcuIndexes.ClaimedVersion = null;
        await UntilVersionAsync(cluster[0], Icu.Required.Version);
        await cluster[0].RunAsync("insert into t values (0, 'a')");
    }

    private static async Task<ShardForgeTestCluster> StartAsync(string tables, string state)
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 2 });
        TestContext.Out.WriteLine($"seed {cluster.Seed}");
        await cluster[0].RunAsync(Collations + tables + Rows);
        Array.ForEach([cluster[0], cluster[1], cluster[2]], static node => node.Hurry());
        cluster[2].Node.Sql.IcuIndexes.ClaimedVersion = "4.0";
        await UntilVersionAsync(cluster[0], state);
        return cluster;
    }

    private static Task UntilVersionAsync(ShardForgeCluster node, string version) => SqlCalls.UntilAsync(async () =>
    {
        CatalogImage catalog = await OutdatedIndexes.ReadCatalogAsync(node.Node.Sql);
        return catalog.Tables.Where(static table => !table.IsPartitioned).SelectMany(static table => table.Indexes)
            .All(index => index.CollationVersion?.Contains(version, StringComparison.Ordinal) != false);
    }, $"the version {version}");
}
