using System.IO.Compression;
using System.Net;
using ShardForge.Cli;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cli;

/// <summary>Tests the command on the data directory of a stopped node.</summary>
public sealed class StoppedNodeToolTests
{
    [Category("Slow")]
    [Test]
    public async Task A_stopped_node_is_read_verified_and_salvaged()
    {
        using TempFolder data = new(), other = new();
        ShardForgeConfig config = new() { DataDirectory = data, ShardCount = 1, NodeId = "n1" };
        await using (ShardForgeCluster db = await ShardForgeCluster.OpenAsync(config))
        {
            await db.PutAsync("a", "1");
            await db.PutAsync("a", "2");
            await db.PutAsync("b", "3");
        }

        Assert.That(await ToolRun.ReadAsync("get", "a", "--data", data), Is.EqualTo("2\n"));
        Assert.That(await ToolRun.ReadAsync("scan", "--data", data), Is.EqualTo("a\t2\nb\t3\n"));
        Assert.That(await ToolRun.ReadAsync("export", "--csv", "--data", data), Is.EqualTo("key,value\r\na,2\r\nb,3\r\n"));
        Assert.That((await ToolRun.ReadAsync("inspect", "--data", data)).Split('\n')[0],
            Is.EqualTo("Node n1 of cluster shardforge, with n1; engine lsm, started once"));
        Assert.That((await ToolRun.ReadAsync("inspect", "versions", "a", "--data", data)).Split('\n').Select(static line =>
            line.Split('\t')[^1]), Is.EqualTo(new[] { "2", "1", "" }));
        Assert.That(await ToolRun.ReadAsync("verify", "--data", data), Is.Empty);
        ToolRun written = await ToolRun.CallAsync("put", "a", "4", "--data", data);
        Assert.That((written.Code, written.Error),
            Is.EqualTo((ExitCode.Failed, $"shardforge: The node of {data.Path} does not run. Start it; 'shardforge inspect' tells what "
            + $"is in its directory.\n")));

        string bundle = Path.Combine(other, "bundle.zip"), repaired = Path.Combine(other, "repaired");
        await ToolRun.ReadAsync("debug", "bundle", bundle, "--data", data);
        await using (ZipArchive archive = await ZipFile.OpenReadAsync(bundle))
            Assert.That(archive.Entries.Select(static entry => entry.Name),
                Is.EqualTo(new[] { "machine.json", "inspect.json", "verify.json" }));
        await ToolRun.ReadAsync("repair", repaired, "--data", data);
        await using ShardForgeCluster saved = await ShardForgeCluster.OpenAsync(config with { DataDirectory = repaired });
        Assert.That(await saved.GetStringAsync("b"), Is.EqualTo("3"));
    }

    [Category("Slow")]
    [Test]
    public async Task The_data_of_one_of_three_nodes_becomes_a_cluster_of_its_own()
    {
        using TempFolder root = new();
        string last = Path.Combine(root, "n1"), target = Path.Combine(root, "new");
        int[] ports = TestPorts.Free(3);
        Dictionary<string, EndPoint> members = Enumerable.Range(0, 3).ToDictionary(
            static i => $"n{i + 1}", i => (EndPoint)new IPEndPoint(IPAddress.Loopback, ports[i]));
        ShardForgeCluster[] nodes = await Task.WhenAll(members.Select(member => ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            ClusterName = "orders",
            NodeId = member.Key,
            DataDirectory = Path.Combine(root, member.Key),
            ListenEndPoint = (IPEndPoint)member.Value,
            ClusterSecret = TestPorts.Secret,
            Members = members,
            ShardCount = 2,
            PartitionRule = PartitionRule.UpTo((byte)'/'),
        })));
        await nodes[0].PutAsync("user/1", "Ada");
        await ToolRun.ReadAsync("sql", "create table t (id int primary key, name text); insert into t values (1, 'Grace')", "--data", last);
        await UntilAsync(() => nodes[0].Node.Replicas.All(replica => nodes.All(other =>
            other.Node.Replicas.Single(its => its.Shard == replica.Shard).AppliedIndex == replica.AppliedIndex)), "n1 has everything");
        foreach (ShardForgeCluster node in nodes)
            await node.DisposeAsync();

        ToolRun asked = await ToolRun.CallAsync("recover", target, "--data", last);
        Assert.That((asked.Code, Directory.Exists(target)), Is.EqualTo((ExitCode.Usage, false)), asked.Error);
        Assert.That(asked.Error, Does.Contain("others may have gone on").And.Contain("--cluster orders"));
        ToolRun made = await ToolRun.CallAsync("recover", target, "--cluster", "orders", "--data", last);
        Assert.That(made.Code, Is.EqualTo(ExitCode.Difference), made.Error);
        Assert.That(await ToolRun.ReadAsync("sql", "select name from t", "--data", target), Is.EqualTo("Grace\n"));
        Assert.That(await ToolRun.ReadAsync("get", "user/1", "--data", target), Is.EqualTo("Ada\n"));
        Assert.That((await ToolRun.CallAsync("recover", target, "--cluster", "orders", "--data", last)).Code, Is.EqualTo(ExitCode.Failed));
    }
}
