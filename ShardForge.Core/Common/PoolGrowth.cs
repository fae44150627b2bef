namespace ShardForge.Common;

/// <summary>
/// Decides how many threads the process' pool should have at least, from how its queue moves. No clock, no thread: <see cref="PoolWatch"/>
/// acts on it.
/// </summary>
/// <remarks>
/// <code>
/// usual     work ends, or none waits: the host's own minimum
/// stuck     work waits and none ended, for StuckLooksMin looks in a row: half as many threads again at each further look, at least
///           StepThreads, up to ThreadsMax
/// computing the same while the processors have work, for ComputingLooksMin looks: up to ComputingThreadsMax more than usual, since the
///           system shares the processors among threads, and the pool does not share its threads among work
/// calm      not stuck for CalmLooks in a row: back to the host's own minimum
/// </code>
/// </remarks>
internal sealed class PoolGrowth(int usualThreads)
{
    /// <summary>Threads that are added at once, at least. Each costs some 100 KiB while it blocks.</summary>
    internal const int StepThreads = 16;

    /// <summary>
    /// More callers than this that block at once have to wait for each other. Far above what blocking callers can use: their writes share
    /// flushes.
    /// </summary>
    internal const int ThreadsMax = 1024;

    /// <summary>Looks in a row without an end of any work before threads are added: fewer are met by
    /// any start, which reads files, and threads that are not needed cost others their turn.</summary>
    internal const int StuckLooksMin = 10;

    /// <summary>As <see cref="StuckLooksMin"/>, where the processors have work: a start compiles for some time.</summary>
    internal const int ComputingLooksMin = 15;

    /// <summary>Beyond the usual ones. More would only take up more of what computes, and slow all of it down.</summary>
    internal const int ComputingThreadsMax = 32;

    /// <summary>Looks at a pool that moves, after which the minimum goes back.</summary>
    internal const int CalmLooks = 50;

    private readonly int _usualThreads = usualThreads;
    private int _calmLooks, _stuckLooks, _blockedLooks;

    /// <summary>The minimum that the pool should have now.</summary>
    public int MinimumThreads { get; private set; } = usualThreads;

    /// <summary>The last look was the first to add threads for callers that block.</summary>
    public bool IsWorthTelling => _blockedLooks == StuckLooksMin;

    /// <summary>Takes in one look at the pool.</summary>
    /// <param name="isStuck">Work waited for a thread since the last look, and none ended.</param>
    /// <param name="threads">The threads that the pool has now.</param>
    /// <param name="computes">The processors were busy, and not with reads.</param>
    /// <returns>Whether <see cref="MinimumThreads"/> changed.</returns>
    public bool Look(bool isStuck, int threads, bool computes = false)
    {
        int before = MinimumThreads;
        _stuckLooks = isStuck ? _stuckLooks + 1 : 0;
        _blockedLooks = isStuck && !computes ? _blockedLooks + 1 : 0;
        if (isStuck)
        {
            _calmLooks = 0;
            int most = _blockedLooks >= StuckLooksMin ? ThreadsMax
                : _stuckLooks >= ComputingLooksMin ? _usualThreads + ComputingThreadsMax : before;
            MinimumThreads = Math.Max(before, Math.Min(most, threads + Math.Max(StepThreads, threads / 2)));
        }
        else if (before > _usualThreads && ++_calmLooks >= CalmLooks)
        {
            _calmLooks = 0;
            MinimumThreads = _usualThreads;
        }

        return MinimumThreads != before;
    }
}
