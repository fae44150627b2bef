using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>
/// Ranks nodes for leadership by the cluster's leader preference and drained nodes. The ranks are preferences: a shard without a better
/// replica is led by any.
/// </summary>
internal sealed class LeaderRanks(string[] labels, string[] drained)
{
    public static LeaderRanks Of(ClusterState state) => new(
        SettingText.ParseList(state.ChangedSettings.Get(ClusterSetting.LeaderPreference, SettingText.None)),
        SettingText.ParseList(state.ChangedSettings.Get(ClusterSetting.DrainedNodes, SettingText.None)));

    public bool IsDrained(string nodeId) => drained.Contains(nodeId, StringComparer.Ordinal);

    /// <summary>The node's rank. A lower rank is preferred.</summary>
    public int RankOf(NodeInfo node)
    {
        if (IsDrained(node.NodeId))
            return int.MaxValue;
        int rank = Array.FindIndex(labels, label => NodeLabels.Has(node.Labels, label));
        return rank < 0 ? labels.Length : rank;
    }
}
