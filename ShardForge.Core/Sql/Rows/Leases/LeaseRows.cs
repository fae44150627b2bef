using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Leases;

/// <summary>A stored node lease. <paramref name="Node"/> is null if an older version wrote the row.</summary>
/// <remarks><paramref name="KeepsLocks"/> marks a node that may have the cluster's advisory locks in its memory (R78).</remarks>
internal sealed record LeaseRow(Guid Id, long Count, string? Node, bool KeepsLocks = false);

/// <summary>How leases are stored.</summary>
/// <remarks><code>
/// 26 leases        (lease)    a counter that each renewal increments, the node's id, and from feature level 8 the mark of R78
/// 28 lease guards  (lease)    never has a value; a tombstone is written when the lease ends
/// </code>
/// A lease lives for as long as its row exists, and its id is never used again. A commit validates the guard and not the row, because
/// the row changes with every renewal.</remarks>
internal static class LeaseRows
{
    private static readonly TableStorage s_leases = SystemTables.Define(
        26, "leases", 1, ("lease", SqlTypes.Uuid), ("count", SqlTypes.Int8), ("node", SqlTypes.Text), ("keeps_locks", SqlTypes.Boolean))
        .Storage;

    private static readonly TableStorage s_guards = SystemTables.Define(28, "lease_guards", 1, ("lease", SqlTypes.Uuid)).Storage;

    private static readonly TransactionOptions s_options = new() { MaxAttempts = 100, FailsOnFullDisk = true };

    public static byte[] GuardOf(Guid lease) => s_guards.KeyOf([SqlValue.From(lease)]);

    public static async ValueTask<bool> ExistsAsync(StoreClient client, Guid lease, CancellationToken cancellationToken) =>
        (await client.Context.Reads.AskAsync(KeyOf(lease), readAt: null, cancellationToken).ConfigureAwait(false)).Value is not null;

    public static ValueTask<List<LeaseRow>> ReadAllAsync(StoreClient client, CancellationToken cancellationToken) => client
        .ScanAsync(SystemTables.RangeOf(s_leases.Table.Id, s_leases.Table.Id), new ScanOptions(), cancellationToken)
        .Select(static entry => Read(entry.Key, entry.Value)).ToListAsync(cancellationToken);

    public static Task CreateAsync(StoreClient client, Guid lease, string node, CancellationToken cancellationToken) =>
        client.RunSystemTransactionAsync(
            (transaction, _) =>
            {
                Put(transaction, new LeaseRow(lease, Count: 0, node));
                return Task.FromResult(true);
            },
            s_options, cancellationToken);

    /// <returns>False if the lease has ended.</returns>
    public static Task<bool> RenewAsync(StoreClient client, Guid lease, CancellationToken cancellationToken) =>
        MarkAsync(client, lease, keepsLocks: null, cancellationToken);

    /// <summary>Renews a lease, and sets its mark unless that is null. An earlier change that is still in flight then conflicts.</summary>
    /// <returns>False if the lease has ended.</returns>
    public static Task<bool> MarkAsync(StoreClient client, Guid lease, bool? keepsLocks, CancellationToken cancellationToken) =>
        client.RunSystemTransactionAsync(
            async (transaction, cancellation) =>
            {
                if (await GetAsync(transaction, lease, cancellation).ConfigureAwait(false) is not { } row)
                    return false;
                Put(transaction, row with { Count = row.Count + 1, KeepsLocks = keepsLocks ?? row.KeepsLocks });
                return true;
            },
            s_options, cancellationToken);

    /// <summary>Ends a lease. If <paramref name="count"/> is given, a lease that was renewed since then stays.</summary>
    public static Task EndAsync(StoreClient client, Guid lease, long? count, CancellationToken cancellationToken) =>
        client.RunSystemTransactionAsync(
            async (transaction, cancellation) =>
            {
                if (await GetAsync(transaction, lease, cancellation).ConfigureAwait(false) is not { } row
                    || row.Count != (count ?? row.Count))
                    return false;
                transaction.Put(KeyOf(lease), null);
                transaction.Put(GuardOf(lease), null);
                return true;
            },
            s_options, cancellationToken);

    private static byte[] KeyOf(Guid lease) => s_leases.KeyOf([SqlValue.From(lease)]);

    private static async ValueTask<LeaseRow?> GetAsync(ClientTransaction transaction, Guid lease, CancellationToken cancellationToken) =>
        await transaction.GetAsync(KeyOf(lease), cancellationToken).ConfigureAwait(false) is { } value ? Read(KeyOf(lease), value) : null;

    private static LeaseRow Read(byte[] key, byte[] value)
    {
        SqlValue[] row = s_leases.Read(key, value);
        return new LeaseRow(row[0].Uuid, row[1].Integer, row[2].IsNull ? null : row[2].Text, KeepsLocks: !row[3].IsNull);
    }

    private static void Put(ClientTransaction transaction, LeaseRow row) => transaction.Put(KeyOf(row.Id), s_leases.ValueOf(
        [default, SqlValue.From(row.Count), SqlValue.From(row.Node!), row.KeepsLocks ? SqlValue.From(true) : SqlValue.Null],
        transaction: 0));
}
