namespace ShardForge.Common;

/// <summary>A scope in which a thread hands several pieces of work to other threads, and wakes those once, at its end.</summary>
/// <remarks>Example: a commit puts locks into three shards that this node leads. Woken by the first entry, the log thread would flush that
/// one alone, and the other two would wait for a second flush. Linux calls the same thing a plug in its block layer.
/// <para>The scope must be short and must not wait for the work. A thread that is awake anyway takes the work at once.</para></remarks>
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

    /// <summary>Whether the open scope of this thread has work for the sleeper already.</summary>
    public static bool Holds(IWakeable sleeper) => s_deferred == sleeper;

    /// <returns>False: no scope is open, or it holds another sleeper; the caller wakes this one.</returns>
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
