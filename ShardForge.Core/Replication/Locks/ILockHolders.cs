namespace ShardForge.Replication.Locks;

/// <summary>A pessimistic lock that a transaction's own node reports to a new leader (R60).</summary>
internal readonly record struct ReportedKeyLock(OperationId Transaction, Timestamp Age, byte[] Key);

/// <summary>How a leader asks the nodes about their locks. A node that does not answer has lost its lease by the end of a call (R102).
/// </summary>
/// <remarks>A call returns null if this node stops first.</remarks>
internal interface ILockHolders
{
    /// <summary>Returns those of the transactions that are still open on their nodes.</summary>
    Task<IReadOnlySet<OperationId>?> FindOpenAsync(IReadOnlyList<OperationId> transactions);

    /// <summary>Returns the pessimistic locks that the transactions of all nodes hold in some slots.</summary>
    Task<IReadOnlyList<ReportedKeyLock>?> FindKeyLocksAsync(SlotRange slots);
}
