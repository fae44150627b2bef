using System.Net;
using ShardForge.Common;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>
/// Finds this node's address and those of its peers, even if the cluster state is outdated because all nodes moved at once.
/// </summary>
/// <remarks><code>
/// source of a peer's address                                              when it is dialled
/// the cluster state: the address that the node last registered            first
/// Members: the address in this node's configuration                       alternately with that, while neither answers
/// Join: whichever node answers there is asked for its id                  while no member is connected
/// the peer's handshake: its current advertised address                    in preference to all others, once connected
/// </code>
/// The class is thread-safe.
/// </remarks>
internal sealed class NodeAddresses(MetadataOptions options, KnownClusterState known, CancellationToken stop)
{
    private static readonly TimeSpan s_ownAddressLimit = TimeSpan.FromSeconds(2), s_probeLimit = TimeSpan.FromSeconds(1);
    private static readonly Backoff s_joinBackoff = new(TimeSpan.FromMilliseconds(250), TimeSpan.FromSeconds(10));

    /// <summary>
    /// This node's advertised address: a wildcard address while the right one is unknown, and null if the node has no listener.
    /// </summary>
    public EndPoint? Own =>
        options.Members.GetValueOrDefault(options.NodeId) is { } member && !WildcardAddress.Is(member) ? member : options.Own.Value;

    public string OwnText => EndPointText.Format(Own);

    /// <summary>
    /// For a member that listens on a wildcard address, finds the local address from which it reaches the others. The time is limited,
    /// because DNS lookups may hang.
    /// </summary>
    public async ValueTask FindOwnAsync(ClusterState state, CancellationToken cancellationToken)
    {
        if (!options.Own.IsWildcard || options.Link is not { } link)
            return;
        EndPoint[] others = [.. state.AddressesExcept(options.NodeId), .. options.Members.Values, .. options.Seeds];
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
            // DNS did not answer in time. Peers will use the address from which this node connects.
        }
    }

    /// <summary>Finds a joining node's own address, without which nobody could reach the new member.</summary>
    /// <param name="members">The addresses of the cluster's members.</param>
    /// <param name="note">Receives the reason why a member's address did not help.</param>
    /// <returns>False if there is no route to any member, or no member's name resolves.</returns>
    /// <exception cref="ConfigurationException">The node reaches the cluster through a loopback address, which other machines cannot
    /// dial.</exception>
    public async ValueTask<bool> TryFindOwnToJoinAsync(IReadOnlyList<EndPoint> members, Action<EndPoint, string> note)
    {
        if (!WildcardAddress.Is(Own))
            return true;
        if (await options.Own.FindAsync(members, options.Link!, stop).ConfigureAwait(false) is not { } found)
        {
            foreach (EndPoint member in members)
                note(member, "this machine has no route to that address.");
            return false;
        }

        if (IPAddress.IsLoopback(found.Address))
        {
            throw new ConfigurationException("AdvertisedEndPoint",
                $"Node {options.NodeId} listens on all addresses ({Own}) and reaches the cluster by {found.Address}, "
                + "a loopback address that other machines cannot use. Set AdvertisedEndPoint to an address that they can. The node has "
                + "not joined.");
        }

        options.Own.Set(found);
        return true;
    }

    /// <summary>
    /// For a node that formed its cluster alone on a wildcard address, waits for other nodes and finds the local address from which it
    /// reaches them. The node registers that address but keeps its handshake unchanged, because peers treat two addresses in one run as two
    /// copies of a directory.
    /// </summary>
    /// <returns>The address, or null if it was already known or was not found.</returns>
    public async ValueTask<IPEndPoint?> FindOwnAmongOthersAsync()
    {
        if (!WildcardAddress.Is(Own) || options.Link is not { } link)
            return null;
        ClusterState state = await known.WaitForAsync(state => state.NodesExcept(options.NodeId).Any(), stop).ConfigureAwait(false);
        IPEndPoint? found = await options.Own.FindAsync(state.AddressesExcept(options.NodeId), link, stop).ConfigureAwait(false);
        return found is not null && !IPAddress.IsLoopback(found.Address) ? found : null;
    }

    /// <summary>Updates the peers' addresses from a new state, and drops the links to removed nodes.</summary>
    public void UpdateLinks(ClusterState state)
    {
        // A peer that cannot recognise a refused copy would remember the run in its handshake, and then refuse the original.
        if (options.Link is not { } link || options.EarlierRefusal is not null)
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

    /// <summary>
    /// A background loop that finds peers that have moved. While no member is connected, it probes each address in
    /// <c>ShardForgeConfig.Join</c>.
    /// </summary>
    public async Task LookForMovedAsync()
    {
        if (options.Seeds.Count == 0 || options.Link is not { } link || options.EarlierRefusal is not null)
            return;
        bool wasConnected = false;
        int looks = 0;
        while (true)
        {
            await LoopTime.NextRoundAsync(wasConnected ? s_joinBackoff.Longest : s_joinBackoff.After(++looks), stop).ConfigureAwait(false);
            ClusterState state = known.State;
            string[] others = [.. state.NodesExcept(options.NodeId).Select(static node => node.NodeId)];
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
}
