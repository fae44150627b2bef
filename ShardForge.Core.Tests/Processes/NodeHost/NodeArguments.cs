using System.Globalization;
using System.Net;
using ShardForge.Storage;

namespace ShardForge.Tests.Processes;

/// <summary>
/// The command line <c>{data directory} {node id} {shards} [{node id}={port} ...]</c>. Members listen on the loopback interface. Without
/// members, the node runs alone.
/// </summary>
internal sealed record NodeArguments(string DataDirectory, string NodeId, int ShardCount, IReadOnlyDictionary<string, int> PortByNode)
{
    /// <summary>The cluster secret of all these processes, which listen on loopback.</summary>
    public const string Secret = "only the processes of a test know it";

    /// <summary>The engine that the variable <c>NODEHOST_ENGINE</c> names, or null.</summary>
    public static IStorageEngineFactory? Engine =>
        Environment.GetEnvironmentVariable("NODEHOST_ENGINE") is { } name ? StorageEngines.Parse(name) : null;

    public static NodeArguments Parse(string[] arguments)
    {
        Dictionary<string, int> ports = [];
        foreach (string member in arguments.AsSpan(3))
        {
            string[] parts = member.Split('=');
            ports.Add(parts[0], int.Parse(parts[1], CultureInfo.InvariantCulture));
        }

        return new NodeArguments(arguments[0], arguments[1], int.Parse(arguments[2], CultureInfo.InvariantCulture), ports);
    }

    public ShardForgeConfig ToConfig()
    {
        ShardForgeConfig config = new()
        { DataDirectory = DataDirectory, NodeId = NodeId, ShardCount = ShardCount, OperationTimeout = TimeSpan.FromSeconds(20) };
        config = config with { StorageEngine = Engine ?? config.StorageEngine };
        config = config with { ShareDirectory = Environment.GetEnvironmentVariable("NODEHOST_SHARE_DIRECTORY") is not null };
        if (Environment.GetEnvironmentVariable("NODEHOST_POSTGRES_PORT") is { } port)
        {
            IPEndPoint address = new(IPAddress.Loopback, int.Parse(port, CultureInfo.InvariantCulture));
            config = config with { Postgres = new() { EndPoint = address, TrustLocal = true } };
        }

        return PortByNode.Count == 0 ? config : config with
        {
            ListenEndPoint = new IPEndPoint(IPAddress.Loopback, PortByNode[NodeId]),
            ClusterSecret = Secret,
            Members = PortByNode.ToDictionary(
                static member => member.Key, static member => (EndPoint)new IPEndPoint(IPAddress.Loopback, member.Value)),
        };
    }
}
