using ShardForge.Metadata;
using ShardForge.Metadata.Settings;

namespace ShardForge.Node.Monitoring;

/// <summary>Follows a rolling upgrade: it reports versions that stay mixed, and recommends finishing once all nodes are upgraded.</summary>
/// <remarks>
/// A rollout waits for a healthy cluster after each node, so mixed versions are no problem at first. The time counts from when this
/// process first saw them. Thread-safe.
/// </remarks>
internal sealed class UpgradeWatch(NodeCore core, PeerHealth peers)
{
    private static readonly TimeSpan s_mixedMax = TimeSpan.FromDays(1);

    private DateTimeOffset? _mixedSince;        // used by the monitor's loop only
    private bool _hasRecommended;               // the same
    private volatile bool _isMixedTooLong;

    /// <summary>Called in each round of the monitor.</summary>
    public void Review(ClusterState state)
    {
        DateTimeOffset now = core.Config.TimeProvider.GetUtcNow();
        _mixedSince = OtherVersions(state).Length > 0 ? _mixedSince ?? now : null;
        _isMixedTooLong = now - _mixedSince >= s_mixedMax;
        if (!_hasRecommended && CanFinish(state))
        {
            _hasRecommended = true;
            core.Logger.LogUpgradeUnfinished(core.NodeId, state.FeatureLevel, FeatureLevels.Supported);
        }
    }

    public IEnumerable<HealthProblem> FindProblems(ClusterState state)
    {
        if (_isMixedTooLong && OtherVersions(state) is { Length: > 0 } others)
        {
            yield return HealthProblem.Degraded(HealthProblemKinds.Version, node: null,
                $"The nodes have run different versions for more than a day: {Describe(others)}.",
                "Upgrade the remaining nodes. Until then, newer features are off.");
        }
    }

    public IReadOnlyList<string> Recommend(ClusterState state)
    {
        if (!_isMixedTooLong && OtherVersions(state) is { Length: > 0 } others)
            return [$"Upgrade the remaining nodes: {Describe(others)}."];
        if (!CanFinish(state))
            return [];
        return ["Finish the upgrade with `shardforge upgrade finish` or `Admin.FinishUpgradeAsync()`. Until then, the cluster keeps the "
            + $"formats of feature level {state.FeatureLevel}, which {FeatureLevels.VersionOf(reported: null, state.FeatureLevel)} can "
            + $"open, and lacks what level {FeatureLevels.Supported} adds. {DescribeAutomaticFinish(state)}"];
    }

    private static string DescribeAutomaticFinish(ClusterState state)
    {
        string setting = ClusterSetting.FinishUpgradeAfter.Name;
        if (UpgradeNotes.FindWait(state) is not { } wait)
            return $"The cluster does not finish it by itself, because {setting} is none.";
        string when = UpgradeNotes.FindSince(state) is { } since ? $"at {UpgradeNotes.Show(since + wait)}, or once all nodes run after that"
            : $"once all nodes have run one version for {SettingText.Show(wait)}";
        return $"The cluster finishes it by itself {when}. To keep the way back, run `shardforge settings set {setting} none`.";
    }

    private bool CanFinish(ClusterState state) =>
        state.FeatureLevel < FeatureLevels.Supported && core.Metadata.KnownFeatureLevel >= FeatureLevels.Supported;

    private string Describe(string[] others) => $"{core.NodeId} runs {NodeMonitor.Version}, but {string.Join(", ", others)}";

    private string[] OtherVersions(ClusterState state) =>
    [
        .. from node in state.NodesExcept(core.NodeId)
           let version = FeatureLevels.VersionOf(peers.Of(node.NodeId)?.Version, node.SupportedFeatureLevel)
           where version is not null && version != NodeMonitor.Version
           select $"{node.NodeId} runs {version}",
    ];
}
