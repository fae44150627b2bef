namespace ShardForge.Metadata.Members;

/// <summary>What the metadata group knows about a node and the lists of storage nodes (R136).</summary>
/// <param name="Name">The entry under which the node last found itself, or empty if it never has.</param>
/// <param name="List">The names in the node's own list, separated by commas, or empty if it has no list.</param>
/// <param name="WasDropped">Whether some node has taken this one out of its list. Others may still list it.</param>
internal sealed record NodeListing(string Name, string List, bool WasDropped)
{
    public static NodeListing None { get; } = new("", "", WasDropped: false);

    public bool Lists(NodeInfo node) =>
        List.Split(',').Contains(node.Listing.Name is "" ? node.NodeId : node.Listing.Name, StringComparer.Ordinal);

    /// <summary>Finds the nodes that have been dropped from all lists, so that their replicas are to move away.</summary>
    /// <remarks>
    /// When five copies become three, the last two stop with their old lists, which name each other. So the list of a dropped node counts
    /// only while the node is up, or is named by a list that counts.
    /// </remarks>
    public static HashSet<string> FindUnlisted(ClusterState state, Func<string, bool> isUp)
    {
        List<NodeInfo> unlisted = [.. state.Nodes.Where(static node => node is { IsActive: true, Listing.WasDropped: true })];
        if (unlisted.Count == 0)
            return [];
        List<NodeInfo> counted = [.. state.Nodes.Where(node => node.IsActive && (!node.Listing.WasDropped || isUp(node.NodeId)))];
        while (unlisted.Find(node => counted.Exists(other => Keeps(other, node))) is { } kept)
        {
            unlisted.Remove(kept);
            counted.Add(kept);
        }

        // When names are exchanged, the old nodes keep their replicas until enough of the new ones have joined.
        int listed = counted.Select(static node => node.Listing.List.AsSpan().Count(',') + 1).DefaultIfEmpty(1).Max();
        int remaining = state.Nodes.Count(node => node.IsActive && state.MayHoldReplicas(node) && !unlisted.Contains(node));
        return remaining >= Math.Min(listed, state.ReplicationFactor) ? [.. unlisted.Select(static node => node.NodeId)] : [];

        // While a cluster changes from Members to a list, the nodes that still have the old settings keep those that were never listed.
        static bool Keeps(NodeInfo other, NodeInfo node) =>
            other.Listing.Lists(node) || (other.Listing.List is "" && !other.IsInMemory && node.Listing.Name is "");
    }
}
