namespace ShardForge.Common;

/// <summary>Decides when one thread is too few for the work of the <see cref="EventLoop"/>. It has no clock and does no I/O.</summary>
internal static class LoopLoad
{
    /// <summary>The time over which the load is measured.</summary>
    public static readonly TimeSpan Window = TimeSpan.FromMilliseconds(20);

    // On two CPUs, the second one gains less than the thread pool's hand-offs cost, unless a message takes this long.
    private static readonly TimeSpan s_longMessage = TimeSpan.FromMicroseconds(150);

    /// <summary>Whether messages have queued up behind each other, while the thread was mostly at work or waited for a disk.</summary>
    /// <remarks>
    /// Waiting for a CPU counts as work. One thread gets only one thread's share of a busy machine, and all clients wait while it is
    /// preempted.
    /// </remarks>
    /// <param name="passed">The length of the window.</param>
    /// <param name="used">The duration and the disk reads of the loop's rounds in the window.</param>
    /// <param name="messages">The number of times that a socket was found readable.</param>
    /// <param name="rounds">The number of waits that found any.</param>
    /// <param name="cpus">The number of CPUs that the process may use.</param>
    public static bool IsTooHigh(TimeSpan passed, (TimeSpan Time, long Blocks) used, int messages, int rounds, int cpus) =>
        2 * messages > 3 * rounds
        && (used.Blocks > 0 || (used.Time > passed * 0.8 && (cpus > 2 || (cpus == 2 && used.Time / messages > s_longMessage))));
}
