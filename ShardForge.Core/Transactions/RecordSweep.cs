using System.Collections.Concurrent;
using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Upkeep;
using ShardForge.Routing;

namespace ShardForge.Transactions;

/// <summary>
/// Removes rollback marks and transaction decisions that are older than the horizon (R18) from the shards that this node leads.
/// </summary>
/// <remarks>
/// <para>The records are ordered by key, not by time, so each pass scans all of them. Passes start about a sixteenth of the horizon apart,
/// so a record normally lives for at most the horizon plus an eighth of it. A warning is logged if that bound is exceeded, because a shard
/// with unresolved locks is unreachable or records arrive faster than they can be removed.</para>
/// <para>One loop calls this type. The requests of a pass run in parallel.</para>
/// </remarks>
internal sealed partial class RecordSweep(TransactionContext context, Func<IEnumerable<ShardReplica>> replicas, TimeSpan horizon,
    ILogger logger)
{
    private const int EntriesMax = 10_000, AskedMax = 64;

    private readonly TimeSpan _pause = horizon / 16, _slack = horizon / 8;
    private readonly HashSet<ShardId> _late = [];
    private Dictionary<ShardId, long> _begun = [];

    /// <summary>Runs one pass over each shard that is due. A shard with few records is due every time.</summary>
    public async Task RunAsync(CancellationToken cancellationToken)
    {
        ConcurrentDictionary<ShardId, bool> outOfReach = new();
        Dictionary<ShardId, long> begun = [];
        foreach (ShardReplica replica in replicas())
        {
            if (!replica.IsServing)
                continue;
            long now = context.TimeProvider.GetTimestamp();
            bool isDue = !_begun.TryGetValue(replica.Shard, out long last) || replica.RecordCount <= EntriesMax
                || context.TimeProvider.GetElapsedTime(last, now) >= _pause;
            begun[replica.Shard] = isDue ? now : last;
            if (isDue)
                await PassAsync(replica, now, outOfReach, cancellationToken).ConfigureAwait(false);
        }

        _begun = begun;
    }

    private async Task PassAsync(
        ShardReplica replica, long begun, ConcurrentDictionary<ShardId, bool> outOfReach, CancellationToken cancellationToken)
    {
        byte[]? from = null;
        int keptCount = 0;
        bool isLate = false;
        do
        {
            // Use a fresh oracle timestamp, not the local clock, so that a wrong clock cannot remove records early.
            Timestamp now = await TakeTimestampAsync().ConfigureAwait(false);
            List<ExpiredOperation> expired = [];
            from = replica.FindExpiredOperations(Before(now, horizon), from, EntriesMax, expired);
            List<byte[]> removable = [];
            foreach (ExpiredOperation[] some in expired.Chunk(AskedMax))
            {
                bool[] areResolved =
                    await Task.WhenAll(some.Select(operation => IsResolvedAsync(operation, outOfReach))).ConfigureAwait(false);
                for (int i = 0; i < some.Length; i++)
                {
                    if (areResolved[i])
                    {
                        removable.Add(some[i].EngineKey);
                        continue;
                    }

                    keptCount++;
                    isLate |= some[i].Written < Before(now, horizon + _slack);
                }
            }

            await replica.RemoveOperationsAsync(removable, cancellationToken).ConfigureAwait(false);
        }
        while (from is not null && replica.IsServing);
        Tell(replica, isLate || context.TimeProvider.GetElapsedTime(begun) > _slack, keptCount, outOfReach);
    }

    private async Task<Timestamp> TakeTimestampAsync()
    {
        using Deadline deadline = context.StartBackground();
        return await context.Timestamps.NextAsync(deadline.Token).ConfigureAwait(false);
    }

    private static Timestamp Before(Timestamp now, TimeSpan age)
    {
        ulong back = (ulong)age.TotalMilliseconds << Timestamp.CounterBits;
        return new(now.Value > back ? now.Value - back : 0);
    }

    // A decision may be removed only after all its transaction's locks are resolved. Once a shard has failed to answer, it is skipped for
    // the rest of the round.
    private async Task<bool> IsResolvedAsync(ExpiredOperation operation, ConcurrentDictionary<ShardId, bool> outOfReach)
    {
        ShardMap map = context.Router.Maps.Current!;
        foreach (IGrouping<ShardId, byte[]> others in operation.Others.GroupBy(key => map.Find(key).Shard))
        {
            if (outOfReach.ContainsKey(others.Key))
                return false;
            using Deadline deadline = context.StartBackground();
            DecidedTransaction decided = new(operation.Transaction, operation.Commit);
            if (!await context.Resolver.ResolveAsync(decided, [.. others], deadline).ConfigureAwait(false))
            {
                outOfReach[others.Key] = true;
                return false;
            }
        }

        return true;
    }

    private void Tell(ShardReplica replica, bool isLate, int keptCount, ConcurrentDictionary<ShardId, bool> outOfReach)
    {
        if (isLate && _late.Add(replica.Shard))
            LogLate(logger, replica.Shard, replica.RecordCount, horizon + _slack, keptCount, string.Join(", ", outOfReach.Keys));
        else if (!isLate && _late.Remove(replica.Shard))
            LogInTime(logger, replica.Shard, replica.RecordCount);
    }

    [LoggerMessage(EventId = 8002, Level = LogLevel.Warning,
        Message = "Shard {Shard} keeps {Count} records of decided transactions, some for longer than {Bound}: "
            + "{Kept} are still needed by locks; shards that do not answer: [{OutOfReach}]")]
    private static partial void LogLate(ILogger logger, ShardId shard, long count, TimeSpan bound, int kept, string outOfReach);

    [LoggerMessage(EventId = 8003, Level = LogLevel.Information,
        Message = "Shard {Shard} keeps {Count} records of decided transactions, and none is overdue for removal any more")]
    private static partial void LogInTime(ILogger logger, ShardId shard, long count);
}
