using System.Runtime.CompilerServices;

namespace ShardForge.Common;

/// <summary>
/// An awaitable that yields to the back of the thread pool's global queue. Used to let other callers join shared work, and to keep long
/// work from monopolizing threads. The default value does not yield.
/// </summary>
/// <remarks><c>ForceYielding</c> is not enough: it goes to the front of the thread's local queue, so no other work runs first.</remarks>
internal readonly struct ThreadPoolYield(bool waits, bool staysOnLoop = false, bool onlyOnLoop = false, long? owner = null)
    : ICriticalNotifyCompletion
{
    public bool IsCompleted => !waits || (onlyOnLoop && !EventLoop.IsOwnThread);

    public static ThreadPoolYield Wait() => new(waits: true);

    /// <summary>Goes on as a time slice of <see cref="LongWork"/>.</summary>
    public static ThreadPoolYield AsLongWork(long owner) => new(waits: true, owner: owner);

    /// <summary>Yields, and goes on as <see cref="LongWork"/> if the caller runs as that.</summary>
    public static ThreadPoolYield AsBefore() => new(waits: true, owner: LongWork.CurrentOwner);

    /// <summary>Yields for short work, which stays on the <see cref="EventLoop"/> if it is there.</summary>
    public static ThreadPoolYield Briefly() => new(waits: true, staysOnLoop: true);

    /// <summary>Moves to the thread pool if this is the <see cref="EventLoop"/>, before long work or the application's code.</summary>
    public static ThreadPoolYield OffLoop() => new(waits: true, onlyOnLoop: true);

    /// <summary>Created before a wait for a task that callers share, and awaited after it, to go back to where the caller was.</summary>
    /// <remarks>
    /// A task that ends on the <see cref="EventLoop"/> resumes all its waiters there, one after the other. The application's code must not
    /// run on the loop, and a waiter that blocks must not hold up the next one.
    /// </remarks>
    public static ThreadPoolYield After(Task shared) => new(!shared.IsCompleted, EventLoop.Current is not null, onlyOnLoop: true);

    public ThreadPoolYield GetAwaiter() => this;

    public void GetResult() { }

    public void OnCompleted(Action continuation) =>
        ThreadPool.QueueUserWorkItem(static continuation => continuation(), continuation, preferLocal: false);

    public void UnsafeOnCompleted(Action continuation)
    {
        if (owner is not null)
            LongWork.OfProcess.Queue(owner.Value, continuation);
        else if (staysOnLoop)
            EventLoop.Queue(continuation);
        else
            ThreadPool.UnsafeQueueUserWorkItem(static continuation => continuation(), continuation, preferLocal: false);
    }
}
