using Grpc.Core;
using Microsoft.AspNetCore.Connections.Features;
using Microsoft.AspNetCore.Http;

namespace ShardForge.TiKv.Calls;

/// <summary>The streams that clients keep open for good, which the gateway ends before the web server stops. Thread-safe.</summary>
/// <remarks>
/// Kestrel notices that an HTTP/2 connection has no streams left when a frame arrives, at its heartbeat, and once when it begins to stop.
/// From then on it has no heartbeat. So if a stream ends later and its client stays silent, Kestrel waits for the connection until the
/// host's shutdown timeout. A stream can still begin or send its last frame just too late, so such a connection is aborted after a while.
/// </remarks>
internal sealed class OpenStreams : IDisposable
{
    private static readonly TimeSpan s_closeWait = TimeSpan.FromSeconds(5);

    private readonly CancellationTokenSource _stopping = new();
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);

    // The open streams, and one more until the gateway stops.
    private int _count = 1;
    private int _isEnding;

    public OpenStreams() => Stopping = _stopping.Token;

    /// <summary>Cancelled when the streams have to stop reading requests.</summary>
    public CancellationToken Stopping { get; }

    /// <summary>Counts a stream until its response is complete.</summary>
    public void Add(ServerCallContext call)
    {
        HttpContext context = call.GetHttpContext();
        IConnectionLifetimeFeature? connection = context.Features.Get<IConnectionLifetimeFeature>();
        context.Response.OnCompleted(() =>
        {
            if (Stopping.IsCancellationRequested && connection is not null)
                _ = AbortLaterAsync(connection, connection.ConnectionClosed);
            Release();
            return Task.CompletedTask;
        });
        Interlocked.Increment(ref _count);
    }

    /// <summary>Ends all streams, and waits until they have answered the commands that they had started.</summary>
    public async Task EndAsync(CancellationToken cancellationToken)
    {
        if (Interlocked.Exchange(ref _isEnding, 1) == 0)
        {
            await _stopping.CancelAsync().ConfigureAwait(false);
            Release();
        }

        await _ended.Task.WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    public void Dispose() => _stopping.Dispose();

    private void Release()
    {
        if (Interlocked.Decrement(ref _count) <= 0)
            _ended.TrySetResult();
    }

    private async Task AbortLaterAsync(IConnectionLifetimeFeature connection, CancellationToken closed)
    {
        await _ended.Task.WaitAsync(closed).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await Task.Delay(s_closeWait, closed).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!closed.IsCancellationRequested)
            connection.Abort();
    }
}
