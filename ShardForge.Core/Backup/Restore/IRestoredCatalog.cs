using ShardForge.Transactions;

namespace ShardForge.Backup.Restore;

/// <summary>The SQL layer's part in a restore. Each restore call has its own instance.</summary>
/// <remarks>
/// Rows are written under key prefixes that the cluster has never used, so no statement, cache or cleanup sees them. The catalog rows
/// follow in one transaction, so a table appears completely or not at all.
/// </remarks>
internal interface IRestoredCatalog
{
    /// <summary>The key range that contains a backup's SQL catalog.</summary>
    KeyRange Definitions { get; }

    /// <summary>The entries for <see cref="RestoreInfo.Warnings"/>, available after <see cref="PublishAsync"/>.</summary>
    IReadOnlyList<string> Warnings { get; }

    /// <summary>Whether a key in the catalog's range is a row that the restore needs.</summary>
    bool IsDefinition(ReadOnlySpan<byte> key);

    /// <summary>Loads the backup's catalog. Must be called before <see cref="PlaceAsync"/> and <see cref="PublishAsync"/>.</summary>
    /// <param name="definitions">The catalog rows as of the restored timestamp.</param>
    /// <param name="options">Names the tables or the database to restore.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="ConfigurationException">The backup has no such table or database.</exception>
    Task LoadAsync(SortedDictionary<byte[], byte[]> definitions, RestoreOptions options, CancellationToken cancellationToken);

    /// <summary>Allocates new key prefixes for the restored rows.</summary>
    /// <exception cref="InvalidOperationException">An existing object in the cluster conflicts with the restore.</exception>
    Task<IReadOnlyList<PrefixMove>> PlaceAsync(CancellationToken cancellationToken);

    /// <summary>Runs the transaction of <see cref="PublishAsync"/>. For single tables, no other DDL is open in their database.</summary>
    Task WithLocksAsync(Func<Task> publish, CancellationToken cancellationToken);

    /// <summary>Writes the catalog rows, after all table rows have been restored.</summary>
    /// <exception cref="InvalidOperationException">A conflicting object was created meanwhile.</exception>
    Task PublishAsync(ClientTransaction transaction, IReadOnlyList<PrefixMove> moves, CancellationToken cancellationToken);
}
