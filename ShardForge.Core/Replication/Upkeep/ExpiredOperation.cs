namespace ShardForge.Replication.Upkeep;

/// <summary>A rollback mark or transaction decision that is older than the horizon and may be removed.</summary>
/// <param name="EngineKey">The record's engine key.</param>
/// <param name="Transaction">The transaction that it belongs to.</param>
/// <param name="Written">When the record was written.</param>
/// <param name="Commit">The commit timestamp, or zero for a mark or an abort.</param>
/// <param name="Others">For a commit, the secondary keys, whose locks must be resolved before the record is removed.</param>
internal sealed record ExpiredOperation(byte[] EngineKey, OperationId Transaction, Timestamp Written, Timestamp Commit, byte[][] Others);
