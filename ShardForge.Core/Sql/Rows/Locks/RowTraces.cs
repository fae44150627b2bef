using System.Collections.Immutable;
using ShardForge.Replication.RowLocks;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>
/// Writes the <see cref="RowTrace"/>s of one transaction (R61). The struct is immutable, so a savepoint just keeps a copy.
/// </summary>
/// <remarks>
/// A trace leads from the primary key that a row had before the transaction to its final key, however often the row moves in between.
/// <paramref name="Origins"/> maps the current key of each moved row to its original key, until the row is staged.
/// </remarks>
internal readonly record struct RowTraces(ImmutableDictionary<byte[], byte[]>? Origins)
{
    /// <summary>The trace of a row that an update has moved to another partition. It is too short to be a key.</summary>
    public static byte[] OtherPartition { get; } = [0];

    /// <summary>Returns the key that a locked row had before the transaction, or null if the row has not moved.</summary>
    public byte[]? FindOrigin(ClientTransaction transaction, byte[] key) => Origins?.GetValueOrDefault(key)
        ?? (transaction.Writes.Contains(key) && transaction.Writes.TryGet(RowTrace.OriginKeyOf(key), out byte[]? origin) ? origin : null);

    /// <summary>Moves the origins into the write buffer, so that they are staged and recalled with their rows.</summary>
    public RowTraces Spill(ClientTransaction transaction)
    {
        foreach ((byte[] key, byte[] origin) in Origins ?? ImmutableDictionary<byte[], byte[]>.Empty)
            transaction.PutOwned(RowTrace.OriginKeyOf(key), origin, RowTrace.LifeMilliseconds);
        return default;
    }

    /// <summary>Call before a row gives up its key. <paramref name="to"/> is the new key, or null if the row is deleted.</summary>
    public RowTraces Leave(ClientTransaction transaction, byte[] from, byte[]? to)
    {
        byte[]? origin = FindOrigin(transaction, from);
        if (origin is null && (to is null || transaction.Writes.Contains(RowTrace.KeyOf(from))))
            return this;
        if (origin is not null && Origins?.ContainsKey(from) != true)
            transaction.PutOwned(RowTrace.OriginKeyOf(from), value: null);
        Put(transaction, origin ??= from, to);

        // A statement that skips row locks (R52) is its whole transaction and changes no row twice, so nothing asks for an origin.
        if (transaction.SkipsRowLocks)
            return this;
        ImmutableDictionary<byte[], byte[]> origins =
            (Origins ?? ImmutableDictionary.Create<byte[], byte[]>(ByteOrder.Instance)).Remove(from);
        return new RowTraces(to is null ? origins : origins.SetItem(to, origin));
    }

    /// <summary>
    /// Call before a row takes a key. If the transaction deleted another row at that key, the new row replaces the tombstone, so a trace
    /// must record the delete.
    /// </summary>
    public static void Enter(ClientTransaction transaction, byte[] key)
    {
        if (transaction.Writes.Contains(key) && !transaction.Writes.Contains(RowTrace.KeyOf(key)))
            Put(transaction, key, to: null);
    }

    /// <summary>Call after a row was deleted in order to move. <paramref name="origin"/> is its key before the transaction.</summary>
    public static void NoteMoveToOtherPartition(ClientTransaction transaction, byte[] origin) => Put(transaction, origin, OtherPartition);

    private static void Put(ClientTransaction transaction, byte[] from, byte[]? to) =>
        transaction.PutOwned(RowTrace.KeyOf(from), to ?? [], RowTrace.LifeMilliseconds);
}
