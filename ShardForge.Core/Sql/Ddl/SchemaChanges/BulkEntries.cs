using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Bulk-writes, outside any transaction, to key ranges that no committed table or index refers to.</summary>
internal static class BulkEntries
{
    // The entry of so many narrow keys stays off the large object heap.
    private const int PackedKeysMax = 1_600;

    /// <summary>Writes the sorted entries, or deletes their keys.</summary>
    /// <remarks>
    /// On cancellation, the batches in flight finish first. After any other error a batch may still be applied later, so the range must be
    /// abandoned.
    /// </remarks>
    public static Task WriteAsync(TransactionContext context, WriteRun entries, bool deletes, CancellationToken cancellationToken) =>
        WriteAsync(context, AsyncEnumerable.Repeat(entries, 1), deletes, cancellationToken);

    /// <summary>Writes or deletes several runs with distinct keys, without waiting between them.</summary>
    public static async Task WriteAsync(
        TransactionContext context, IAsyncEnumerable<WriteRun> runs, bool deletes, CancellationToken cancellationToken)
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
                await foreach (WriteRun entries in runs.ConfigureAwait(false))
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

    private static async Task PutAsync(TransactionContext context, BulkWrites writes, WriteRun entries, CancellationToken cancellationToken)
    {
        ShardMap map = context.Router.Maps.Current!;
        List<WriteShare> shares = [.. WriteShare.Divide(entries, lockedAt: [], map)];

        // The shards take turns, so that all of them work at once.
        for (; shares.Count > 0; shares.RemoveAll(static share => share.Writes.Length == 0))
        {
            for (int i = 0; i < shares.Count; i++)
            {
                cancellationToken.ThrowIfCancellationRequested();
                WriteRun part = TakePart(shares[i].Writes, writes.PartBytesMax, context.Limits);
                shares[i] = shares[i] with { Writes = shares[i].Writes[part.Length..] };
                await writes.AddAsync(part, map.Shards[shares[i].Shard], CancellationToken.None).ConfigureAwait(false);
            }
        }
    }

    /// <exception cref="LimitExceededException">A key or value is too long.</exception>
    private static WriteRun TakePart(WriteRun entries, int bytesMax, Limits limits)
    {
        int count = 0;
        for (long bytes = 0; count < Math.Min(entries.Length, PackedKeysMax) && (count == 0 || bytes < bytesMax); count++)
        {
            PackedWrite entry = entries.Read(count);
            limits.CheckKey(entry.Key);
            limits.CheckValue(entry.Value.Length);
            bytes += entry.Bytes;
        }

        return entries[..count];
    }

    // Deletes are not sent as fills, because other transactions may know these keys.
    private static async Task DeleteAsync(BulkWrites writes, WriteRun entries, CancellationToken cancellationToken)
    {
        foreach (KeyWrite entry in entries)
        {
            cancellationToken.ThrowIfCancellationRequested();
            await writes.AddAsync(entry with { Value = null }, CancellationToken.None).ConfigureAwait(false);
        }
    }
}
