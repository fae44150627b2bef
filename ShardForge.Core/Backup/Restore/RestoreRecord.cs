using System.IO.Hashing;
using System.Text;
using System.Text.Json;
using ShardForge.Replication.Protocol;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.History;

namespace ShardForge.Backup.Restore;

/// <summary>
/// The cluster's record of an unfinished restore of one range or set of tables: a note for resuming it, and a notice that every node
/// reports as a problem.
/// </summary>
/// <remarks>The note is written first and removed last. Use this class only inside <see cref="WithLeaseAsync"/>.</remarks>
internal sealed class RestoreRecord(StoreClient client, string name)
{
    public const string NamePrefix = "restore/";

    /// <summary>The options for the final transaction, which may write the catalog rows of thousands of tables.</summary>
    public static readonly TransactionOptions Publishing = new() { Timeout = TransactionOptions.TimeoutMax, IsPatient = true };

    private readonly SystemNotes _notes = new(client);
    private readonly HistoryHolds _holds = new(client);

    public static string NameOf(RestoreOptions options)
    {
        KeyRange range = options.Range;
        string scope = options.Tables.Count > 0 ? "tables\0" + string.Join('\0', options.Tables.Order(StringComparer.Ordinal))
            : $"{Convert.ToHexString(range.Start.Span)}-{(range.HasEnd ? Convert.ToHexString(range.End.Span) : "end")}";
        if ((options.TargetDatabase ?? options.Database) is { } target)
            scope += $"\0\0{options.Database}\0{target}";
        return $"{NamePrefix}{XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(scope)):x16}";
    }

    /// <summary>
    /// Runs one restore at a time in the whole cluster. A second one could still be writing old values after the first has finished and the
    /// range is in use.
    /// </summary>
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
                    "The cluster was unavailable for so long that another node may have taken over the restore. Repeat the call.", error);
            }
        }
    }

    public async Task<RestoreNote?> ReadAsync(CancellationToken cancellationToken) =>
        Decode(await _notes.ReadAsync(name, cancellationToken).ConfigureAwait(false));

    /// <summary>Replaces the note, optionally with other writes in the same transaction.</summary>
    /// <param name="known">The note that the caller last read or wrote. It fences off a caller that has lost its lease without
    /// noticing.</param>
    /// <param name="next">The new note.</param>
    /// <param name="with">The other writes, or null.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    public Task<RestoreNote> ReplaceAsync(
        RestoreNote? known, RestoreNote next, Func<ClientTransaction, CancellationToken, Task>? with,
        CancellationToken cancellationToken) =>
        client.RunInTransactionAsync(
            async (transaction, token) =>
            {
                byte[] key = SystemNotes.KeyOf(name);
                if (Decode(await transaction.GetAsync(key, token).ConfigureAwait(false))?.Revision != known?.Revision)
                    throw new InvalidOperationException("Another call has resumed or abandoned the restore.");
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

    /// <summary>Deletes the rows of unpublished SQL tables, and then the record. Restored user keys are kept.</summary>
    /// <returns>Whether there was a note.</returns>
    public async Task<bool> RemoveAsync(CancellationToken cancellationToken)
    {
        RestoreNote? note = await ReadAsync(cancellationToken).ConfigureAwait(false);
        if (note is { IsEnded: false, Moves.Count: > 0 })
        {
            // Reset the progress first, so that a call which resumes after a crash here skips no SSTable.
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
