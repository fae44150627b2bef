using System.Buffers;
using System.Runtime.CompilerServices;

namespace ShardForge.Sql.PgWire.Messages;

/// <summary>The bytes that a client sends. When its connection has ended, this tells whether it has said goodbye.</summary>
/// <remarks>
/// A client that sends statements, then Terminate, and closes its socket wants them to run. One that only closes may have given up.
/// The session may be far from the end of the input, so the rest is read ahead to tell the two apart. It has all arrived by then, and is
/// no larger than the socket's buffer. One read at a time, and any thread may call <see cref="HasSaidGoodbyeAsync"/> beside it.
/// </remarks>
internal sealed class ClientInput(Stream stream)
{
    private const int RestBytesMax = 64 * 1024 * 1024, TerminateBytes = 5;
    private const ulong Terminate = ((ulong)'X' << 32) | sizeof(int), TerminateMask = (1UL << (8 * TerminateBytes)) - 1;

    private readonly Lock _gate = new();
    private TaskCompletionSource<bool>? _goodbye;
    private ReadOnlyMemory<byte> _rest;
    private ulong _lastBytes;
    private int _steps;

    /// <summary>Counts the starts and ends of reads, so it is odd during one.</summary>
    public int Steps => Volatile.Read(ref _steps);

    private bool EndsWithTerminate => (_lastBytes & TerminateMask) == Terminate;

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken)
    {
        Task? readingAhead;
        lock (_gate)
        {
            readingAhead = _goodbye?.Task;
            _steps += readingAhead is null ? 1 : 0;
        }

        int count;
        if (readingAhead is not null)
        {
            await readingAhead.WaitAsync(cancellationToken).ConfigureAwait(false);
            count = Math.Min(buffer.Length, _rest.Length);
            _rest[..count].CopyTo(buffer);
            _rest = _rest[count..];
            return count;
        }

        try
        {
            count = await stream.ReadAsync(buffer, cancellationToken).ConfigureAwait(false);
            Note(buffer.Span[..count]);
            return count;
        }
        catch (IOException) when (EndsWithTerminate)
        {
            // An answer to the closed socket has reset the connection.
            return 0;
        }
        finally
        {
            TaskCompletionSource<bool>? asked;
            lock (_gate)
                (asked, _steps) = (_goodbye, _steps + 1);
            if (asked is not null)
                _ = ReadAheadAsync(asked);
        }
    }

    /// <summary>Returns whether the input ends with Terminate. Call this only when the client has closed or lost its connection.</summary>
    public Task<bool> HasSaidGoodbyeAsync()
    {
        TaskCompletionSource<bool> goodbye;
        lock (_gate)
        {
            if (_goodbye is not null)
                return _goodbye.Task;
            goodbye = _goodbye = new(TaskCreationOptions.RunContinuationsAsynchronously);
            if (_steps % 2 != 0)
                return goodbye.Task;
        }

        _ = ReadAheadAsync(goodbye);
        return goodbye.Task;
    }

    private async Task ReadAheadAsync(TaskCompletionSource<bool> goodbye)
    {
        try
        {
            ArrayBufferWriter<byte> rest = new();
            while (rest.WrittenCount < RestBytesMax && await stream.ReadAsync(rest.GetMemory()).ConfigureAwait(false) is > 0 and int count)
            {
                rest.Advance(count);
                Note(rest.WrittenSpan[^count..]);
                _rest = rest.WrittenMemory;
            }
        }
        catch (Exception error) when (error is IOException or InvalidOperationException or OutOfMemoryException)
        {
            // The input ends here.
        }
        finally
        {
            goodbye.SetResult(EndsWithTerminate);
        }
    }

    private void Note(ReadOnlySpan<byte> bytes)
    {
        foreach (byte each in bytes[Math.Max(0, bytes.Length - TerminateBytes)..])
            _lastBytes = (_lastBytes << 8) | each;
    }
}
