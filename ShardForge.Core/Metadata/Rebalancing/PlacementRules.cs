using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>The settings <c>replica.require</c> and <c>replica.forbid</c>, which say on which nodes shards may have replicas.</summary>
/// <remarks>
/// Required labels with one name are alternatives: <c>zone=a,zone=b,disk=ssd</c> admits the nodes with an SSD in zone a or b. The rules do
/// not apply to the metadata group, which holds no user data.
/// </remarks>
internal sealed class PlacementRules(string[] required, string[] forbidden)
{
    public bool IsEmpty => required.Length == 0 && forbidden.Length == 0;

    public static PlacementRules Of(ClusterState state) => new(
        SettingText.ParseList(state.ChangedSettings.Get(ClusterSetting.RequiredLabels, SettingText.None)),
        SettingText.ParseList(state.ChangedSettings.Get(ClusterSetting.ForbiddenLabels, SettingText.None)));

    /// <summary>Whether a node with these encoded labels may have replicas.</summary>
    public bool Allows(string labels) => IsEmpty
        || (!forbidden.Any(label => NodeLabels.Has(labels, label))
            && required.GroupBy(static label => label.Split('=')[0], StringComparer.Ordinal)
                .All(alternatives => alternatives.Any(label => NodeLabels.Has(labels, label))));

    /// <summary>Explains why too few nodes satisfy the rules, or returns null if there are enough.</summary>
    /// <remarks>With <paramref name="isReachable"/>, only the nodes that are up count.</remarks>
    public string? WhyUnmet(ClusterState state, Func<string, bool>? isReachable = null)
    {
        if (IsEmpty)
            return null;
        NodeInfo[] active =
            [.. state.Nodes.Where(state.MayHoldReplicas).Where(node => node.IsActive && isReachable?.Invoke(node.NodeId) != false)];
        string[] allowed = [.. active.Where(node => Allows(node.Labels)).Select(static node => node.NodeId)];
        int wanted = Math.Min(state.ReplicationFactor, active.Length);
        if (allowed.Length >= wanted)
            return null;
        string nodes = allowed.Length == 0 ? "no node" : $"only {string.Join(", ", allowed)}";
        return $"The placement rules ({this}) admit {nodes}{(isReachable is null ? "" : " of the nodes that are up")}, "
            + $"but each shard needs {(wanted == 1 ? "1 replica" : $"{wanted} replicas")}.";
    }

    public override string ToString()
    {
        string require = $"{ClusterSetting.RequiredLabels.Name} {string.Join(',', required)}",
            forbid = $"{ClusterSetting.ForbiddenLabels.Name} {string.Join(',', forbidden)}";
        return forbidden.Length == 0 ? require : required.Length == 0 ? forbid : $"{require}; {forbid}";
    }
}
