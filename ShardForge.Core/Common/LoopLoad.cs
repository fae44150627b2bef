namespace ShardForge.Common;

/// <summary>Decides when one thread is too few for the work of the <see cref="EventLoop"/>. It has no clock and does no I/O.</summary>
internal static class LoopLoad
{
    /// <summary>The time over which the load is measured.</summary>
    public static readonly TimeSpan Window = TimeSpan.FromMilliseconds(20);

    // On two CPUs, the second one gains less than the thread pool's hand-offs cost, unless a message takes this long. If that CPU is busy
    // with the application or the JIT compiler, more threads only help short messages to pass much longer ones.
    private static readonly TimeSpan s_longMessage = TimeSpan.FromMicroseconds(150), s_longMessageWhenBusy = TimeSpan.FromMilliseconds(2);

    /// <summary>Whether messages have queued up behind each other, while the thread used a whole CPU or waited for a disk.</summary>
    /// <param name="passed">The length of the window.</param>
    /// <param name="used">The CPU time and the disk reads of the loop's thread in the window.</param>
    /// <param name="messages">The number of times that a socket was found readable.</param>
    /// <param name="rounds">The number of waits that found any.</param>
    /// <param name="cpus">The number of CPUs that the process may use.</param>
    /// <param name="hasSpareCpu">Tells whether the machine has an idle CPU.</param>
    public static bool IsTooHigh(
        TimeSpan passed, (TimeSpan Cpu, long Blocks) used, int messages, int rounds, int cpus, Func<bool> hasSpareCpu) =>
        2 * messages > 3 * rounds
        && (used.Blocks > 0 || (used.Cpu > passed * 0.8 && (cpus > 2 || (cpus == 2 && IsLong(used.Cpu / messages, hasSpareCpu)))));

    private static bool IsLong(TimeSpan message, Func<bool> hasSpareCpu) =>
        message > s_longMessageWhenBusy || (message > s_longMessage && hasSpareCpu());
}
