using ShardForge.Metadata;
using ShardForge.Transactions;

namespace ShardForge.Admin;

/// <summary>Raises an upgraded cluster to this build's feature level (R42).</summary>
internal static class UpgradeFinish
{
    private const int Level = FeatureLevels.Supported;

    public static async Task<AdminAction> RunAsync(
        ClusterState state, string nodeId, ClusterFeatures features, bool dryRun, CancellationToken cancellationToken)
    {
        if (state.FeatureLevel >= Level)
            return new() { IsDone = !dryRun, Text = $"The cluster has feature level {Level} already." };
        string[] older = [.. state.NodesExcept(nodeId).Where(static node => node.SupportedFeatureLevel < Level)
            .Select(static node => $"{node.NodeId} runs {FeatureLevels.VersionOf(reported: null, node.SupportedFeatureLevel)}")];
        if (older.Length > 0)
            return Refuse(string.Join(" and ", older), dryRun);
        if (dryRun)
            return new() { Text = $"The feature level would rise from {state.FeatureLevel} to {Level}, which ends any rollback." };
        try
        {
            await features.RequireAsync(Level, cancellationToken, "The formats of this version").ConfigureAwait(false);
        }
        catch (FeatureNotReadyException error)
        {
            // A node was rolled back meanwhile.
            throw new InvalidOperationException(error.Message, error);
        }

        return new() { IsDone = true, Text = $"The upgrade is finished, and the cluster has feature level {Level}." };
    }

    /// <exception cref="InvalidOperationException">This is no dry run.</exception>
    public static AdminAction Refuse(string olderNodes, bool dryRun)
    {
        string why = $"The upgrade cannot be finished while {olderNodes}. Upgrade or remove each such node first.";
        return dryRun ? new() { IsPossible = false, Text = why } : throw new InvalidOperationException($"{why} Nothing was changed.");
    }
}
