using System.Net;
using System.Net.Sockets;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>A node that waits for other nodes names them in its status, in its log, and in the error of a cancelled wait.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class WaitingTests
{
    [Category("Slow")]
    [Test]
    public async Task One_of_three_nodes_reports_the_missing_nodes_and_their_addresses()
    {
        using TestLog log = new();
        (ShardForgeConfig config, IPEndPoint[] others) = Member(2);
        await using ShardForgeCluster node = ShardForgeCluster.Open(config with { LoggerFactory = log });
        using CancellationTokenSource patience = new();
        Task ready = node.WaitUntilReadyAsync(patience.Token);

        await UntilAsync(
            () => others.All(other => Says(node, $"at {other}")) && Says(node, "refused", StringComparison.OrdinalIgnoreCase),
            "both to be named, with what was tried");
        await UntilAsync(
            () => log.Has($"waits for others: Node a is not a member of a formed cluster yet. It waits for b at {others[0]}"),
            "the log to say so");
        await patience.CancelAsync();

        OperationCanceledException? error = await Assert.CatchAsync<OperationCanceledException>(() => ready);
        Assert.That(error!.CancellationToken, Is.EqualTo(patience.Token));
        Assert.That(error.Message, Does.Contain($"b at {others[0]}").And.Contain($"c at {others[1]}"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_peer_that_accepts_connections_but_never_answers_is_reported([Values] bool joins)
    {
        using Socket silent = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        silent.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        silent.Listen();
        (ShardForgeConfig config, _) = Member(1, (IPEndPoint)silent.LocalEndPoint!);
        if (joins)
            config = config with { Members = new Dictionary<string, EndPoint>(), Join = [silent.LocalEndPoint!] };
        await using ShardForgeCluster node = ShardForgeCluster.Open(config);

        await UntilAsync(() => Says(node, $"at {silent.LocalEndPoint}: ") && !Says(node, "not asked yet"), "it to be named");
        Assert.That(string.Join(' ', node.GetStatus().Problems), Does.Contain("within").And.Contain("ms"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_call_that_no_node_could_serve_reports_the_known_cluster_problems()
    {
        (ShardForgeConfig config, IPEndPoint[] others) = Member(1);
        await using ShardForgeCluster node = ShardForgeCluster.Open(config with { OperationTimeout = TimeSpan.FromSeconds(1) });

        (string, Func<Task>)[] calls =
        [
            ("put", async () => await node.PutAsync(Bytes("k"), Bytes("v"))),
            ("get", async () => await node.GetAsync(Bytes("k"))),
            ("get many", async () => await node.GetManyAsync([Bytes("k"), Bytes("l")])),
            ("scan", async () => await ScanAsync(node, KeyRange.All)),
            ("transaction", async () => await node.BeginTransactionAsync()),
        ];
        await Task.WhenAll(calls.Select(async call =>
        {
            ShardUnavailableException? error = null;
            try
            {
                await call.Item2();
            }
            catch (ShardUnavailableException thrown)
            {
                error = thrown;
            }

            Assert.That(error?.Message, Does.Contain($"It waits for b at {others[0]}").And.Not.Contain("attempts"), call.Item1);
        }));
    }

    [Category("Slow")]
    [Test]
    public async Task A_call_to_a_shard_without_a_majority_names_the_nodes_that_are_down()
    {
        await using ShardForge.Testing.ShardForgeTestCluster cluster = await ShardForge.Testing.ShardForgeTestCluster.StartAsync(
            new() { OperationTimeout = TimeSpan.FromSeconds(2) });
        await Task.WhenAll(cluster.KillAsync(1), cluster.KillAsync(2));
        await UntilAsync(() => cluster[0].GetStatus().Nodes.Count(static other => !other.IsConnected) == 2, "both to be missed");

        ShardUnavailableException? error =
            await Assert.ThrowsAsync<ShardUnavailableException>(async () => await cluster[0].GetAsync(Bytes("k")));

        Assert.That(error!.Message, Does.Contain("node-2 is not connected").And.Contain("node-3 is not connected"));
    }

    private static bool Says(ShardForgeCluster node, string words, StringComparison comparison = StringComparison.Ordinal) =>
        node.GetStatus().Problems.Any(problem => problem.Contains(words, comparison));

    /// <summary>
    /// Configures member <c>a</c> of a cluster. The other members, <c>b</c> and so on, are absent or are whatever listens at the given
    /// addresses.
    /// </summary>
    private static (ShardForgeConfig Config, IPEndPoint[] Others) Member(int others, params IPEndPoint[] there)
    {
        int[] ports = TestPorts.Free(others + 1);
        IPEndPoint[] addresses = [new(IPAddress.Loopback, ports[0]), .. there, .. ports.Skip(1 + there.Length).Select(
            static port => new IPEndPoint(IPAddress.Loopback, port))];
        ShardForgeConfig config = new()
        {
            Durable = false,
            NodeId = "a",
            ListenEndPoint = addresses[0],
            ClusterSecret = TestPorts.Secret,
            Members = addresses.Select(static (address, i) => (Id: $"{(char)('a' + i)}", address)).ToDictionary(
                static member => member.Id, static member => (EndPoint)member.address),
        };
        return (config, addresses[1..]);
    }
}
