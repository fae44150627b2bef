using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using ShardForge.Transactions.Staging;

namespace ShardForge.Sql.Rows.Transactions.Ids;

/// <summary>The row of an open transaction that has an id.</summary>
internal sealed record OpenTransaction(byte[] Key, Guid Owner, ulong Id)
{
    public Timestamp AssignedAt => TransactionIdRows.TimestampOf(Id);
}

/// <summary>How 64-bit transaction ids (<c>xid8</c>) are made and stored.</summary>
/// <remarks><code>
/// id                       | timestamp 61 | lane 3 |
///
/// 95 open transactions     (run of a node, slot)   the transaction; the id follows from the timestamp of the row's version
/// 96 lanes                 (lane)                  never has a value
/// 97 aborted transactions  (id)                    expires after 30 days
/// </code>
/// Two commits can have the same timestamp, but not if they write the same key. So the commit of a row also writes the key of its lane.
/// Slots are reused, so that a scan does not pass a tombstone for every transaction of the history window.</remarks>
internal static class TransactionIdRows
{
    /// <summary>The lane of an id that has no row, because its statement cannot write.</summary>
    public const int ReadOnlyLane = 6;

    /// <summary>The lane of the ids that stand in for writers which have not asked for one.</summary>
    public const int StandInLane = 7;

    private const int LaneBits = 3;

    private static readonly TableStorage s_open = SystemTables
        .Define(95, "open_transactions", 2, ("run", SqlTypes.Uuid), ("slot", SqlTypes.Int4), ("owner", SqlTypes.Uuid)).Storage;

    private static readonly TableStorage s_lanes = SystemTables.Define(96, "transaction_lanes", 1, ("lane", SqlTypes.Int4)).Storage;

    private static readonly TableStorage s_aborted = SystemTables.Define(97, "aborted_transactions", 1, ("id", SqlTypes.Int8)).Storage;

    public static TimeSpan AbortsKept { get; } = TimeSpan.FromDays(30);

    public static ulong IdOf(Timestamp at, int lane) => (at.Value << LaneBits) | (uint)lane;

    public static Timestamp TimestampOf(ulong id) => new(id >> LaneBits);

    public static byte[] KeyOf(Guid run, int slot) => s_open.KeyOf([SqlValue.From(run), SqlValue.From((long)slot)]);

    public static async Task<OpenTransaction> InsertAsync(StoreClient client, byte[] key, Guid owner, CancellationToken cancellationToken)
    {
        ClientTransaction done = await client.RunSystemTransactionAsync(
            (transaction, _) =>
            {
                transaction.Put(key, s_open.ValueOf([default, default, SqlValue.From(owner)], transaction: 0));
                transaction.Put(s_lanes.KeyOf([SqlValue.From((long)LaneOf(owner))]), null);
                return Task.FromResult(transaction);
            },
            SystemTransactions.ForDrops, cancellationToken).ConfigureAwait(false);
        return new OpenTransaction(key, owner, IdOf(done.Committed!.Value, LaneOf(owner)));
    }

    /// <summary>Deletes a transaction's row if it is still there. The transaction cannot commit afterwards.</summary>
    public static Task EndAsync(StoreClient client, byte[] key, Guid owner, bool isAborted, CancellationToken cancellationToken) =>
        client.RunSystemTransactionAsync(
            async (transaction, cancellation) =>
            {
                if (await ReadAsync(client, key, transaction.Start, cancellation).ConfigureAwait(false) is not { } row
                    || row.Owner != owner)
                {
                    return false;
                }

                transaction.Put(key, null);
                if (isAborted)
                    transaction.Put(AbortKeyOf(row.Id), s_aborted.ValueOf([default], transaction: 0), (long)AbortsKept.TotalMilliseconds);
                return true;
            },
            SystemTransactions.ForDrops, cancellationToken);

    public static async Task<OpenTransaction[]> ReadAllAsync(StoreClient client, Timestamp at, CancellationToken cancellationToken)
    {
        List<KeyValuePair<byte[], byte[]>> rows = await client.Context.Reads
            .ScanAsync(SystemTables.RangeOf(s_open.Table.Id, s_open.Table.Id), at, OwnWrites.None, new ScanOptions(), cancellationToken)
            .ToListAsync(cancellationToken).ConfigureAwait(false);
        return [.. (await Task.WhenAll(rows.Select(row => ReadAsync(client, row.Key, at, cancellationToken))).ConfigureAwait(false))
            .OfType<OpenTransaction>()];
    }

    public static async Task<bool> IsAbortedAsync(StoreClient client, ulong id, Timestamp at, CancellationToken cancellationToken) =>
        (await client.Context.Reads.AskAsync(AbortKeyOf(id), at, cancellationToken).ConfigureAwait(false)).Value is not null;

    private static async Task<OpenTransaction?> ReadAsync(StoreClient client, byte[] key, Timestamp at, CancellationToken cancellationToken)
    {
        (byte[]? value, Timestamp written) = await client.Context.Reads.AskAsync(key, at, cancellationToken).ConfigureAwait(false);
        if (value is null)
            return null;
        Guid owner = s_open.Read(key, value)[2].Uuid;
        return new OpenTransaction(key, owner, IdOf(written, LaneOf(owner)));
    }

    private static int LaneOf(Guid owner) => owner.ToByteArray().Sum(static each => each) % ReadOnlyLane;

    private static byte[] AbortKeyOf(ulong id) => s_aborted.KeyOf([SqlValue.From((long)id)]);
}
