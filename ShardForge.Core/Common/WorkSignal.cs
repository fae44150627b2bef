using System.Threading.Tasks.Sources;

namespace ShardForge.Common;

/// <summary>Tells one loop that there is work. Any number of calls between two of its waits count as one.</summary>
/// <remarks>Threads: any sets; one waits. The loop goes on behind what waits in the pool's queue, which may bring it more work.</remarks>
internal sealed class WorkSignal : IValueTaskSource, IThreadPoolWorkItem
{
    private ManualResetValueTaskSourceCore<bool> _core;
    private State _state;

    private enum State
    {
        Working,
        Signalled,
        Waiting,
    }

    public void Set()
    {
        if (Interlocked.Exchange(ref _state, State.Signalled) == State.Waiting)
            ThreadPool.UnsafeQueueUserWorkItem(this, preferLocal: false);
    }

    /// <summary>Ends once <see cref="Set"/> was called after the end of the last wait.</summary>
    public ValueTask WaitAsync()
    {
        _core.Reset();
        if (Interlocked.CompareExchange(ref _state, State.Waiting, State.Working) == State.Working)
            return new(this, _core.Version);

        Interlocked.Exchange(ref _state, State.Working);
        return default;
    }

    void IThreadPoolWorkItem.Execute() => _core.SetResult(result: true);

    void IValueTaskSource.GetResult(short token)
    {
        _core.GetResult(token);
        Interlocked.Exchange(ref _state, State.Working);
    }

    ValueTaskSourceStatus IValueTaskSource.GetStatus(short token) => _core.GetStatus(token);

    void IValueTaskSource.OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
        _core.OnCompleted(continuation, state, token, flags);
}
