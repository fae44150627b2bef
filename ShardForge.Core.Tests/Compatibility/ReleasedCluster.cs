using System.Net;
using ShardForge.Network;
using ShardForge.Node;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Compatibility;

/// <summary>
/// The nodes of a released directory, opened with this build at a time that the test chooses. They use an in-memory network with the stored
/// addresses.
/// </summary>
internal sealed class ReleasedCluster : IAsyncDisposable
{
    private const string SingleNode = "n1";
    private const int DiskReserveBytes = 1024 * 1024;
    private readonly ReleasedDirectory _directory;
    private readonly TimeProvider _time;
    private ShardForgeCluster[] _nodes = [];

    /// <param name="directory">The directory, which the caller still owns.</param>
    /// <param name="age">The simulated age of the directory, or null to use the real clock.</param>
    public ReleasedCluster(ReleasedDirectory directory, TimeSpan? age)
    {
        _directory = directory;
        Locks = new OpenLockCount(SampleEngine.Find(directory.Manifest.Engine));
        _time = age is { } wanted ? directory.TimeAt(wanted) : TimeProvider.System;
    }

    public OpenLockCount Locks { get; }

    public int Count => _nodes.Length;

    /// <summary>Returns a node. The index wraps around, so every index works for a single node.</summary>
    public ShardForgeCluster this[int node] => _nodes[node % _nodes.Length];

    /// <param name="hasDisks">Whether each node gets a log directory and two shard directories.</param>
    public async Task OpenAsync(bool hasDisks = false)
    {
        InMemoryTransport transport = new(new InMemoryNetwork());
        Dictionary<string, EndPoint> members = _directory.Manifest.Members.ToDictionary(
            static member => member.Key, static member => (EndPoint)IPEndPoint.Parse(member.Value));
        string[] names = members.Count == 0 ? [SingleNode] : [.. members.Keys.Order(StringComparer.Ordinal)];
        _nodes = await Task.WhenAll(names.Select(name => ShardForgeCluster.OpenAsync(
            new ShardForgeConfig
            {
                NodeId = name,
                DataDirectory = _directory.Path(name),
                LogDirectory = hasDisks ? _directory.Path($"{name}-log") : null,
                ShardDirectories = hasDisks ? [_directory.Path($"{name}-a"), _directory.Path($"{name}-b")] : [],
                ListenEndPoint = (IPEndPoint?)members.GetValueOrDefault(name),
                Members = members,
                ClusterSecret = TestPorts.Secret,
                StorageEngine = Locks,
                LoggerFactory = Locks,
                TimeProvider = _time,
                OperationTimeout = TimeSpan.FromSeconds(30),
            },
            new NodeEnvironment { Transport = transport, DiskReserveBytes = DiskReserveBytes },
            CancellationToken.None)));
    }

    public async Task CloseAsync()
    {
        foreach (ShardForgeCluster node in _nodes)
            await node.DisposeAsync();
        _nodes = [];
    }

    public async ValueTask DisposeAsync() => await CloseAsync();
}
