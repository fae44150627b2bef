using System.Runtime.InteropServices;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm;

/// <summary>
/// Epoch-based memory reclamation: readers use shared memory without reference counting, and unlinked objects are freed once no reader can
/// still see them.
/// </summary>
/// <remarks>
/// <code>
/// using ReadEpoch epoch = ReadEpoch.Enter();      // what is reachable from now on stays until the end of the scope
/// </code>
/// The scheme follows Fraser, "Practical lock-freedom", 2004, with an asymmetric fence as in user-space RCU:
/// 1. A reader stores the current epoch in its thread's slot, a cache line that only it writes, and then loads shared pointers.
/// 2. A writer unlinks an object, increments the epoch, and stamps the object with the new value.
/// 3. The collector issues a process-wide barrier and scans all slots. A reader whose store it misses loads its pointers after the barrier,
/// and so after the unlink. Objects stamped at or below the smallest epoch in any slot are unreachable.
/// <para>A reader pays two stores and no fence. Scopes can nest (a caller's buffer writer may read again), and only the outermost counts. A
/// slow reader delays reclamation but never a writer. The state is per process, like the barrier and the thread slots.</para>
/// <para>A retired object is freed as soon as that is safe: in <see cref="Retire"/>, or on the thread pool when the last blocking reader
/// leaves. Readers never do this work themselves.</para>
/// </remarks>
internal readonly unsafe ref struct ReadEpoch
{
    /// <summary>Two cache lines, because CPUs prefetch adjacent lines in pairs.</summary>
    private const int SlotBytes = 128;

    private static readonly Lock s_gate = new();
    // Slots are never freed. Their number is the peak number of reading threads.
    private static readonly List<nint> s_slots = [];
    private static readonly Stack<int> s_freeSlots = new();
    private static readonly Queue<(long Stamp, IRetired Item)> s_retired = new();
    private static readonly Collector s_collector = new();
    private static int s_isCollectQueued;
    private static long s_epoch = 1;
    // The stamp of the oldest retired object that is not yet safe to free, or 0.
    private static long s_waitingStamp;

    [ThreadStatic]
    private static Slot* s_threadSlot;

    [ThreadStatic]
    private static SlotOwner? s_threadOwner;

    private readonly Slot* _slot;                                                     // null in a nested scope

    private ReadEpoch(Slot* slot) => _slot = slot;

    /// <summary>A small number that is unique among live threads, for indexing per-thread counters.</summary>
    public static int ThreadNumber => (s_threadSlot == null ? Register() : s_threadSlot)->Number;

    public static ReadEpoch Enter()
    {
        Slot* slot = s_threadSlot;
        if (slot == null)
            slot = Register();
        if (slot->Epoch != 0)
            return default;
        Volatile.Write(ref slot->Epoch, Volatile.Read(ref s_epoch));
        return new ReadEpoch(slot);
    }

    public void Dispose()
    {
        if (_slot == null)
            return;
        long epoch = _slot->Epoch;
        Volatile.Write(ref _slot->Epoch, 0);

        // Only a reader that may have blocked reclamation triggers a collection, so one slow reader does not make all others trigger one.
        if (epoch < Volatile.Read(ref s_waitingStamp) && Interlocked.Exchange(ref s_isCollectQueued, 1) == 0)
            PoolWork.Queue(s_collector);
    }

    /// <summary>
    /// Leaves the thread's epoch, if it is in one, for a long wait. Everything that the thread's scopes use afterwards must be held by a
    /// reference.
    /// </summary>
    public static Paused Pause()
    {
        if (s_threadSlot == null || s_threadSlot->Epoch == 0)
            return default;
        new ReadEpoch(s_threadSlot).Dispose();
        return new Paused(resumes: true);
    }

    /// <summary>Advances the epoch, and returns the stamp for everything that was unlinked before the call.</summary>
    public static long Stamp() => Interlocked.Increment(ref s_epoch);

    /// <summary>Returns the stamp at or below which objects are unreachable. Costs a memory barrier on all CPUs.</summary>
    public static long SafeStamp()
    {
        lock (s_gate)
            return SafeStampLocked();
    }

    /// <summary>Schedules an object that has already been unlinked to be freed when no reader can see it.</summary>
    public static void Retire(IRetired item)
    {
        lock (s_gate)
            FullHeap.Retry(item, static item => s_retired.Enqueue((Stamp(), item)));
        Collect();
    }

    /// <summary>Frees the retired objects that have become unreachable.</summary>
    private static void Collect()
    {
        while (true)
        {
            IRetired item;
            lock (s_gate)
            {
                if (!s_retired.TryPeek(out (long Stamp, IRetired Item) first))
                {
                    Volatile.Write(ref s_waitingStamp, 0);
                    return;
                }

                // Publish the stamp before scanning the slots, so that every reader found there sees it when leaving.
                Volatile.Write(ref s_waitingStamp, first.Stamp);
                if (SafeStampLocked() < first.Stamp)
                    return;
                item = s_retired.Dequeue().Item;
            }

            item.OnUnreachable();
        }
    }

    private static long SafeStampLocked()
    {
        long safe = Volatile.Read(ref s_epoch);
        Interlocked.MemoryBarrierProcessWide();
        foreach (nint address in CollectionsMarshal.AsSpan(s_slots))
        {
            long epoch = Volatile.Read(ref ((Slot*)address)->Epoch);
            if (epoch != 0 && epoch < safe)
                safe = epoch;
        }

        return safe;
    }

    private static Slot* Register()
    {
        lock (s_gate)
        {
            if (!s_freeSlots.TryPop(out int number))
            {
                number = s_slots.Count;
                Slot* made = (Slot*)NativeMemory.AlignedAlloc(SlotBytes, SlotBytes);
                *made = new Slot { Number = number };
                s_slots.Add((nint)made);
            }

            s_threadOwner = new SlotOwner(number);
            return s_threadSlot = (Slot*)s_slots[number];
        }
    }

    /// <summary>Enters the current epoch again when it is disposed.</summary>
    internal readonly ref struct Paused(bool resumes)
    {
        public void Dispose()
        {
            if (resumes)
                Volatile.Write(ref s_threadSlot->Epoch, Volatile.Read(ref s_epoch));
        }
    }

    [StructLayout(LayoutKind.Explicit, Size = SlotBytes)]
    private struct Slot
    {
        [FieldOffset(0)]
        public long Epoch;       // 0: not reading

        [FieldOffset(8)]
        public int Number;
    }

    private sealed class Collector : IThreadPoolWorkItem
    {
        public void Execute()
        {
            // Reset the flag before collecting, so that a reader that leaves from now on queues another collection.
            Volatile.Write(ref s_isCollectQueued, 0);
            Collect();
        }
    }

    /// <summary>Referenced only by its thread. When the thread has exited, the finalizer frees the slot for reuse.</summary>
    private sealed class SlotOwner(int number)
    {
        ~SlotOwner()
        {
            FullHeap.Retry(s_freeSlots, number, &Free);

            static void Free(Stack<int> free, int number)
            {
                lock (s_gate)
                {
                    ((Slot*)s_slots[number])->Epoch = 0;
                    free.Push(number);
                }
            }
        }
    }
}

/// <summary>An object that is freed once no reader can reach it.</summary>
internal interface IRetired
{
    /// <summary>Frees the object. Called once, on any thread, under no latch. Must not throw.</summary>
    void OnUnreachable();
}
