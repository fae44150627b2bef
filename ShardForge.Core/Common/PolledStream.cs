using System.Net.Sockets;
using System.Runtime.CompilerServices;

namespace ShardForge.Common;

/// <summary>A socket whose asynchronous reads resume on the <see cref="EventLoop"/>, if there is one.</summary>
/// <remarks>It owns the socket. Closing the socket does not end a pending read, but disposing the stream does.</remarks>
internal sealed class PolledStream : NetworkStream
{
    private readonly WorkSignal _readable = new();
    private Action? _onEnded;
    private bool _hasEnded;
    private bool _mayHaveBytes = true;

    /// <param name="socket">The accepted socket.</param>
    /// <param name="isClient">Whether it is a client's, which may move to another loop. A node's link stays on the main one.</param>
    public PolledStream(Socket socket, bool isClient = false)
        : base(socket, ownsSocket: true)
    {
        IsClient = isClient;
        IsPolled = EventLoop.TryAdd(this);
        if (IsPolled)
            socket.Blocking = false;
    }

    public bool IsClient { get; }

    public bool IsPolled { get; }

    /// <summary>Whether the loop has seen the other side close or reset the connection.</summary>
    public bool HasEnded => Volatile.Read(ref _hasEnded);

    /// <summary>The loop that waits for the socket. The loops set this and <see cref="Id"/>, under their static lock.</summary>
    public EventLoop? Loop { get; set; }

    public long Id { get; set; }

    /// <summary>Called when bytes have arrived, or the connection has ended.</summary>
    public void OnReadable(bool hasEnded)
    {
        if (hasEnded)
            Interlocked.Exchange(ref _hasEnded, true);
        _readable.Set();
        if (hasEnded && Interlocked.Exchange(ref _onEnded, null) is { } onEnded)
            EventLoop.Queue(onEnded);
    }

    /// <summary>Runs a short callback once the other side has closed or reset the connection, even if nobody reads.</summary>
    public void WatchForEnd(Action onEnded)
    {
        Interlocked.Exchange(ref _onEnded, onEnded);
        if (HasEnded)
            OnReadable(hasEnded: true);
    }

    public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        ReadAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
        IsPolled ? ReceiveAsync(buffer, cancellationToken) : base.ReadAsync(buffer, cancellationToken);

    protected override void Dispose(bool disposing)
    {
        base.Dispose(disposing);
        if (!disposing || !IsPolled)
            return;
        _onEnded = null;
        OnReadable(hasEnded: true);
        EventLoop.Remove(this);
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<int> ReceiveAsync(Memory<byte> buffer, CancellationToken cancellationToken)
    {
        while (true)
        {
            cancellationToken.ThrowIfCancellationRequested();
            if ((_mayHaveBytes || HasEnded) && TryReceive(buffer.Span) is { } count)
                return count;
            using (cancellationToken.UnsafeRegister(static signal => ((WorkSignal)signal!).Set(), _readable))
                await _readable.WaitAsync().ConfigureAwait(false);
            _mayHaveBytes = true;
        }
    }

    // A read that does not fill the buffer has emptied the socket, so the next one waits without a system call. A read into an empty
    // buffer only waits until there are bytes.
    private int? TryReceive(Span<byte> buffer)
    {
        SocketError error;
        int count = buffer.IsEmpty
            ? Socket.Receive(stackalloc byte[1], SocketFlags.Peek, out error) : Socket.Receive(buffer, SocketFlags.None, out error);
        _mayHaveBytes = error != SocketError.WouldBlock && count >= buffer.Length;
        return error switch
        {
            SocketError.Success => Math.Min(count, buffer.Length),
            SocketError.WouldBlock => null,
            _ => throw new IOException($"Reading from the connection failed ({error}).", new SocketException((int)error)),
        };
    }
}
