using ShardForge.Common;
using ShardForge.Replication.Reads;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Rows;

/// <summary>A statement's view of storage: a snapshot, overlaid with its transaction's own writes.</summary>
internal interface IRowStore
{
    /// <summary>The metrics of the node that runs the statement.</summary>
    NodeInstruments Instruments => NodeInstruments.None;

    /// <summary>Returns the values in the order of the keys, with null for a key that does not exist.</summary>
    ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken);

    /// <summary>Returns the store from which the statement reads the catalog.</summary>
    IRowStore ForCatalog() => this;

    /// <summary>Returns the same snapshot for a reader that scans one range to its end and reads nothing else.</summary>
    IRowStore ForAllOf(PlacedRange range) => this;

    /// <summary>Reads a key that every statement reads.</summary>
    async ValueTask<byte[]?> GetSharedAsync(SharedKey key, CancellationToken cancellationToken) =>
        (await GetManyAsync([key.Key], cancellationToken).ConfigureAwait(false))[0];

    IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(PlacedRange range, ScanOptions options, CancellationToken cancellationToken);

    /// <summary>Returns a view that does not see the transaction's later writes, or null if no later write could be seen anyway.</summary>
    IRowStore? Freeze() => null;

    /// <summary>Pushes a scan down to the shards. The results arrive in no particular order.</summary>
    /// <returns>The results, or null if pushdown is not possible and the range must be scanned.</returns>
    IAsyncEnumerable<IScanResult>? TryPushDown(PlacedRange placed, IScanPushdown program, CancellationToken cancellationToken) => null;

    /// <summary>Generates the hidden key for a row of a table without a primary key. Keys are unique and mostly ascending.</summary>
    Guid NextRowId();
}
