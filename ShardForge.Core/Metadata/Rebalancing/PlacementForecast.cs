using ShardForge.Metadata.Group;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Predicts the effect of a changed setting on the placement of replicas, by running the planner on a copy of the state.</summary>
internal static class PlacementForecast
{
    private const int RoundsMax = 2_000;

    /// <summary>Whether a setting decides how many replicas there are, or where.</summary>
    public static bool DependsOn(ClusterSetting setting) =>
        setting == ClusterSetting.RequiredLabels || setting == ClusterSetting.ForbiddenLabels
        || setting == ClusterSetting.ReplicationFactor;

    /// <summary>Returns the state as it would be after a change of a setting. A null value resets the setting.</summary>
    public static ClusterState With(ClusterState state, ClusterSetting setting, string? value) => state with
    {
        ChangedSettings = state.ChangedSettings.With(new SetSettingCommand(setting.Name, value, null, Timestamp.Max, ""), out _)
            ?? state.ChangedSettings,
    };

    /// <summary>Explains why a change is refused, or returns null if it is allowed.</summary>
    /// <remarks>Lifting a rule or lowering the replication factor is always allowed, so that a cluster can get out of unmet
    /// rules.</remarks>
    public static string? WhyRefused(ClusterState state, ClusterSetting setting, string? value)
    {
        if (!DependsOn(setting))
            return null;
        ClusterState changed = With(state, setting, value);
        bool isRelaxed = setting == ClusterSetting.ReplicationFactor
            ? changed.ReplicationFactor <= state.ReplicationFactor
            : value is null or SettingText.None;
        return isRelaxed ? null : PlacementRules.Of(changed).WhyUnmet(changed);
    }

    /// <summary>Returns the state in which the planner has no more replicas to add or remove.</summary>
    public static ClusterState Settle(ClusterState state, Func<string, bool> isReachable, CancellationToken cancellationToken)
    {
        // A large cluster takes more steps in a round than the real planner, which may choose other nodes among equally good ones.
        int changesMax = Math.Max(PlacementLoop.ChangesMaxOf(state), state.Shards.Count / 16);
        state = state with { Shards = [.. state.Shards.Select(static shard => shard with { Split = null })] };
        for (int round = 0; round < RoundsMax; round++)
        {
            cancellationToken.ThrowIfCancellationRequested();
            state = EndChanges(state);
            MetadataCommand[] steps = [.. PlacementPlanner.Plan(state, isReachable, changesMax)
                .Where(static step => step is AddReplicaCommand or RemoveReplicaCommand)];
            if (steps.Length == 0)
                break;
            state = steps.Aggregate(state, Apply);
        }

        return state;
    }

    private static ClusterState EndChanges(ClusterState state) =>
        state.Shards.Select(static shard => (shard.Shard, shard.Group)).Append((Shard: ShardId.Metadata, Group: state.MetadataGroup))
            .Where(static each => each.Group.Change is not null)
            .Select(static each => (MetadataCommand)new EndChangeCommand(each.Shard, each.Group.Change!.Replica.Replica))
            .Aggregate(state, Apply);

    private static ClusterState Apply(ClusterState state, MetadataCommand step) =>
        MetadataImage.OfFormation(state).Apply(step, out _).State;
}
