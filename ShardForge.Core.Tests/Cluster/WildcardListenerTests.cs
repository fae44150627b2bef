using System.Net;
using System.Net.Sockets;
using ShardForge.Network;
using ShardForge.Node;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>
/// Tests nodes that listen on a wildcard address, as in containers. Their peers must learn an address that they can dial.
/// </summary>
[Parallelizable(ParallelScope.All)]
public sealed class WildcardListenerTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(60);

    [Category("Slow")]
    [Test]
    public async Task Joining_nodes_are_dialled_at_the_address_they_connect_from([Values] bool isFounderToo)
    {
        using TempFolder folder = new();
        int[] ports = TestPorts.Free(3);
        ShardForgeConfig first = Config(folder, 1, isFounderToo ? IPAddress.Any : Machine(1), ports[0]);
        await using ShardForgeCluster one = await OpenAsync(first, 1);
        ShardForgeConfig second = Config(folder, 2, IPAddress.Any, ports[1]) with { Join = [new IPEndPoint(Machine(1), ports[0])] };
        ShardForgeConfig third = Config(folder, 3, IPAddress.IPv6Any, ports[2]) with { Join = [new IPEndPoint(Machine(1), ports[0])] };
        await using (ShardForgeCluster two = await OpenAsync(second, 2), three = await OpenAsync(third, 3))
        {
            await UntilWellAsync(one, two, three);
            await UntilAsync(() => AddressesOf(three, but: 3)
                .SequenceEqual(Enumerable.Range(1, 2).Select(i => new IPEndPoint(Machine(i), ports[i - 1]))),
                "each machine's own address to be known");
        }

        // The same must work when they restart as members.
        await using ShardForgeCluster again = await OpenAsync(second, 2), back = await OpenAsync(third, 3);
        await UntilWellAsync(one, again, back);
    }

    [Test]
    public async Task A_node_that_could_only_advertise_a_wildcard_address_does_not_join()
    {
        using TempFolder folder = new();
        int[] ports = TestPorts.Free(2);
        await using ShardForgeCluster one = await OpenAsync(Config(folder, 1, IPAddress.Loopback, ports[0]), 1);
        ShardForgeConfig config = Config(folder, 2, IPAddress.Any, ports[1]) with { Join = [new IPEndPoint(IPAddress.Loopback, ports[0])] };

        ConfigurationException? error = await Assert.ThrowsAsync<ConfigurationException>(() => OpenAsync(config, 2));

        Assert.That(error!.Setting, Is.EqualTo("AdvertisedEndPoint"), error.Message);
        Assert.That(one.GetStatus().Nodes, Has.Count.EqualTo(1));
        await using ShardForgeCluster two = await OpenAsync(
            config with { AdvertisedEndPoint = new IPEndPoint(IPAddress.Loopback, ports[1]) }, 2);
        await UntilWellAsync(one, two);
    }

    [Test]
    public async Task An_unreachable_member_reports_it_and_is_not_healthy()
    {
        using TempFolder folder = new();
        int[] ports = TestPorts.Free(3);
        await using ShardForgeCluster one = await OpenAsync(Config(folder, 1, IPAddress.Loopback, ports[0]), 1);
        ShardForgeConfig config = Config(folder, 2, IPAddress.Loopback, ports[1]) with
        {
            Join = [new IPEndPoint(
            IPAddress.Loopback, ports[0])]
        };
        await using ShardForgeCluster two = await OpenAsync(
            config with { AdvertisedEndPoint = new IPEndPoint(IPAddress.Loopback, ports[2]) }, 2);

        await UntilAsync(() => two.GetStatus().Nodes.All(static node => node.IsConnected), "it to reach the other one");
        Assert.That(two.GetStatus().Health, Is.Not.EqualTo(ClusterHealth.Healthy));
        Assert.That(two.GetStatus().Problems, Has.Some.Contains($"dial at 127.0.0.1:{ports[2]}").And.Some.Contains("AdvertisedEndPoint"));
    }

    private static Task<ShardForgeCluster> OpenAsync(ShardForgeConfig config, int machine) =>
        ShardForgeCluster.OpenAsync(config, new NodeEnvironment { Transport = new MachineTransport(machine) }, CancellationToken.None).WaitAsync(s_limit);

    private static ShardForgeConfig Config(string folder, int number, IPAddress listening, int port) => new()
    {
        NodeId = $"n{number}",
        DataDirectory = Path.Combine(folder, $"n{number}"),
        ShardCount = 2,
        ListenEndPoint = new(listening, port),
        ClusterSecret = TestPorts.Secret,
    };

    private static Task UntilWellAsync(params ShardForgeCluster[] nodes) => UntilAsync(
        () => nodes.All(
            node => node.GetStatus() is { Health: ClusterHealth.Healthy } status
            && status.Shards.All(shard => shard.Replicas.Count == nodes.Length)),
        $"all to be healthy, with a replica of each shard");

    private static IEnumerable<EndPoint?> AddressesOf(ShardForgeCluster node, int but) =>
        node.GetStatus().Nodes.Where(other => other.NodeId != $"n{but}").Select(static other => other.EndPoint);

    private static IPAddress Machine(int number) => new([10, 9, 8, (byte)number]);

    /// <summary>A loopback TCP transport that gives each node its own address, as if it had its own machine.</summary>
    private sealed class MachineTransport(int machine) : ITransport
    {
        private readonly TcpTransport _tcp = new();

        public ITransportListener Listen(EndPoint endPoint) => new Listener(_tcp.Listen(Here(endPoint)), endPoint);

        public ValueTask<ITransportConnection> ConnectAsync(EndPoint endPoint, CancellationToken cancellationToken) =>
            _tcp.ConnectAsync(Here(endPoint), cancellationToken);

        public ValueTask<IPAddress?> FindLocalAddressAsync(EndPoint peer, AddressFamily family, CancellationToken cancellationToken) =>
            new(IPAddress.IsLoopback(((IPEndPoint)peer).Address) ? IPAddress.Loopback : Machine(machine));

        private static IPEndPoint Here(EndPoint endPoint) => new(IPAddress.Loopback, ((IPEndPoint)endPoint).Port);

        private sealed class Listener(ITransportListener inner, EndPoint bound) : ITransportListener
        {
            public EndPoint EndPoint => bound;

            public ValueTask<ITransportConnection?> AcceptAsync(CancellationToken cancellationToken) =>
                inner.AcceptAsync(cancellationToken);

            public void Dispose() => inner.Dispose();
        }
    }
}
