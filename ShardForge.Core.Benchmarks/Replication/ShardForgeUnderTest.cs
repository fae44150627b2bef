using System.Net;
using System.Net.Sockets;
using ShardForge.Benchmarks.Sql.Servers;
using ShardForge.Common;
using ShardForge.Node;
using ShardForge.Testing;

namespace ShardForge.Benchmarks.Replication;

/// <summary>
/// Three or more nodes in this process, linked over TCP, each with its own directory on disk. Callers use the first three.
/// </summary>
internal sealed class ShardForgeUnderTest(int shardCount, int nodeCount = ShardForgeUnderTest.Asked) : IClusterUnderTest
{
    private const int Asked = 3;
    private readonly string _folder = Directory.CreateTempSubdirectory("shardforge-replication-").FullName;
    private readonly ShardForgeCluster?[] _nodes = new ShardForgeCluster?[nodeCount];
    private readonly FaultyFileSystem?[] _files = new FaultyFileSystem?[nodeCount];
    private readonly ShardForgeConfig[] _configs = new ShardForgeConfig[nodeCount];
    private int _reopenCount;       // gives each reopen its own directory for lost writes

    public string Name => "ShardForge";

    public int Count => nodeCount;

    /// <summary>Replaces <see cref="MakeKillableAsync"/> for more than three nodes, whose stops would move replicas.</summary>
    public bool StartsKillable { get; init; }

    public ShardForgeCluster this[int node] => _nodes[node] ?? throw new InvalidOperationException($"Node {node} is down.");

    public async Task StartAsync()
    {
        Dictionary<string, EndPoint> members = [];
        int[] ports = FreePorts(nodeCount);
        for (int i = 0; i < nodeCount; i++)
            members.Add($"n{i + 1}", new IPEndPoint(IPAddress.Loopback, ports[i]));
        for (int i = 0; i < nodeCount; i++)
        {
            _configs[i] = new ShardForgeConfig
            {
                ClusterName = "bench",
                NodeId = $"n{i + 1}",
                DataDirectory = Path.Combine(_folder, $"n{i + 1}"),
                ListenEndPoint = (IPEndPoint)members[$"n{i + 1}"],
                ClusterSecret = NodeProcesses.Secret,
                Members = members,
                ShardCount = shardCount,
                ReplicationFactor = nodeCount,
            };
        }

        await (StartsKillable ? Task.WhenAll(Enumerable.Range(0, nodeCount).Select(ReopenAsync)) : OpenAllAsync());
    }

    public async Task RestartAsync()
    {
        foreach (ShardForgeCluster? node in _nodes)
            await node!.DisposeAsync();
        await OpenAllAsync();
    }

    /// <summary>Simulates kill -9: the node's files accept no more writes, and its links close without notice.</summary>
    public async Task KillAsync(int node)
    {
        NodeRuntime runtime = this[node].Node;
        _nodes[node] = null;
        _files[node]!.PowerOff();
        await runtime.KillAsync();
        _files[node]!.EndProcess();
    }

    public async Task ReopenAsync(int node)
    {
        _files[node] = new FaultyFileSystem(
            PhysicalFileSystem.Instance, Path.Combine(_folder, $"n{node + 1}.lost{Interlocked.Increment(ref _reopenCount)}"),
            flushInner: true);
        _nodes[node] = await ShardForgeCluster.OpenAsync(
            _configs[node], new NodeEnvironment { FileSystem = _files[node] }, CancellationToken.None);
    }

    /// <summary>Adds a delay to each fsync of a node. The node must be killable.</summary>
    public void SlowDown(int node, TimeSpan flush) => _files[node]!.BeforeOperation = operation =>
    {
        if (operation.Kind == FileOperationKind.Flush)
            Thread.Sleep(flush);
    };

    /// <summary>Stops a node gracefully until <see cref="ComeBackAsync"/> is called.</summary>
    public async Task LeaveAsync(int node)
    {
        await this[node].DisposeAsync();
        _nodes[node] = null;
    }

    public async Task ComeBackAsync(int node) => _nodes[node] = await ShardForgeCluster.OpenAsync(_configs[node]);

    /// <summary>Reopens all nodes on a file system that can inject faults.</summary>
    public async Task MakeKillableAsync()
    {
        for (int i = 0; i < nodeCount; i++)
            await this[i].DisposeAsync();
        await Task.WhenAll(Enumerable.Range(0, nodeCount).Select(ReopenAsync));
    }

    public ValueTask PutAsync(int caller, byte[] key, byte[] value) => this[caller % Asked].PutAsync(key, value);

    public ValueTask<byte[]?> GetAsync(int caller, byte[] key) => this[caller % Asked].GetAsync(key);

    public Usage Measure() => Usage.OfProcesses([]) with
    {
        Flushes = _nodes.Sum(static node => node?.Node.Work.Flushes ?? 0),
        Entries = _nodes.Sum(static node => node?.Node.Work.Entries ?? 0),
    };

    public async ValueTask DisposeAsync()
    {
        foreach (ShardForgeCluster? node in _nodes)
        {
            if (node is not null)
                await node.DisposeAsync();
        }

        Directory.Delete(_folder, recursive: true);
    }

    internal static int[] FreePorts(int count)
    {
        Socket[] held = new Socket[count];
        for (int i = 0; i < held.Length; i++)
        {
            held[i] = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            held[i].Bind(new IPEndPoint(IPAddress.Loopback, 0));
        }

        int[] ports = [.. held.Select(static socket => ((IPEndPoint)socket.LocalEndPoint!).Port)];
        foreach (Socket socket in held)
            socket.Dispose();
        return ports;
    }

    private Task OpenAllAsync() =>
        Task.WhenAll(Enumerable.Range(0, nodeCount).Select(async i => _nodes[i] = await ShardForgeCluster.OpenAsync(_configs[i])));
}
