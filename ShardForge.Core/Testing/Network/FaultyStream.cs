using System.Buffers;
using System.Buffers.Binary;
using System.IO.Pipelines;
using ShardForge.Network;

namespace ShardForge.Testing.Network;

/// <summary>Forwards one direction of a connection frame by frame, and injects the configured network faults.</summary>
/// <remarks>
/// It parses only a frame's length (its first four bytes) and whether it belongs to the handshake. Frames keep their order: later ones
/// queue behind delayed ones. A reading loop and a delivery loop for delayed frames take turns as the only writer.
/// </remarks>
internal sealed class FaultyStream(
    NetworkFaults faults, FaultyConnection connection, int from, int to, PipeReader source, PipeWriter target, CancellationToken ended)
{
    // Data that claims a greater length is not a frame, and is forwarded unchanged.
    private const int FrameBytesMax = 16 * 1024 * 1024;

    private readonly Queue<(byte[] Frame, long Due)> _delayed = new();
    private Task _delivering = Task.CompletedTask;
    private bool _isDelivering;

    /// <summary>Forwards until the connection ends. It never throws: an error on either side closes both.</summary>
    public async Task RunAsync()
    {
        Exception? failure = null;
        try
        {
            while (await CarryAsync().ConfigureAwait(false))
            {
            }

            await _delivering.ConfigureAwait(false);

            // Closing a connection also takes a packet, so a blocked direction hides it from the peer.
            await faults.WaitUntilOpenAsync(from, to, ended, connection).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            failure = error as IOException ?? new IOException("The connection was cut.", error);
            await WaitForEndAsync().ConfigureAwait(false);
        }

        await source.CompleteAsync(failure).ConfigureAwait(false);
        await target.CompleteAsync(failure).ConfigureAwait(false);
    }

    private async Task WaitForEndAsync()
    {
        try
        {
            await faults.WaitUntilOpenAsync(from, to, ended, connection).ConfigureAwait(false);
            await _delivering.ConfigureAwait(false);
        }
        catch (Exception error) when (error is IOException or OperationCanceledException or ObjectDisposedException or InvalidOperationException)
        {
            // The connection ended while it was blocked.
        }
    }

    /// <returns>False if the stream has ended.</returns>
    private async ValueTask<bool> CarryAsync()
    {
        ReadResult result = await source.ReadAsync(CancellationToken.None).ConfigureAwait(false);
        ReadOnlySequence<byte> buffer = result.Buffer;
        if (result.IsCanceled)
        {
            source.AdvanceTo(buffer.End);
            return false;
        }

        SequencePosition wholeEnd = result.IsCompleted ? buffer.End : EndOfFrames(buffer);
        ReadOnlySequence<byte> whole = buffer.Slice(0, wholeEnd);
        bool flushed = true;
        if (!whole.IsEmpty)
        {
            if (!faults.IsActive && !Volatile.Read(ref _isDelivering))
                flushed = await WriteAsync(whole).ConfigureAwait(false);
            else
                flushed = await CarryEachAsync(whole).ConfigureAwait(false);
        }

        source.AdvanceTo(wholeEnd, buffer.End);
        return flushed && !result.IsCompleted;
    }

    private async ValueTask<bool> CarryEachAsync(ReadOnlySequence<byte> frames)
    {
        // The frames of one write share a packet. Those that are written while it is sent again wait for it, and share the next one.
        if (faults.NextRetransmissions(from, to) is var late && late > TimeSpan.Zero)
            await Task.Delay(late, faults.TimeProvider, ended).ConfigureAwait(false);
        while (!frames.IsEmpty)
        {
            long length = Math.Min(FrameLength(frames) ?? frames.Length, frames.Length);
            ReadOnlySequence<byte> frame = frames.Slice(0, length);
            frames = frames.Slice(length);
            await faults.WaitUntilOpenAsync(from, to, ended, connection).ConfigureAwait(false);
            int copies = IsHandshake(frame) ? 1 : faults.NextCopies();
            TimeSpan delay = faults.Delay;
            for (int copy = 0; copy < copies; copy++)
            {
                if (delay > TimeSpan.Zero || Volatile.Read(ref _isDelivering))
                    DeliverLater(frame.ToArray(), delay);
                else if (!await WriteAsync(frame).ConfigureAwait(false))
                    return false;
            }
        }

        return true;
    }

    private void DeliverLater(byte[] frame, TimeSpan delay)
    {
        TimeProvider time = faults.TimeProvider;
        long due = time.GetTimestamp() + (long)(delay.TotalSeconds * time.TimestampFrequency);
        lock (_delayed)
        {
            _delayed.Enqueue((frame, due));
            if (_isDelivering)
            {
                if (_delivering.IsCompleted)
                    throw new IOException("A delayed frame could not be delivered.");
                return;
            }

            Volatile.Write(ref _isDelivering, true);
            _delivering = DeliverAsync();
        }
    }

    private async Task DeliverAsync()
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        TimeProvider time = faults.TimeProvider;
        while (true)
        {
            byte[] frame;
            long due;
            lock (_delayed)
            {
                // The flag changes under the lock: a sender that sees it clear writes directly or restarts this loop, and one that sees it
                // set enqueues. So no frame is overtaken or stranded.
                if (!_delayed.TryDequeue(out (byte[] Frame, long Due) next))
                {
                    Volatile.Write(ref _isDelivering, false);
                    return;
                }

                (frame, due) = next;
            }

            TimeSpan wait = time.GetElapsedTime(time.GetTimestamp(), due);
            if (wait > TimeSpan.Zero)
                await Task.Delay(wait, time, ended).ConfigureAwait(false);
            await faults.WaitUntilOpenAsync(from, to, ended, connection).ConfigureAwait(false);
            if (!await WriteAsync(new ReadOnlySequence<byte>(frame)).ConfigureAwait(false))
                return;
        }
    }

    private async ValueTask<bool> WriteAsync(ReadOnlySequence<byte> bytes)
    {
        foreach (ReadOnlyMemory<byte> segment in bytes)
            target.Write(segment.Span);
        FlushResult result = await target.FlushAsync(CancellationToken.None).ConfigureAwait(false);
        return !result.IsCompleted && !result.IsCanceled;
    }

    private static SequencePosition EndOfFrames(ReadOnlySequence<byte> buffer)
    {
        ReadOnlySequence<byte> rest = buffer;
        while (FrameLength(rest) is long length && length <= rest.Length)
            rest = rest.Slice(length);
        return rest.Start;
    }

    /// <summary>The length of the first frame, or null if its length prefix has not arrived yet.</summary>
    private static long? FrameLength(in ReadOnlySequence<byte> buffer)
    {
        if (buffer.Length < FrameFormat.LengthBytes)
            return null;
        Span<byte> bytes = stackalloc byte[FrameFormat.LengthBytes];
        buffer.Slice(0, bytes.Length).CopyTo(bytes);
        uint length = BinaryPrimitives.ReadUInt32LittleEndian(bytes);
        return length <= FrameBytesMax ? FrameFormat.PrefixBytes + length : buffer.Length;
    }

    private static bool IsHandshake(in ReadOnlySequence<byte> frame)
    {
        if (frame.Length < FrameFormat.PrefixBytes + sizeof(uint))
            return false;
        Span<byte> bytes = stackalloc byte[sizeof(uint)];
        frame.Slice(FrameFormat.PrefixBytes, bytes.Length).CopyTo(bytes);
        return BinaryPrimitives.ReadUInt32LittleEndian(bytes) == HandshakeFormat.Magic;
    }
}
