using System.IO.Hashing;
using System.Text;
using System.Text.Json;
using ShardForge.Replication.Protocol;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.History;

namespace ShardForge.Backup.Restore;

/// <summary>What the cluster keeps of the unfinished restore of one range or set of tables: a note for the call that goes on with it, and
/// a notice among the problems of every node.</summary>
/// <remarks>The note is written first and removed last. Used under <see cref="WithLeaseAsync"/> only.</remarks>
internal sealed class RestoreRecord(StoreClient client, string name)
{
    public const string NamePrefix = "restore/";

    /// <summary>For a transaction that may hold the definitions of thousands of tables.</summary>
    public static readonly TransactionOptions Publishing = new() { Timeout = TransactionOptions.TimeoutMax, IsPatient = true };

    private readonly SystemNotes _notes = new(client);
    private readonly HistoryHolds _holds = new(client);

    public static string NameOf(RestoreOptions options)
    {
        KeyRange range = options.Range;
        string scope = options.Tables.Count > 0 ? "tables\0" + string.Join('\0', options.Tables.Order(StringComparer.Ordinal))
            : $"{Convert.ToHexString(range.Start.Span)}-{(range.HasEnd ? Convert.ToHexString(range.End.Span) : "end")}";
        return $"{NamePrefix}{XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(scope)):x16}";
    }

    /// <summary>One restore at a time, over all nodes: a second one would still write old values when the first has ended and the range
    /// is in use.</summary>
    public static async Task<T> WithLeaseAsync<T>(
        StoreClient client, Func<CancellationToken, Task<T>> work, CancellationToken cancellationToken)
    {
        HeldLease lease = await HeldLease.TryTakeAsync(client, "restore", patience: null, cancellationToken).ConfigureAwait(false);
        await using (lease.ConfigureAwait(false))
        {
            using CancellationTokenSource owned = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, lease.Lost);
            try
            {
                return await work(owned.Token).ConfigureAwait(false);
            }
            catch (OperationCanceledException error) when (lease.Lost.IsCancellationRequested && !cancellationToken.IsCancellationRequested)
            {
                throw new ShardUnavailableException(
                    "The cluster did not answer for so long that another node may go on with the restore. Repeat the call.", error);
            }
        }
    }

    public async Task<RestoreNote?> ReadAsync(CancellationToken cancellationToken) =>
        Decode(await _notes.ReadAsync(name, cancellationToken).ConfigureAwait(false));

    /// <summary>Replaces the note, together with whatever else a transaction writes.</summary>
    /// <param name="known">What the caller last read or wrote: a call that has lost its lease unawares changes nothing.</param>
    /// <param name="next">The new note.</param>
    /// <param name="with">Writes the rest.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    public Task<RestoreNote> ReplaceAsync(
        RestoreNote? known, RestoreNote next, Func<ClientTransaction, CancellationToken, Task>? with,
        CancellationToken cancellationToken) =>
        client.RunInTransactionAsync(
            async (transaction, token) =>
            {
                byte[] key = SystemNotes.KeyOf(name);
                if (Decode(await transaction.GetAsync(key, token).ConfigureAwait(false))?.Revision != known?.Revision)
                    throw new InvalidOperationException("Another call has gone on with the restore, or has given it up.");
                RestoreNote written = next with { Revision = transaction.Start.Value };
                transaction.Put(key, JsonSerializer.SerializeToUtf8Bytes(written, RestoreJson.Default.RestoreNote));
                if (with is not null)
                    await with(transaction, token).ConfigureAwait(false);
                return written;
            },
            with is null ? null : Publishing, cancellationToken);

    public Task AnnounceAsync(RestoreNote note, CancellationToken cancellationToken) => _holds.PostNoticeAsync(
        name,
        $"A restore from the chain '{note.Chain}' as of {new Timestamp(note.Target).Time:O} has not ended: its data is there in part. "
        + $"If it does not run any more, repeat the call to go on with it, or drop the hold '{name}' to give it up.",
        cancellationToken);

    /// <summary>Takes away the rows of tables that were not published, and then the record. The user's keys stay.</summary>
    /// <returns>Whether there was a note.</returns>
    public async Task<bool> RemoveAsync(CancellationToken cancellationToken)
    {
        RestoreNote? note = await ReadAsync(cancellationToken).ConfigureAwait(false);
        if (note is { IsEnded: false, Moves.Count: > 0 })
        {
            // Whoever goes on with it after a crash here must not take any table for applied.
            await ReplaceAsync(note, note.After([]), with: null, cancellationToken).ConfigureAwait(false);
            await DeleteRowsAsync(note.Moves, cancellationToken).ConfigureAwait(false);
        }

        await _holds.DropAsync(name, cancellationToken).ConfigureAwait(false);
        await _notes.ChangeAsync(name, static _ => null, cancellationToken).ConfigureAwait(false);
        return note is not null;
    }

    private static RestoreNote? Decode(byte[]? noted) =>
        noted is null ? null : JsonSerializer.Deserialize(noted, RestoreJson.Default.RestoreNote);

    private async Task DeleteRowsAsync(IReadOnlyList<PrefixMove> moves, CancellationToken cancellationToken)
    {
        BulkWrites deletes = new(client.Context);
        try
        {
            foreach (PrefixMove move in moves)
            {
                Timestamp now = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
                await foreach ((byte[] key, _, _) in client.ExportAsync(KeyRange.Prefix(move.To), after: null, now, cancellationToken)
                    .ConfigureAwait(false))
                    await deletes.AddAsync(new KeyWrite(key, null), cancellationToken).ConfigureAwait(false);
            }

            await deletes.FlushAsync(cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            await deletes.EndAsync().ConfigureAwait(false);
        }
    }
}
