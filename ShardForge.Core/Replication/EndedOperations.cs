using System.Buffers.Binary;
using System.Collections.Concurrent;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication;

/// <summary>
/// Ids that may write nothing here any more: those with a mark or an abort in the space of operations (R17, R21). In memory, so that a
/// write looks at no engine for it.
/// </summary>
/// <remarks>Bounded by the horizon, for which marks and decisions are kept. Threads: changed by the apply loop alone, read by
/// any.</remarks>
internal sealed class EndedOperations
{
    private volatile ConcurrentDictionary<OperationId, int> _counts = new();
    private long _recordCount;

    /// <summary>About how many records are in the space of operations, those of committed transactions too.</summary>
    public long RecordCount => Volatile.Read(ref _recordCount);

    public bool Contains(OperationId id) => _counts.ContainsKey(id);

    /// <summary>Fills it from the engine, but for what the shard hides.</summary>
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

    /// <summary>Takes over what a batch does to marks and decisions.</summary>
    public void Apply(ReadOnlySpan<byte> encodedBatch, ShardShape shape)
    {
        StorageBatchReader reader = new(encodedBatch);
        while (reader.MoveNext())
        {
            if (MvccKey.SpaceOf(reader.Key) != KeySpace.Operation || shape.HidesEngineKey(reader.Key))
                continue;

            // Each is written once, and removed once but for a removal that two leaders propose.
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
