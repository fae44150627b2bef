namespace ShardForge.Common;

/// <summary>Holds the node's threads still while another thread fills the heap, so that the other one gets the exception.</summary>
/// <remarks>
/// The runtime throws <see cref="OutOfMemoryException"/> on whichever thread allocates next. A node recovers from most of those, but not
/// from all: an <c>await</c> that finds no memory abandons a call that goes on, and the runtime ends the process if it has no memory to
/// complete a task. A thread that sleeps allocates nothing.
/// <para>The threads are held only while the heap rises. So a process that lives near its limit is not slowed, and a node that is itself
/// the source of the data loses a few milliseconds. Thread-safe.</para>
/// </remarks>
internal static class HeapWatch
{
    // Sleeps are counted, and not time, because a collection of a full heap stops all threads for seconds anyway.
    private const int SleepMilliseconds = 10, SleepsMax = 60, QuietSleepsMax = 5, QuietBytes = 32 * 1024;
    private const long RecentMilliseconds = 10_000, FillingMilliseconds = 5_000;

    private static volatile int s_collections;      // those that have been reviewed
    private static int s_isReviewing;
    private static long s_size = long.MaxValue, s_heldAt, s_heldSince, s_nearlyFullAt = long.MinValue;

    /// <summary>Whether the heap was nearly full a moment ago, so that even a small allocation may have failed.</summary>
    public static bool WasNearlyFull => Volatile.Read(ref s_nearlyFullAt) > Environment.TickCount64 - RecentMilliseconds
        || (Measure(GCKind.FullBlocking) is var (size, limit) && size >= limit / 4 * 3);

    /// <summary>Whether the threads were held a moment ago, and the heap has not been emptied since.</summary>
    public static bool IsFilling =>
        Volatile.Read(ref s_heldAt) != 0 && Environment.TickCount64 - Volatile.Read(ref s_heldSince) < FillingMilliseconds;

    /// <summary>Returns at once unless there has been a collection, and it has shown that the heap is about to be full.</summary>
    public static void Look()
    {
        if (s_collections != GC.CollectionCount(0))
            Review();
    }

    private static void Review()
    {
        if (Interlocked.Exchange(ref s_isReviewing, 1) == 1)
        {
            for (SpinWait spin = default; Volatile.Read(ref s_isReviewing) == 1;)
                spin.SpinOnce();
            return;
        }

        int collections = GC.CollectionCount(0);
        (long size, long limit) = Measure(GCKind.Any);
        bool isFilling = size >= limit / 2 && size + (2 * Math.Max(0, size - s_size)) >= limit / 10 * 8;
        s_size = size;
        if (size < s_heldAt / 4 * 3)
            s_heldAt = 0;
        if (isFilling)
        {
            Volatile.Write(ref s_nearlyFullAt, Environment.TickCount64);
            if (size - s_heldAt > limit / 64)
            {
                (s_heldAt, s_heldSince) = (size, Environment.TickCount64);
                Hold();
            }
        }

        s_collections = collections;
        Volatile.Write(ref s_isReviewing, 0);
    }

    // The hold ends when a collection frees much, which shows that the others make garbage or have let go, or when nothing is allocated.
    private static void Hold()
    {
        long size = GC.GetTotalMemory(forceFullCollection: false);
        for (int sleeps = 0, quiet = 0; sleeps < SleepsMax && quiet < QuietSleepsMax; sleeps++)
        {
            Thread.Sleep(SleepMilliseconds);
            Volatile.Write(ref s_nearlyFullAt, Environment.TickCount64);
            long growth = GC.GetTotalMemory(forceFullCollection: false) - size;
            if (growth < -size / 32)
                return;
            (size, quiet) = (size + growth, growth < QuietBytes ? quiet + 1 : 0);
        }
    }

    private static (long Size, long Limit) Measure(GCKind after)
    {
        try
        {
            GCMemoryInfo info = GC.GetGCMemoryInfo(after);
            return (info.HeapSizeBytes - info.FragmentedBytes, info.Index == 0 ? long.MaxValue : info.TotalAvailableMemoryBytes);
        }
        catch (OutOfMemoryException)
        {
            return (GC.GetTotalMemory(false), 0);
        }
    }
}
