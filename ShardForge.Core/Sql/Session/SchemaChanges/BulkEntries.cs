using ShardForge.Replication;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>Writes to key ranges that no committed definition names.</summary>
internal static class BulkEntries
{
    /// <summary>Writes the sorted entries, or deletes their keys.</summary>
    /// <remarks>Cancellation lets the parts under way finish. After any other error a part may still arrive, so the range is of no use.
    /// </remarks>
    public static async Task WriteAsync(TransactionContext context, EntryBuffer entries, bool deletes, CancellationToken cancellationToken)
    {
        BulkWrites writes = new(context)
        {
            PartsInFlightMax = 16,
            PartKeysMax = 1_000,
            PartBytesMax = Math.Min(128 * 1024, context.Limits.TransactionBytesMax / 4),
        };
        try
        {
            try
            {
                for (int i = 0; i < entries.Count; i++)
                {
                    cancellationToken.ThrowIfCancellationRequested();
                    KeyWrite write = new(entries.KeyAt(i), deletes ? null : (ReadOnlyMemory<byte>?)entries.ValueAt(i));
                    context.Limits.CheckKey(write.Key.Span);
                    context.Limits.CheckValue(write.Value?.Length ?? 0);
                    await writes.AddAsync(write, CancellationToken.None).ConfigureAwait(false);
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
            throw new ShardUnavailableException("A shard was lost while a table or an index was filled. Nothing was committed.", error);
        }
    }
}
