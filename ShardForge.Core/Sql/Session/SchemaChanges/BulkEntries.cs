using System.Runtime.CompilerServices;
using ShardForge.Replication;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>Writes to key ranges that no committed definition names.</summary>
internal static class BulkEntries
{
    /// <summary>Writes the sorted entries, or deletes their keys.</summary>
    /// <remarks>Cancellation lets the parts under way finish. After any other error a part may still arrive, so the range is of no use.
    /// </remarks>
    public static Task WriteAsync(TransactionContext context, EntryBuffer entries, bool deletes, CancellationToken cancellationToken) =>
        WriteAsync(context, AsyncEnumerable.Repeat(entries, 1), deletes, cancellationToken);

    /// <summary>The same of many buffers with different keys, without a wait between two of them.</summary>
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
                    for (int next = 0; next < entries.Count;)
                    {
                        cancellationToken.ThrowIfCancellationRequested();
                        next = AddSome(writes, entries, next, deletes, context.Limits, out ValueTask room);
                        await room.ConfigureAwait(false);
                    }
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

    /// <returns>The first entry that was not added. It has to wait for <paramref name="room"/>.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static int AddSome(BulkWrites writes, EntryBuffer entries, int next, bool deletes, Limits limits, out ValueTask room)
    {
        room = default;
        for (int end = Math.Min(entries.Count, next + writes.PartKeysMax); next < end && room.IsCompletedSuccessfully; next++)
        {
            KeyWrite write = new(entries.KeyAt(next), deletes ? null : (ReadOnlyMemory<byte>?)entries.ValueAt(next));
            limits.CheckKey(write.Key.Span);
            limits.CheckValue(write.Value?.Length ?? 0);
            room = writes.AddAsync(write, CancellationToken.None);
        }

        return next;
    }
}
