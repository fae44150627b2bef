using System.Diagnostics;
using System.Runtime.ExceptionServices;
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
/// </remarks>
internal static class SpareDescriptors
{
    /// <summary>Enough for eight threads that start at the same moment.</summary>
    private const int CountHeld = 16;

    /// <summary>So many descriptors are not used up between two checks.</summary>
    private const int Plenty = 8_192;

    /// <summary>
    /// The interval between checks during a shortage. A check briefly takes all free descriptors, which could make a thread start fail, so
    /// it must be rare.
    /// </summary>
    private static readonly TimeSpan s_shortPause = TimeSpan.FromSeconds(1);

    private static readonly Lock s_gate = new();
    private static readonly Stack<SafeFileHandle> s_held = new(CountHeld + 1);
    private static volatile bool s_areShort;
    private static bool s_seesExceptions;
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
                    SeeExceptionsLocked(true);
                    return;
                }

                s_held.Push(descriptor);
            }

            using SafeFileHandle lowest = s_held.Pop();
            s_areShort = false;
            SeeExceptionsLocked(PhysicalFileSystem.DescriptorLimit - lowest.DangerousGetHandle() < Plenty);
        }
    }

    /// <summary>Releases the reserve.</summary>
    public static void Release()
    {
        lock (s_gate)
        {
            SeeExceptionsLocked(false);
            GiveBackLocked();
            s_areShort = false;
        }
    }

    // Any code in the process that runs out gets an exception. A first-chance handler sees it before that code can catch it and ask the
    // pool for a thread. But the runtime allocates for each call of a handler, and on a full heap that raises exceptions until the stack
    // overflows. So there is a handler only while descriptors may run out.
    private static void SeeExceptionsLocked(bool isWanted)
    {
        if (isWanted && !s_seesExceptions)
            AppDomain.CurrentDomain.FirstChanceException += OnException;
        else if (!isWanted && s_seesExceptions)
            AppDomain.CurrentDomain.FirstChanceException -= OnException;
        s_seesExceptions = isWanted;
    }

    private static void OnException(object? sender, FirstChanceExceptionEventArgs args)
    {
        if (!s_areShort && Faults.IsLackOfDescriptors(args.Exception))
            Look();
    }

    private static void GiveBackLocked()
    {
        while (s_held.TryPop(out SafeFileHandle? descriptor))
            descriptor.Dispose();
    }
}
