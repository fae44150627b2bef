using ShardForge.Replication.Reads;
using ShardForge.Transactions;

namespace ShardForge.Sql.Execution;

/// <summary>The store as one statement sees it: a snapshot with the own writes of its transaction.</summary>
internal interface IRowStore
{
    /// <summary>In the order of the keys; null: absent.</summary>
    ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken);

    /// <summary>The store from which the statement reads definitions.</summary>
    IRowStore ForCatalog() => this;

    /// <summary>The same snapshot, for a reader that goes through a range to its end, and reads nothing else from it.</summary>
    IRowStore ForAllOf(PlacedRange range) => this;

    /// <summary>Reads a key that every statement reads.</summary>
    async ValueTask<byte[]?> GetSharedAsync(SharedKey key, CancellationToken cancellationToken) =>
        (await GetManyAsync([key.Key], cancellationToken).ConfigureAwait(false))[0];

    IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(PlacedRange range, ScanOptions options, CancellationToken cancellationToken);

    /// <summary>The rows as they are now, whatever the transaction writes from now on; null: nobody can see that later.</summary>
    IRowStore? Freeze() => null;

    /// <summary>Runs a program over a range, in no order.</summary>
    /// <returns>Null: only a scan will do.</returns>
    IAsyncEnumerable<IScanResult>? TryCompute(KeyRange range, IScanProgram program, CancellationToken cancellationToken) => null;

    /// <summary>Writes a key, or deletes it if the value is null. Until the commit, only this transaction sees that.</summary>
    void Put(byte[] key, byte[]? value);

    /// <summary>The key of a row in a table that has none: never given twice, and mostly in ascending order.</summary>
    Guid NextRowId();
}

/// <summary>The statement was planned with a catalog that has changed since. It begins again, and keeps its table locks (R44).</summary>
internal sealed class StatementOutdatedException() : Exception("A definition has changed since the statement was planned.");
