using System.Numerics;

namespace ShardForge.Replication;

/// <summary>Locks by their keys: a hash table with one writer, whose readers take no lock. Nothing is allocated for an entry.</summary>
/// <remarks>
/// Open addressing with linear probing. A slot is free (no hash), taken (hash and lock) or vacated (a hash and no lock). A search ends at
/// a free slot, so a slot becomes free again only where the next one is free. Entries never move within an array: a table that fills up
/// is copied, and a reader who still walks the old array sees the table as it was at a moment during that reader's call.
/// </remarks>
internal sealed class LockIndex
{
    private const int SlotsMin = 64, SlotsKeptMax = 8_192;

    private volatile Slot[] _slots = new Slot[SlotsMin];
    private int _usedCount;     // taken and vacated; at most half of all

    /// <summary>For the writer.</summary>
    public int Count { get; private set; }

    /// <summary>Every lock that is there from the beginning of the walk to its end, and some of the others.</summary>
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

    /// <summary>Adds a lock, or puts it in the place of the one that its key has.</summary>
    public void Put(HeldLock held)
    {
        ulong hash = HashOf(held.Key);
        if (Find(_slots, held.Key, hash, out int at) is not null)
        {
            Volatile.Write(ref _slots[at].Lock, held);
            return;
        }

        if (_usedCount >= _slots.Length / 2)
            Rebuild();
        Insert(_slots, hash, held);
        Count++;
    }

    /// <summary>False: its key has no lock, or another one.</summary>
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
        Invariant.Check(Count <= _usedCount);
        if (slots.Length > SlotsKeptMax && Count < slots.Length / 64)
            Rebuild();
        return true;
    }

    public void Clear() => (_slots, _usedCount, Count) = (new Slot[SlotsMin], 0, 0);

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
