using System.Threading.Tasks.Sources;
using ShardForge.Common;

namespace ShardForge.Network;

/// <summary>A pending request, and the source of the ValueTask that its sender awaits.</summary>
/// <remarks>
/// The thread that removes the call from the connection's table completes it, exactly once. The connection's lock guards the two flags. The
/// sender resumes on the thread pool or the <see cref="EventLoop"/>, never inside the link's read loop.
/// </remarks>
internal sealed class PeerCall : IValueTaskSource<PeerBuffer>, IThreadPoolWorkItem
{
    private ManualResetValueTaskSourceCore<PeerBuffer> _core = new() { RunContinuationsAsynchronously = true };
    private readonly PeerCalls _table;
    private CancellationTokenRegistration _registration;
    private volatile EventLoop? _waitsOn;
    private PeerBuffer? _answer;

    public PeerCall(PeerCalls table, long deadline)
    {
        _table = table;
        Deadline = deadline;
    }

    /// <summary>The deadline, as a timestamp of the time provider.</summary>
    public long Deadline { get; }

    public ulong Correlation { get; set; }

    /// <summary>
    /// Whether the request's last byte was passed to the writer, so that the peer may receive it. Guarded by the connection's lock.
    /// </summary>
    public bool IsSent { get; set; }

    /// <summary>Whether the caller has stopped waiting, so that the unsent rest can be dropped. Guarded by the connection's lock.</summary>
    public bool IsAbandoned { get; set; }

    public ValueTask<PeerBuffer> Answer => new(this, _core.Version);

    /// <summary>Registers for cancellation. Must be called before the sender gets the task.</summary>
    public void CancelWith(CancellationToken cancellationToken)
    {
        // The request is queued already, so an exception must not tell the sender that it was not.
        if (cancellationToken.CanBeCanceled)
        {
            FullHeap.Retry((Call: this, Token: cancellationToken), static given => given.Call._registration =
                given.Token.UnsafeRegister(static (call, token) => ((PeerCall)call!).Cancel(token), given.Call));
        }
    }

    public void Complete(PeerBuffer answer)
    {
        if (_waitsOn is { } loop)
        {
            (_answer, _core.RunContinuationsAsynchronously) = (answer, false);
            loop.Resume(this);
        }
        else
        {
            _core.SetResult(answer);
        }
    }

    /// <summary>Fails a call that has left its table, so that nobody else would, even if the heap is full.</summary>
    public unsafe void Fail(Exception error)
    {
        FullHeap.Retry(this, error, &Set);
        static void Set(PeerCall call, Exception error) => call._core.SetException(error);
    }

    PeerBuffer IValueTaskSource<PeerBuffer>.GetResult(short token)
    {
        _registration.Dispose();
        return _core.GetResult(token);
    }

    ValueTaskSourceStatus IValueTaskSource<PeerBuffer>.GetStatus(short token) => _core.GetStatus(token);

    void IValueTaskSource<PeerBuffer>.OnCompleted(
        Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags)
    {
        _waitsOn = EventLoop.Current;
        _core.OnCompleted(continuation, state, token, flags);
    }

    void IThreadPoolWorkItem.Execute() => _core.SetResult(_answer!);

    private unsafe void Cancel(CancellationToken token)
    {
        if (_table.TryGiveUp(this))
            FullHeap.Retry(this, token, &Fail);

        static void Fail(PeerCall call, CancellationToken token) => call.Fail(new OperationCanceledException(token));
    }
}
