using System.IO.Hashing;
using System.Net;
using System.Text;
using Microsoft.Extensions.Hosting;
using ShardForge.TiKv.Protocol;

namespace ShardForge.TiKv.Driver;

/// <summary>Knows the cluster's gateways from the node's status, and which of them a client should use. Thread-safe.</summary>
/// <remarks>
/// Any gateway serves any key. So each one presents itself as the leader, because the client has just reached it, unless it cannot serve.
/// </remarks>
internal sealed class GatewayDirectory(ShardForgeCluster node, IHostApplicationLifetime lifetime)
{
    public const string Protocol = "TiKV";

    private readonly Lock _gate = new();
    private Task _refresh = Task.CompletedTask;
    private ulong _clusterId;
    private int _redirects;

    /// <summary>The cluster's id in the protocol, or 0 while the cluster is not formed.</summary>
    public ulong ClusterId => Volatile.Read(ref _clusterId) is not 0 and ulong known ? known
        : GetStatus()?.ClusterId is { } id ? _clusterId = Hash(id.ToByteArray()) : 0;

    /// <summary>The id of a node as a member, a store and a peer.</summary>
    public static ulong IdOf(NodeStatus member) => Hash(Encoding.UTF8.GetBytes(member.NodeId));

    public static Peer PeerOf(NodeStatus member) => new() { Id = IdOf(member), StoreId = IdOf(member) };

    /// <summary>The URL of another node's gateway. One that listens on all interfaces is on the host at which nodes reach it.</summary>
    public static Uri UrlOf(NodeStatus member)
    {
        Uri url = new(member.Gateways[Protocol]);
        string? host = member.EndPoint switch { IPEndPoint ip => ip.Address.ToString(), DnsEndPoint dns => dns.Host, _ => null };
        return url.Host is "0.0.0.0" or "[::]" && host is not null ? new UriBuilder(url) { Host = host }.Uri : url;
    }

    /// <summary>The other nodes that have a gateway, with the connected ones first.</summary>
    public static IEnumerable<NodeStatus> OthersOf(ClusterStatus status) => status.Nodes
        .Where(static member => !member.IsLocal && member.Gateways.ContainsKey(Protocol)).OrderBy(static member => !member.IsConnected);

    /// <summary>Returns the node's status, or null if the node has stopped.</summary>
    public ClusterStatus? GetStatus()
    {
        try
        {
            return node.GetStatus();
        }
        catch (ObjectDisposedException)
        {
            return null;
        }
    }

    /// <summary>Returns the status, after asking the other nodes for their gateways if one of them has not reported any.</summary>
    /// <remarks>
    /// Clients replace their list of addresses with the one that they are given. A client that connects just after the nodes have started
    /// must not get a list without the others, and the next regular report may be a second away.
    /// </remarks>
    public async ValueTask<ClusterStatus?> GetFreshStatusAsync(CancellationToken patience)
    {
        ClusterStatus? status = GetStatus();
        if (status?.Nodes.Any(static member => member is { IsLocal: false, IsConnected: true, Gateways.Count: 0 }) != true)
            return status;
        Task refresh;
        lock (_gate)
        {
            if (_refresh.IsCompleted)
                _refresh = Task.Run(() => node.Admin.GetStatusAsync(lifetime.ApplicationStopping), CancellationToken.None);
            refresh = _refresh;
        }

        await refresh.WaitAsync(patience).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return GetStatus();
    }

    /// <summary>Whether clients should use this node. An election does not change that, but being cut off from the majority does.</summary>
    public bool CanServe(ClusterStatus? status) => status is { ClusterId: not null }
        && !lifetime.ApplicationStopping.IsCancellationRequested
        && status.Nodes.Concat(status.ClientNodes).Any(static member => member is { IsLocal: true, IsDraining: false })
        && (status.IsReady || 2 * status.Nodes.Count(static member => member.IsConnected) > status.Nodes.Count);

    /// <summary>Returns the node to which a client is sent, or null if it should stay here.</summary>
    public NodeStatus? FindRedirect(ClusterStatus? status)
    {
        if (status is null || CanServe(status))
            return null;

        // A node that is cut off cannot know which of the others are alive, so it names each in turn.
        NodeStatus[] others = [.. OthersOf(status).Where(static member => !member.IsDraining)];
        if (status.Nodes.Any(static member => member is { IsLocal: true, IsDraining: true }))
            others = Array.FindAll(others, static member => member.IsConnected);
        return others.Length == 0 ? null : others[(uint)Interlocked.Increment(ref _redirects) % others.Length];
    }

    // Clients take 0 for a missing id, and Java's numbers are signed.
    private static ulong Hash(byte[] bytes) => (XxHash3.HashToUInt64(bytes) >> 1) | 1;
}
