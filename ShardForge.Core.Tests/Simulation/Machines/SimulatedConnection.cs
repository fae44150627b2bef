using System.Buffers;
using System.IO.Pipelines;
using System.Net;
using ShardForge.Network;

namespace ShardForge.Tests.Simulation;

/// <summary>One end of a connection. Bytes arrive as events of the receiving process, so no continuation crosses to another one.</summary>
internal sealed class SimulatedConnection(SimulatedNetwork network, SimulatedProcess process, EndPoint local, EndPoint remote)
    : PipeWriter, ITransportConnection
{
    /// <summary>A flush waits while the receiver has not taken more bytes than this.</summary>
    private const int WindowBytes = 128 * 1024;

    private static readonly TimeSpan s_retransmission = TimeSpan.FromMilliseconds(200);

    private readonly Pipe _input = new(new PipeOptions(useSynchronizationContext: false));
    private readonly ArrayBufferWriter<byte> _output = new();

    // A packet without bytes ends the stream.
    private readonly Queue<(TimeSpan Due, byte[]? Bytes)> _arriving = new();
    private TaskCompletionSource? _room;
    private int _arrivingBytes;
    private bool _isClosed, _hasInputEnded;

    public SimulatedConnection Peer { get; set; } = null!;

    public SimulatedProcess Process => process;

    /// <summary>The time before which nothing arrives at this end.</summary>
    public TimeSpan HeldUntil { get; set; }

    public PipeReader Input => _input.Reader;

    public PipeWriter Output => this;

    public EndPoint Local => local;

    public EndPoint Remote => remote;

    public override void Advance(int bytes) => _output.Advance(bytes);

    public override Memory<byte> GetMemory(int sizeHint = 0) => _output.GetMemory(Math.Max(sizeHint, 4_096));

    public override Span<byte> GetSpan(int sizeHint = 0) => GetMemory(sizeHint).Span;

    public override void CancelPendingFlush() => _room?.TrySetResult();

    public override void Complete(Exception? exception = null) => Close();

    public override async ValueTask<FlushResult> FlushAsync(CancellationToken cancellationToken = default)
    {
        if (!_isClosed && _output.WrittenCount > 0)
            Send(_output.WrittenSpan.ToArray());
        _output.ResetWrittenCount();
        if (Peer._arrivingBytes > WindowBytes && !_isClosed && !_hasInputEnded)
            await (_room = new(TaskCreationOptions.RunContinuationsAsynchronously)).Task.WaitAsync(cancellationToken);
        return new(isCanceled: false, isCompleted: _isClosed || (_hasInputEnded && Peer._arrivingBytes > WindowBytes));
    }

    /// <summary>Ends the output. What was sent before still arrives, perhaps much later.</summary>
    public void Close()
    {
        if (!_isClosed)
            Send(null);
        _isClosed = true;
        network.Open.Remove(this);
    }

    public void Abort()
    {
        Close();
        _input.Reader.CancelPendingRead();
        EndInput();
    }

    /// <summary>Breaks this end from outside. What is on its way here is lost.</summary>
    public void Reset() => Scheduler.Post(process, TimeSpan.Zero, () =>
    {
        Close();
        EndInput();
    });

    public Stream AsStream() => new DuplexStream(this);

    public ValueTask DisposeAsync()
    {
        Abort();
        return default;
    }

    private void Send(byte[]? bytes)
    {
        Scheduler.Record("sends to", Peer.Process.Host.Index, bytes);
        Cpu.Charge(Effort.Send);
        Cpu.Charge(Effort.Byte, bytes?.Length ?? 0);
        TimeSpan latency = network.ChooseLatency(process.Host, Peer.Process.Host);
        Peer._arriving.Enqueue((Scheduler.Now + latency, bytes));
        Peer._arrivingBytes += bytes?.Length ?? 0;
        if (Peer._arriving.Count == 1)
            Scheduler.Post(Peer.Process, latency, Peer.Receive);
    }

    private void Receive() => _ = ReceiveAsync();

    // Exactly one call is running or scheduled while packets are arriving.
    private async Task ReceiveAsync()
    {
        Cpu.Charge(Effort.Receive);
        while (_arriving.TryPeek(out (TimeSpan Due, byte[]? Bytes) packet))
        {
            TimeSpan due = packet.Due > HeldUntil ? packet.Due : HeldUntil;
            if (!_hasInputEnded && network.IsCut(Peer.Process.Host, process.Host))
                due = Scheduler.Now + s_retransmission;
            if (due > Scheduler.Now)
            {
                Scheduler.Post(process, due - Scheduler.Now, Receive);
                return;
            }

            if (packet.Bytes is null)
                EndInput();
            else if (!_hasInputEnded)
                await _input.Writer.WriteAsync(packet.Bytes);
            _arriving.Dequeue();
            Cpu.Charge(Effort.Byte, packet.Bytes?.Length ?? 0);
            _arrivingBytes -= packet.Bytes?.Length ?? 0;
            if (_arrivingBytes <= WindowBytes && Peer._room is { } room)
            {
                Peer._room = null;
                Scheduler.Post(Peer.Process, network.ChooseLatency(process.Host, Peer.Process.Host), () => room.TrySetResult());
            }
        }
    }

    private void EndInput()
    {
        if (_hasInputEnded)
            return;
        _hasInputEnded = true;
        _room?.TrySetResult();
        _input.Writer.CancelPendingFlush();
        _input.Writer.Complete();
    }

    private sealed class DuplexStream(SimulatedConnection connection) : Stream
    {
        private readonly Stream _input = connection.Input.AsStream(leaveOpen: true);

        public override bool CanRead => true;

        public override bool CanWrite => true;

        public override bool CanSeek => false;

        public override long Length => throw new NotSupportedException();

        public override long Position { get => throw new NotSupportedException(); set => throw new NotSupportedException(); }

        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
            _input.ReadAsync(buffer, cancellationToken);

        public override async ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
        {
            if ((await connection.WriteAsync(buffer, cancellationToken)).IsCompleted)
                throw new IOException("The connection is closed.");
        }

        public override void Flush()
        {
        }

        public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

        public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

        public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

        public override void SetLength(long value) => throw new NotSupportedException();

        protected override void Dispose(bool disposing)
        {
            connection.Abort();
            base.Dispose(disposing);
        }
    }
}
