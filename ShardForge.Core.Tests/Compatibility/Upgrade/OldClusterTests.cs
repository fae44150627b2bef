using System.Net;
using Npgsql;
using ShardForge.Admin;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>A cluster from before 0.5 gets feature level 6 before today's build serves it, but not while such a node runs (R195).</summary>
[Category("Upgrade")]
public sealed class OldClusterTests
{
    private const int Operations = 30;

    private static IEnumerable<string> OldReleases => Builds.Releases.SkipLast(1);

    [Test]
    public async Task A_dead_member_holds_up_neither_the_upgrade_nor_the_rollback([ValueSource(nameof(OldReleases))] string name)
    {
        await using MixedCluster cluster = await StartAndWorkAsync(Enum.Parse<Build>(name));
        await cluster.StopAllAsync(isKilled: true);
        await cluster.StartAllAsync(Build.Present, "n1", "n2");
        Assert.That(await LevelAsync(cluster["n1"]), Is.EqualTo(6));
        await WorkAndVerifyAsync(cluster);

        // After a kill, version 0.5 has to replay the commands that have raised the level.
        await cluster.RestartAllAsync(Build.Release05, isKilled: true);
        await WorkAndVerifyAsync(cluster);

        await cluster.RestartAllAsync(Build.Present);
        Assert.That(await cluster["n1"].AskAsync<bool>("finish"), Is.False);
        await cluster.RestartAsync("n3", Build.Present);
        await MixedCluster.UntilAsync(() => cluster["n3"].AskAsync<bool>("finish"), "the upgrade is finished");
        await cluster.VerifyAsync();
    }

    [Test]
    public async Task Nodes_beside_a_running_old_one_change_nothing_and_say_what_to_do([ValueSource(nameof(OldReleases))] string name)
    {
        Build release = Enum.Parse<Build>(name);
        await using MixedCluster cluster = await StartAndWorkAsync(release);
        await cluster.VerifyAsync();
        int level = await LevelAsync(cluster["n1"]);

        // The two are a majority, and could raise the level.
        string[] upgraded = ["n2", "n3"];
        foreach (string node in upgraded)
            await cluster.StopAsync(node);
        foreach (string node in upgraded)
            cluster.Start(node, Build.Present);
        foreach (string node in upgraded)
        {
            Assert.That(await cluster[node].TryWaitUntilReadyAsync(),
                Does.Contain("ConfigurationException").And.Contain("n1 runs 0.").And.Contain("upgrade all nodes to 0.5 first"));
            await cluster.StopAsync(node, isKilled: true);
        }

        await cluster.StartAllAsync(release, upgraded);
        await WorkAndVerifyAsync(cluster);
        Assert.That(await LevelAsync(cluster["n3"]), Is.EqualTo(level));
    }

    [Test]
    public async Task A_cluster_whose_upgrade_to_0_5_was_never_finished_takes_a_rolling_upgrade()
    {
        await using MixedCluster cluster = await StartAndWorkAsync(Build.Release04);
        await cluster.RestartAllAsync(Build.Release05);
        Assert.That(await LevelAsync(cluster["n1"]), Is.EqualTo(5));
        await cluster.WorkAsync("n1");
        await cluster.WorkAsync("n2");
        foreach (Build build in (Build[])[Build.Present, Build.Release05])
        {
            await cluster.StopAsync("n3");
            await cluster.RestartAsync("n3", build);
            Assert.That(await LevelAsync(cluster["n3"]), Is.EqualTo(6));
            await cluster.WorkAsync("n3");
            await cluster.WaitForWorkAsync(Operations);
        }

        await cluster.VerifyAsync();
    }

    [Test]
    public async Task A_node_names_the_client_node_of_0_4_that_keeps_it_from_serving()
    {
        string[] nodes = ["n1", "n2", "n3"];
        await using MixedCluster cluster =
            await MixedCluster.StartAsync(isListed: true, [.. nodes.Select(static node => (node, Build.Release04))]);
        await cluster.RestartAllAsync(Build.Release05);
        cluster.List("web", nodes);
        await cluster.RestartAsync("web", Build.Release04);
        await cluster.StopAsync("n3");
        cluster.Start("n3", Build.Present);
        Assert.That(await cluster["n3"].TryWaitUntilReadyAsync(), Does.Match(@"ConfigurationException.* web\S* runs 0\.4\.0"));
        Assert.That(await LevelAsync(cluster["n1"]), Is.EqualTo(5));

        await cluster.StopAsync("n3", isKilled: true);
        await cluster.StopAsync("web");
        await cluster.RestartAsync("web", Build.Release05);
        await cluster.RestartAsync("n3", Build.Present);
        await WorkAndVerifyAsync(cluster);
    }

    /// <summary>While a member is registered with 0.4, 0.5 adds checks to foreign keys in which today's build has no part.</summary>
    [Test]
    public async Task Foreign_keys_hold_beside_0_5_while_a_dead_member_is_registered_with_0_4()
    {
        await using MixedCluster cluster = await StartAndWorkAsync(Build.Release04);
        await cluster["n1"].RunAsync(Families.Tables);
        await cluster.StopAllAsync(isKilled: true);
        await cluster.StartAllAsync(Build.Release05, "n1", "n2");
        await Families.WorkAsync(cluster["n1"], cluster["n2"]);

        // These two transactions have made those checks, and meet their opposites on the upgraded node.
        int port = await cluster["n1"].FindPostgresPortAsync();
        await using NpgsqlConnection child = await SqlCalls.ConnectAsync(port), parent = await SqlCalls.ConnectAsync(port);
        await child.RunAsync("begin; insert into child (parent) values (-1)");
        await parent.RunAsync("begin; delete from parent where id = -2");
        await cluster.StopAsync("n2");
        await cluster.RestartAsync("n2", Build.Present);
        await using NpgsqlConnection newer = await SqlCalls.ConnectAsync(await cluster["n2"].FindPostgresPortAsync());
        foreach ((NpgsqlConnection older, string opposite) in ((NpgsqlConnection, string)[])
            [(child, "delete from parent where id = -1"), (parent, "insert into child (parent) values (-2)")])
        {
            Assert.That(await newer.AnswerAsync($"set local lock_timeout = '1s'; {opposite}"), Is.EqualTo("55P03"), opposite);
            Assert.That(await Task.WhenAll(newer.AnswerAsync(opposite), older.AnswerAsync("commit")), Is.EqualTo((string[])["23503", ""]));
        }

        await Families.WorkAsync(cluster["n1"], cluster["n2"]);
    }

    [Test]
    public async Task The_directories_of_any_release_are_recovered([ValueSource(typeof(Builds), nameof(Builds.Releases))] string name)
    {
        await using MixedCluster cluster = await StartAndWorkAsync(Enum.Parse<Build>(name));
        await cluster.VerifyAsync();
        Dictionary<string, string> content = await cluster["n1"].AskAsync<Dictionary<string, string>>("content");
        await cluster.StopAllAsync(isKilled: true);

        await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using StoppedNode first = StoppedNode.Open(cluster.DirectoryOf("n1")), second = StoppedNode.Open(cluster.DirectoryOf("n2"));
        await (await ClusterRecovery.PlanAsync([first, second], assumeIdle: true)).CopyToAsync(target.Admin);
        Assert.That(await target.ScanAsync(KeyRange.All)
            .ToDictionaryAsync(static entry => SampleValue.Text(entry.Key), static entry => SampleValue.Show(entry.Value)),
            Is.EquivalentTo(content));
    }

    [Test]
    public async Task A_backup_of_0_2_is_restored_and_its_pgcrypto_can_be_updated()
    {
        await using MixedCluster source = await MixedCluster.StartAsync(("old", Build.SqlRelease));
        await source["old"].RunAsync("create extension pgcrypto; create table t (id serial primary key); insert into t default values");
        await source["old"].AskAsync<long>($"backup {source.DirectoryOf("store")}");

        await using MixedCluster target = await MixedCluster.StartAsync(("new", Build.Present));
        await target["new"].AskAsync<long>($"restore {source.DirectoryOf("store")}");
        Assert.That(await target["new"].RunAsync("insert into t default values; select count(distinct id) from t"), Is.EqualTo("2"));
        await target["new"].RunAsync("alter extension pgcrypto update");
        Assert.That(await target["new"].RunAsync("select length(crypt('a', gen_salt('bf', 4)))"), Is.EqualTo("60"));
    }

    [Test]
    public async Task Databases_of_0_3_stay_spread_until_they_are_colocated()
    {
        await using MixedCluster cluster = await MixedCluster.StartAsync(("n1", Build.Release03));
        await cluster["n1"].RunAsync("create table a (id serial); insert into a default values");
        await cluster.StopAsync("n1");
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            NodeId = "n1",
            DataDirectory = cluster.DirectoryOf("n1"),
            OperationTimeout = TimeSpan.FromMinutes(1),
            Postgres = new() { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
        });
        await using NpgsqlConnection sql = await SqlCalls.ConnectAsync(((IPEndPoint)node.PostgresEndPoint!).Port);
        await sql.RunAsync("create table b (id int)");
        Assert.That((await node.Admin.GetTablesAsync()).Select(static table => table.Home), Has.Exactly(2).Null);

        await sql.RunAsync("alter database postgres colocation true");
        Assert.That((await node.Admin.GetTablesAsync()).Select(static table => table.Home), Is.All.Not.Null);
        Assert.That(await sql.RunAsync("insert into a default values; select count(distinct id) from a"), Is.EqualTo("2"));
    }

    private static async Task<MixedCluster> StartAndWorkAsync(Build release)
    {
        MixedCluster cluster = await MixedCluster.StartAsync(("n1", release), ("n2", release), ("n3", release));
        await cluster.WorkAsync("n1");
        await cluster.WaitForWorkAsync(Operations);
        return cluster;
    }

    private static async Task WorkAndVerifyAsync(MixedCluster cluster)
    {
        await cluster.WorkAsync("n2");
        await cluster.WaitForWorkAsync(Operations);
        await cluster.VerifyAsync();
    }

    private static async Task<int> LevelAsync(DriverProcess node) => (await node.AskAsync<NodeReport>("status")).FeatureLevel;
}
