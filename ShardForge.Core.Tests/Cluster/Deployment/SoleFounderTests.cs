namespace ShardForge.Tests.Cluster.Deployment;

/// <summary>The guard against a second cluster does not block a cluster that is meant to be new.</summary>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
public sealed class SoleFounderTests
{
    [Test]
    public async Task R139_A_founder_forms_anew_once_its_former_peers_have_returned_empty()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> inMemory = copy =>
            (copy == 1 ? copies.Listening(1) : copies.Joining(2)) with { DataDirectory = null, Durable = false };
        await copies.StartAsync(inMemory, 1, 2);
        await copies.StopAsync(1);
        await copies.OpenAsync(inMemory, 1);
        await copies[1].UntilProblemAsync(HealthProblemKinds.NotMember, static problem => problem.Text.Contains("know it as a member"));

        await copies.DeployAsync(inMemory, 2);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R139_A_removed_founder_that_forms_another_cluster_is_reported_by_the_nodes_that_would_join_it()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copy => copy == 1 ? copies.Listening(1) : copies.Joining(2), 1, 2);
        await copies[2].RemoveNodeAsync("n1").WaitAsync(HealthWaits.Patience);
        await copies.WipeAsync(1);
        await copies.StartAsync(copies.Listening, 1);
        await copies[2].UntilProblemAsync(HealthProblemKinds.OtherCluster);

        await copies.StopAsync(1);
        await copies.UntilAsync(static status => status.Health == ClusterHealth.Healthy, "the problem to end");
    }

    [Test]
    public async Task R139_A_node_of_the_old_cluster_does_not_stop_a_recovered_one()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copy => copy == 1 ? copies.Listening(1) : copies.Joining(2), 1, 2);
        await copies.StopAsync(2);
        await copies.WipeAsync(1);

        // A recovery fills the new directory without a listener, under the old names of the cluster and the node.
        await copies.StartAsync(copies.Alone, 1);
        await copies[1].PutAsync("order", "recovered");
        await copies.DeployAsync(copies.Listening, 1);
        await copies.OpenAsync(copies.Listening, 2);
        await TestData.UntilAsync(() => copies[2].GetStatus().Problems.Any(static problem => problem.Contains("cluster with the id")),
            HealthWaits.Patience, "the old node to be refused");
        Assert.That(await copies[1].GetStringAsync("order"), Is.EqualTo("recovered"));
    }
}
