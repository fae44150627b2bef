using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Bulk-writes, outside any transaction, to key ranges that no committed table or index refers to.</summary>
internal static class BulkEntries
{
    // This many keys still stay off the large object heap when they are unpacked for another node.
    private const int PackedKeysMax = 1_600;

    /// <summary>Writes the sorted entries, or deletes their keys.</summary>
    /// <remarks>
    /// On cancellation, the batches in flight finish first. After any other error a batch may still be applied later, so the range must be
    /// abandoned.
    /// </remarks>
    public static Task WriteAsync(TransactionContext context, EntryBuffer entries, bool deletes, CancellationToken cancellationToken) =>
        WriteAsync(context, AsyncEnumerable.Repeat(entries, 1), deletes, cancellationToken);

    /// <summary>Writes or deletes several buffers with distinct keys, without waiting between buffers.</summary>
    public static async Task WriteAsync(
        TransactionContext context, IAsyncEnumerable<EntryBuffer> buffers, bool deletes, CancellationToken cancellationToken)
    {
        BulkWrites writes = new(context)
        {
            IsPatient = true,
            PartsInFlightMax = 16,
            PartKeysMax = 1_000,
            PartBytesMax = Math.Min(128 * 1024, context.Limits.TransactionBytesMax / 4),
        };
        try
        {
            try
            {
                await foreach (EntryBuffer entries in buffers.ConfigureAwait(false))
                {
                    if (deletes)
                        await DeleteAsync(writes, entries, cancellationToken).ConfigureAwait(false);
                    else
                        await PutAsync(context, writes, entries, cancellationToken).ConfigureAwait(false);
                }

                await writes.FlushAsync(CancellationToken.None).ConfigureAwait(false);
            }
            finally
            {
                await writes.EndAsync().ConfigureAwait(false);
            }
        }
        catch (OutcomeUnknownException error)
        {
            throw new ShardUnavailableException("A shard became unavailable during a bulk write. Nothing was committed.", error);
        }
    }

    private static async Task PutAsync(
        TransactionContext context, BulkWrites writes, EntryBuffer entries, CancellationToken cancellationToken)
    {
        ShardMap map = context.Router.Maps.Current!;
        foreach ((ShardRoute route, PackedWrites part) in entries.Cut(map, PackedKeysMax, writes.PartBytesMax, context.Limits))
        {
            cancellationToken.ThrowIfCancellationRequested();
            await writes.AddAsync(part, route, CancellationToken.None).ConfigureAwait(false);
        }
    }

    // Deletes are not sent as packed writes, because other transactions may know these keys.
    private static async Task DeleteAsync(BulkWrites writes, EntryBuffer entries, CancellationToken cancellationToken)
    {
        for (int i = 0; i < entries.Count; i++)
        {
            cancellationToken.ThrowIfCancellationRequested();
            await writes.AddAsync(new KeyWrite(entries.KeyAt(i), Value: null), CancellationToken.None).ConfigureAwait(false);
        }
    }
}
