using ShardForge.Routing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using ShardForge.Transactions.Staging;

namespace ShardForge.Sql.Rows.Locks.Advisory;

/// <summary>How advisory locks are stored.</summary>
/// <remarks><code>
/// 25 locks    (is pair, number)    holders, waiters; there is no row while nobody holds the lock
/// 27          retired: older builds note their waits there
/// 88 locks    (is pair, number, database)    the same, for any other database than the default one, in the slot that it was created with
/// </code>
/// An older version knows only the holders, and drops the waiters when it writes the row. The waiters notice and queue again.
/// </remarks>
internal static class AdvisoryRows
{
    private static readonly TableStorage s_locks = SystemTables.Define(25, "advisory_locks", 2, ("is_pair", SqlTypes.Boolean),
        ("number", SqlTypes.Int8), ("holders", SqlTypes.Text.Array), ("waiters", SqlTypes.Text.Array)).Storage;

    private static readonly TableStorage s_ofDatabases = SystemTables.Define(88, "database_locks", 3, ("is_pair", SqlTypes.Boolean),
        ("number", SqlTypes.Int8), ("database", SqlTypes.Int8)).Storage;

    // The claims of schema jobs use the same table id. Their keys start with a uuid and are longer, which tells them apart.
    private static readonly int s_keyBytesMax = KeyOf(new AdvisoryKey(long.MaxValue, IsPair: true)).Length;

    public static byte[] KeyOf(AdvisoryKey key)
    {
        byte[] row = (key.Database.IsDefault ? s_locks : s_ofDatabases)
            .KeyOf([SqlValue.From(key.IsPair), SqlValue.From(key.Value), SqlValue.From((long)key.Database.Number)]);
        return key.Slot is { } slot ? NamespaceKey.Create(KeyNamespace.Tables, NamespaceKey.BytesOf(row), slot) : row;
    }

    /// <returns>Null if the row is to be deleted.</returns>
    public static byte[]? Write(AdvisoryQueue queue) => queue.Holders.Count == 0 ? null
        : s_locks.ValueOf([default, default, ToValue(queue.Holders), ToValue(queue.Waiters)], transaction: 0);

    public static AdvisoryQueue Read(AdvisoryKey key, byte[]? value) =>
        value is null ? new AdvisoryQueue([], []) : ToQueue(s_locks.Read(KeyOf(key with { Database = default }), value));

    /// <summary>Reads the locks at one timestamp. Shards that do not answer are added to <paramref name="silent"/> (R274).</summary>
    public static async ValueTask<List<(AdvisoryKey Key, AdvisoryQueue Queue)>> ReadAllAsync(
        StoreClient client, CatalogVersions catalogs, List<ShardId> silent, CancellationToken cancellationToken)
    {
        ClientTransaction reading = await client.BeginTransactionAsync(options: null, cancellationToken).ConfigureAwait(false);
        try
        {
            RowSnapshot snapshot = new(client.Context.Reads, reading.Start, OwnWrites.None);
            CatalogImage cluster = await catalogs.ReadAsync(new TransactionStore(reading, client), cancellationToken).ConfigureAwait(false);
            ShardMap map = client.Context.Router.Maps.Current!;
            ShardRoute[] shards = [.. cluster.Databases.All.Select(each => map.Find(each.LockSlot ?? SystemTables.Slot)).Distinct()];
            ShardRoute[] lost = await SilentShards.FindAsync(client.Context, shards, cancellationToken).ConfigureAwait(false);
            silent.AddRange(lost.Select(static each => each.Shard));
            return [.. (await Task.WhenAll(shards.Except(lost)
                .Select(shard => ReadAsync(snapshot, s_ofDatabases, shard.Slots, cancellationToken))
                .Prepend(ReadAsync(snapshot, s_locks, SlotRange.Of(SystemTables.Slot), cancellationToken))).ConfigureAwait(false))
                .SelectMany(static locks => locks)];
        }
        finally
        {
            reading.Rollback();
        }
    }

    private static async Task<List<(AdvisoryKey Key, AdvisoryQueue Queue)>> ReadAsync(
        RowSnapshot snapshot, TableStorage table, SlotRange slots, CancellationToken cancellationToken)
    {
        List<(AdvisoryKey Key, AdvisoryQueue Queue)> locks = [];
        PlacedRange range = SystemTables.RangeOf(table.Table.Id, table.Table.Id) with { Slots = slots };
        await foreach ((byte[] stored, byte[] value) in snapshot.ScanAsync(range, cancellationToken).ConfigureAwait(false))
        {
            if (table == s_locks && stored.Length > s_keyBytesMax)
                continue;
            SqlValue[] row = table.Read(stored, value);
            AdvisoryKey key = new(row[1].Integer, row[0].Boolean) { Database = new(table == s_locks ? 0 : (uint)row[2].Integer) };
            if (NamespaceKey.SlotOf(stored) != SystemTables.Slot)
                key = key with { Slot = NamespaceKey.SlotOf(stored) };
            locks.Add((key, Read(key, value)));
        }

        return locks;
    }

    private static AdvisoryQueue ToQueue(SqlValue[] row) => new(ToRequests(row[2]), ToRequests(row[3]));

    private static List<AdvisoryRequest> ToRequests(SqlValue value) =>
        value.IsNull ? [] : [.. value.Array.Elements.Select(static request => AdvisoryRequest.Parse(request.Text))];

    private static SqlValue ToValue(IReadOnlyList<AdvisoryRequest> requests) => requests.Count == 0 ? SqlValue.Null
        : SqlValue.From(SqlArray.Of(SqlTypes.Text, [.. requests.Select(static request => SqlValue.From(request.ToString()))]));
}
