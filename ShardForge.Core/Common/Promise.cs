using System.Threading.Tasks.Sources;

namespace ShardForge.Common;

/// <summary>
/// A single-waiter, cancellable replacement for <see cref="TaskCompletionSource{TResult}"/> that needs only one allocation.
/// </summary>
/// <remarks>
/// The first of result, exception and the waiter's cancellation wins. Any thread may complete it; one caller waits, once.
/// </remarks>
/// <param name="continuations">Pass <see cref="TaskCreationOptions.RunContinuationsAsynchronously"/> unless the waiter may resume inline in
/// <see cref="TrySetResult"/>.</param>
internal class Promise<T>(TaskCreationOptions continuations) : IValueTaskSource<T>, IThreadPoolWorkItem
{
    private ManualResetValueTaskSourceCore<T> _core = new()
    { RunContinuationsAsynchronously = continuations.HasFlag(TaskCreationOptions.RunContinuationsAsynchronously) };
    private CancellationTokenRegistration _registration;
    private int _isCompleted;
    private volatile EventLoop? _waitsOn;
    private T? _result;

    /// <summary>Sets the result. Returns false if the promise was already completed.</summary>
    public bool TrySetResult(T value)
    {
        if (Interlocked.Exchange(ref _isCompleted, 1) != 0)
            return false;
        if (_waitsOn is { } loop && _core.RunContinuationsAsynchronously)
        {
            (_result, _core.RunContinuationsAsynchronously) = (value, false);
            loop.Resume(this);
        }
        else
        {
            _core.SetResult(value);
        }

        return true;
    }

    /// <summary>Sets an exception. Returns false if the promise was already completed.</summary>
    public unsafe bool TrySetException(Exception error)
    {
        if (Interlocked.Exchange(ref _isCompleted, 1) != 0)
            return false;

        // Capturing the exception needs memory, and comes before the waiter is woken.
        FullHeap.Retry(this, error, &Set);
        return true;

        static void Set(Promise<T> promise, Exception error) => promise._core.SetException(error);
    }

    /// <summary>Waits for the result. May be called only once.</summary>
    /// <exception cref="OperationCanceledException">The token was cancelled first.</exception>
    public ValueTask<T> WaitAsync(CancellationToken cancellationToken)
    {
        if (cancellationToken.CanBeCanceled && Volatile.Read(ref _isCompleted) == 0)
            _registration = cancellationToken.UnsafeRegister(static (promise, token) => ((Promise<T>)promise!).Cancel(token), this);
        return new(this, _core.Version);
    }

    T IValueTaskSource<T>.GetResult(short token)
    {
        _registration.Dispose();
        return _core.GetResult(token);
    }

    ValueTaskSourceStatus IValueTaskSource<T>.GetStatus(short token) => _core.GetStatus(token);

    void IValueTaskSource<T>.OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags)
    {
        _waitsOn = EventLoop.Current;
        _core.OnCompleted(continuation, state, token, flags);
    }

    void IThreadPoolWorkItem.Execute() => _core.SetResult(_result!);

    private unsafe void Cancel(CancellationToken token)
    {
        FullHeap.Retry(this, token, &Set);
        static void Set(Promise<T> promise, CancellationToken token) => promise.TrySetException(new OperationCanceledException(token));
    }
}
