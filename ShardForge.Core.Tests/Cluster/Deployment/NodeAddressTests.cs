using System.Net;
using ShardForge.Metadata.Members;
using ShardForge.Node.Membership;

namespace ShardForge.Tests.Cluster.Deployment;

/// <summary>What a node concludes from the addresses in its settings and in its directory. Nothing here opens a connection.</summary>
public sealed class NodeAddressTests
{
    private const string Named = "a=10.0.0.1:7400, b=10.0.0.2:7400", Plain = "10.0.0.1:7400, 10.0.0.2:7400";
    private static readonly IPEndPoint s_first = IPEndPoint.Parse("10.0.0.1:7400"), s_second = IPEndPoint.Parse("10.0.0.2:7400");
    private static readonly ShardForgeConfig s_named = new() { StorageNodes = Named, DataDirectory = "data" };

    [Test]
    public void R135_The_advertised_address_or_else_the_listener_finds_the_entry()
    {
        Assert.That(Resolve(s_named with { ListenEndPoint = s_second }), Is.EqualTo("b at 10.0.0.2:7400"));
        Assert.That(Resolve(s_named with { ListenEndPoint = s_second, AdvertisedEndPoint = s_first }), Is.EqualTo("a at 10.0.0.1:7400"));
        Assert.That(Resolve(s_named with { ListenEndPoint = s_second, NodeId = "worker" }), Is.EqualTo("client"));
        Assert.That(Resolve(s_named with { ListenEndPoint = s_second, NodeId = "mine", StorageNodes = Plain }),
            Is.EqualTo("mine at 10.0.0.2:7400"));
        Assert.That(() => Resolve(s_named with { ListenEndPoint = s_second, NodeId = "a" }), Throws.TypeOf<ConfigurationException>());
    }

    [Test]
    public void R135_A_directory_finds_its_entry_by_name_or_address_if_nothing_else_does()
    {
        Assert.That(Resolve(s_named, new("b", IsMember: false, Address: null)), Is.EqualTo("b at 10.0.0.2:7400"));
        Assert.That(Resolve(s_named, new("old", IsMember: false, s_second)), Is.EqualTo("old at 10.0.0.2:7400"));
        Assert.That(Resolve(s_named, new("old", IsMember: false, Address: null)), Is.EqualTo("client"));
    }

    [Test]
    public void R135_The_directory_of_another_entry_is_accepted_only_if_it_ran_under_this_one_or_was_never_a_member()
    {
        ShardForgeConfig config = s_named with { NodeId = "a" };
        StoredNode other = new("b", IsMember: true, s_second);
        Assert.That(() => Resolve(config, other), Throws.TypeOf<ConfigurationException>().With.Message.Contains("belongs to node b"));
        Assert.That(Resolve(config, other with { ListedAs = "a" }), Is.EqualTo("b at 10.0.0.1:7400"));
        Assert.That(Resolve(config, other with { IsMember = false }), Is.EqualTo("b at 10.0.0.1:7400"));
    }

    [Test]
    public void R135_A_loopback_entry_is_only_for_a_process_that_has_a_directory_and_nothing_else_to_go_by()
    {
        ShardForgeConfig config = s_named with { StorageNodes = "a=127.0.0.1:7400, b=10.0.0.2:7400" };
        Assert.That(Resolve(config), Is.EqualTo("a at 127.0.0.1:7400"));
        Assert.That(Resolve(config with { DataDirectory = null, Durable = false }), Is.EqualTo("client"));
        Assert.That(Resolve(config with { NodeId = "worker" }), Is.EqualTo("client"));
        Assert.That(Resolve(config with { ListenEndPoint = s_first }), Is.EqualTo("client"));
        Assert.That(Resolve(config, new("old", IsMember: true, s_first)), Is.EqualTo("old at 10.0.0.1:7400"));
    }

    [Test]
    public void R139_Only_a_node_with_a_fixed_port_that_names_nobody_else_listens_for_former_peers()
    {
        ShardForgeConfig sole = new() { Durable = false, NodeId = "a", ListenEndPoint = s_first };
        ShardForgeConfig[] founders =
        [
            sole, sole with { Members = new Dictionary<string, EndPoint> { ["a"] = s_first } },
            RoleResolver.Resolve(sole with { StorageNodes = "a=10.0.0.1:7400" }, ["laptop"], stored: null),
        ];
        ShardForgeConfig[] others =
        [
            sole with { ListenEndPoint = null }, sole with { ListenEndPoint = new(IPAddress.Loopback, 0) }, sole with { Join = [s_second] },
            sole with { Members = new Dictionary<string, EndPoint> { ["a"] = s_first, ["b"] = s_second } },
            RoleResolver.Resolve(sole with { StorageNodes = Named }, ["laptop"], stored: null),
            RoleResolver.Resolve(sole with { StorageNodes = "b=10.0.0.2:7400" }, ["laptop"], stored: null),
        ];
        Assert.That(founders.Select(SoleFounder.Is), Is.All.True);
        Assert.That(others.Select(SoleFounder.Is), Is.All.False);
    }

    [Test]
    public void R162_A_node_does_not_ask_its_own_address_whether_its_cluster_is_the_right_one()
    {
        ShardForgeConfig joining = new() { Durable = false, NodeId = "a", Join = [s_first, s_second] };
        Assert.That(Show(joining), Is.EqualTo("Join: 10.0.0.1:7400 10.0.0.2:7400"));
        Assert.That(Show(joining with { ListenEndPoint = s_first }), Is.EqualTo("Join: 10.0.0.2:7400 and itself"));
        Assert.That(Show(joining with { AdvertisedEndPoint = s_second }), Is.EqualTo("Join: 10.0.0.1:7400 and itself"));
        Assert.That(Show(joining with { Join = [], Members = new Dictionary<string, EndPoint> { ["a"] = s_first, ["b"] = s_second } }),
            Is.EqualTo("Members: 10.0.0.2:7400 and itself"));

        static string Show(ShardForgeConfig config)
        {
            NamedNodes named = ClusterCheck.NamedBy(config);
            return $"{named.Setting}: {string.Join(' ', named.Others)}{(named.NamesItself ? " and itself" : "")}";
        }
    }

    private static string Resolve(ShardForgeConfig config, StoredNode? stored = null) =>
        RoleResolver.Resolve(config, ["laptop"], stored) is { Role.IsClient: false } own
            ? $"{own.NodeId} at {own.AdvertisedEndPoint}" : "client";
}
