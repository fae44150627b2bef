using ShardForge.Metadata;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Notifications;

/// <summary>Stores notifications as expiring (TTL) rows, which the sending transaction writes.</summary>
/// <remarks><code>
/// 61 notifications   (transaction, number)   process id, channel, payload, database (null for the default one)
/// </code>
/// Keys are never used twice, so senders do not conflict. The rows are in a fixed slot of their database's first home, so a
/// commit that writes a colocated table and notifies is one log entry (R276).
/// </remarks>
internal static class NotificationRows
{
    // The rows live as long as the change feed's default history window.
    private const long LifeMilliseconds = 10 * 60 * 1_000;

    private static readonly Table s_table = SystemTables.Define(
        61, "notifications", 2, ("transaction", SqlTypes.Uuid), ("number", SqlTypes.Int4), ("process_id", SqlTypes.Int4),
        ("channel", SqlTypes.Text), ("payload", SqlTypes.Text), ("database", SqlTypes.Oid));

    private static readonly PlacedRange s_ofCatalog = SystemTables.RangeOf(s_table.Id, s_table.Id);

    /// <summary>Returns a database's slot. Those whose locks are with the catalog share the first slot of the default database.</summary>
    public static Slot SlotOf(Slot? lockSlot) =>
        lockSlot ?? new Slot((ushort)(((SystemTables.Slot.Value / ClientTransaction.FenceSlots) + 1) * ClientTransaction.FenceSlots));

    /// <summary>Returns the ranges with the rows of the databases in some slots.</summary>
    /// <remarks>That includes the catalog's slot, where a node of 0.7 writes until it has seen feature level 8.</remarks>
    public static PlacedRange[] RangesOf(SlotRange slots) =>
        slots.Contains(SystemTables.Slot) ? [s_ofCatalog with { Slots = slots }] : [s_ofCatalog, s_ofCatalog with { Slots = slots }];

    /// <summary>Writes a transaction's notifications. Duplicates are sent once, at the position of the first.</summary>
    public static void Write(TransactionStore store, Slot? lockSlot, IEnumerable<ShardForgeNotification> notifications)
    {
        Slot slot = SlotOf(lockSlot);
        SqlValue transaction = SqlValue.From(store.NextRowId());
        long number = 0;
        foreach (ShardForgeNotification each in notifications.DistinctBy(static each => (each.Channel, each.Payload)))
        {
            SqlValue[] row =
            [
                transaction, SqlValue.From(number++), SqlValue.From((long)each.ProcessId), SqlValue.From(each.Channel),
                SqlValue.From(each.Payload), store.Database.IsDefault ? SqlValue.Null : SqlValue.From((long)store.Database.Number),
            ];
            byte[] key = NamespaceKey.Create(KeyNamespace.Tables, NamespaceKey.BytesOf(s_table.Storage.KeyOf(row)), slot);
            store.Transaction.Put(key, s_table.Storage.ValueOf(row, transaction: 0), LifeMilliseconds);
        }
    }

    /// <summary>Deletes the rows before they expire, for a purge. A listener that lags still gets them from the change feed.</summary>
    public static async Task DeleteAllAsync(StoreClient client, CancellationToken cancellationToken)
    {
        const int RowsAtOnce = 256;
        PlacedRange all = s_ofCatalog with { Slots = SlotRange.All };
        await foreach (byte[][] keys in client.ScanAsync(all, new ScanOptions(), cancellationToken).Select(static row => row.Key)
            .Chunk(RowsAtOnce).WithCancellation(cancellationToken).ConfigureAwait(false))
        {
            await client.RunSystemTransactionAsync((transaction, _) =>
            {
                Array.ForEach(keys, key => transaction.Put(key, null));
                return Task.FromResult(true);
            }, SystemTransactions.ForDrops, cancellationToken).ConfigureAwait(false);
        }
    }

    public static (DatabaseId Database, ShardForgeNotification Notification) Read(byte[] key, byte[] value)
    {
        SqlValue[] row = s_table.Storage.Read(key, value);
        return (new DatabaseId(row[5].IsNull ? 0 : (uint)row[5].Integer),
            new ShardForgeNotification((int)row[2].Integer, row[3].Text, row[4].Text));
    }
}
