using System.Collections.Immutable;
using ShardForge.Replication.RowLocks;
using ShardForge.Transactions;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>Writes the <see cref="RowTrace"/>s of one transaction (R61). It is a value, so a savepoint keeps a copy.</summary>
/// <remarks>A trace leads from the key that a row had before the transaction to the one that it has at the end, however often the row
/// moves in between. <paramref name="Origins"/> has the first key of each row that has moved, by its present key.</remarks>
internal readonly record struct RowTraces(ImmutableDictionary<byte[], byte[]>? Origins)
{
    /// <summary>Comes before a row gives up its key. <paramref name="to"/> is its new key, or null if it is deleted.</summary>
    public RowTraces Leave(ClientTransaction transaction, byte[] from, byte[]? to)
    {
        byte[]? origin = Origins?.GetValueOrDefault(from);
        if (origin is null && (to is null || transaction.Writes.Contains(RowTrace.KeyOf(from))))
            return this;
        Put(transaction, origin ??= from, to);
        ImmutableDictionary<byte[], byte[]> origins =
            (Origins ?? ImmutableDictionary.Create<byte[], byte[]>(ByteOrder.Instance)).Remove(from);
        return new RowTraces(to is null ? origins : origins.SetItem(to, origin));
    }

    /// <summary>Comes before a row takes a key. If the transaction has deleted another row there, no tombstone will tell of that.</summary>
    public static void Enter(ClientTransaction transaction, byte[] key)
    {
        if (transaction.Writes.Contains(key) && !transaction.Writes.Contains(RowTrace.KeyOf(key)))
            Put(transaction, key, to: null);
    }

    private static void Put(ClientTransaction transaction, byte[] from, byte[]? to) =>
        transaction.PutOwned(RowTrace.KeyOf(from), to ?? [], RowTrace.LifeMilliseconds);
}
