using ShardForge.Sql;

namespace ShardForge.Hosting;

/// <summary>
/// Handles the changes of a table. Register it with <c>AddShardForgeTableConsumer</c> to run on every copy of the application, or with
/// <c>AddShardForgeLeaderTableConsumer</c> to run on exactly one.
/// </summary>
/// <remarks>
/// Calls come one at a time. Each has a service scope of its own, and a new instance unless the type is registered as a singleton. A
/// singleton on one copy must open its connection inside each call, because one that stays open is not part of the later transactions.
/// </remarks>
public interface ITableConsumer
{
    /// <summary>Handles a reset, or the changes of one or more whole transactions. The first set is a reset.</summary>
    /// <param name="set">The changes. After <see cref="TableChangeSet.IsReset"/>, start over from
    /// <see cref="TableChangeSet.ReadRowsAsync"/>.</param>
    /// <param name="cancellationToken">Cancelled when the host stops, or this copy no longer leads.</param>
    /// <remarks>If this throws, the same changes are delivered again, perhaps together with later ones.</remarks>
    Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken);

    /// <summary>
    /// Surrounds the ambient transaction in which a consumer on one copy is called. Implement it only if the consumer's
    /// <c>DbContext</c> has <c>EnableRetryOnFailure</c>, which refuses a transaction that has begun outside its execution strategy.
    /// </summary>
    /// <param name="transaction">Calls <see cref="ConsumeAsync"/> in the transaction. Call it once. It does not throw: failures are
    /// retried with a new consumer.</param>
    /// <example><code>
    /// public Task WrapTransactionAsync(Func&lt;Task&gt; transaction) =>
    ///     context.Database.CreateExecutionStrategy().ExecuteAsync(transaction);
    /// </code></example>
    Task WrapTransactionAsync(Func<Task> transaction) => transaction();
}
