using System.Buffers;
using System.Collections.Concurrent;
using System.Threading.Channels;
using ShardForge.Common;
using ShardForge.Network;

namespace ShardForge.Sql.PgWire.Relaying;

/// <summary>What a relayed session has in place of a socket. Disposing it ends the session's output.</summary>
/// <remarks>The session reads and writes the stream. The other members are for <see cref="RelayHost"/>, on the link's thread.</remarks>
internal sealed class RelayedStream : Stream
{
    private const int PieceBytesMax = 64 * 1024, PiecesMax = 16;

    // The sender's window bounds the input. A piece without bytes tells the sender that the session has got this far.
    private readonly ConcurrentQueue<(byte[] Bytes, TaskCompletionSource? Taken)> _input = new();
    private readonly WorkSignal _readable = new();
    private readonly Channel<byte[]> _output =
        Channel.CreateBounded<byte[]>(new BoundedChannelOptions(PiecesMax) { AllowSynchronousContinuations = true });

    private ReadOnlyMemory<byte> _rest;
    private Task<bool>? _hasOutput;
    private volatile bool _hasInputEnded;

    /// <summary>The number of the client's bytes that have arrived.</summary>
    public long Received { get; private set; }

    public override bool CanRead => true;

    public override bool CanWrite => true;

    public override bool CanSeek => false;

    public override long Length => throw new NotSupportedException();

    public override long Position { get => throw new NotSupportedException(); set => throw new NotSupportedException(); }

    public void Add(ReadOnlySpan<byte> bytes)
    {
        Received += bytes.Length;
        _input.Enqueue((bytes.ToArray(), null));
        _readable.Set();
    }

    /// <summary>Waits until the session has taken all input so far, or has ended.</summary>
    public async Task<RelayAnswer> WaitUntilTakenAsync()
    {
        TaskCompletionSource taken = new();
        _input.Enqueue(([], taken));
        _readable.Set();
        Task either = Task.WhenAny(taken.Task, _output.Reader.Completion);
        await either.WaitAsync(RelayMessage.WaitMax).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return either.IsCompleted ? RelayAnswer.Done : RelayAnswer.Waiting;
    }

    /// <summary>Waits for the session's next bytes, and returns the answer that has them.</summary>
    public async ValueTask<PeerReply> TakeOutputAsync()
    {
        Task waiting = _hasOutput ??= _output.Reader.WaitToReadAsync().AsTask();
        await waiting.WaitAsync(RelayMessage.WaitMax).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!waiting.IsCompleted)
            return PeerReply.Copy([(byte)RelayAnswer.Waiting]);
        if (!await Interlocked.Exchange(ref _hasOutput, null)!.ConfigureAwait(false))
            return PeerReply.Copy([(byte)RelayAnswer.Ended]);
        PeerBuffer answer = new();
        answer.Write([(byte)RelayAnswer.Done]);
        for (int i = 0; i < PiecesMax && _output.Reader.TryRead(out byte[]? piece); i++)
            answer.Write(piece);
        return new PeerReply(answer);
    }

    public void EndInput()
    {
        _hasInputEnded = true;
        _readable.Set();
    }

    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        while (_rest.IsEmpty)
        {
            cancellationToken.ThrowIfCancellationRequested();
            bool hasEnded = _hasInputEnded;
            if (_input.TryDequeue(out (byte[] Bytes, TaskCompletionSource? Taken) next))
            {
                _rest = next.Bytes;
                next.Taken?.SetResult();
                continue;
            }

            if (hasEnded)
                return 0;
            using (cancellationToken.UnsafeRegister(static signal => ((WorkSignal)signal!).Set(), _readable))
                await _readable.WaitAsync().ConfigureAwait(false);
        }

        int count = Math.Min(buffer.Length, _rest.Length);
        _rest[..count].CopyTo(buffer);
        _rest = _rest[count..];
        return count;
    }

    public override async ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
    {
        for (; !buffer.IsEmpty; buffer = buffer[Math.Min(buffer.Length, PieceBytesMax)..])
        {
            byte[] piece = buffer[..Math.Min(buffer.Length, PieceBytesMax)].ToArray();
            while (!_output.Writer.TryWrite(piece))
            {
                // The link's thread makes room, and must not go on with the statement.
                bool isOpen = await _output.Writer.WaitToWriteAsync(cancellationToken).ConfigureAwait(false);
                await ThreadPoolYield.Wait();
                if (!isOpen)
                    throw new IOException("The relay has closed the connection.");
            }
        }
    }

    public override void Flush()
    {
        // A write is complete when it returns.
    }

    public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    protected override void Dispose(bool disposing)
    {
        _output.Writer.TryComplete();
        EndInput();
        base.Dispose(disposing);
    }
}
