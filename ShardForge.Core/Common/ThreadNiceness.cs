using System.Runtime.InteropServices;

namespace ShardForge.Common;

/// <summary>Sets the scheduling priority of the current thread.</summary>
internal static partial class ThreadNiceness
{
    private const int ThisThread = 0, NiceMost = 19;

    /// <summary>Gives the calling thread the lowest priority, for optional work that should use only idle CPU time.</summary>
    public static void Least()
    {
        // Thread.Priority has no effect on Linux, where setpriority applies to the calling thread. Lowering the priority needs no
        // privilege.
        if (OperatingSystem.IsLinux())
            _ = SetPriority(ThisThread, 0, NiceMost);
        else
            Thread.CurrentThread.Priority = ThreadPriority.Lowest;
    }

    [LibraryImport("libc", EntryPoint = "setpriority")]
    private static partial int SetPriority(int which, uint who, int priority);
}
