using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Upkeep;
using ShardForge.Sql.Types;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Databases;

/// <summary>What a tenant costs does not depend on how many others there are.</summary>
[Spread(false)]
[Parallelizable(ParallelScope.All)]
public sealed class TenantTests
{
    private const string Query = "select name from t where id = 1";

    [Test]
    public async Task Each_schema_keeps_its_plan_and_fast_path_beside_the_others()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.OpenAsync(string.Concat(Enumerable.Range(0, 12).Select(static i =>
            $"create schema s{i}; create table s{i}.t (id int primary key, name text); insert into s{i}.t values (1, 'of {i}');")));

        List<object?> first = await RoundAsync();

        Assert.That(first, Has.None.Null);
        Assert.That(await RoundAsync(), Is.EqualTo(first));

        async Task<List<object?>> RoundAsync()
        {
            List<object?> paths = [];
            for (int i = 0; i < 12; i++)
            {
                await connection.RunAsync($"set search_path = s{i}");
                Assert.That(await connection.RunAsync(Query), Is.EqualTo($"of {i}"));
                paths.Add(connection.Session.Parse(Query, null, default).PlansFor(connection.Session.Settings.View).KeyQuery);
            }

            return paths;
        }
    }

    [Test]
    public void Repeated_texts_of_many_databases_outlast_texts_that_are_sent_once()
    {
        StatementCache cache = new(long.MaxValue);
        (SettingsView Settings, string Text)[] repeated = [.. Enumerable.Range(0, 60).Select(SettingsOf)
            .SelectMany(static settings => Enumerable.Range(0, 40).Select(i => (settings, $"select a from t{i} where id = $1")))];
        for (int round = 0; round < 6; round++)
            RunAll();
        TextPlans[] kept = RunAll();
        long bytes = cache.Bytes;

        for (int i = 0; i < 3_000; i++)
            Run(cache, repeated[0].Settings, $"insert into t values ({i})");

        Assert.That(RunAll().SequenceEqual(kept), Is.True);
        Assert.That(cache.Bytes, Is.LessThan(bytes + (100 * 4_096)));

        TextPlans[] RunAll() => Array.ConvertAll(repeated, each => Run(cache, each.Settings, each.Text));
    }

    [Test]
    public void The_cache_stays_within_its_budget_and_keeps_what_is_in_use()
    {
        StatementCache cache = new(budgetBytes: 100_000);
        SettingsView settings = SettingsOf(0);
        TextPlans busy = Run(cache, settings, Query);
        for (int i = 0; i < 2_000; i++)
        {
            Assert.That(Run(cache, settings, Query), Is.SameAs(busy));
            Run(cache, SettingsOf(i % 7), $"select {i % 300} from t{i / 2 % 90}");
            Assert.That(cache.Bytes, Is.AtMost(100_000));
        }
    }

    [Test]
    public async Task A_dropped_database_leaves_no_plans()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync("create database gone");
        await node.RunInAsync("gone", $"select '{new string('x', 10_000)}'");
        long bytes = node.Node.Sql.Statements.Bytes;

        await node.RunAsync("drop database gone");
        await node.RunAsync("select count(*) from pg_database");

        Assert.That(node.Node.Sql.Statements.Bytes, Is.LessThan(bytes / 2));
    }

    [Test]
    [Category("Slow")]
    public async Task New_databases_start_in_one_of_many_shards_and_on_different_leaders()
    {
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { ShardCount = 24, ElectionTimeout = TimeSpan.FromSeconds(2) });
        for (int i = 0; i < 8; i++)
            await cluster[i % 3].RunAsync($"create database d{i}");

        int[] shards = [.. (await cluster[0].Admin.GetDatabasesAsync()).Where(static each => each.Name is not ['t', 'e', 'm', ..])
            .Select(static each => each.Shards.Single())];
        Assert.That(shards, Is.Unique);
        Assert.That(shards.CountBy(shard => cluster[0].Node.Router.Maps.Current!.Find(new ShardId(shard)).Nodes[0])
            .Select(static each => each.Value), Is.All.EqualTo(3));
    }

    [Test]
    [Category("Slow")]
    public async Task A_node_that_starts_keeps_no_catalog_of_a_database_that_nobody_uses()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 1 });
        await cluster[0].RunAsync("create database unused");
        await cluster[0].RunInAsync("unused", "create table t (a text); create index on t (to_tsvector('english', a))");
        await cluster.StopAsync(0);
        await cluster.RestartAsync(0);

        // Each call takes a round of the node's own checks, which include that for outdated indexes.
        for (int round = 0; round < 2; round++)
            await MissingLanguages.ReportAsync(cluster[0].Node.Sql, NullLogger.Instance);
        await cluster[0].Admin.GetLocksAsync();

        CatalogImage catalog = cluster[0].Node.Sql.Catalogs.Versions.Last!.Item2;
        Assert.That(catalog.OfDatabases, Is.Empty);
    }

    private static SettingsView SettingsOf(int database) => new SessionSettings(new DatabaseId((uint)database + 100)).View;

    private static TextPlans Run(StatementCache cache, SettingsView settings, string text)
    {
        TextPlans plans = cache.Get(text, parameterNames: null, settings).PlansFor(settings);
        plans.NoteRun();
        return plans;
    }
}
