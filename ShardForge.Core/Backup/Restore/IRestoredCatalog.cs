using ShardForge.Transactions;

namespace ShardForge.Backup.Restore;

/// <summary>What a restore needs of the SQL layer. One for a call.</summary>
/// <remarks>Rows are written under prefixes that the cluster has never used, where no statement, cache or sweep of dropped rows finds
/// them. Their definitions follow in one transaction, so a table is there whole or not at all.</remarks>
internal interface IRestoredCatalog
{
    /// <summary>The keys of a backup that define its tables.</summary>
    KeyRange Definitions { get; }

    /// <summary>For <see cref="RestoreInfo.Warnings"/>, after <see cref="PublishAsync"/>.</summary>
    IReadOnlyList<string> Warnings { get; }

    /// <summary>Whether a key of that range is needed.</summary>
    bool IsDefinition(ReadOnlySpan<byte> key);

    /// <summary>Takes the backup's definitions. Comes before <see cref="PlaceAsync"/> and <see cref="PublishAsync"/>.</summary>
    /// <param name="definitions">As of the moment that is restored.</param>
    /// <param name="tables">As <see cref="RestoreOptions.Tables"/>.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="ConfigurationException">The backup has no such table.</exception>
    Task LoadAsync(SortedDictionary<byte[], byte[]> definitions, IReadOnlyList<string> tables, CancellationToken cancellationToken);

    /// <summary>Finds a place for the rows.</summary>
    /// <exception cref="InvalidOperationException">Something in the cluster is in the way.</exception>
    Task<IReadOnlyList<PrefixMove>> PlaceAsync(CancellationToken cancellationToken);

    /// <summary>Writes the definitions, after all rows.</summary>
    /// <exception cref="InvalidOperationException">Something has come in the way meanwhile.</exception>
    Task PublishAsync(ClientTransaction transaction, IReadOnlyList<PrefixMove> moves, CancellationToken cancellationToken);
}
