using System.Net;
using ShardForge.Common;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>Where this node is and where the others are, also when the cluster's state is wrong about it: all nodes may have moved at
/// once.</summary>
/// <remarks><code>
/// source of a peer's address                                              dialled
/// the cluster's state: where the node was when it last registered         first
/// Members: where it is by this node's settings                            in turn with that, while nobody answers
/// Join: a node that answers there is asked who it is                      while no member at all is connected
/// the peer's handshake: where it says that it is now                      before all of them, once it is linked
/// </code>
/// Threads: safe for concurrent use.</remarks>
internal sealed class NodeAddresses(MetadataOptions options, KnownClusterState known, CancellationToken stop)
{
    private static readonly TimeSpan s_ownAddressLimit = TimeSpan.FromSeconds(2), s_probeLimit = TimeSpan.FromSeconds(1);
    private static readonly Backoff s_joinBackoff = new(TimeSpan.FromMilliseconds(250), TimeSpan.FromSeconds(10));

    /// <summary>Where others dial this node; a wildcard (every address of this machine) while the right one is not known; null: the node
    /// has no listener.</summary>
    public EndPoint? Own =>
        options.Members.GetValueOrDefault(options.NodeId) is { } member && !WildcardAddress.Is(member) ? member : options.Own.Value;

    public string OwnText => EndPointText.Format(Own);

    /// <summary>For a member that listens on all its addresses: finds the one by which it reaches the others. In a bounded time, since
    /// names may have to be looked up.</summary>
    public async ValueTask FindOwnAsync(ClusterState state, CancellationToken cancellationToken)
    {
        if (!options.Own.IsWildcard || options.Link is not { } link)
            return;
        EndPoint[] others = [.. AddressesOf(state.NodesBut(options.NodeId)), .. options.Members.Values, .. options.Seeds];
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(s_ownAddressLimit);
        try
        {
            IPEndPoint? found = await options.Own.FindAsync(others, link, limit.Token).ConfigureAwait(false);
            if (found is not null && !IPAddress.IsLoopback(found.Address))
                options.Own.Set(found);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            // Names that nobody knows at the moment: the others see by the link where this node is.
        }
    }

    /// <summary>For a node that joins: finds its own address, without which nobody would reach the new member.</summary>
    /// <param name="members">Addresses of the cluster's members.</param>
    /// <param name="note">Gets why a member's address does not help.</param>
    /// <returns>False: not known yet, since no member can be reached, or no member's name is known.</returns>
    /// <exception cref="ConfigurationException">The node reaches the cluster by an address that other machines would take for
    /// themselves.</exception>
    public async ValueTask<bool> TryFindOwnToJoinAsync(IReadOnlyList<EndPoint> members, Action<EndPoint, string> note)
    {
        if (!WildcardAddress.Is(Own))
            return true;
        if (await options.Own.FindAsync(members, options.Link!, stop).ConfigureAwait(false) is not { } found)
        {
            foreach (EndPoint member in members)
                note(member, "this machine knows no way there.");
            return false;
        }

        if (IPAddress.IsLoopback(found.Address))
        {
            throw new ConfigurationException("AdvertisedEndPoint",
                $"Node {options.NodeId} listens on all addresses ({Own}) and reaches the cluster by {found.Address}, "
                + "which other machines would take for themselves. Set AdvertisedEndPoint to what the others are to dial. The node has "
                + "not joined.");
        }

        options.Own.Set(found);
        return true;
    }

    /// <summary>
    /// For a node that formed its cluster alone, listening on all addresses: waits until there are others, and finds the address by which
    /// it reaches them. The node registers that one; in its handshakes it goes on as it began, since peers take two addresses in one run
    /// for two copies of a directory.
    /// </summary>
    /// <returns>Null: the address is known already, or was not found.</returns>
    public async ValueTask<IPEndPoint?> FindOwnAmongOthersAsync()
    {
        if (!WildcardAddress.Is(Own) || options.Link is not { } link)
            return null;
        ClusterState state = await known.WaitForAsync(state => state.NodesBut(options.NodeId).Any(), stop).ConfigureAwait(false);
        IPEndPoint? found = await options.Own.FindAsync(AddressesOf(state.NodesBut(options.NodeId)), link, stop).ConfigureAwait(false);
        return found is not null && !IPAddress.IsLoopback(found.Address) ? found : null;
    }

    /// <summary>Has the links follow a new state: where each node is, and which are gone.</summary>
    public void UpdateLinks(ClusterState state)
    {
        if (options.Link is not { } link)
            return;
        foreach (NodeInfo node in state.Nodes)
        {
            if (string.Equals(node.NodeId, options.NodeId, StringComparison.Ordinal))
                continue;
            if (node.IsRemoved)
            {
                link.Remove(node.NodeId);
                continue;
            }

            EndPoint? configured = options.Members.GetValueOrDefault(node.NodeId);
            if (configured is not null)
                link.Suggest(node.NodeId, configured);
            if ((EndPointText.Parse(node.Address) ?? configured) is { } address)
                link.SetAddress(node, address);
        }
    }

    /// <summary>A loop: while no member is connected, asks which node is at each address of <c>ShardForgeConfig.Join</c>. The others
    /// may be there by now.</summary>
    public async Task LookForMovedAsync()
    {
        if (options.Seeds.Count == 0 || options.Link is not { } link)
            return;
        bool wasConnected = false;
        int looks = 0;
        while (true)
        {
            await Task.Delay(wasConnected ? s_joinBackoff.Longest : s_joinBackoff.After(++looks), stop).ConfigureAwait(false);
            ClusterState state = known.State;
            string[] others = [.. state.NodesBut(options.NodeId).Select(static node => node.NodeId)];
            if (others.Length == 0 || others.Any(link.IsConnected))
            {
                wasConnected = true;
                continue;
            }

            foreach (EndPoint seed in options.Seeds)
            {
                string? nodeId = await link.FindNodeAsync(seed, state.ClusterId, s_probeLimit, stop).ConfigureAwait(false);
                if (nodeId is not null && others.Contains(nodeId))
                    link.Suggest(nodeId, seed);
            }
        }
    }

    private static IEnumerable<EndPoint> AddressesOf(IEnumerable<NodeInfo> nodes) =>
        nodes.Select(static node => EndPointText.Parse(node.Address)).OfType<EndPoint>();
}
