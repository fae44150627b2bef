using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;

namespace ShardForge.Routing;

/// <summary>Finds the outcome of a transaction whose lock blocks a request (R17). Implemented by the transaction layer.</summary>
internal interface ILockResolver
{
    /// <param name="met">The blocking lock, without its value.</param>
    /// <param name="key">The locked key.</param>
    /// <param name="resolve">Whether to wait until a decided transaction's lock is removed. Writes must; reads can read through it.</param>
    /// <param name="deadline">The deadline of the call.</param>
    /// <returns>The decision, or null if the transaction is undecided or its state cannot be found out now.</returns>
    ValueTask<DecidedTransaction?> CheckLockAsync(LockRecord met, byte[] key, bool resolve, Deadline deadline);

    /// <summary>Finds out whether a single-shard write with an unknown outcome has committed. If it has not, it never will.</summary>
    Task<bool> FindOutcomeAsync(WriteRequest request, CancellationToken cancellationToken);
}
