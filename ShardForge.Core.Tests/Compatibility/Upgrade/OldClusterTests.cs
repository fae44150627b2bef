using System.Net;
using System.Text.Json;
using Npgsql;
using ShardForge.Admin;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>A cluster from before 0.7 gets feature level 8 before today's build serves it (R195).</summary>
[Category("Upgrade")]
public sealed class OldClusterTests
{
    private const int Operations = 30;
    private static readonly string[] s_nodes = ["n1", "n2", "n3"];

    private static IEnumerable<string> OldReleases => Build.Releases.SkipLast(1);

    [Test]
    public async Task A_dead_member_holds_up_neither_the_upgrade_nor_the_rollback([ValueSource(nameof(OldReleases))] string version)
    {
        await using MixedCluster cluster = await StoredAsync(version);
        await cluster.StartAllAsync(Build.Present, "n1", "n2");
        Assert.That(await LevelAsync(cluster["n1"]), Is.EqualTo(8));
        await WorkAndVerifyAsync(cluster);

        // After a kill, version 0.7 has to replay the commands that have raised the level.
        await cluster.RestartAllAsync(Build.Previous, isKilled: true);
        await WorkAndVerifyAsync(cluster);

        await cluster.RestartAllAsync(Build.Present);
        Assert.That(await cluster["n1"].AskAsync<bool>("finish"), Is.False);
        await cluster.RestartAsync("n3", Build.Present);
        await MixedCluster.UntilAsync(() => cluster["n3"].AskAsync<bool>("finish"), "the upgrade is finished");
        await cluster.VerifyAsync();
    }

    [Test]
    public async Task A_stopped_cluster_of_any_release_is_upgraded_and_can_go_back_to_the_newest(
        [ValueSource(typeof(Build), nameof(Build.Releases))] string version)
    {
        await using MixedCluster cluster = await StoredAsync(version);
        await cluster.StartAllAsync(Build.Present, s_nodes);
        foreach (Build build in (Build[])[Build.Previous, Build.Present])
        {
            await cluster.VerifyAsync();
            await WorkAndVerifyAsync(cluster);
            await cluster.RestartAllAsync(build);
        }

        await WayBackTests.FinishAsync(cluster);
    }

    /// <summary>Versions before 0.7 had plain links, and needed no secret.</summary>
    [Test]
    [Category("Compatibility")]
    public async Task A_stopped_cluster_opens_with_a_secret([Values("0.5.0", "0.6.0", "0.7.0")] string version)
    {
        await using MixedCluster cluster = await StoredAsync(version);
        await cluster.StartAllAsync(Build.Present, s_nodes);
        Assert.That(await LevelAsync(cluster["n1"]), Is.EqualTo(8));
        await WorkAndVerifyAsync(cluster);
    }

    [Test]
    public async Task A_cluster_whose_upgrade_to_0_7_was_never_finished_takes_a_rolling_upgrade()
    {
        await using MixedCluster cluster = await StoredAsync("0.6.0");
        await cluster.StartAllAsync(Build.Previous, s_nodes);
        Assert.That(await LevelAsync(cluster["n1"]), Is.EqualTo(7));
        await cluster.WorkAsync("n1");
        await cluster.WorkAsync("n2");
        foreach (Build build in (Build[])[Build.Present, Build.Previous])
        {
            await cluster.StopAsync("n3");
            await cluster.RestartAsync("n3", build);
            Assert.That(await LevelAsync(cluster["n3"]), Is.EqualTo(8));
            await cluster.WorkAsync("n3");
            await cluster.WaitForWorkAsync(Operations);
        }

        await cluster.VerifyAsync();
    }

    [Test]
    public async Task The_directories_of_any_release_are_recovered([ValueSource(typeof(Build), nameof(Build.Releases))] string version)
    {
        (MixedCluster stored, string content) = await StoredCluster.OpenAsync("cluster", new(version), s_nodes, WriteAsync);
        await using MixedCluster cluster = stored;
        await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using StoppedNode first = StoppedNode.Open(cluster.DirectoryOf("n1")), second = StoppedNode.Open(cluster.DirectoryOf("n2"));
        await (await ClusterRecovery.PlanAsync([first, second], assumeIdle: true)).CopyToAsync(target.Admin);
        Assert.That(await target.ScanAsync(KeyRange.All)
            .ToDictionaryAsync(static entry => SampleValue.Text(entry.Key), static entry => SampleValue.Show(entry.Value)),
            Is.EquivalentTo(JsonSerializer.Deserialize<Dictionary<string, string>>(content)!));
    }

    [Test]
    public async Task A_backup_of_0_2_is_restored_and_its_pgcrypto_can_be_updated()
    {
        (MixedCluster stored, _) = await StoredCluster.OpenAsync("backup", new("0.2.0"), ["old"], static async old =>
        {
            await old["old"].RunAsync("create extension pgcrypto; create table t (id serial primary key); insert into t default values");
            await old["old"].AskAsync<long>($"backup {old.DirectoryOf("store")}");
            return "";
        });
        await using MixedCluster source = stored, target = await MixedCluster.StartAsync(("new", Build.Present));
        await target["new"].AskAsync<long>($"restore {source.DirectoryOf("store")}");
        Assert.That(await target["new"].RunAsync("insert into t default values; select count(distinct id) from t"), Is.EqualTo("2"));
        await target["new"].RunAsync("alter extension pgcrypto update");
        Assert.That(await target["new"].RunAsync("select length(crypt('a', gen_salt('bf', 4)))"), Is.EqualTo("60"));
    }

    [Test]
    public async Task Databases_of_0_3_stay_spread_until_they_are_colocated()
    {
        (MixedCluster stored, _) = await StoredCluster.OpenAsync("spread", new("0.3.0"), ["n1"],
            static old => old["n1"].RunAsync("create table a (id serial); insert into a default values"));
        await using MixedCluster cluster = stored;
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

    private static async Task<MixedCluster> StoredAsync(string version) =>
        (await StoredCluster.OpenAsync("cluster", new(version), s_nodes, WriteAsync)).Cluster;

    private static async Task<string> WriteAsync(MixedCluster cluster)
    {
        await WorkAndVerifyAsync(cluster);
        return JsonSerializer.Serialize(await cluster["n1"].AskAsync<Dictionary<string, string>>("content"));
    }

    private static async Task WorkAndVerifyAsync(MixedCluster cluster)
    {
        await cluster.WorkAsync("n2");
        await cluster.WaitForWorkAsync(Operations);
        await cluster.VerifyAsync();
    }

    private static async Task<int> LevelAsync(DriverProcess node) => (await node.AskAsync<NodeReport>("status")).FeatureLevel;
}
