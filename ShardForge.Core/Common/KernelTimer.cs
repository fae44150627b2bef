using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace ShardForge.Common;

/// <summary>Linux's timerfd: a periodic timer that one thread waits for, and that another sets and stops without waking it.</summary>
internal sealed partial class KernelTimer : IDisposable
{
    private const int MonotonicClock = 1, CloseOnExec = 0x80000;

    private readonly SafeFileHandle _timer = new(Create(MonotonicClock, CloseOnExec), ownsHandle: true);

    private KernelTimer()
    {
    }

    /// <returns>Null if the process has too few file descriptors.</returns>
    public static KernelTimer? TryCreate()
    {
        KernelTimer timer = new();
        if (!timer._timer.IsInvalid)
            return timer;
        timer.Dispose();
        return null;
    }

    /// <summary>Makes the timer expire after each period from now on, which must be below a second. Zero stops it.</summary>
    public void Set(TimeSpan period)
    {
        long nanoseconds = period.Ticks * TimeSpan.NanosecondsPerTick;
        _ = SetTime(_timer, flags: 0, [0, nanoseconds, 0, nanoseconds], old: 0);
    }

    /// <summary>Blocks until the timer has expired, or a signal arrives.</summary>
    public void Wait() => _ = Read(_timer, out _, sizeof(long));

    public void Dispose() => _timer.Dispose();

    [LibraryImport("libc", EntryPoint = "timerfd_create")]
    private static partial int Create(int clock, int flags);

    [LibraryImport("libc", EntryPoint = "timerfd_settime")]
    private static partial int SetTime(SafeHandle timer, int flags, ReadOnlySpan<long> periodAndFirst, nint old);

    [LibraryImport("libc", EntryPoint = "read")]
    private static partial nint Read(SafeHandle timer, out long expiries, nuint bytes);
}
