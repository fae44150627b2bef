using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>Deletes the traces that lead to no row, because they would keep the keys of deleted rows for an hour (R61, R264).</summary>
/// <remarks>
/// A statement that finds no trace takes its row for deleted, which is also what it would find at the end of such a trace.
/// </remarks>
internal static class DeadRowTraces
{
    private const int TracesAtOnce = 256;

    /// <summary>A row that has moved more often counts as live.</summary>
    private const int MovesMax = 64;

    /// <summary>Returns whether there were any.</summary>
    public static async Task<bool> DeleteAsync(StoreClient client, CancellationToken cancellationToken)
    {
        bool hasDeleted = false;
        for (PlacedRange range = new(RowTrace.All, SlotRange.All); ;)
        {
            List<KeyValuePair<byte[], byte[]>> traces = await client
                .ScanAsync(range, new ScanOptions { Limit = TracesAtOnce }, cancellationToken).ToListAsync(cancellationToken)
                .ConfigureAwait(false);

            // The first look writes nothing, so that it cannot conflict with the writers of live rows.
            byte[][] dead = await FindDeadAsync(client, [.. traces.Select(static each => each.Key)], deletes: false, cancellationToken)
                .ConfigureAwait(false);
            hasDeleted |= dead.Length > 0
                && await FindDeadAsync(client, dead, deletes: true, cancellationToken).ConfigureAwait(false) is not [];
            if (traces.Count < TracesAtOnce)
                return hasDeleted;
            range = range.After(traces[^1].Key);
        }
    }

    private static Task<byte[][]> FindDeadAsync(StoreClient client, byte[][] traces, bool deletes, CancellationToken cancellationToken) =>
        client.RunSystemTransactionAsync(async (transaction, token) =>
        {
            List<byte[]> dead = [];
            foreach (byte[] trace in traces)
            {
                if (await IsDeadAsync(trace, key => transaction.GetAsync(key, token)).ConfigureAwait(false))
                    dead.Add(trace);
            }

            if (deletes)
                dead.ForEach(trace => transaction.Put(trace, null));
            return dead.ToArray();
        }, SystemTransactions.ForDrops, cancellationToken);

    private static async Task<bool> IsDeadAsync(byte[] trace, Func<byte[], ValueTask<byte[]?>> get)
    {
        byte[] row = RowTrace.RowOf(trace);
        for (int moves = 0; moves < MovesMax && await get(row).ConfigureAwait(false) is null; moves++)
        {
            if (await get(RowTrace.KeyOf(row)).ConfigureAwait(false) is not { Length: > 0 } next)
                return true;

            // A row that has moved to another partition has left no key, but a waiting statement must learn of that.
            if (!NamespaceKey.IsReserved(next))
                return false;
            row = next;
        }

        return false;
    }
}
