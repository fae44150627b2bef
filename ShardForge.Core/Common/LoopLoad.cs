namespace ShardForge.Common;

/// <summary>What an <see cref="EventLoop"/> has done in a window of time, which decides whether it needs help. It does no I/O.</summary>
/// <param name="Passed">The length of the window.</param>
/// <param name="Busy">The duration of the rounds, with their waits for a CPU or a disk.</param>
/// <param name="Cpu">The CPU time of the loop's thread.</param>
/// <param name="Blocks">The blocks that the thread has read from a disk.</param>
/// <param name="Messages">The number of times that a socket was found readable.</param>
/// <param name="Rounds">The number of waits that found any.</param>
internal readonly record struct LoopLoad(TimeSpan Passed, TimeSpan Busy, TimeSpan Cpu, long Blocks, int Messages, int Rounds)
{
    /// <summary>A loop takes connections from others while its share is below this.</summary>
    public const double SpareShareMax = 0.6;

    /// <summary>Two loops become one if their shares together stay below this.</summary>
    public const double MergedShareMax = 0.5;

    private const double FullShare = 0.8, IdleShare = 0.05;

    /// <summary>The time over which the load is measured.</summary>
    public static readonly TimeSpan Window = TimeSpan.FromMilliseconds(20);

    private static readonly TimeSpan s_idleWindow = TimeSpan.FromMilliseconds(500);

    // On two CPUs, the second one gains less than the hand-offs cost, unless a message takes this long.
    private static readonly TimeSpan s_longMessage = TimeSpan.FromMicroseconds(150);

    /// <summary>The part of the window in which the loop was at work.</summary>
    public double Share => Busy / Passed;

    private bool HasQueue => 2 * Messages > 3 * Rounds;

    /// <summary>Whether a window is over. That of an idle loop is longer, because each measurement costs a system call.</summary>
    public static bool HasEnded(TimeSpan passed, TimeSpan busy) => passed >= (busy < passed * IdleShare ? s_idleWindow : Window);

    /// <summary>Whether another loop should take some of the clients' connections.</summary>
    /// <remarks>Waiting for a CPU counts as work, because one thread gets only one thread's share of a busy machine.</remarks>
    public bool WantsAnotherLoop(int cpus) => HasQueue && Share > FullShare && (cpus > 2 || (cpus == 2 && Busy / Messages > s_longMessage));

    /// <summary>Whether the work has to go to the thread pool, because more loops cannot help.</summary>
    /// <remarks>That is so while requests wait behind reads that block, or while the requests of other nodes fill a whole CPU.</remarks>
    public bool WantsThreadPool(int cpus, bool hasClients) =>
        HasQueue && (Blocks > 0 || (!hasClients && cpus > 2 && Cpu > Passed * FullShare));
}
