namespace ShardForge.Common;

/// <summary>A scope in which a thread queues several work items for another thread and wakes that thread only once, at the end.</summary>
/// <remarks>
/// Example: a commit writes locks to three shards that this node leads. If the first entry woke the log thread, it would fsync that entry
/// by itself and the other two would wait for a second fsync. Linux's block layer calls this plugging.
/// <para>The scope must be short and must not wait for the work. A thread that is already awake takes the work at once.</para>
/// </remarks>
internal readonly ref struct DeferredWakes
{
    [ThreadStatic]
    private static bool s_isOpen;

    [ThreadStatic]
    private static IWakeable? s_deferred;

    private readonly bool _isOutermost;

    private DeferredWakes(bool isOutermost) => _isOutermost = isOutermost;

    /// <summary>A thread that sleeps while it has no work.</summary>
    internal interface IWakeable
    {
        void WakeForWork();
    }

    public static DeferredWakes Begin()
    {
        DeferredWakes scope = new(isOutermost: !s_isOpen);
        s_isOpen = true;
        return scope;
    }

    /// <summary>Whether this thread's open scope has already deferred a wake-up of the sleeper.</summary>
    public static bool Holds(IWakeable sleeper) => s_deferred == sleeper;

    /// <returns>False if no scope is open or it holds another sleeper, in which case the caller must wake this one itself.</returns>
    public static bool TryDefer(IWakeable sleeper) => s_isOpen && (s_deferred ??= sleeper) == sleeper;

    public void Dispose()
    {
        if (!_isOutermost)
            return;
        IWakeable? sleeper = s_deferred;
        (s_isOpen, s_deferred) = (false, null);
        sleeper?.WakeForWork();
    }
}
