using System.Buffers;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Transactions;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Deletes the key ranges of dropped tables and indexes in the background.</summary>
/// <remarks><code>
/// note    22 | 1 | due, in milliseconds | length 1 | prefix of the range
/// </code>
/// The transaction that drops a range writes a note that is due immediately. The first sweep deletes the range, and writes a second note
/// that is due when no older transaction can still be open. The second sweep deletes late writes and the table's epoch keys. Prefixes are
/// never reused, so it is safe for several nodes to sweep one range.
/// </remarks>
internal sealed class DroppedRangeSweeper(SchemaChangeService service)
{
    public const string TaskName = "dropped table cleanup";

    private const int TableId = 22;
    private const int NotesAtOnce = 256, KeysAtOnce = 4_000;

    private static readonly TimeSpan s_secondSweepAfter = TransactionOptions.PatientTimeoutMax + TimeSpan.FromHours(1);

    private readonly StoreClient _client = service.Client;
    private volatile TaskCompletionSource _woken = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Returns the key of the note that is due immediately. The note's value is the prefix.</summary>
    public static byte[] NoteOf(byte[] prefix) => NoteOf(prefix, dueMilliseconds: 0);

    /// <summary>Wakes the background loop, because a note was written.</summary>
    public void Wake() => _woken.TrySetResult();

    public async Task RunAsync()
    {
        CancellationToken stopping = _client.Context.Stopping;
        while (!stopping.IsCancellationRequested)
        {
            await _woken.Task.WaitAsync(4 * service.Round, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            try
            {
                if (_woken.Task.IsCompleted || service.LeadsCatalogShard)
                {
                    _woken = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                    await SweepAsync((await _client.TakeTimestampAsync(stopping).ConfigureAwait(false)).Milliseconds, stopping)
                        .ConfigureAwait(false);
                }

                _client.Context.Tasks.NoteSuccess(TaskName);
            }
            catch (Exception error)
            {
                // The notes remain for the next round, on this node or another.
                _client.Context.Tasks.NoteFailure(TaskName, error);
            }
        }
    }

    /// <summary>Deletes the ranges whose notes are due at the given cluster time.</summary>
    public async Task SweepAsync(long nowMilliseconds, CancellationToken cancellationToken)
    {
        PlacedRange due = SystemTables.RangeOf(TableId, TableId) with
        {
            Keys = NamespaceKey.Between(KeyNamespace.Tables, HeadOf(0), HeadOf(nowMilliseconds)),
        };
        List<KeyValuePair<byte[], byte[]>> notes = await _client.ScanAsync(due, new ScanOptions { Limit = NotesAtOnce }, cancellationToken)
            .ToListAsync(cancellationToken).ConfigureAwait(false);
        if (notes.Count == 0)
            return;
        foreach ((byte[] note, byte[] prefix) in notes)
        {
            bool isFirst = note.AsSpan().SequenceEqual(NoteOf(prefix));
            await DeleteAsync(prefix, cancellationToken).ConfigureAwait(false);
            if (!isFirst && TableEpoch.PrefixOfEpochs(prefix) is { } epochs)
                await DeleteAsync(epochs, cancellationToken).ConfigureAwait(false);
            await _client.RunSystemTransactionAsync(
                (transaction, _) =>
                {
                    transaction.Put(note, null);
                    if (isFirst)
                        transaction.Put(NoteOf(prefix, nowMilliseconds + (long)s_secondSweepAfter.TotalMilliseconds), prefix);
                    return Task.FromResult(true);
                },
                SystemTransactions.Options, cancellationToken).ConfigureAwait(false);
        }

        Wake();
    }

    private async Task DeleteAsync(byte[] prefix, CancellationToken cancellationToken)
    {
        EntryBuffer keys = new();
        await foreach ((byte[] key, _) in _client.ScanAsync(RowSnapshot.RangeOf(prefix), new ScanOptions(), cancellationToken)
            .ConfigureAwait(false))
        {
            keys.Add(key, []);
            if (keys.Count < KeysAtOnce)
                continue;
            await BulkEntries.WriteAsync(_client.Context, keys, deletes: true, cancellationToken).ConfigureAwait(false);
            keys = new EntryBuffer();
        }

        await BulkEntries.WriteAsync(_client.Context, keys, deletes: true, cancellationToken).ConfigureAwait(false);
    }

    private static byte[] NoteOf(byte[] prefix, long dueMilliseconds) =>
        NamespaceKey.Create(KeyNamespace.Tables, [.. HeadOf(dueMilliseconds), (byte)prefix.Length, .. prefix], SystemTables.Slot);

    private static byte[] HeadOf(long dueMilliseconds)
    {
        ArrayBufferWriter<byte> head = new(32);
        TableKey.AppendPrefix(head, TableId, TableIndex.PrimaryId);
        KeyEncoding.AppendInteger(head, dueMilliseconds);
        return head.WrittenSpan.ToArray();
    }
}
