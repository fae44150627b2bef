using System.Net;
using Microsoft.Extensions.Configuration;
using ShardForge.Node.Membership;

namespace ShardForge.Tests.Cluster.Deployment;

/// <summary>How a process finds itself in <see cref="ShardForgeConfig.StorageNodes"/>.</summary>
public sealed class NodeRoleTests
{
    private const string Shop = "shop-0.shop:7400, shop-1.shop:7400, shop-2.shop:7400";

    [TestCase(Shop, "shop-1", null, "shop-1 0.0.0.0:7400")]
    [TestCase(Shop, "SHOP-1.shop.default.svc.cluster.local", null, "shop-1 0.0.0.0:7400")]
    [TestCase(Shop, "laptop", "shop-2", "shop-2 0.0.0.0:7400")]
    [TestCase(Shop, "shop-10", null, "client")]
    [TestCase(Shop, "shop-1.other", null, "client")]
    [TestCase("node-1:7400, node-2:7400", "web", null, "client")]
    [TestCase("node-1:7400, node-2:7400", "web", "node-1", "node-1 0.0.0.0:7400")]
    [TestCase("a=box:7401, b=box:7402", "box", "b", "b 0.0.0.0:7402")]
    [TestCase("a=box:7401, b=box:7402", "box", "c", "client")]
    [TestCase("10.0.0.1:7400, 10.0.0.2:7400", "10.0.0.2", null, "10.0.0.2:7400 10.0.0.2:7400")]
    [TestCase("db.east:7400, db.west:7400", "db.west", null, "db.west:7400 0.0.0.0:7400")]
    [TestCase("localhost:7400", "laptop", null, "localhost:7400 127.0.0.1:7400")]
    public void A_process_finds_its_entry_or_is_a_client(string list, string host, string? id, string expected) =>
        Assert.That(Resolve(list, host, id), Is.EqualTo(expected));

    [TestCase(Shop, "shop-0", "shop-1")]
    [TestCase("a=box:7401, b=box:7402", "box", null)]
    [TestCase("db.east:7400, db.west:7400", "db", null)]
    [TestCase("127.0.0.1:7401, 127.0.0.1:7402", "laptop", null)]
    public void An_ambiguous_match_is_refused(string list, string host, string? id) =>
        Assert.That(() => Resolve(list, host, id), Throws.TypeOf<ConfigurationException>().With.Message.Contains("ambiguous"));

    [Test]
    public void A_directory_keeps_its_id_and_its_role()
    {
        Assert.That(Resolve(Shop, "shop-0", null, new("node-1", IsMember: true, Address: null)), Is.EqualTo("node-1 0.0.0.0:7400"));
        Assert.That(Resolve(Shop, "shop-3", null, new("shop-3", IsMember: true, new DnsEndPoint("shop-3.shop", 7400))),
            Is.EqualTo("shop-3 0.0.0.0:7400"));
    }

    [TestCase("")]
    [TestCase("localhost")]
    [TestCase("localhost:0")]
    [TestCase("=localhost:24001")]
    [TestCase("0.0.0.0:24001")]
    [TestCase("a=localhost:24001, a=localhost:24002")]
    [TestCase("a=localhost:24001, b=localhost:24001")]
    public void An_invalid_list_is_refused(string list) =>
        Assert.That(Assert.Throws<ConfigurationException>(new ShardForgeConfig { StorageNodes = list }.Validate)!.Setting,
            Is.EqualTo("StorageNodes"));

    private static string Resolve(string list, string host, string? id, StoredNode? stored = null)
    {
        Dictionary<string, string?> settings = new() { ["StorageNodes"] = list, ["DataDirectory"] = "data" };
        if (id is not null)
            settings["NodeId"] = id;
        ShardForgeConfig config = RoleResolver.Resolve(
            new ConfigurationBuilder().AddInMemoryCollection(settings).Build().Get<ShardForgeConfig>()!, [host], stored);
        return config.Role.IsClient ? "client" : $"{config.NodeId} {config.ListenEndPoint}";
    }
}
