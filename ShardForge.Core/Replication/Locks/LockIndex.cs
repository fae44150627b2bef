using System.Numerics;

namespace ShardForge.Replication.Locks;

/// <summary>A hash table of prewrite locks by key, with a single writer and lock-free readers. Adding an entry does not allocate.</summary>
/// <remarks>
/// The table uses open addressing with linear probing. A slot is free (no hash), taken (hash and lock) or vacated (hash but no lock). A
/// search ends at a free slot, so a vacated slot is freed only if the next one is free. Entries never move within an array. A table that
/// fills up is copied, and a reader still in the old array sees the table as it was at some moment during its call.
/// </remarks>
internal sealed class LockIndex
{
    private const int SlotsMin = 64, SlotsKeptMax = 8_192;

    private volatile Slot[] _slots = new Slot[SlotsMin];
    private int _usedCount;     // slots that are occupied or were vacated; at most half of all slots

    /// <summary>The number of locks. Only the writer may read this.</summary>
    public int Count { get; private set; }

    /// <summary>The size of all locks with their values.</summary>
    public long Bytes { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>
    /// Enumerates every lock that is present throughout the enumeration, and possibly some that are added or removed during it.
    /// </summary>
    public IEnumerable<HeldLock> All()
    {
        Slot[] slots = _slots;
        for (int at = 0; at < slots.Length; at++)
        {
            if (Volatile.Read(ref slots[at].Lock) is { } held)
                yield return held;
        }
    }

    public HeldLock? Find(ReadOnlySpan<byte> key) => Find(_slots, key, HashOf(key), out _);

    /// <summary>Adds a lock, replacing any lock on the same key.</summary>
    public void Put(HeldLock held)
    {
        ulong hash = HashOf(held.Key);
        HeldLock? replaced = Find(_slots, held.Key, hash, out int at);
        Bytes += held.Bytes - (replaced?.Bytes ?? 0);
        if (replaced is not null)
        {
            Volatile.Write(ref _slots[at].Lock, held);
            return;
        }

        if (_usedCount >= _slots.Length / 2)
            Rebuild();
        Insert(_slots, hash, held);
        Count++;
    }

    /// <summary>Removes a lock. Returns false if its key has no lock or a different one.</summary>
    public bool Remove(HeldLock held)
    {
        Slot[] slots = _slots;
        if (Find(slots, held.Key, HashOf(held.Key), out int at) != held)
            return false;
        Volatile.Write(ref slots[at].Lock, null);
        int mask = slots.Length - 1;
        for (; slots[at] is { Lock: null, Hash: not 0 } && slots[(at + 1) & mask].Hash == 0; at = (at - 1) & mask)
        {
            Volatile.Write(ref slots[at].Hash, 0);
            _usedCount--;
        }

        Count--;
        Bytes -= held.Bytes;
        Invariant.Check(Count <= _usedCount);
        if (slots.Length > SlotsKeptMax && Count < slots.Length / 64)
            Rebuild();
        return true;
    }

    public void Clear() => (_slots, _usedCount, Count, Bytes) = (new Slot[SlotsMin], 0, 0, 0);

    private static ulong HashOf(ReadOnlySpan<byte> key) => KeyComparer.Hash(key) | (1UL << 63);

    private static HeldLock? Find(Slot[] slots, ReadOnlySpan<byte> key, ulong hash, out int at)
    {
        int mask = slots.Length - 1;
        for (at = (int)hash & mask; Volatile.Read(ref slots[at].Hash) is not 0 and ulong met; at = (at + 1) & mask)
        {
            if (met == hash && Volatile.Read(ref slots[at].Lock) is { } held && key.SequenceEqual(held.Key))
                return held;
        }

        return null;
    }

    private void Insert(Slot[] slots, ulong hash, HeldLock held)
    {
        int mask = slots.Length - 1, at = (int)hash & mask;
        while (slots[at].Lock is not null)
            at = (at + 1) & mask;
        if (slots[at].Hash == 0)
            _usedCount++;
        Volatile.Write(ref slots[at].Hash, hash);
        Volatile.Write(ref slots[at].Lock, held);
    }

    private void Rebuild()
    {
        Slot[] slots = new Slot[Math.Max(Math.Min(_slots.Length, SlotsKeptMax), BitOperations.RoundUpToPowerOf2(4 * (uint)Count))];
        _usedCount = 0;
        foreach (Slot slot in _slots)
        {
            if (slot.Lock is { } held)
                Insert(slots, slot.Hash, held);
        }

        Invariant.Check(_usedCount == Count);
        _slots = slots;
    }

    private struct Slot
    {
        public ulong Hash;
        public HeldLock? Lock;
    }
}
