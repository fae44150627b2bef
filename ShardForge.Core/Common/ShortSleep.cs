using System.Runtime.InteropServices;

namespace ShardForge.Common;

/// <summary>
/// A sleep of tens of microseconds, shorter than the runtime's timers allow. The OS adds about 50 µs. Use it only on dedicated threads.
/// </summary>
internal static partial class ShortSleep
{
    /// <summary>Whether the OS supports such a sleep. If not, <see cref="For"/> returns at once.</summary>
    public static bool IsSupported { get; } = OperatingSystem.IsLinux() || OperatingSystem.IsMacOS();

    /// <summary>Sleeps for less than a second. A signal may end the sleep early.</summary>
    public static void For(TimeSpan time)
    {
        if (IsSupported)
            _ = Sleep((uint)time.TotalMicroseconds);
    }

    [LibraryImport("libc", EntryPoint = "usleep")]
    private static partial int Sleep(uint microseconds);
}
