namespace ShardForge;

/// <summary>
/// A key-value store with transactions. Code that takes this interface instead of <see cref="ShardForgeCluster"/>, which implements it, can
/// be tested with a store of your own.
/// </summary>
public interface ITransactionalStore : IKeyValueStore
{
    /// <summary>
    /// Runs your code in a transaction and commits it. After a conflict or another transient error, the code is retried in a new
    /// transaction. See <see cref="ShardForgeCluster.RunInTransactionAsync"/>.
    /// </summary>
    /// <typeparam name="T">The type of your code's result.</typeparam>
    /// <param name="work">Your code. It receives the transaction (a <see cref="ShardForgeTransaction"/> in a cluster) and must not commit
    /// it.</param>
    /// <param name="options">The isolation level, number of attempts and total timeout, or null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the call. If it is cancelled during the commit, the transaction may still commit.</param>
    Task<T> RunInTransactionAsync<T>(Func<IKeyValueStore, CancellationToken, Task<T>> work, TransactionOptions? options = null,
        CancellationToken cancellationToken = default);
}

/// <summary>Overloads of <c>RunInTransactionAsync</c> for code that returns no result.</summary>
public static class TransactionalStoreExtensions
{
    /// <inheritdoc cref="ShardForgeCluster.RunInTransactionAsync"/>
    public static Task RunInTransactionAsync(
        this ShardForgeCluster cluster, Func<ShardForgeTransaction, CancellationToken, Task> work, TransactionOptions? options = null,
            CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        ArgumentNullException.ThrowIfNull(work);
        return cluster.RunInTransactionAsync(
            async (transaction, token) =>
            {
                await work(transaction, token).ConfigureAwait(false);
                return true;
            },
            options, cancellationToken);
    }

    /// <inheritdoc cref="ITransactionalStore.RunInTransactionAsync"/>
    public static Task RunInTransactionAsync(
        this ITransactionalStore store, Func<IKeyValueStore, CancellationToken, Task> work, TransactionOptions? options = null,
            CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        ArgumentNullException.ThrowIfNull(work);
        return store.RunInTransactionAsync(
            async (transaction, token) =>
            {
                await work(transaction, token).ConfigureAwait(false);
                return true;
            },
            options, cancellationToken);
    }
}
