using Npgsql;
using ShardForge.Admin;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>A move that a release has begun, and in which its nodes were killed, ends with today's build.</summary>
[Category("Upgrade")]
[Category("Compatibility")]
public sealed class UnfinishedMoveTests
{
    private const string Spread = "alter database shop colocation by_parent";

    private static readonly Build s_release = new("0.7.0");

    [Test]
    public async Task A_database_that_is_partly_spread_keeps_working_and_moves_the_rest()
    {
        (MixedCluster stored, _) = await StoredCluster.OpenAsync("spreading", s_release, ["n1"], static async old =>
        {
            await old["n1"].RunAsync("create database shop");
            await using NpgsqlConnection holder = await ConnectAsync(old), mover = await ConnectAsync(old);
            await holder.RunAsync(Level8Features.Tables);
            await holder.RunAsync(Level8Features.Rows);
            await holder.RunAsync("begin; lock table outbox in share mode");
            Task<string> moving = mover.RunAsync(Spread);
            await MixedCluster.UntilAsync(
                async () => await old["n1"].RunAsync("select count(*) from pg_locks where not granted") != "0", "the move waits");
            await old.StopAsync("n1", isKilled: true);
            await Assert.ThatAsync(() => moving, Throws.InstanceOf<NpgsqlException>());
            return "";
        });
        await using MixedCluster cluster = stored;
        await cluster.RestartAsync("n1", Build.Present);
        await using AdminConnection admin = await cluster.AdministerAsync("n1");
        await using NpgsqlConnection sql = await ConnectAsync(cluster);
        Assert.That((await admin.GetTablesAsync("shop")).Select(static table => table.Home), Has.Some.Null.And.Some.Not.Null);
        await sql.RunAsync(Level8Features.Rows);

        await sql.RunAsync(Spread);
        await sql.RunAsync(Level8Features.Rows);
        Assert.That((await admin.GetTablesAsync("shop")).Select(static table => table.Home), Is.All.Null);
        Assert.That(await sql.RunAsync(Level8Features.Totals), Is.EqualTo("120|720|4800|12000|90"));
        Assert.That(await cluster["n1"].AskAsync<string[]>("check"), Is.Empty);

        static async Task<NpgsqlConnection> ConnectAsync(MixedCluster cluster) =>
            await SqlCalls.ConnectAsync(await cluster["n1"].FindPostgresPortAsync(), database: "shop");
    }

    [Test]
    public async Task Replicas_that_are_leaving_a_forbidden_node_arrive()
    {
        string[] nodes = ["n1", "n2", "n3", "n4"];
        (MixedCluster stored, _) = await StoredCluster.OpenAsync("leaving", s_release, nodes, static async old =>
        {
            await old.StopAsync("n4");
            old.Configure("n4", new { ClusterSecret = MixedCluster.Secret, Labels = "disk=old" });
            await old.RestartAsync("n4", s_release);
            await old["n1"].AskAsync<bool>("noise 8 100000");
            await old.WorkAsync("n1");
            await old.WaitForWorkAsync(30);
            await old.VerifyAsync();
            await using AdminConnection admin = await old.AdministerAsync("n1");
            await admin.SetSettingAsync("move.bytes-per-second", "65536");
            await admin.SetSettingAsync("replica.forbid", "disk=old");
            await MixedCluster.UntilAsync(
                async () => (await admin.GetTasksAsync())
                    .Any(static task => task is { Name: "snapshot", State: BackgroundTaskState.Running }),
                "a snapshot is under way");
            await old.KillAllAsync();
            return "";
        });
        await using MixedCluster cluster = stored;
        await cluster.StartAllAsync(Build.Present, nodes);
        await using AdminConnection present = await cluster.AdministerAsync("n1");
        await present.SetSettingAsync("move.bytes-per-second", "none");
        await MixedCluster.UntilAsync(
            async () => (await present.GetStatusAsync()).Shards.All(
                static shard => shard.Replicas.Select(static replica => replica.Node).Order().SequenceEqual(["n1", "n2", "n3"])),
            "the other nodes have all replicas");
        await cluster.StopAsync("n4");
        await cluster.VerifyAsync();
    }
}
