using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Transactions;

/// <summary>The transactions in which a node keeps its own records: advisory locks, leases, sequences, ids and schema change
/// jobs.</summary>
internal static class SystemTransactions
{
    /// <summary>The options of the small internal transactions that run alongside a user's transaction.</summary>
    public static TransactionOptions Options { get; } = new() { MaxAttempts = 100, Timeout = TimeSpan.FromSeconds(30), IsPatient = true };

    /// <summary>The options of those that a DROP or TRUNCATE needs, which also commit on a full disk.</summary>
    public static TransactionOptions ForDrops { get; } = Options with { MayUseReserve = true };

    /// <summary>Whether the error means that the store is unavailable or that the node is stopping.</summary>
    public static bool IsOutage(Exception error) => error is ShardForgeException or OperationCanceledException or ObjectDisposedException;

    /// <summary>Runs and retries such a transaction. Its timeout means that a shard is unavailable (57P03), which clients retry.</summary>
    /// <remarks>It must not be reported as 25P04, which says that the user's own transaction has passed <c>transaction_timeout</c>.
    /// </remarks>
    public static async Task<T> RunSystemTransactionAsync<T>(this StoreClient client,
        Func<ClientTransaction, CancellationToken, Task<T>> work, TransactionOptions? options, CancellationToken cancellationToken)
    {
        try
        {
            return await client.RunInTransactionAsync(work, options, cancellationToken).ConfigureAwait(false);
        }
        catch (TransactionTimeoutException error)
        {
            throw new ShardUnavailableException(error.InnerException is ShardUnavailableException cause ? cause.Message
                : "A system record (an advisory lock, a lease, a sequence or a schema change job) could not be updated in time. "
                    + "Its shard may have no leader. Nothing was written.", error);
        }
    }
}
