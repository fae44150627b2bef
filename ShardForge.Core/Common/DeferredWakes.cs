namespace ShardForge.Common;

/// <summary>A scope in which a thread queues several work items for others, and wakes each of them only once, at the end.</summary>
/// <remarks>
/// Example: a commit writes locks to three shards that this node leads, and to three that another node leads. If the first entry woke the
/// log thread, it would fsync that entry by itself and the other two would wait for a second fsync. Each of the three requests would cost a
/// write to the socket and a wake-up on the other node. Linux's block layer calls this plugging, and TCP calls it corking.
/// <para>The scope must be short and must not wait for the work. A thread that is already awake takes the work at once. On the
/// <see cref="EventLoop"/>, the whole round is such a scope.</para>
/// </remarks>
internal readonly ref struct DeferredWakes
{
    [ThreadStatic]
    private static bool s_isOpen, s_isOfOneWriter;

    [ThreadStatic]
    private static List<IWakeable>? s_deferred;

    private readonly bool _isOutermost;

    private DeferredWakes(bool isOutermost) => _isOutermost = isOutermost;

    /// <summary>A thread or loop that sleeps while it has no work.</summary>
    internal interface IWakeable
    {
        /// <summary>Whether it sends what others have queued, so that the <see cref="EventLoop"/> wakes it after them.</summary>
        bool IsLast => false;

        /// <summary>Wakes it now. This may give work to others, whose wake-ups are still deferred.</summary>
        void WakeForWork();
    }

    /// <param name="isOfOneWriter">Whether all the work is for one caller.</param>
    public static DeferredWakes Begin(bool isOfOneWriter = true)
    {
        if (s_isOpen)
            return default;
        (s_isOpen, s_isOfOneWriter) = (true, isOfOneWriter);
        return new(isOutermost: true);
    }

    /// <summary>Whether this thread's open scope has already deferred a wake-up of the sleeper for the same caller.</summary>
    public static bool Holds(IWakeable sleeper) => s_isOfOneWriter && s_deferred?.Contains(sleeper) == true;

    /// <returns>False if no scope is open, in which case the caller must wake the sleeper itself.</returns>
    public static bool TryDefer(IWakeable sleeper)
    {
        if (s_isOpen && s_deferred?.Contains(sleeper) != true)
            FullHeap.Retry(sleeper, static sleeper => (s_deferred ??= []).Add(sleeper));
        return s_isOpen || EventLoop.TryDefer(sleeper);
    }

    public void Dispose()
    {
        if (_isOutermost)
            WakeAll();
    }

    private static void WakeAll()
    {
        if (s_deferred is not [.., IWakeable last])
        {
            s_isOpen = false;
            return;
        }

        s_deferred.RemoveAt(s_deferred.Count - 1);
        try
        {
            if (!EventLoop.TryDefer(last))
                last.WakeForWork();
        }
        finally
        {
            WakeAll();
        }
    }
}
