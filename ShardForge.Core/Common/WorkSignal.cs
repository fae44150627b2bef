using System.Threading.Tasks.Sources;

namespace ShardForge.Common;

/// <summary>An asynchronous auto-reset event that wakes one loop. Any number of signals between two waits count as one.</summary>
/// <remarks>
/// Any thread may signal; only one waits. The loop resumes from the back of the work queue, so more work can accumulate first.
/// </remarks>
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

    public void Set(EventLoop? preferred = null)
    {
        if (Interlocked.Exchange(ref _state, State.Signalled) == State.Waiting)
            EventLoop.Queue(this, preferred);
    }

    /// <summary>Completes once <see cref="Set"/> has been called since the previous wait ended.</summary>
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
