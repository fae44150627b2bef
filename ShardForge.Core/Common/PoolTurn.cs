using System.Runtime.CompilerServices;

namespace ShardForge.Common;

/// <summary>Goes on behind what waits in the pool's queue now: for work that is shared by all who come before it runs, and for long
/// work, which must not keep others from the threads. The default goes on at once.</summary>
/// <remarks><c>ForceYielding</c> goes to the front of the thread's own queue, where nobody comes before.</remarks>
internal readonly struct PoolTurn(bool waits) : ICriticalNotifyCompletion
{
    public bool IsCompleted => !waits;

    public static PoolTurn Wait() => new(waits: true);

    public PoolTurn GetAwaiter() => this;

    public void GetResult() { }

    public void OnCompleted(Action continuation) =>
        ThreadPool.QueueUserWorkItem(static continuation => continuation(), continuation, preferLocal: false);

    public void UnsafeOnCompleted(Action continuation) =>
        ThreadPool.UnsafeQueueUserWorkItem(static continuation => continuation(), continuation, preferLocal: false);
}
