using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Npgsql;
using ShardForge.Hosting;

namespace ShardForge.Tests.Cluster.Deployment;

/// <summary>A service whose copies all have one list of storage nodes is started, grown and shrunk.</summary>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
public sealed class StorageNodesTests
{
    [Test]
    public async Task R135_Empty_nodes_form_the_cluster_and_a_wiped_one_is_refilled()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copies.Listing(1, 2, 3), 1, 2, 3);
        await copies.WriteAndVerifyAsync();

        await copies.WipeAsync(1);
        await copies.StartAsync(copies.Listing(1, 2, 3), 1);
        await copies.UntilPlacedOnAsync("n1", "n2", "n3");
        await copies.StopAsync(2);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R135_A_single_node_grows_under_its_old_id_which_is_forgotten_after_a_wipe()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copy => copies.Alone(copy) with { NodeId = "old" }, 2);
        await copies.WriteAndVerifyAsync();
        await copies.StopAsync(2);

        await copies.StartAsync(copies.Listing(1, 2, 3), 1, 2, 3);
        await copies.UntilPlacedOnAsync("n1", "old", "n3");
        await copies.WipeAsync(2);
        await copies.StartAsync(copies.Listing(1, 2, 3), 2);
        await copies.UntilPlacedOnAsync("n1", "n2", "n3");
        await copies.UntilAsync(static status => status.Nodes.Count == 3, "the old id to be removed");
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R136_A_name_is_added_taken_out_and_added_again()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = copies.Listing(1, 2, 3), four = copies.Listing(1, 2, 3, 4);
        await copies.StartAsync(three, 1, 2, 3);
        await copies.WriteAndVerifyAsync();
        await copies.StartAsync(four, 4);
        await copies.UntilPlacedOnAsync("n1", "n2", "n3", "n4");
        await copies.DeployAsync(four, 3);

        await copies.DeployAsync(three, 4);
        await copies.WriteAndVerifyAsync();
        await copies.UntilPlacedOnAsync("n1", "n2", "n3", "n4");
        await copies.DeployAsync(three, 3);
        await copies.UntilPlacedOnAsync("n1", "n2", "n3");
        await copies.WriteAndVerifyAsync();
        await copies.StopAsync(4);
        await copies.UntilAsync(static status => status.Nodes.Count == 3, "n4 to be removed");
        await copies.StartAsync(three, 4);
        Assert.That(copies[4].IsClientNode);
        await copies.WriteAndVerifyAsync();
        await copies.StopAsync(4);

        await copies.StartAsync(four, 4);
        await copies.UntilPlacedOnAsync("n1", "n2", "n3", "n4");
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R136_An_unlisted_node_that_is_removed_while_it_runs_asks_for_a_restart()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copies.Listing(1, 2, 3), 1, 2, 3);
        await copies.DeployAsync(copies.Listing(1, 2), 3);
        await using ServiceProvider services =
            new ServiceCollection().AddLogging().AddSingleton(copies[3]).AddHealthChecks().AddShardForgeLiveness().Services
                .BuildServiceProvider();
        HealthCheckService liveness = services.GetRequiredService<HealthCheckService>();
        Assert.That((await liveness.CheckHealthAsync()).Status, Is.EqualTo(HealthStatus.Healthy));

        await copies[1].RemoveNodeAsync("n3").WaitAsync(HealthWaits.Patience);
        await copies[3].UntilProblemAsync(HealthProblemKinds.NotMember);
        Assert.That((await liveness.CheckHealthAsync()).Status, Is.EqualTo(HealthStatus.Unhealthy));
        await copies.DeployAsync(copies.Listing(1, 2), 3);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R135_Two_clusters_in_one_list_stay_apart_and_every_node_says_why()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copies.Alone, 1, 2);
        await copies[1].PutAsync("k", "1");
        await copies[2].PutAsync("k", "2");
        await copies.StopAsync(1, 2);
        await copies.OpenAsync(copies.Listing(1, 2, 3), 1);
        await copies.OpenAsync(copies.Listing(1, 2, 3), 2);
        foreach (int copy in new[] { 1, 2 })
            await copies[copy].UntilProblemAsync(HealthProblemKinds.OtherCluster);

        ShardForgeCluster empty = await copies.OpenAsync(copies.Listing(1, 2, 3), 3);
        await empty.UntilProblemAsync(HealthProblemKinds.NotMember, static problem => problem.Text.Contains("different clusters"));
        await using NpgsqlConnection connection = new(empty.ConnectionString);
        await Assert.ThatAsync(connection.OpenAsync, Throws.TypeOf<PostgresException>().With.Message.Match("55000.*different clusters"));
        await Assert.ThatAsync(() => empty.Sql.CreateCommand("create table t (n int)").ExecuteNonQueryAsync(),
            Throws.Exception.With.Message.Contains("different clusters"));

        // Both keep their data.
        await copies.StopAsync(3);
        await copies.DeployAsync(copies.Alone, 1, 2);
        Assert.That((await copies[1].GetStringAsync("k"), copies[1].GetStatus().Nodes.Count), Is.EqualTo(("1", 1)));
        Assert.That(await copies[2].GetStringAsync("k"), Is.EqualTo("2"));
    }
}
