using ShardForge.Metadata;
using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Admin;

/// <summary>A replica that an action would move, add or remove.</summary>
public sealed record ReplicaMove
{
    /// <summary>The replica's shard.</summary>
    public required int Shard { get; init; }

    /// <summary>The node that loses the replica, or null if the replica is added.</summary>
    public string? From { get; init; }

    /// <summary>The node that gets the replica, or null if the replica is removed.</summary>
    public string? To { get; init; }
}

/// <summary>Answers the dry run of a setting that decides the placement of replicas.</summary>
internal static class PlacementPreview
{
    /// <summary>Adds the moves to the description of a change.</summary>
    public static AdminAction Of(
        AdminAction change, ClusterState state, ClusterSetting setting, string? value, Func<string, bool> isReachable,
        CancellationToken cancellationToken)
    {
        ClusterState settled = PlacementForecast.Settle(PlacementForecast.With(state, setting, value), isReachable, cancellationToken);
        ReplicaMove[] moves = [.. state.Shards.Zip(settled.Shards).SelectMany(static pair => Compare(pair.First, pair.Second))];
        string count = moves.Length switch
        {
            0 => "No replica",
            1 => "1 replica",
            _ => $"{moves.Length:N0} replicas",
        };
        return change with { Text = $"{change.Text} {count} would be moved, added or removed.", Moves = moves };
    }

    private static IEnumerable<ReplicaMove> Compare(ShardInfo before, ShardInfo after)
    {
        string[] from = NodesOnlyOf(before, after), to = NodesOnlyOf(after, before);
        return Enumerable.Range(0, Math.Max(from.Length, to.Length))
            .Select(i => new ReplicaMove { Shard = before.Shard.Value, From = from.ElementAtOrDefault(i), To = to.ElementAtOrDefault(i) });
    }

    private static string[] NodesOnlyOf(ShardInfo shard, ShardInfo other) =>
        [.. shard.Group.Replicas.Select(static replica => replica.NodeId).Where(node => other.Group.ReplicaOn(node) is null)];
}
