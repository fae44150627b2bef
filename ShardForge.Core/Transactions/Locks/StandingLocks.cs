using System.Collections.Concurrent;
using ShardForge.Replication;
using ShardForge.Replication.RowLocks;

namespace ShardForge.Transactions.Locks;

/// <summary>The rows that this node's transactions may lock FOR KEY SHARE without a request, until a leader recalls them (R292).</summary>
/// <remarks>
/// A transaction reads <see cref="Recoveries"/>, finds the row here, and records its lock only if its slot was not collected since. A
/// report first drops the rows and marks their slots, then raises the count, and then reads the transactions' records. So a lock is either
/// reported or requested after all. Thread-safe.
/// </remarks>
internal sealed class StandingLocks
{
    private const int KeysMax = 65_536, SeenCount = 16_384, SlotsPerMark = 256;

    private readonly Lock _gate = new();
    private readonly ConcurrentDictionary<byte[], Grant> _grants = new(KeyComparer.Instance);
    private readonly long[] _collectedAt = new long[Slot.Count / SlotsPerMark];
    private int[]? _seen;
    private long _recoveries;
    private int _count;

    private sealed record Grant(int Standing, ulong Lease, Timestamp Written);

    /// <inheritdoc cref="OpenRowLocks.Recoveries"/>
    public long Recoveries => Volatile.Read(ref _recoveries);

    /// <inheritdoc cref="OpenRowLocks.WasCollected(SlotRange, long)"/>
    public bool WasCollected(SlotRange slots, long since)
    {
        for (int mark = slots.First / SlotsPerMark; Recoveries != since && mark <= slots.Last / SlotsPerMark; mark++)
        {
            if (Volatile.Read(ref _collectedAt[mark]) > since)
                return true;
        }

        return false;
    }

    /// <inheritdoc cref="OpenRowLocks.WasCollected(SlotRange, long)"/>
    public bool WasCollected(Slot slot, long since) => WasCollected(new SlotRange(slot.Value, slot.Value), since);

    /// <summary>Returns the result for a transaction with a lock lease, or null if it has to ask the leader.</summary>
    public RowLockResult? Find(RowLockItem item, ulong lease) =>
        _grants.TryGetValue(item.Key, out Grant? grant) && grant.Standing == item.Standing && grant.Lease == lease
            ? new RowLockResult(RowLockOutcome.Present, Written: grant.Written) : null;

    /// <summary>Notes a request for a key, and returns whether there was one lately. Rows of a large table rarely recur.</summary>
    public bool IsRepeated(byte[] key)
    {
        ulong hash = KeyComparer.Hash(key);
        int mark = (int)(hash >> 32);
        return Interlocked.Exchange(ref (_seen ??= new int[SeenCount])[hash % SeenCount], mark) == mark;
    }

    /// <summary>Keeps a grant, unless a leader has collected the locks of its slot since it was requested.</summary>
    public void Add(RowLockItem item, ulong lease, Timestamp written, long recoveries)
    {
        lock (_gate)
        {
            if (WasCollected(NamespaceKey.SlotOf(item.Key), recoveries))
                return;
            if (++_count > KeysMax)
            {
                _grants.Clear();
                _count = 1;
            }

            _grants[item.Key] = new Grant(item.Standing, lease, written);
        }
    }

    /// <summary>Gives up the locks in some slots, and counts their collection.</summary>
    public void CountRecovery(SlotRange slots)
    {
        lock (_gate)
        {
            GiveUpLocked(slots);
            for (int mark = slots.First / SlotsPerMark; mark <= slots.Last / SlotsPerMark; mark++)
                Volatile.Write(ref _collectedAt[mark], _recoveries + 1);
            Interlocked.Increment(ref _recoveries);
        }
    }

    private void GiveUpLocked(SlotRange slots)
    {
        foreach ((byte[] key, _) in _grants)
        {
            if (slots.Contains(NamespaceKey.SlotOf(key)) && _grants.TryRemove(key, out _))
                _count--;
        }
    }
}
