using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using ShardForge.Testing;
using ShardForge.Tests.Network;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests cluster formation over TCP, with nodes that are opened one by one as separate processes would be.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class FormationTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(60);

    [Category("Slow")]
    [Test]
    public async Task Three_nodes_form_one_cluster_and_reconnect_after_a_restart()
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 3);
        Guid? clusterId;
        await using (Nodes nodes = Nodes.Open(configs))
        {
            await nodes.WaitUntilReadyAsync();
            await nodes[0].PutAsync(Bytes("k"), Bytes("v"));
            Assert.That(Text(await nodes[2].GetAsync(Bytes("k"))), Is.EqualTo("v"));
            clusterId = nodes[1].GetStatus().ClusterId;
            Assert.That(nodes[0].GetStatus().ClusterId, Is.EqualTo(clusterId));
            Assert.That(nodes[0].GetStatus().Nodes.Select(static node => node.NodeId), Is.EqualTo(new[] { "n1", "n2", "n3" }));
        }

        await using Nodes again = Nodes.Open(configs);
        await again.WaitUntilReadyAsync();
        Assert.That(again[2].GetStatus().ClusterId, Is.EqualTo(clusterId));
        Assert.That(Text(await again[1].GetAsync(Bytes("k"))), Is.EqualTo("v"));
    }

    [Test]
    public async Task Operations_issued_before_cluster_formation_wait_and_then_complete()
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 3, operationTimeout: s_limit);
        await using Nodes nodes = Nodes.Open(configs[..1]);
        ValueTask put = nodes[0].PutAsync(Bytes("k"), Bytes("v"));
        Assert.That(put.IsCompleted, Is.False);

        nodes.Add(configs[1..]);

        await put.AsTask().WaitAsync(s_limit);
        Assert.That(Text(await nodes[1].GetAsync(Bytes("k"))), Is.EqualTo("v"));
    }

    [Test]
    public async Task Operations_on_a_cluster_that_never_forms_fail_at_their_deadline()
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 3, operationTimeout: TimeSpan.FromMilliseconds(200));
        using ShardForgeCluster alone = ShardForgeCluster.Open(configs[0]);

        await Assert.ThrowsAsync<ShardUnavailableException>(async () => await alone.PutAsync(Bytes("k"), Bytes("v")));
        await Assert.ThrowsAsync<ShardUnavailableException>(async () => await alone.GetAsync(Bytes("k")));
        await Assert.ThrowsAsync<ShardUnavailableException>(async () => await ScanAsync(alone, KeyRange.All));
        await Assert.ThrowsAsync<ShardUnavailableException>(async () => await alone.BeginTransactionAsync());
        Assert.That(alone.GetStatus().IsReady, Is.False);
    }

    [Category("Slow")]
    [Test]
    public async Task A_cancelled_wait_for_readiness_leaves_port_and_directory_free()
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 3);
        using CancellationTokenSource soon = new(TimeSpan.FromMilliseconds(100));

        await Assert.CatchAsync<OperationCanceledException>(() => ShardForgeCluster.OpenAsync(configs[0], soon.Token));

        await using Nodes nodes = Nodes.Open(configs);
        await nodes.WaitUntilReadyAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task R37_A_node_that_lost_its_directory_forms_no_new_cluster_and_rejoins_the_old_one()
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 3);
        await using Nodes nodes = Nodes.Open(configs);
        await nodes.WaitUntilReadyAsync();
        await nodes[0].PutAsync(Bytes("k"), Bytes("v"));
        await nodes.StopAsync(2);
        Directory.Delete(configs[2].DataDirectory!, recursive: true);

        using TestLog log = new();
        await using ShardForgeCluster wiped = await ShardForgeCluster.OpenAsync(configs[2] with { LoggerFactory = log }).WaitAsync(s_limit);

        Assert.That(wiped.GetStatus().ClusterId, Is.EqualTo(nodes[0].GetStatus().ClusterId));
        Assert.That(Text(await wiped.GetAsync(Bytes("k"))), Is.EqualTo("v"));
        await UntilAsync(() => wiped.GetStatus().Shards.All(static shard => shard.Replicas.Count == 3), "its replicas to be there again");
        Assert.That(log.Errors, Is.Empty);
    }

    [Category("Slow")]
    [Test]
    public async Task R38_A_second_node_with_the_id_of_a_running_one_is_refused()
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 3);
        await using Nodes nodes = Nodes.Open(configs);
        await nodes.WaitUntilReadyAsync();
        using ShardForgeCluster second = ShardForgeCluster.Open(new ShardForgeConfig
        {
            NodeId = "n3",
            ClusterName = configs[0].ClusterName,
            DataDirectory = Path.Combine(folder, "second"),
            ListenEndPoint = new(IPAddress.Loopback, TestPorts.Free(1)[0]),
            ClusterSecret = TestPorts.Secret,
            Join = [configs[0].Members["n1"]],
        });

        ConfigurationException? error =
            await Assert.ThrowsAsync<ConfigurationException>(() => second.WaitUntilReadyAsync().WaitAsync(s_limit));

        Assert.That(error!.Setting, Is.EqualTo("DataDirectory"), error.Message);
        await nodes[2].PutAsync(Bytes("k"), Bytes("v"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_that_moved_to_another_address_is_found_there()
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 3);
        await using Nodes nodes = Nodes.Open(configs);
        await nodes.WaitUntilReadyAsync();
        await nodes.StopAsync(1);
        IPEndPoint moved = new(IPAddress.Loopback, TestPorts.Free(1)[0]);
        Dictionary<string, EndPoint> members = new(configs[1].Members) { ["n2"] = moved };

        await using ShardForgeCluster again = await ShardForgeCluster
            .OpenAsync(configs[1] with { ListenEndPoint = moved, Members = members }).WaitAsync(s_limit);

        await UntilAsync(
            () => nodes[0].GetStatus().Nodes.Single(static node => node.NodeId == "n2") is { IsConnected: true } node
            && Equals(node.EndPoint, moved), "the others to know the address");
        await nodes.StopAsync(2);
        await again.PutAsync(Bytes("k"), Bytes("v"));
        Assert.That(Text(await nodes[0].GetAsync(Bytes("k"))), Is.EqualTo("v"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_that_changed_address_while_lagging_is_found_without_the_third_node()
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 3);
        await using Nodes nodes = Nodes.Open(configs);
        await nodes.WaitUntilReadyAsync();
        await nodes.StopAsync(1);
        await nodes.StopAsync(2);
        // Restart the third node and write to each shard. The second node then lags in every group, so only the first can lead, and it
        // knows the second's old address.
        await using (ShardForgeCluster third = await ShardForgeCluster.OpenAsync(configs[2]).WaitAsync(s_limit))
        {
            await UntilAsync(() => nodes[0].Node.ClusterState.FindNode("n3")!.OpenCounter == 2, "the new run to be known");
            for (int key = 0; key < 20; key++)
                await third.PutAsync(Bytes($"{key}"), Bytes("v"));
        }

        IPEndPoint moved = new(IPAddress.Loopback, TestPorts.Free(1)[0]);
        Dictionary<string, EndPoint> members = new(configs[1].Members) { ["n2"] = moved };
        await using ShardForgeCluster again = await ShardForgeCluster
            .OpenAsync(configs[1] with { ListenEndPoint = moved, Members = members }).WaitAsync(s_limit);

        Assert.That(Text(await again.GetAsync(Bytes("7"))), Is.EqualTo("v"));
    }

    [Category("Slow")]
    [Test]
    public async Task Nodes_that_all_changed_address_find_each_other_through_their_settings([Values] bool hasJoined)
    {
        using TempFolder folder = new();
        foreach (string value in (string[])["before", "after"])
        {
            ShardForgeConfig[] configs = Configs(folder, 3);
            if (hasJoined)
            {
                // One node forms the cluster and the others join it, so each is configured only with the first node's address.
                EndPoint first = configs[0].Members["n1"];
                Dictionary<string, EndPoint> alone = new() { ["n1"] = first }, none = [];
                configs = [.. configs.Select(
                    (config, i) => i == 0 ? config with { Members = alone } : config with { Members = none, Join = [first] })];
            }

            await using Nodes nodes = Nodes.Open(configs);
            await nodes.WaitUntilReadyAsync();
            await UntilAsync(
                () => nodes[0].GetStatus() is { Health: ClusterHealth.Healthy } status
                && status.Shards.All(static shard => shard.Replicas.Count == 3), "three replicas of each shard");
            if (value == "after")
                Assert.That(Text(await nodes[2].GetAsync(Bytes("k"))), Is.EqualTo("before"));
            await nodes[1].PutAsync(Bytes("k"), Bytes(value));
            await UntilAsync(
                () => nodes[0].GetStatus().Nodes.All(node => Equals(node.EndPoint, configs[node.NodeId[1] - '1'].ListenEndPoint)),
                "the addresses to be known");
        }
    }

    [Category("Slow")]
    [Test]
    public async Task Nodes_that_do_not_trust_each_other_report_it_in_the_wait_for_readiness([Values] bool hasTls)
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 2);
        using X509Certificate2 authority = TestCertificates.Authority("a"), own = TestCertificates.SignedBy(authority, "n1"),
            other = TestCertificates.SelfSigned("n2");
        configs[0] = configs[0] with { PeerTls = new() { Certificate = () => own, TrustedRoots = () => [authority] } };
        if (hasTls)
            configs[1] = configs[1] with { PeerTls = new() { Certificate = () => other, TrustedRoots = () => [authority] } };
        await using Nodes nodes = Nodes.Open(configs);

        foreach (int node in (int[])[0, 1])
        {
            ConfigurationException? error = await Assert.ThrowsAsync<ConfigurationException>(
                () => nodes[node].WaitUntilReadyAsync().WaitAsync(s_limit));
            Assert.That(error!.Setting, Is.EqualTo("PeerTls"), error.Message);
            Assert.That(nodes[node].GetStatus().Problems, Has.Some.Contains("PeerTls"));
        }
    }

    [Test]
    public async Task Members_or_Join_pointing_at_another_cluster_fail_the_wait_for_readiness([Values] bool join)
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 2);
        await using Nodes nodes = Nodes.Open(configs);
        await nodes.WaitUntilReadyAsync();
        IPEndPoint own = new(IPAddress.Loopback, TestPorts.Free(1)[0]);
        ShardForgeConfig stranger = new() { NodeId = "n9", ClusterName = "other", DataDirectory = Path.Combine(folder, "n9"), ListenEndPoint = own };
        stranger = stranger with { ClusterSecret = TestPorts.Secret };
        stranger = join
            ? stranger with { Join = [configs[0].Members["n1"]] }
            : stranger with { Members = new Dictionary<string, EndPoint> { ["n1"] = configs[0].Members["n1"], ["n9"] = own } };

        using ShardForgeCluster other = ShardForgeCluster.Open(stranger);
        ConfigurationException? error =
            await Assert.ThrowsAsync<ConfigurationException>(() => other.WaitUntilReadyAsync().WaitAsync(s_limit));

        Assert.That(error!.Setting, Is.EqualTo("ClusterName"), error.Message);
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_that_joins_reads_and_writes_through_the_others()
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 3);
        await using Nodes nodes = Nodes.Open(configs);
        await nodes.WaitUntilReadyAsync();
        await nodes[0].PutAsync(Bytes("k"), Bytes("v"));

        await using ShardForgeCluster joined = ShardForgeCluster.Open(new ShardForgeConfig
        {
            NodeId = "n4",
            ClusterName = configs[0].ClusterName,
            DataDirectory = Path.Combine(folder, "n4"),
            ListenEndPoint = new(IPAddress.Loopback, TestPorts.Free(1)[0]),
            ClusterSecret = TestPorts.Secret,
            Join = [configs[1].Members["n2"]],
        });
        await joined.WaitUntilReadyAsync().WaitAsync(s_limit);

        Assert.That(Text(await joined.GetAsync(Bytes("k"))), Is.EqualTo("v"));
        await joined.PutAsync(Bytes("j"), Bytes("w"));
        Assert.That(await ScanAsync(nodes[2], KeyRange.All), Is.EqualTo(new[] { "j=w", "k=v" }));
    }

    [Category("Slow")]
    [Test]
    public async Task A_stale_copy_of_a_data_directory_is_detected_and_does_not_participate()
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 3);
        await using Nodes nodes = Nodes.Open(configs);
        await nodes.WaitUntilReadyAsync();
        await nodes.StopAsync(2);
        string copy = configs[2].DataDirectory! + ".copy";
        CopyFolder(configs[2].DataDirectory!, copy);
        // Run the node twice more. The cluster knows about these runs, and the copy does not.
        for (int run = 0; run < 2; run++)
        {
            await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(configs[2]).WaitAsync(s_limit);
            await node.PutAsync(Bytes("k"), Bytes($"{run}"));
        }

        Directory.Delete(configs[2].DataDirectory!, recursive: true);
        Directory.Move(copy, configs[2].DataDirectory!);
        ConfigurationException? error = await Assert.ThrowsAsync<ConfigurationException>(() => OpenAndWaitForRejectionAsync(configs[2]));

        Assert.That(error!.Setting, Is.EqualTo("DataDirectory"), error.Message);
        Assert.That(Text(await nodes[0].GetAsync(Bytes("k"))), Is.EqualTo("1"));
    }

    [Category("Slow")]
    [Test]
    public async Task R38_A_copy_that_lacks_one_write_is_detected_and_does_not_participate([Values] bool whileRunning)
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 3);
        await using Nodes nodes = Nodes.Open(configs);
        await nodes.WaitUntilReadyAsync();
        string directory = configs[2].DataDirectory!, copy = directory + ".copy";
        if (whileRunning)
        {
            // This copy is from the current run. When opened, its open count is higher than any seen before, and only its log ends too
            // early.
            CopyFolder(directory, copy);
            await nodes[2].PutAsync(Bytes("k"), Bytes("v"));
            await nodes.StopAsync(2);
        }
        else
        {
            // This copy is from before a run. When opened, it repeats that run's number.
            await nodes.StopAsync(2);
            CopyFolder(directory, copy);
            await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(configs[2]).WaitAsync(s_limit);
            await node.PutAsync(Bytes("k"), Bytes("v"));
        }

        Directory.Delete(directory, recursive: true);
        Directory.Move(copy, directory);
        ConfigurationException? error = await Assert.ThrowsAsync<ConfigurationException>(() => OpenAndWaitForRejectionAsync(configs[2]));

        Assert.That(error!.Setting, Is.EqualTo("DataDirectory"), error.Message);
        Assert.That(Text(await nodes[0].GetAsync(Bytes("k"))), Is.EqualTo("v"));
    }

    [Category("Slow")]
    [Test]
    public async Task R38_A_copy_with_the_same_run_count_is_detected_by_its_log_end_even_after_a_full_restart()
    {
        using TempFolder folder = new();
        ShardForgeConfig[] configs = Configs(folder, 3);
        await using (Nodes nodes = Nodes.Open(configs))
        {
            await nodes.WaitUntilReadyAsync();
            await nodes.StopAsync(2);
            CopyFolder(configs[2].DataDirectory!, configs[2].DataDirectory! + ".copy");
            await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(configs[2]).WaitAsync(s_limit);
            // Write enough to start a new log segment. The first has 1 MiB.
            for (int i = 0; i < 40; i++)
                await node.PutAsync(Bytes($"{i}"), new byte[64 * 1024]);
            await UntilAsync(() => nodes[0].Node.ClusterState.FindNode("n3")!.LogEnd > 512 * 1024, "the end of the log to be known");
        }

        Directory.Delete(configs[2].DataDirectory!, recursive: true);
        Directory.Move(configs[2].DataDirectory! + ".copy", configs[2].DataDirectory!);
        await using Nodes again = Nodes.Open(configs[..2]);
        ConfigurationException? error = await Assert.ThrowsAsync<ConfigurationException>(() => OpenAndWaitForRejectionAsync(configs[2]));

        Assert.That(error!.Setting, Is.EqualTo("DataDirectory"), error.Message);
        await again.WaitUntilReadyAsync();
        Assert.That((await again[0].GetAsync(Bytes("39")))!, Has.Length.EqualTo(64 * 1024));
    }

    [Category("Slow")]
    [Test]
    public async Task R38_A_node_killed_after_reporting_its_log_end_participates_again()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 2 });
        for (int round = 0; round < 3; round++)
        {
            for (int i = 0; i < 40; i++)
                await cluster[0].PutAsync(Bytes($"{i}"), new byte[64 * 1024]);
            for (int node = 0; node < 3; node++)
            {
                await (node == round ? cluster.PowerCutAsync(node) : cluster.KillAsync(node));
                await cluster.RestartAsync(node);
            }
        }

        Assert.That(cluster[0].Node.ClusterState.Nodes.Select(static node => node.LogEnd), Is.All.GreaterThan(512UL * 1024));
        Assert.That((await cluster[2].GetAsync(Bytes("39")))!, Has.Length.EqualTo(64 * 1024));
    }

    private static async Task OpenAndWaitForRejectionAsync(ShardForgeConfig config)
    {
        // Open throws if a peer answers early enough. Otherwise the node may even appear ready before it has asked the others.
        using ShardForgeCluster node = ShardForgeCluster.Open(config);
        await UntilAsync(
            () => node.GetStatus().Problems.Any(static problem => problem.Contains("older copy", StringComparison.Ordinal)),
            "the copy to be noticed");
        await node.WaitUntilReadyAsync();
    }

    private static ShardForgeConfig[] Configs(string folder, int count, TimeSpan? operationTimeout = null)
    {
        int[] ports = TestPorts.Free(count);
        Dictionary<string, EndPoint> members = Enumerable.Range(0, count).ToDictionary(
            i => $"n{i + 1}", i => (EndPoint)new IPEndPoint(IPAddress.Loopback, ports[i]));
        return [.. Enumerable.Range(0, count).Select(i => new ShardForgeConfig
        {
            ClusterSecret = TestPorts.Secret,
            ClusterName = "formation", NodeId = $"n{i + 1}", DataDirectory = Path.Combine(folder, $"n{i + 1}"), ShardCount = 3,
            ListenEndPoint = (IPEndPoint)members[$"n{i + 1}"], Members = members, OperationTimeout = operationTimeout
                ?? TimeSpan.FromSeconds(15),
        })];
    }

    private static void CopyFolder(string from, string to)
    {
        foreach (string file in Directory.EnumerateFiles(from, "*", SearchOption.AllDirectories))
        {
            if (Path.GetFileName(file) == "LOCK")
                continue;           // held by a node that runs
            string target = Path.Combine(to, Path.GetRelativePath(from, file));
            Directory.CreateDirectory(Path.GetDirectoryName(target)!);
            File.Copy(file, target);
        }
    }

    private sealed class Nodes : IAsyncDisposable
    {
        private readonly List<ShardForgeCluster?> _nodes = [];

        public ShardForgeCluster this[int index] => _nodes[index]!;

        public static Nodes Open(IEnumerable<ShardForgeConfig> configs)
        {
            Nodes nodes = new();
            nodes.Add(configs);
            return nodes;
        }

        public void Add(IEnumerable<ShardForgeConfig> configs)
        {
            foreach (ShardForgeConfig config in configs)
                _nodes.Add(ShardForgeCluster.Open(config));
        }

        public Task WaitUntilReadyAsync() => Task.WhenAll(_nodes.Select(static node => node!.WaitUntilReadyAsync())).WaitAsync(s_limit);

        public async Task StopAsync(int index)
        {
            await this[index].DisposeAsync();
            _nodes[index] = null;
        }

        public async ValueTask DisposeAsync() =>
            await Task.WhenAll(_nodes.Select(static node => node is null ? Task.CompletedTask : node.DisposeAsync().AsTask()));
    }
}
