using ShardForge.Metadata;
using ShardForge.Transactions;

namespace ShardForge.Admin;

/// <summary>Raises an upgraded cluster to this build's feature level (R42).</summary>
internal static class UpgradeFinish
{
    private const int Level = FeatureLevels.Supported;

    public static async Task<AdminAction> RunAsync(
        ClusterState state, ClusterOverview status, ClusterFeatures features, bool dryRun, CancellationToken cancellationToken)
    {
        if (state.FeatureLevel >= Level)
            return new() { IsDone = !dryRun, Text = $"The cluster has feature level {Level} already." };
        string? own = status.Nodes.Concat(status.ClientNodes).FirstOrDefault(node => node.Id == status.Node)?.Version;
        string[] older =
        [
            .. state.NodesExcept(status.Node).Where(static node => node.SupportedFeatureLevel < Level)
                .Select(static node => $"{node.NodeId} runs {FeatureLevels.VersionOf(reported: null, node.SupportedFeatureLevel)}"),
            .. status.ClientNodes.Where(client => IsOlder(client.Version, own))
                .Select(static client => $"the client node {client.Id} runs {client.Version}"),
        ];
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
            // A node was rolled back meanwhile, or an older client node has not answered.
            throw new InvalidOperationException(error.Message, error);
        }

        return new() { IsDone = true, Text = $"The upgrade is finished, and the cluster has feature level {Level}." };
    }

    /// <summary>
    /// Compares two versions without their suffixes, such as <c>-rc.1</c>. An unknown version is neither older nor newer.
    /// </summary>
    public static bool IsOlder(string? version, string? than) =>
        Version.TryParse(version?.Split('-')[0], out Version? left) && Version.TryParse(than?.Split('-')[0], out Version? right)
        && left < right;

    /// <exception cref="InvalidOperationException">This is no dry run.</exception>
    public static AdminAction Refuse(string olderNodes, bool dryRun)
    {
        string why = $"The upgrade cannot be finished while {olderNodes}. Upgrade or remove each such node first.";
        return dryRun ? new() { IsPossible = false, Text = why } : throw new InvalidOperationException($"{why} Nothing was changed.");
    }
}
