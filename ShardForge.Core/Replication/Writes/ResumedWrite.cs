using ShardForge.Mvcc;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;

namespace ShardForge.Replication.Writes;

/// <summary>A blind write that goes on after a wait at the leader outside the latch queues. It never leaves the replica.</summary>
/// <remarks>
/// put(k, 1) waits for a lock, and its caller gives up. put(k, 2) arrives later, is woken first, and is acknowledged. So a write that finds
/// a later one is returned to its sender, which sends it again only if its caller still waits (R114).
/// </remarks>
/// <param name="Write">The write.</param>
/// <param name="ArrivedAt">The last timestamp that the leader knew when the write arrived. All later writes commit above it (R06).</param>
/// <param name="Earlier">A transaction that had already prewritten the write's only key by then, or none.</param>
internal sealed record ResumedWrite(WriteRequest Write, Timestamp ArrivedAt, OperationId Earlier = default) : ShardRequest
{
    /// <summary>Whether a write has no snapshot, so that no conflict stops it from overwriting a later one.</summary>
    public static bool IsBlind(WriteRequest write) => write is { Start: null, IsFill: false, Step: WriteStep.Commit or WriteStep.Prewrite };

    /// <summary>Whether a response returns a write to its sender. It names the write itself as the holder of a lock.</summary>
    public static bool IsReturned(WriteRequest write, ShardResponse response) =>
        response.Status == ShardStatus.PessimisticallyLocked && response.Lock?.Transaction == write.Id;

    /// <summary>Returns a key that a later write may have written or locked, or null. The write must hold its latches alone.</summary>
    public byte[]? FindOvertakenKey(IStorageEngine engine, ReplicaLocks locks, RegisteredWrite registered)
    {
        for (int i = 0; i < Write.Writes.Length; i++)
        {
            ReadOnlySpan<byte> key = Write.Writes.KeyAt(i);
            if ((locks.TryGet(key, out HeldLock? held) && IsLater(held.Lock.Transaction))
                || (registered.Leader.Recent.Bound(registered.KeyHashes[i]) > ArrivedAt
                    && MvccReader.ReadHeader(engine, key, Timestamp.Max) is var newest && newest.Timestamp > ArrivedAt
                    && IsLater(newest.Header.Operation)))
            {
                return key.ToArray();
            }
        }

        return null;
    }

    private bool IsLater(OperationId writer) => writer.IsNone || (writer != Write.Id && writer != Earlier);
}
