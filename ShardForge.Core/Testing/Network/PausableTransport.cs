using System.IO.Pipelines;
using System.Net;
using ShardForge.Network;

namespace ShardForge.Testing.Network;

/// <summary>A test node's transport. While the node is paused, its connections stay open, and it reads and writes nothing.</summary>
internal sealed class PausableTransport(ITransport inner, ProcessPause pause) : ITransport
{
    public ITransportListener Listen(EndPoint endPoint) => new Listener(inner.Listen(endPoint), pause);

    public async ValueTask<ITransportConnection> ConnectAsync(EndPoint endPoint, CancellationToken cancellationToken)
    {
        if (pause.Resumed is { } resumed)
            await resumed.WaitAsync(cancellationToken).ConfigureAwait(false);
        return new Connection(await inner.ConnectAsync(endPoint, cancellationToken).ConfigureAwait(false), pause);
    }

    private sealed class Listener(ITransportListener inner, ProcessPause pause) : ITransportListener
    {
        public EndPoint EndPoint => inner.EndPoint;

        public async ValueTask<ITransportConnection?> AcceptAsync(CancellationToken cancellationToken) =>
            await inner.AcceptAsync(cancellationToken).ConfigureAwait(false) is { } accepted ? new Connection(accepted, pause) : null;

        public void Dispose() => inner.Dispose();
    }

    private sealed class Connection : ITransportConnection
    {
        private readonly ITransportConnection _inner;
        private readonly ProcessPause _pause;
        private readonly TaskCompletionSource _aborted = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Connection(ITransportConnection inner, ProcessPause pause)
        {
            (_inner, _pause) = (inner, pause);
            Input = new Reader(this, inner.Input);
            Output = new Writer(this, inner.Output);
        }

        public PipeReader Input { get; }

        public PipeWriter Output { get; }

        public EndPoint? Local => _inner.Local;

        public EndPoint? Remote => _inner.Remote;

        private bool IsAborted => _aborted.Task.IsCompleted;

        public void Abort()
        {
            _inner.Abort();
            _aborted.TrySetResult();
        }

        public ValueTask DisposeAsync() => _inner.DisposeAsync();

        private async Task WaitForResumeAsync()
        {
            while (!IsAborted && _pause.Resumed is { } resumed)
                await Task.WhenAny(resumed, _aborted.Task).ConfigureAwait(false);
        }

        private sealed class Reader(Connection owner, PipeReader inner) : PipeReader
        {
            private readonly int _pausesBefore = owner._pause.Count;

            public override async ValueTask<ReadResult> ReadAsync(CancellationToken cancellationToken = default)
            {
                await owner.WaitForResumeAsync().ConfigureAwait(false);
                ReadResult result;
                try
                {
                    result = await inner.ReadAsync(cancellationToken).ConfigureAwait(false);
                }
                finally
                {
                    await owner.WaitForResumeAsync().ConfigureAwait(false);
                }

                if (owner._pause.Count == _pausesBefore)
                    return result;

                // The peer may have closed the connection meanwhile. A socket still delivers the bytes that had arrived before.
                return result.IsCanceled || owner.IsAborted ? new ReadResult(result.Buffer, owner.IsAborted, isCompleted: true) : result;
            }

            public override bool TryRead(out ReadResult result)
            {
                result = default;
                return owner._pause.Resumed is null && inner.TryRead(out result);
            }

            public override void AdvanceTo(SequencePosition consumed) => inner.AdvanceTo(consumed);

            public override void AdvanceTo(SequencePosition consumed, SequencePosition examined) => inner.AdvanceTo(consumed, examined);

            public override void CancelPendingRead() => inner.CancelPendingRead();

            public override void Complete(Exception? exception = null) => inner.Complete(exception);
        }

        private sealed class Writer(Connection owner, PipeWriter inner) : PipeWriter
        {
            public override ValueTask<FlushResult> FlushAsync(CancellationToken cancellationToken = default) =>
                owner._pause.Resumed is null ? inner.FlushAsync(cancellationToken) : FlushLaterAsync(cancellationToken);

            public override void Advance(int bytes) => inner.Advance(bytes);

            public override Memory<byte> GetMemory(int sizeHint = 0) => inner.GetMemory(sizeHint);

            public override Span<byte> GetSpan(int sizeHint = 0) => inner.GetSpan(sizeHint);

            public override void CancelPendingFlush() => inner.CancelPendingFlush();

            public override void Complete(Exception? exception = null) => inner.Complete(exception);

            private async ValueTask<FlushResult> FlushLaterAsync(CancellationToken cancellationToken)
            {
                await owner.WaitForResumeAsync().ConfigureAwait(false);
                return owner.IsAborted
                    ? new FlushResult(isCanceled: true, isCompleted: false)
                    : await inner.FlushAsync(cancellationToken).ConfigureAwait(false);
            }
        }
    }
}
