using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Upkeep;
using ShardForge.Routing;

namespace ShardForge.Transactions.History;

/// <summary>The requests that make all shards give up history. Only the leader of the metadata group knows when that is safe.</summary>
internal static class HistoryLimits
{
    // A watch holds no history, and its position is up to a progress interval old, or a few seconds during a failover.
    public const long WatchLagMilliseconds = 5_000;

    /// <summary>Lets the history limit of every shard rise to <paramref name="limit"/>, as far as the holds allow (R28, R54).</summary>
    public static Task RaiseAsync(TransactionContext context, Timestamp now, Timestamp limit, Deadline deadline,
        ShardRoute[]? leftOut = null)
    {
        TransactionRequest request = RequestFor(context, now, limit);
        return Task.WhenAll(ShardsExcept(context, leftOut).Select(shard => AskAsync(context, shard, request, deadline)));
    }

    /// <summary>Lets the history limit pass the deletes of each shard that refuses puts for lack of space (R34).</summary>
    /// <remarks>
    /// Whoever has deleted data wants the space back now, and not after the history window. Other shards keep their history, and so do
    /// open snapshots and holds.
    /// </remarks>
    public static Task PassDeletesAsync(TransactionContext context, Timestamp now, Deadline deadline)
    {
        TransactionRequest question =
            new() { Question = TransactionRequestKind.DeletedOnFullDisk, Transaction = default, Keys = [], Timestamp = now };
        Timestamp highest = Timestamp.Earlier(
            context.OldestSnapshotInCluster(), new(now.Value - ((ulong)WatchLagMilliseconds << Timestamp.CounterBits)));
        return Task.WhenAll((context.Router.Maps.Current?.Shards ?? []).Select(async shard =>
        {
            Timestamp deleted = (await AskAsync(context, shard, question, deadline).ConfigureAwait(false)).Timestamp;
            if (Timestamp.Earlier(deleted, highest) is { IsZero: false } limit)
                await AskAsync(context, shard, RequestFor(context, now, limit), deadline).ConfigureAwait(false);
        }));
    }

    /// <summary>Erases the keys with a prefix that nobody reads at or after <paramref name="droppedAt"/> (R49).</summary>
    /// <remarks>
    /// While a disk is full, this waits only a few seconds instead of the history window, so that watches which keep up have passed the
    /// drop. Open snapshots and holds still delay it.
    /// </remarks>
    /// <returns>False if a shard still keeps history from before that timestamp, or has just split.</returns>
    public static async Task<bool> TryEraseAsync(
        TransactionContext context, ReadOnlyMemory<byte> prefix, Timestamp droppedAt, ShardRoute[]? leftOut = null)
    {
        bool isUrgent = context.IsAnyDiskFull(), isErased = true;
        if (isUrgent)
        {
            using Deadline deadline = context.StartBackground();
            Timestamp now = await context.Timestamps.NextAsync(deadline.Token).ConfigureAwait(false);
            if (now.Milliseconds - droppedAt.Milliseconds >= WatchLagMilliseconds && context.OldestSnapshotInCluster() >= droppedAt)
                await RaiseAsync(context, now, droppedAt, deadline, leftOut).ConfigureAwait(false);
        }

        TransactionRequest request = new()
        {
            Question = TransactionRequestKind.Erase,
            Transaction = default,
            Keys = [prefix],
            Timestamp = droppedAt,
        };
        try
        {
            foreach (ShardRoute shard in ShardsExcept(context, leftOut))
            {
                using Deadline deadline = context.StartBackground();
                ShardResponse response = await context.Router.ReadAsync(request, (_, map) => map.Find(shard.Shard, shard.Epoch), deadline)
                    .ConfigureAwait(false);
                isErased &= response.Timestamp >= droppedAt;

                // A shard may be behind because it has no room to resolve a large commit, and get that room from the others.
                if (!isErased && !isUrgent)
                    break;
            }
        }
        catch (ShardChangedException)
        {
            return false;
        }

        return isErased;
    }

    private static IEnumerable<ShardRoute> ShardsExcept(TransactionContext context, ShardRoute[]? leftOut) =>
        (context.Router.Maps.Current?.Shards ?? []).Where(shard => leftOut?.Any(each => each.Shard == shard.Shard) != true);

    private static TransactionRequest RequestFor(TransactionContext context, Timestamp now, Timestamp limit)
    {
        HeldHistory held = context.Holds?.Limit(now, ref limit) ?? default;
        return new()
        {
            Question = held.Number == 0 ? TransactionRequestKind.Limit : TransactionRequestKind.HeldLimit,
            Transaction = held.Number == 0 ? default : new OperationId(held.Number, held.TombstoneLimit.Value),
            Keys = [],
            Timestamp = limit,
        };
    }

    private static Task<ShardResponse> AskAsync(
        TransactionContext context, ShardRoute shard, TransactionRequest request, Deadline deadline) =>
        context.Router.ReadAsync(request, (_, map) => map.Find(shard.Shard), deadline).AsTask();
}
