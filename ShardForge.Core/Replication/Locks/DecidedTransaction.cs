namespace ShardForge.Replication.Locks;

/// <summary>The final outcome of a transaction that may still have unresolved locks.</summary>
/// <param name="Id">The transaction.</param>
/// <param name="Commit">The commit timestamp, or zero if the transaction aborted.</param>
internal readonly record struct DecidedTransaction(OperationId Id, Timestamp Commit)
{
    public bool IsCommitted => !Commit.IsZero;
}
