using System.Globalization;
using System.Net;
using System.Net.Sockets;
using System.Text.Json;
using ShardForge.Admin;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>A cluster of processes that run different builds. Clients work through each node, and their writes are recorded.</summary>
internal sealed class MixedCluster : IAsyncDisposable
{
    public const string Secret = "0b9d57c1e6f24a38b7d2c4a1f8e36950";

    // Ports are taken in turn, so that two nodes which have yet to start never get the same one.
    private static int s_portCount = Random.Shared.Next(short.MaxValue);

    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(1), s_pause = TimeSpan.FromMilliseconds(100);
    private readonly SortedDictionary<string, DriverProcess> _nodes = new(StringComparer.Ordinal);
    private readonly Dictionary<string, int> _ports = [];
    private readonly Dictionary<string, string[]> _members = [];
    private readonly HashSet<string> _working = [];

    private MixedCluster()
    {
    }

    /// <summary>The folder that has the directories of all nodes.</summary>
    public string Root { get; } = Directory.CreateTempSubdirectory("shardforge-upgrade-").FullName;

    /// <summary>The last acknowledged value of each key that the clients have written.</summary>
    public Dictionary<string, string> Written { get; set; } = [];

    /// <summary>How far the clocks of the nodes that start from now on are behind.</summary>
    public TimeSpan ClockLag { get; set; }

    public DriverProcess this[string node] => _nodes[node];

    /// <summary>Forms a cluster with <c>Members</c>.</summary>
    public static Task<MixedCluster> StartAsync(params (string Node, Build Build)[] members) => StartAsync(isListed: false, members);

    /// <summary>Forms a cluster with <c>StorageNodes</c> or with <c>Members</c>.</summary>
    public static async Task<MixedCluster> StartAsync(bool isListed, params (string Node, Build Build)[] members)
    {
        MixedCluster cluster = Stopped(isListed, [.. members.Select(static member => member.Node)]);
        foreach ((string node, Build build) in members)
            cluster.Start(node, build);
        await Task.WhenAll(cluster._nodes.Values.Select(static node => node.WaitUntilReadyAsync()));
        return cluster;
    }

    /// <summary>Gives the members their addresses, and starts none.</summary>
    public static MixedCluster Stopped(bool isListed, params string[] nodes)
    {
        MixedCluster cluster = new();
        foreach (string node in nodes)
            cluster._ports.Add(node, FreePort());
        string[] addresses = isListed ? [cluster.ListOf(nodes)]
            : [.. cluster._ports.Select(static member => FormattableString.Invariant($"{member.Key}={member.Value}"))];
        foreach (string node in nodes)
            cluster._members.Add(node, addresses);
        return cluster;
    }

    /// <summary>Adds an empty node.</summary>
    public async Task JoinAsync(string node, Build build)
    {
        _members.Add(node, [.. _ports.Values.Select(static port => port.ToString(CultureInfo.InvariantCulture))]);
        _ports.Add(node, FreePort());
        Start(node, build);
        await _nodes[node].WaitUntilReadyAsync();
    }

    /// <summary>
    /// Gives a node these <c>StorageNodes</c> from its next start on. A new node that is not among them is a client node.
    /// </summary>
    public void List(string node, params string[] storageNodes)
    {
        foreach (string each in storageNodes.Append(node))
            _ports.TryAdd(each, FreePort());
        _members[node] = [ListOf(storageNodes)];
    }

    /// <summary>Starts the clients of a node.</summary>
    public async Task WorkAsync(string node)
    {
        await _nodes[node].AskAsync<bool>("work");
        _working.Add(node);
    }

    /// <summary>Stops the clients of a node, and then stops the node gracefully or kills it.</summary>
    public async Task StopAsync(string node, bool isKilled = false)
    {
        await RestAsync(node);
        if (isKilled)
            await _nodes[node].KillAsync();
        else
            await _nodes[node].ExitAsync();
        await _nodes[node].DisposeAsync();
        _nodes.Remove(node);
    }

    /// <summary>Starts a node that was stopped, on its directory.</summary>
    public async Task RestartAsync(string node, Build build)
    {
        Start(node, build);
        await _nodes[node].WaitUntilReadyAsync();
    }

    /// <summary>Stops all nodes, and then starts them with one build.</summary>
    public async Task RestartAllAsync(Build build, bool isKilled = false) => await StartAllAsync(build, await StopAllAsync(isKilled));

    /// <summary>Stops all nodes, and returns their ids.</summary>
    public async Task<string[]> StopAllAsync(bool isKilled)
    {
        string[] nodes = [.. _nodes.Keys];
        foreach (string node in nodes)
            await RestAsync(node);
        foreach (string node in nodes)
            await StopAsync(node, isKilled);
        return nodes;
    }

    /// <summary>Kills all nodes at once, so that none can finish what another has begun.</summary>
    public async Task KillAllAsync()
    {
        await Task.WhenAll(_nodes.Values.Select(static node => node.KillAsync()));
        await StopAllAsync(isKilled: true);
    }

    /// <summary>Starts nodes that were stopped, all at once.</summary>
    public async Task StartAllAsync(Build build, params string[] nodes)
    {
        foreach (string node in nodes)
            Start(node, build);
        await Task.WhenAll(nodes.Select(node => _nodes[node].WaitUntilReadyAsync()));
    }

    /// <summary>Connects to a storage node as today's command line does.</summary>
    public async Task<AdminConnection> AdministerAsync(string node) => (await AdminConnection.TryOpenAsync(DirectoryOf(node)))!;

    public void Start(string node, Build build)
    {
        if (!File.Exists($"{DirectoryOf(node)}.json"))
            Configure(node, new { ClusterSecret = Secret });
        _nodes.Add(node, DriverProcess.Start(build, DirectoryOf(node), node, _ports[node], _members[node], ClockLag));
    }

    /// <summary>Gives a node these settings from its next start on, in place of the <see cref="Secret"/>.</summary>
    public void Configure(string node, object settings) =>
        File.WriteAllText($"{DirectoryOf(node)}.json", JsonSerializer.Serialize(new { ShardForge = settings }));

    public string DirectoryOf(string node) => Path.Combine(Root, node);

    /// <summary>Waits until the clients of each node have completed <paramref name="operations"/> more operations.</summary>
    public async Task WaitForWorkAsync(int operations)
    {
        foreach (string node in _working)
        {
            long begin = await _nodes[node].AskAsync<long>("count");
            await UntilAsync(
                async () => await _nodes[node].AskAsync<long>("count") >= begin + operations, $"{node}: {operations} operations");
        }
    }

    /// <summary>Waits until the status report of a node satisfies the condition.</summary>
    public Task UntilAsync(string node, Func<NodeReport, bool> condition, string what) =>
        UntilAsync(async () => condition(await _nodes[node].AskAsync<NodeReport>("status")), $"{node}: {what}");

    /// <summary>Stops all clients, and checks that every node returns every acknowledged write.</summary>
    public async Task VerifyAsync()
    {
        foreach (string node in _working.ToArray())
            await RestAsync(node);
        foreach ((string node, DriverProcess process) in _nodes)
        {
            Dictionary<string, string> content = await process.AskAsync<Dictionary<string, string>>("content");
            Assert.That(Written.Except(content), Is.Empty, $"written, and not so through {node}");
        }

        TestContext.Out.WriteLine($"{Written.Count} keys as they were written last, through {_nodes.Count} nodes");
    }

    public async ValueTask DisposeAsync()
    {
        foreach (DriverProcess node in _nodes.Values)
            await node.DisposeAsync();
        Directory.Delete(Root, recursive: true);
    }

    private string ListOf(IEnumerable<string> nodes) =>
        $"list:{string.Join(',', nodes.Select(node => FormattableString.Invariant($"{node}=127.0.0.1:{_ports[node]}")))}";

    private async Task RestAsync(string node)
    {
        if (!_working.Remove(node))
            return;
        foreach ((string key, string value) in await _nodes[node].AskAsync<Dictionary<string, string>>("stop"))
            Written[key] = value;
    }

    public static async Task UntilAsync(Func<Task<bool>> condition, string what)
    {
        using CancellationTokenSource limit = new(s_patience);
        using PeriodicTimer timer = new(s_pause);
        while (!await condition())
        {
            try
            {
                await timer.WaitForNextTickAsync(limit.Token);
            }
            catch (OperationCanceledException)
            {
                Assert.Fail($"not within {s_patience}: {what}");
            }
        }
    }

    /// <summary>
    /// Returns a port that is free now. It is below the ephemeral port range, so the operating system will not hand it out.
    /// </summary>
    private static int FreePort()
    {
        const int First = 20_000, Count = 12_000;
        while (true)
        {
            int port = First + (Interlocked.Increment(ref s_portCount) % Count);
            try
            {
                using Socket socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
                socket.Bind(new IPEndPoint(IPAddress.Loopback, port));
                return port;
            }
            catch (SocketException)
            {
                // The port is in use.
            }
        }
    }
}
