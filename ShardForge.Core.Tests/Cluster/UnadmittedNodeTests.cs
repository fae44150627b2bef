using System.Net;
using ShardForge.Network;
using ShardForge.Node;

namespace ShardForge.Tests.Cluster;

/// <summary>A client node that reaches no storage node says so, and promises nothing that it cannot know.</summary>
public sealed class UnadmittedNodeTests
{
    [Test]
    public async Task Changes_of_the_cluster_time_out_with_the_reason()
    {
        await using ShardForgeCluster node = await OpenAsync(TimeSpan.FromMilliseconds(50));
        await Assert.ThatAsync(() => node.Settings.ListAsync(), Unavailable("is not a member of its cluster yet"));
        await Assert.ThatAsync(() => node.Settings.SetAsync("history.window", "01:00:00"), Unavailable("Nothing was changed"));
        await Assert.ThatAsync(() => node.SplitShardAsync(1), Unavailable("the cluster is not formed"));
        Assert.That(node.GetStatus().ProblemDetails.Single().Kind, Is.EqualTo(HealthProblemKinds.NotMember));

        static NUnit.Framework.Constraints.Constraint Unavailable(string text) =>
            Throws.TypeOf<ShardUnavailableException>().With.Message.Contains(text);
    }

    [Test]
    public async Task Waiting_calls_end_when_they_are_cancelled_or_the_node_stops([Values] bool stops)
    {
        await using ShardForgeCluster node = await OpenAsync(HealthWaits.Patience);
        using CancellationTokenSource source = new();
        Task[] calls =
        [
            node.RemoveNodeAsync("a", source.Token), node.SplitShardAsync(1, source.Token), node.WaitUntilReadyAsync(source.Token),
            node.Settings.ListAsync(source.Token), node.Settings.SetAsync("history.window", "01:00:00", source.Token),
        ];
        Assert.That(calls.Select(static call => call.IsCompleted), Is.All.False);
        await (stops ? node.Node.StopAsync() : source.CancelAsync());
        Type expected = stops ? typeof(ObjectDisposedException) : typeof(OperationCanceledException);
        foreach (Task call in calls)
            await Assert.ThatAsync(() => call, Throws.InstanceOf(expected));
    }

    private static Task<ShardForgeCluster> OpenAsync(TimeSpan timeout) => ShardForgeCluster.OpenWithoutWaitAsync(
        new() { StorageNodes = "a=127.0.0.1:7400", ClusterSecret = TestPorts.Secret, NodeId = "worker", OperationTimeout = timeout },
        new NodeEnvironment { Transport = new NoNetwork(), HostName = "laptop" }, CancellationToken.None);

    private sealed class NoNetwork : ITransport
    {
        public ITransportListener Listen(EndPoint endPoint) => throw new NotSupportedException();

        public ValueTask<ITransportConnection> ConnectAsync(EndPoint endPoint, CancellationToken cancellationToken) =>
            ValueTask.FromException<ITransportConnection>(new IOException("There is no network."));
    }
}
