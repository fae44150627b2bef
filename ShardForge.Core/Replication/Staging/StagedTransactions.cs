using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication.Staging;

/// <summary>The records of the transactions that have staged writes in a replica. The writes themselves are only in the engine.</summary>
/// <remarks>
/// A record changes here after the engine has the change, and before anybody who waits for its entry continues. Readers take the records
/// first and read the engine <i>afterwards</i>: a write that has left a record by then is already a version. Only the apply loop changes
/// the records; any thread reads.
/// </remarks>
internal sealed class StagedTransactions
{
    private readonly List<StagedTransaction> _applying = [];
    private volatile StagedTransaction[] _all = [];

    public ReadOnlySpan<StagedTransaction> All => _all;

    public bool IsEmpty => _all.Length == 0;

    /// <summary>Called by the apply loop with each record that has changed or ended.</summary>
    public Action<StagedTransaction>? Changed { get; set; }

    public static List<StagedTransaction> Read(IStorageEngine engine)
    {
        List<StagedTransaction> records = [];
        using IStorageIterator stored = engine.Scan(StagedTransaction.RecordKeys);
        while (stored.MoveNext())
            records.Add(StagedTransaction.Decode(stored.Value));
        return records;
    }

    public void Load(IStorageEngine engine)
    {
        _applying.Clear();
        _all = [.. Read(engine)];
    }

    /// <summary>Notes a change of a record that is about to be written to the engine. The value is empty for a delete.</summary>
    public void Prepare(ReadOnlySpan<byte> recordKey, ReadOnlySpan<byte> value) => _applying.Add(value.IsEmpty
        ? new StagedTransaction { Id = StagedTransaction.IdOf(recordKey), Phase = StagedPhase.Ended } : StagedTransaction.Decode(value));

    /// <summary>Adopts the changes, which the engine now has.</summary>
    public void Settle()
    {
        for (int i = 0; i < _applying.Count; i++)
            Adopt(_applying[i]);
        _applying.Clear();
    }

    public StagedTransaction? Find(OperationId id)
    {
        foreach (StagedTransaction each in _all)
        {
            if (each.Id == id)
                return each;
        }
        return null;
    }

    /// <summary>Whether a read of a key may have to see a staged write.</summary>
    public bool Affect(ReadOnlySpan<byte> key, Timestamp readAt)
    {
        foreach (StagedTransaction each in _all)
        {
            if (each.Affects(readAt) && each.Covers(key))
                return true;
        }
        return false;
    }

    /// <summary>Returns the transactions whose staged writes a read of a range may have to see.</summary>
    public StagedTransaction[] Affecting(KeyRange range, Timestamp readAt) => IsEmpty ? [] : Affecting(_all, range, readAt);

    /// <summary>Returns the lowest timestamp at which a staged write may still become a version, or <see cref="Timestamp.Max"/>.</summary>
    public Timestamp LowestCommit(bool withCommitted = true)
    {
        Timestamp lowest = Timestamp.Max;
        foreach (StagedTransaction each in _all)
            lowest = each.Affects(lowest) && (withCommitted || each.Phase != StagedPhase.Committed) ? each.Commit : lowest;
        return lowest;
    }

    /// <summary>Returns a key's staged write as a lock, if its transaction is prepared or committed and it is no version yet.</summary>
    public static LockRecord? FindLock(
        ReadOnlySpan<StagedTransaction> records, IStorageEngine engine, ReadOnlySpan<byte> key, Timestamp readAt, IStorageSnapshot snapshot)
    {
        foreach (StagedTransaction each in records)
        {
            if (each.Affects(readAt) && StagedKey.Find(engine, each, key, snapshot) is { } write
                && !StagedKey.IsPublished(engine, each, key, snapshot))
            {
                return each.ToLock(write);
            }
        }
        return null;
    }

    private static StagedTransaction[] Affecting(StagedTransaction[] all, KeyRange range, Timestamp readAt) =>
        Array.FindAll(all, each => each.Affects(readAt) && each.Overlaps(range));

    private void Adopt(StagedTransaction changed)
    {
        StagedTransaction[] others = Array.FindAll(_all, each => each.Id != changed.Id);
        _all = changed.Phase == StagedPhase.Ended ? others : [.. others, changed];
        Changed?.Invoke(changed);
    }
}
