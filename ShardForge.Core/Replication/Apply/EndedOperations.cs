using System.Buffers.Binary;
using System.Collections.Concurrent;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication.Apply;

/// <summary>
/// The ids that may no longer write in this shard, because they have a rollback mark or an abort decision here (R17, R21). The set is kept
/// in memory, so that a write needs no engine read to check it.
/// </summary>
/// <remarks>
/// The set is bounded by the horizon, after which the records are removed. Only the apply loop changes it; any thread reads.
/// </remarks>
internal sealed class EndedOperations
{
    private volatile ConcurrentDictionary<OperationId, int> _counts = new();
    private long _recordCount;

    /// <summary>The approximate number of operation records in the shard, including those of committed transactions.</summary>
    public long RecordCount => Volatile.Read(ref _recordCount);

    public bool Contains(OperationId id) => _counts.ContainsKey(id);

    /// <summary>Loads the set from the engine, skipping keys that a split has moved away.</summary>
    public void Load(IStorageEngine engine, ShardShape shape)
    {
        ConcurrentDictionary<OperationId, int> counts = new();
        long recordCount = 0;
        using (SpaceCursor iterator = new(engine, KeySpace.Operation))
        {
            while (iterator.MoveNext())
            {
                if (shape.HidesEngineKey(iterator.Key))
                    continue;
                recordCount++;
                if (Ends(iterator.Key, iterator.Value))
                    Add(counts, iterator.Key);
            }
        }

        _counts = counts;
        Volatile.Write(ref _recordCount, recordCount);
    }

    /// <summary>Updates the set from the marks and decisions that a batch writes or deletes.</summary>
    public void Apply(ReadOnlySpan<byte> encodedBatch, ShardShape shape)
    {
        StorageBatchReader reader = new(encodedBatch);
        while (reader.MoveNext())
        {
            if (MvccKey.SpaceOf(reader.Key) != KeySpace.Operation || shape.HidesEngineKey(reader.Key))
                continue;

            // The count is approximate: each record is written once, but two leaders may both propose its removal.
            Volatile.Write(ref _recordCount, Math.Max(0, _recordCount + (reader.Kind == StorageOperationKind.Put ? 1 : -1)));
            if (reader.Kind == StorageOperationKind.Put && Ends(reader.Key, reader.Value))
                Add(_counts, reader.Key);
            else if (reader.Kind == StorageOperationKind.Delete)
                Remove(_counts, reader.Key);
        }
    }

    private static bool Ends(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
        (OperationRecordKind)key[^(1 + OperationId.Bytes)] switch
        {
            OperationRecordKind.Mark => true,
            OperationRecordKind.Decision => !OperationRecord.Read(value).IsCommitted,
            _ => false,
        };

    private static OperationId IdOf(ReadOnlySpan<byte> key) =>
        new(BinaryPrimitives.ReadUInt64BigEndian(key[^16..]), BinaryPrimitives.ReadUInt64BigEndian(key[^8..]));

    private static void Add(ConcurrentDictionary<OperationId, int> counts, ReadOnlySpan<byte> key) =>
        counts.AddOrUpdate(IdOf(key), 1, static (_, count) => count + 1);

    private static void Remove(ConcurrentDictionary<OperationId, int> counts, ReadOnlySpan<byte> key)
    {
        OperationId id = IdOf(key);
        if (counts.TryGetValue(id, out int count) && count > 1)
            counts[id] = count - 1;
        else
            counts.TryRemove(id, out _);
    }
}
