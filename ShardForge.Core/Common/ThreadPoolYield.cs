using System.Runtime.CompilerServices;
using System.Threading.Tasks.Sources;

namespace ShardForge.Common;

/// <summary>
/// An awaitable that yields to the back of the thread pool's global queue. Used to let other callers join shared work, and to keep long
/// work from monopolizing threads. The default value does not yield.
/// </summary>
/// <remarks><c>ForceYielding</c> is not enough: it goes to the front of the thread's local queue, so no other work runs first.</remarks>
internal readonly struct ThreadPoolYield(bool waits, bool staysOnLoop = false, bool onlyOnLoop = false, long? owner = null)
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

    // The runtime resumes an awaiter of its own without a delegate. For any other it allocates one, and ends the process if that fails.
    public ConfiguredValueTaskAwaitable.ConfiguredValueTaskAwaiter GetAwaiter() =>
        (IsCompleted ? default : new ValueTask(ChooseHop(), 0)).ConfigureAwait(false).GetAwaiter();

    private Hop ChooseHop() => owner is not null ? new(staysOnLoop: false, owner) : staysOnLoop ? Hop.OnLoop : Hop.ToPool;

    /// <summary>A source that is never complete, and queues each continuation at once.</summary>
    private sealed class Hop(bool staysOnLoop, long? owner = null) : IValueTaskSource
    {
        public static Hop OnLoop { get; } = new(staysOnLoop: true);

        public static Hop ToPool { get; } = new(staysOnLoop: false);

        public ValueTaskSourceStatus GetStatus(short token) => ValueTaskSourceStatus.Pending;

        public void GetResult(short token)
        {
        }

        public void OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags)
        {
            if (owner is not null)
                QueueLong(owner.Value, continuation, state);
            else if (staysOnLoop)
                EventLoop.Queue(continuation, state);
            else
                PoolWork.Queue(continuation, state);
        }

        private static unsafe void QueueLong(long owner, Action<object?> continuation, object? state)
        {
            FullHeap.Retry(owner, (continuation, state), &Queue);

            static void Queue(long owner, (Action<object?> Continuation, object? State) work) =>
                LongWork.OfProcess.Queue(owner, () => work.Continuation(work.State));
        }
    }
}
