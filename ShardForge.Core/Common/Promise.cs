using System.Threading.Tasks.Sources;

namespace ShardForge.Common;

/// <summary>
/// A value that one caller waits for, until its token ends: what a <see cref="TaskCompletionSource{TResult}"/> and a wait for its task do,
/// in one object.
/// </summary>
/// <remarks>Completed once, by whoever comes first: the value, an error, or the waiter's token. Threads: any completes; one waits,
/// once.</remarks>
/// <param name="continuations"><see cref="TaskCreationOptions.RunContinuationsAsynchronously"/>, unless the waiter may go on inside
/// <see cref="TrySetResult"/>.</param>
internal class Promise<T>(TaskCreationOptions continuations) : IValueTaskSource<T>
{
    private ManualResetValueTaskSourceCore<T> _core = new()
    { RunContinuationsAsynchronously = continuations.HasFlag(TaskCreationOptions.RunContinuationsAsynchronously) };
    private CancellationTokenRegistration _registration;
    private int _isCompleted;

    /// <summary>False: it was completed before.</summary>
    public bool TrySetResult(T value)
    {
        if (Interlocked.Exchange(ref _isCompleted, 1) != 0)
            return false;
        _core.SetResult(value);
        return true;
    }

    /// <summary>False: it was completed before.</summary>
    public bool TrySetException(Exception error)
    {
        if (Interlocked.Exchange(ref _isCompleted, 1) != 0)
            return false;
        _core.SetException(error);
        return true;
    }

    /// <summary>Waits for the value. Called once.</summary>
    /// <exception cref="OperationCanceledException">The token ended first.</exception>
    public ValueTask<T> WaitAsync(CancellationToken cancellationToken)
    {
        if (cancellationToken.CanBeCanceled && Volatile.Read(ref _isCompleted) == 0)
            _registration = cancellationToken.UnsafeRegister(
                static (promise, token) => ((Promise<T>)promise!).TrySetException(new OperationCanceledException(token)), this);
        return new(this, _core.Version);
    }

    T IValueTaskSource<T>.GetResult(short token)
    {
        _registration.Dispose();
        return _core.GetResult(token);
    }

    ValueTaskSourceStatus IValueTaskSource<T>.GetStatus(short token) => _core.GetStatus(token);

    void IValueTaskSource<T>.OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
        _core.OnCompleted(continuation, state, token, flags);
}
