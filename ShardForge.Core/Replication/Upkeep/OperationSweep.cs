using System.Buffers.Binary;
using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;

namespace ShardForge.Replication.Upkeep;

/// <summary>Finds and removes a shard's rollback marks and transaction decisions that are older than the horizon (R18).</summary>
internal sealed class OperationSweep(ReplicaCore core, Proposals proposals, EndedOperations ended) : ReplicaPart(core)
{
    // The count of records is approximate, so a scan has to confirm that there are none.
    private bool _hasSeenNone;

    /// <summary>Scans a part of the operation records for those written before a timestamp.</summary>
    /// <param name="before">A fresh oracle timestamp minus the horizon.</param>
    /// <param name="after">The engine key to resume at, or null to start at the beginning.</param>
    /// <param name="entriesMax">The number of records to examine.</param>
    /// <param name="expired">Receives the expired records.</param>
    /// <param name="commitsUpTo">The decisions of commits up to this timestamp are found too, whenever they were written.</param>
    /// <returns>The key to resume at, or null if the end was reached.</returns>
    public byte[]? FindExpired(Timestamp before, byte[]? after, int entriesMax, List<ExpiredOperation> expired, Timestamp commitsUpTo)
    {
        if ((_hasSeenNone && ended.RecordCount == 0) || !TryEnterEngine(out EngineHandle? engine))
            return null;
        try
        {
            ShardShape shape = Core.Shape;
            using SpaceCursor iterator = new(engine.Engine, KeySpace.Operation);
            bool any = after is null ? iterator.MoveNext() : iterator.Seek(after);
            _hasSeenNone = after is null && !any;
            for (int i = 0; any; i++, any = iterator.MoveNext())
            {
                if (i == entriesMax)
                    return iterator.Key.ToArray();
                OperationRecord record = OperationRecord.Read(iterator.Value);
                bool isOld = record.Written < before || (record.IsCommitted && record.Timestamp <= commitsUpTo);
                if (!isOld || shape.HidesEngineKey(iterator.Key))
                    continue;
                ReadOnlySpan<byte> key = iterator.Key;
                OperationId id = new(BinaryPrimitives.ReadUInt64BigEndian(key[^16..]), BinaryPrimitives.ReadUInt64BigEndian(key[^8..]));
                byte[][] others = record.IsCommitted ? OperationRecord.ReadOthers(iterator.Value) : [];
                expired.Add(new ExpiredOperation(key.ToArray(), id, record.Written, record.Timestamp, others));
            }

            return null;
        }
        finally
        {
            engine.Exit();
        }
    }

    /// <summary>Removes records through the Raft log, if this replica leads.</summary>
    public async ValueTask RemoveAsync(IReadOnlyList<byte[]> engineKeys, CancellationToken cancellationToken)
    {
        (LeaderState? leader, _) = await EnterAsync(cancellationToken).ConfigureAwait(false);
        if (leader is null || engineKeys.Count == 0)
            return;
        SweepCommand command;
        lock (Core.Gate)
        {
            if (leader.IsLost)
                return;
            command = new SweepCommand(Core.Continuations)
            {
                EngineKeys = engineKeys,
                ChargedBytes = engineKeys.Count * (long)Proposals.CommandOverheadBytes,
                Leader = leader,
            };
            proposals.EnqueueLocked(command);
        }

        proposals.Propose(leader);
        await command.WaitForFateAsync(cancellationToken).ConfigureAwait(false);
    }
}
