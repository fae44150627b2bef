using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Which nodes are rather to lead, by the cluster's settings. Wishes: a shard without a better replica is led by any.</summary>
internal sealed class LeaderRanks(string[] labels, string[] drained)
{
    public static LeaderRanks Of(ClusterState state) => new(
        SettingText.ParseList(state.ChangedSettings.Get(ClusterSetting.LeaderPreference, SettingText.None)),
        SettingText.ParseList(state.ChangedSettings.Get(ClusterSetting.DrainedNodes, SettingText.None)));

    /// <summary>The lower, the rather.</summary>
    public int RankOf(NodeInfo node)
    {
        if (drained.Contains(node.NodeId, StringComparer.Ordinal))
            return int.MaxValue;
        int rank = Array.FindIndex(labels, label => NodeLabels.Has(node.Labels, label));
        return rank < 0 ? labels.Length : rank;
    }
}
