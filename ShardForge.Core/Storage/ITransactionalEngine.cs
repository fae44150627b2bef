namespace ShardForge.Storage;

/// <summary>The engine operations that <see cref="StorageTransaction"/> is built on.</summary>
internal interface ITransactionalEngine : IStorageEngine
{
    /// <summary>Throws <see cref="ObjectDisposedException"/> once the engine is disposed.</summary>
    void ThrowIfDisposed();

    /// <summary>
    /// Writes a transaction's batch with <see cref="StorageDurability.Flushed"/> durability, unless one of its keys was written after the
    /// transaction began.
    /// </summary>
    /// <param name="batch">Puts and deletes. Must not be modified until the task completes.</param>
    /// <param name="start">The transaction's snapshot and start sequence number.</param>
    /// <param name="cancellationToken">Stops the wait, not the write.</param>
    /// <exception cref="TransactionConflictException">A key was written concurrently. Nothing was written.</exception>
    ValueTask CommitAsync(StorageBatch batch, TransactionStart start, CancellationToken cancellationToken);

    /// <summary>
    /// Removes a finished transaction from the write history and disposes its snapshot. Never throws, even after the engine is disposed.
    /// </summary>
    void EndTransaction(TransactionStart start);
}
