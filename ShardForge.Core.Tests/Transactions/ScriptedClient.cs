using ShardForge.Common;
using ShardForge.Routing;
using ShardForge.Tests.Replication;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Tests.Transactions;

/// <summary>
/// Builds a client node without replicas. It has the real router, coordinator and lock resolver, and sends every request over the test's
/// link, where the test can delay or fail it.
/// </summary>
internal static class ScriptedClient
{
    private static readonly AdmissionGate s_gate = new();
    private static ulong s_lastId;

    /// <param name="world">Provides the shard map and the link.</param>
    /// <param name="oracle">The timestamp oracle, which the shards use too.</param>
    /// <param name="time">The clock for background work, or null for the system clock.</param>
    /// <param name="onCall">Receives the timeout of each call.</param>
    public static TransactionContext Create<TWorld>(
        TWorld world, ScriptedOracle oracle, TimeProvider? time = null, Action<TimeSpan>? onCall = null)
        where TWorld : IShardMapSource, ILocalReplicas, IShardLink
    {
        Router router = new(new RouterOptions
        {
            NodeId = "client",
            Maps = world,
            Replicas = world,
            Link = world,
            TimeProvider = TimeProvider.System,
            NextRandom = static () => 0.5
        });
        TransactionContext context = new()
        {
            Router = router,
            Limits = Limits.Default,
            TimeProvider = time ?? TimeProvider.System,
            Timestamps = oracle.CreateSource(),
            Gate = s_gate,
            StartCall = (limit, token) =>
            {
                onCall?.Invoke(limit);
                return new Deadline(
                    limit < TimeSpan.FromSeconds(20) ? limit : TimeSpan.FromSeconds(20), TimeProvider.System, token,
                    CancellationToken.None);
            },
            StartBackground = () =>
                new Deadline(TimeSpan.FromSeconds(20), TimeProvider.System, CancellationToken.None, CancellationToken.None),
            IsLocal = static _ => false,
            NextId = static () => new OperationId(7, Interlocked.Increment(ref s_lastId)),
            NextRandom = static () => 0.5,
            Snapshots = new OpenSnapshots(TimeProvider.System),
            ThrowIfDisposed = static () => { },
        };
        router.Locks = context.Resolver;
        return context;
    }
}
