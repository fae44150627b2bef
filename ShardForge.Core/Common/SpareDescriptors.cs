using System.Diagnostics;
using Microsoft.Win32.SafeHandles;

namespace ShardForge.Common;

/// <summary>
/// A reserve of file descriptors for the runtime. On Unix, starting a thread briefly needs two, and the process aborts if the thread pool
/// cannot start one.
/// </summary>
/// <remarks>
/// <code>
/// normal    CountHeld descriptors are held, and at least one more is free
/// short     all others are in use: the reserve is released and the database opens no files, so that threads can still start
/// </code>
/// The state returns to normal once CountHeld + 1 descriptors are free, so it does not oscillate while the process's own usage is constant.
/// A process that never had that many keeps no reserve, and opens files for as long as it can. There is one reserve per process, which
/// <see cref="ThreadPoolMonitor"/> maintains. An application that takes every free descriptor takes the released ones too. On Windows
/// nothing is held.
/// <para>A shortage that only the application meets is found by the next check. A <c>FirstChanceException</c> handler would see it at once,
/// but the runtime allocates for each call of one, and on a full heap that raises exceptions until the stack overflows.</para>
/// </remarks>
internal static class SpareDescriptors
{
    /// <summary>Enough for eight threads that start at the same moment.</summary>
    private const int CountHeld = 16;

    /// <summary>
    /// The interval between checks during a shortage. A check briefly takes all free descriptors, which could make a thread start fail, so
    /// it must be rare.
    /// </summary>
    private static readonly TimeSpan s_shortPause = TimeSpan.FromSeconds(1);

    private static readonly Lock s_gate = new();
    private static readonly Stack<SafeFileHandle> s_held = new(CountHeld + 1);
    private static volatile bool s_areShort;
    private static long s_lookedAt;

    /// <summary>Whether descriptors have run out. The free ones are then for the runtime, and no file may be opened.</summary>
    public static bool AreShort => s_areShort;

    /// <summary>
    /// Takes the reserve until <see cref="Release"/>, and sets <see cref="AreShort"/> if no descriptor is available beyond it.
    /// </summary>
    public static void Look()
    {
        if (OperatingSystem.IsWindows())
            return;
        lock (s_gate)
        {
            if (s_areShort && Stopwatch.GetElapsedTime(s_lookedAt) < s_shortPause)
                return;
            s_lookedAt = Stopwatch.GetTimestamp();
            bool wasWhole = s_held.Count == CountHeld;
            while (s_held.Count <= CountHeld)
            {
                if (PhysicalFileSystem.TryTakeDescriptor() is not { } descriptor)
                {
                    GiveBackLocked();
                    s_areShort |= wasWhole;
                    return;
                }

                s_held.Push(descriptor);
            }

            s_held.Pop().Dispose();
            s_areShort = false;
        }
    }

    /// <summary>Checks at once if an error says that descriptors have run out, before its handling can ask the pool for a thread.</summary>
    public static void Note(Exception error)
    {
        if (!Faults.IsLackOfDescriptors(error))
            return;
        lock (s_gate)
        {
            if (s_held.Count > 0)
                Look();
        }
    }

    /// <summary>Releases the reserve.</summary>
    public static void Release()
    {
        lock (s_gate)
        {
            GiveBackLocked();
            s_areShort = false;
        }
    }

    private static void GiveBackLocked()
    {
        while (s_held.TryPop(out SafeFileHandle? descriptor))
            descriptor.Dispose();
    }
}
