namespace ShardForge.Common;

/// <summary>A task source whose waiter resumes on the <see cref="EventLoop"/> on which the source was created, if any.</summary>
/// <remarks>The task of such a source completes a little after <see cref="Complete"/> has returned.</remarks>
internal class LoopCompletion<T>(TaskCreationOptions continuations = TaskCreationOptions.RunContinuationsAsynchronously)
    : TaskCompletionSource<T>(EventLoop.Current is null ? continuations : TaskCreationOptions.None), IThreadPoolWorkItem
{
    private readonly EventLoop? _loop = EventLoop.Current;
    private T? _result;
    private int _isCompleted;

    /// <summary>Sets the result. Only the first call has an effect.</summary>
    public void Complete(T result)
    {
        if (Interlocked.Exchange(ref _isCompleted, 1) != 0)
            return;
        _result = result;
        if (Task.CreationOptions == continuations)
            TrySetResult(result);
        else if (_loop is not null)
            _loop.Resume(this);
        else
            EventLoop.Queue(this);
    }

    public void Execute() => TrySetResult(_result!);
}
