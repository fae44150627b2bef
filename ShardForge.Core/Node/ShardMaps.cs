using ShardForge.Metadata;
using ShardForge.Routing;

namespace ShardForge.Node;

/// <summary>The newest shard map that this node knows, made from the cluster's state.</summary>
/// <remarks>Thread-safe. An older map never replaces a newer one.</remarks>
internal sealed class ShardMaps(NodeCore core) : IShardMapSource
{
    private ShardMap? _map;

    /// <summary>The newest map, or null until the cluster is formed and has a feature level at which this node serves (R195).</summary>
    public ShardMap? Current => Volatile.Read(ref _map);

    public async ValueTask<ShardMap> WaitForNewerAsync(ulong version, CancellationToken cancellationToken)
    {
        core.ThrowIfRejected();
        ClusterState state = await core.Metadata.WaitForAsync(state => state.Version > version && IsServed(state), cancellationToken)
            .ConfigureAwait(false);
        return Of(state);
    }

    public void OnState(ClusterState state)
    {
        if (IsServed(state))
            Of(state);
    }

    private static bool IsServed(ClusterState state) => state.FeatureLevel >= FeatureLevels.MinSupported;

    /// <summary>Returns the shard map of a cluster state, or a newer map if one is already known.</summary>
    public ShardMap Of(ClusterState state)
    {
        ShardMap? map = Volatile.Read(ref _map);
        if (map is not null && map.Version >= state.Version)
            return map;
        ShardRoute[] routes = new ShardRoute[state.Shards.Count];
        for (int i = 0; i < routes.Length; i++)
        {
            ShardInfo shard = state.Shards[i];
            string[] nodes =
            [
                .. shard.Group.Replicas.OrderBy(replica => replica.Replica == shard.PreferredLeader ? 0 : 1)
                    .Select(static replica => replica.NodeId),
            ];
            routes[i] = new ShardRoute(shard.Shard, shard.Slots, shard.Epoch, nodes);
        }

        ShardMap made = new(state.Version, state.Settings.PartitionRule, routes);
        while (true)
        {
            ShardMap? known = Volatile.Read(ref _map);
            if (known is not null && known.Version >= made.Version)
                return known;
            if (Interlocked.CompareExchange(ref _map, made, known) == known)
                return made;
        }
    }
}
