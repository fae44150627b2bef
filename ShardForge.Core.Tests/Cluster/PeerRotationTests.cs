using System.Collections.Concurrent;
using System.Net;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Tests.Cli;

namespace ShardForge.Tests.Cluster;

/// <summary>Three nodes on real sockets change their secret, their TLS and their authority one by one, while clients write.</summary>
[Category("Slow")]
public sealed class PeerRotationTests
{
    private const string Old = "the leaked secret", New = "the new secret of the cluster", Guess = "a stranger's guess";

    [Test]
    public async Task The_secret_is_rotated_and_no_stranger_is_admitted_meanwhile()
    {
        await using Writers cluster = await Writers.StartAsync(static config => config with { ClusterSecret = Old });
        ShardForgeConfig[] strangers = [new(), new() { ClusterSecret = Guess, AllowPeersWithoutSecret = true }];

        await cluster.RollAsync(static config => config with { ClusterSecret = New, AdditionalClusterSecrets = [Old] }, strangers);
        Assert.That((await cluster[0].Admin.GetStatusAsync()).Recommendations,
            Has.Exactly(3).StartsWith("Remove AdditionalClusterSecrets"));
        await cluster.RollAsync(static config => config with { ClusterSecret = New }, strangers);

        await cluster.RefusesAsync(new() { ClusterSecret = Old });
        Assert.That(await cluster.AdmitsAsync(0, new() { ClusterSecret = Old, AdditionalClusterSecrets = [New] }));
        Assert.That((await cluster[0].Admin.GetStatusAsync()).Recommendations, Is.Empty);
        await cluster.CheckWritesAsync();
    }

    [Test]
    public async Task Tls_is_turned_on_and_no_stranger_is_admitted_meanwhile()
    {
        using TempFolder own = new(), foreign = new();
        await ToolRun.ReadAsync("certificates", own, "n0", "n1", "n2");
        await ToolRun.ReadAsync("certificates", foreign, "n0");
        await using Writers cluster = await Writers.StartAsync(static config => config with { ClusterSecret = Old });
        ShardForgeConfig[] strangers =
        [
            new(), new() { ClusterSecret = Guess },
            new() { ClusterSecret = Guess, AllowPeersWithoutTls = true, PeerTls = Files(foreign, "n0", own) },
            new() { PeerTls = Files(own, "n0", own) },
        ];

        await cluster.RollAsync(
            config => config with { ClusterSecret = Old, PeerTls = Files(own, config.NodeId, own), AllowPeersWithoutTls = true },
            strangers);
        Assert.That(cluster[0].GetStatus().Recommendations, Has.One.StartsWith("Remove AllowPeersWithoutTls"));
        await cluster.RefusesAsync(new() { ClusterSecret = Old, AllowPeersWithoutTls = true, PeerTls = Files(foreign, "n0", own) });
        await cluster.RollAsync(config => config with { ClusterSecret = Old, PeerTls = Files(own, config.NodeId, own) }, strangers);

        await cluster.RefusesAsync(new() { ClusterSecret = Old });
        await cluster.CheckWritesAsync();
    }

    [Test]
    public async Task The_authority_is_replaced_without_a_restart_and_a_link_of_the_old_one_ends()
    {
        using TempFolder old = new(), next = new(), foreign = new(), used = new();
        await ToolRun.ReadAsync("certificates", old, "n0", "n1", "n2", "thief");
        await ToolRun.ReadAsync("certificates", next, "n0", "n1", "n2");
        await ToolRun.ReadAsync("certificates", foreign, "n0");
        string[] nodes = ["n0", "n1", "n2"];
        foreach (string node in nodes)
        {
            Install(node, old);
            Trust(node, old);
        }

        await using Writers cluster = await Writers.StartAsync(
            config => config with { PeerTls = Files(used, config.NodeId, Path.Combine(used, config.NodeId)) });
        Trust("thief", old, next);
        PeerTlsOptions stolen = Files(old, "thief", Path.Combine(used, "thief"));
        await using ShardForgeCluster thief = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, NodeId = "thief", StorageNodes = cluster.StorageNodes, PeerTls = stolen });
        await TestData.UntilAsync(() => nodes.All(thief.Node.Network.IsConnected), "the links of the stolen certificate");

        foreach (Action<string> step in (Action<string>[])
            [node => Trust(node, old, next), node => Install(node, next), node => Trust(node, next)])
        {
            for (int index = 0; index < nodes.Length; index++)
            {
                step(nodes[index]);

                // A node looks at its files once a minute, and for each status.
                await cluster[index].Admin.GetStatusAsync();
                await cluster.SettleAsync([new(), new() { PeerTls = Files(foreign, "n0", Path.Combine(used, "thief")) }]);
            }
        }

        await TestData.UntilAsync(() => !thief.Node.Network.ConnectedNodes.Any(), "the end of the stolen certificate's links");
        await cluster.RefusesAsync(new() { PeerTls = stolen });
        await cluster.CheckWritesAsync();

        void Install(string node, string from)
        {
            Put($"{node}.key", File.ReadAllText(Path.Combine(from, $"{node}.key")));
            Put($"{node}.pem", File.ReadAllText(Path.Combine(from, $"{node}.pem")));
        }

        void Trust(string node, params string[] from) => Put(
            Path.Combine(node, "authority.pem"), string.Concat(from.Select(static each => File.ReadAllText($"{each}/authority.pem"))));

        void Put(string name, string text)
        {
            string path = Path.Combine(used, name);
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.WriteAllText($"{path}.new", text);
            File.Move($"{path}.new", path, overwrite: true);
        }
    }

    private static PeerTlsOptions Files(string folder, string name, string trusted) => new()
    {
        CertificateFile = Path.Combine(folder, $"{name}.pem"),
        KeyFile = Path.Combine(folder, $"{name}.key"),
        TrustedRootsFile = Path.Combine(trusted, "authority.pem"),
    };

    /// <summary>Three nodes, each with a writer that notes what was acknowledged.</summary>
    private sealed class Writers : IAsyncDisposable
    {
        private readonly TempFolder _folder = new();
        private readonly IPEndPoint[] _addresses = TestPorts.Addresses(3);
        private readonly ShardForgeCluster[] _nodes = new ShardForgeCluster[3];
        private readonly ConcurrentQueue<string>[] _written = [[], [], []];
        private readonly CancellationTokenSource _stop = new();
        private Task _writing = Task.CompletedTask;

        public string StorageNodes => string.Join(',', _addresses.Select(static (address, index) => $"n{index}={address}"));

        public ShardForgeCluster this[int index] => _nodes[index];

        public static async Task<Writers> StartAsync(Func<ShardForgeConfig, ShardForgeConfig> settings)
        {
            Writers cluster = new();
            await Task.WhenAll(Enumerable.Range(0, 3).Select(index => cluster.OpenAsync(index, settings)));
            cluster._writing = Task.WhenAll(Enumerable.Range(0, 3).Select(cluster.WriteAsync));
            return cluster;
        }

        public async Task RollAsync(Func<ShardForgeConfig, ShardForgeConfig> settings, ShardForgeConfig[] strangers)
        {
            for (int index = 0; index < _nodes.Length; index++)
            {
                await _nodes[index].DisposeAsync();

                // With one node down, a write succeeds only if the other two accept each other under their current settings.
                await ProgressAsync((index + 1) % 3);
                await OpenAsync(index, settings);
                await SettleAsync(strangers);
            }
        }

        /// <summary>Waits until all links are open and all writers go on, and checks that every node refuses the strangers.</summary>
        public async Task SettleAsync(ShardForgeConfig[] strangers)
        {
            await TestData.UntilAsync(() => _nodes.All(static node => node.Node.Network.ConnectedNodes.Count() == 2), "all links");
            await Task.WhenAll(Enumerable.Range(0, 3).Select(ProgressAsync).Concat(strangers.Select(RefusesAsync)));
        }

        public async Task RefusesAsync(ShardForgeConfig stranger) =>
            Assert.That(await Task.WhenAll(Enumerable.Range(0, 3).Select(index => AdmitsAsync(index, stranger))), Is.All.False);

        /// <summary>Returns whether a client node with these credentials gets in through one node.</summary>
        public async Task<bool> AdmitsAsync(int index, ShardForgeConfig credentials)
        {
            try
            {
                using CancellationTokenSource limit = new(TimeSpan.FromMinutes(1));
                await using ShardForgeCluster client = await ShardForgeCluster.OpenAsync(
                    credentials with { NodeId = "visitor", StorageNodes = $"n{index}={_addresses[index]}" }, limit.Token);
                return true;
            }
            catch (ConfigurationException error) when (error.Setting is "ClusterSecret" or "PeerTls")
            {
                return false;
            }
        }

        public async Task CheckWritesAsync()
        {
            await _stop.CancelAsync();
            await _writing;
            List<string?> stored = await _nodes[0].ScanAsync(KeyRange.All).Select(static entry => TestData.Text(entry.Key)).ToListAsync();
            Assert.That(_written.SelectMany(static keys => keys).Except(stored), Is.Empty);
        }

        public async ValueTask DisposeAsync()
        {
            await _stop.CancelAsync();
            await _writing.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            await Task.WhenAll(_nodes.Select(static node => node.DisposeAsync().AsTask()));
            _stop.Dispose();
            _folder.Dispose();
        }

        private async Task OpenAsync(int index, Func<ShardForgeConfig, ShardForgeConfig> settings) =>
            _nodes[index] = await ShardForgeCluster.OpenAsync(settings(new ShardForgeConfig
            {
                NodeId = $"n{index}",
                DataDirectory = Path.Combine(_folder, $"n{index}"),
                StorageNodes = StorageNodes,
                ShardCount = 1,
                LoggerFactory = NullLoggerFactory.Instance,
            })).WaitAsync(TimeSpan.FromMinutes(1));

        private Task ProgressAsync(int index)
        {
            int before = _written[index].Count;
            return TestData.UntilAsync(() => _written[index].Count > before + 1, $"writes through n{index}");
        }

        private async Task WriteAsync(int index)
        {
            for (int number = 0; !_stop.IsCancellationRequested; number++)
            {
                try
                {
                    await _nodes[index].PutAsync($"{index} {number}", "value");
                    _written[index].Enqueue($"{index} {number}");
                }
                catch (Exception error) when (error is ShardForgeException or ObjectDisposedException or OperationCanceledException)
                {
                    // The writer's node is restarting.
                }

                await Task.Delay(20);
            }
        }
    }
}
