using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Locks.Advisory;

/// <summary>How advisory locks are stored.</summary>
/// <remarks><code>
/// 25 locks    (is pair, number)    holders, waiters; there is no row while nobody holds the lock
/// 27          retired: older builds note their waits there
/// </code>
/// An older version knows only the holders, and drops the waiters when it writes the row. The waiters notice and queue again.
/// </remarks>
internal static class AdvisoryRows
{
    private static readonly TableStorage s_locks = SystemTables.Define(25, "advisory_locks", 2, ("is_pair", SqlTypes.Boolean),
        ("number", SqlTypes.Int8), ("holders", SqlTypes.Text.Array), ("waiters", SqlTypes.Text.Array)).Storage;

    // The claims of schema jobs use the same table id. Their keys start with a uuid and are longer, which tells them apart.
    private static readonly int s_keyBytesMax = KeyOf(new AdvisoryKey(long.MaxValue, IsPair: true)).Length;

    public static byte[] KeyOf(AdvisoryKey key) => s_locks.KeyOf([SqlValue.From(key.IsPair), SqlValue.From(key.Value)]);

    /// <returns>Null if the row is to be deleted.</returns>
    public static byte[]? Write(AdvisoryQueue queue) => queue.Holders.Count == 0 ? null
        : s_locks.ValueOf([default, default, ToValue(queue.Holders), ToValue(queue.Waiters)], transaction: 0);

    public static AdvisoryQueue Read(AdvisoryKey key, byte[]? value) =>
        value is null ? new AdvisoryQueue([], []) : ToQueue(s_locks.Read(KeyOf(key), value));

    /// <summary>Reads all locks at one timestamp.</summary>
    public static ValueTask<List<(AdvisoryKey Key, AdvisoryQueue Queue)>> ReadAllAsync(
        StoreClient client, CancellationToken cancellationToken) => client
        .ScanAsync(SystemTables.RangeOf(s_locks.Table.Id, s_locks.Table.Id), new ScanOptions(), cancellationToken)
        .Where(static entry => entry.Key.Length <= s_keyBytesMax)
        .Select(static entry => s_locks.Read(entry.Key, entry.Value))
        .Select(static row => (new AdvisoryKey(row[1].Integer, row[0].Boolean), ToQueue(row))).ToListAsync(cancellationToken);

    private static AdvisoryQueue ToQueue(SqlValue[] row) => new(ToRequests(row[2]), ToRequests(row[3]));

    private static List<AdvisoryRequest> ToRequests(SqlValue value) =>
        value.IsNull ? [] : [.. value.Array.Elements.Select(static request => AdvisoryRequest.Parse(request.Text))];

    private static SqlValue ToValue(IReadOnlyList<AdvisoryRequest> requests) => requests.Count == 0 ? SqlValue.Null
        : SqlValue.From(SqlArray.Of(SqlTypes.Text, [.. requests.Select(static request => SqlValue.From(request.ToString()))]));
}
