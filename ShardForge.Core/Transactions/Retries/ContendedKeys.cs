using ShardForge.Replication;

namespace ShardForge.Transactions.Retries;

/// <summary>
/// Tracks hot keys, on which this node's transactions have recently had repeated conflicts. A transaction that writes such a key queues at
/// once instead of running into the next conflict (<see cref="RetryAdmission"/>). The table is a fixed-size hash and only a heuristic.
/// </summary>
/// <remarks>Thread-safe. A torn entry costs at most a conflict or a wait.</remarks>
internal sealed class ContendedKeys(TimeProvider timeProvider)
{
    private const int SlotCount = 4_096;

    // A key is hot after two conflicts within this time. One conflict says little, because any key has one now and then.
    private static readonly TimeSpan s_moment = TimeSpan.FromMilliseconds(250);

    private readonly Slot[] _slots = new Slot[SlotCount];

    private struct Slot
    {
        public ulong Key;
        public long Conflict, Contended;
    }

    public static ulong HashOf(ReadOnlySpan<byte> key) => KeyComparer.Hash(key);

    /// <summary>Records that a transaction that writes the key had a conflict.</summary>
    public void NoteConflict(ulong key)
    {
        ref Slot slot = ref _slots[key % SlotCount];
        long now = timeProvider.GetTimestamp();
        if (Volatile.Read(ref slot.Key) == key && timeProvider.GetElapsedTime(Volatile.Read(ref slot.Conflict), now) < s_moment)
        {
            Volatile.Write(ref slot.Contended, now);
        }
        else
        {
            Volatile.Write(ref slot.Key, key);
            Volatile.Write(ref slot.Contended, 0);
        }

        Volatile.Write(ref slot.Conflict, now);
    }

    /// <summary>Records that a call had to queue for the key, which keeps a hot key hot.</summary>
    public void NoteWait(ulong key)
    {
        if (Contains(key))
            Volatile.Write(ref _slots[key % SlotCount].Contended, timeProvider.GetTimestamp());
    }

    public bool Contains(ulong key)
    {
        ref Slot slot = ref _slots[key % SlotCount];
        return Volatile.Read(ref slot.Key) == key && Volatile.Read(ref slot.Contended) is not 0 and long contended
            && timeProvider.GetElapsedTime(contended) < s_moment;
    }
}
