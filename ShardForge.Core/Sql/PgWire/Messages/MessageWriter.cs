using System.Buffers;
using System.Buffers.Binary;
using System.Diagnostics.CodeAnalysis;
using System.Text;
using ShardForge.Sql.Catalog.Sessions;

namespace ShardForge.Sql.PgWire.Messages;

/// <summary>Buffers protocol messages for a client, and sends them together.</summary>
/// <remarks>
/// Code that writes many messages checks <see cref="IsFull"/> and flushes. This gives backpressure: a slow client slows down its own query
/// instead of filling the node's memory.
/// </remarks>
internal sealed class MessageWriter(Stream stream) : IBufferWriter<byte>, IDisposable
{
    private const int BufferBytes = 8 * 1024;
    private const int FullBytes = 32 * 1024;
    private const int KeptBytesMax = 128 * 1024;
    private const int None = -1;

    [SuppressMessage("Usage", "CA2213", Justification = "It never has a wait handle, and another thread may still release it.")]
    private readonly SemaphoreSlim _writing = new(initialCount: 1);

    private byte[] _buffer = ArrayPool<byte>.Shared.Rent(BufferBytes);
    private int _count;
    private bool _isTorn;
    private int _messageStart = None;

    /// <summary>What the same client sends, or null.</summary>
    public ClientInput? Input { get; init; }

    /// <summary>The settings that name the client's encoding. Null before the login.</summary>
    public SessionSettings? Settings { get; set; }

    /// <summary>Is called with a write that has to wait for the client.</summary>
    public Action<Task>? Stalled { get; set; }

    public int UnsentBytes => _count;

    public bool IsFull => _count >= FullBytes;

    /// <summary>Begins a message. An unfinished previous message is discarded, because the code that wrote it has failed.</summary>
    public void Begin(char type)
    {
        if (_messageStart != None)
            _count = _messageStart;
        _messageStart = _count;
        WriteByte((byte)type);
        WriteInt32(0);
    }

    public void End()
    {
        BinaryPrimitives.WriteInt32BigEndian(_buffer.AsSpan(_messageStart + 1), _count - _messageStart - 1);
        _messageStart = None;
    }

    /// <summary>Writes a message without a body.</summary>
    public void Write(char type)
    {
        Begin(type);
        End();
    }

    public void WriteByte(byte value)
    {
        GetSpan(1)[0] = value;
        _count++;
    }

    public void WriteInt16(int value)
    {
        BinaryPrimitives.WriteInt16BigEndian(GetSpan(sizeof(short)), (short)value);
        _count += sizeof(short);
    }

    public void WriteInt32(int value)
    {
        BinaryPrimitives.WriteInt32BigEndian(GetSpan(sizeof(int)), value);
        _count += sizeof(int);
    }

    public void WriteInt64(long value)
    {
        BinaryPrimitives.WriteInt64BigEndian(GetSpan(sizeof(long)), value);
        _count += sizeof(long);
    }

    /// <summary>Writes a null-terminated string. A character that the client lacks is an error, or becomes a question mark.</summary>
    public void WriteText(string text, bool mustBeExact = false)
    {
        if (!Ascii.IsValid(text) && Settings?.View.ClientEncoding is { } encoding)
            encoding.Write(Encoding.UTF8.GetBytes(text), this, replaces: !mustBeExact);
        else
            Encoding.UTF8.GetBytes(text, this);
        WriteByte(0);
    }

    /// <summary>Begins a length-prefixed field.</summary>
    /// <returns>The position to pass to <see cref="EndPart"/>.</returns>
    public int BeginPart()
    {
        WriteInt32(0);
        return _count;
    }

    public void EndPart(int part) => BinaryPrimitives.WriteInt32BigEndian(_buffer.AsSpan(part - sizeof(int)), _count - part);

    public void Advance(int count) => _count += count;

    public Memory<byte> GetMemory(int sizeHint = 0)
    {
        Reserve(sizeHint);
        return _buffer.AsMemory(_count);
    }

    public Span<byte> GetSpan(int sizeHint = 0)
    {
        Reserve(sizeHint);
        return _buffer.AsSpan(_count);
    }

    private void Reserve(int count)
    {
        count = Math.Max(count, 1);
        if (_buffer.Length - _count >= count)
            return;
        byte[] larger = ArrayPool<byte>.Shared.Rent(checked(Math.Max(_buffer.Length * 2, _count + count)));
        Buffer.BlockCopy(_buffer, 0, larger, 0, _count);
        ArrayPool<byte>.Shared.Return(_buffer);
        _buffer = larger;
    }

    /// <summary>Writes to a client. One that has said goodbye and left needs no answers, and its statements still run.</summary>
    private async Task SendAsync(ReadOnlyMemory<byte> bytes, CancellationToken cancellationToken)
    {
        try
        {
            await stream.WriteAsync(bytes, cancellationToken).ConfigureAwait(false);
        }
        catch (IOException) when (Input is not null)
        {
            if (!await Input.HasSaidGoodbyeAsync().WaitAsync(cancellationToken).ConfigureAwait(false))
                throw;
        }
    }

    /// <summary>Sends a message at once, from any thread, unless a flush is under way.</summary>
    public async ValueTask SendBetweenAsync(ReadOnlyMemory<byte> message)
    {
        if (!await _writing.WaitAsync(TimeSpan.Zero).ConfigureAwait(false))
            return;
        try
        {
            if (!_isTorn)
                await stream.WriteAsync(message).ConfigureAwait(false);
        }
        finally
        {
            _writing.Release();
        }
    }

    public async ValueTask FlushAsync(CancellationToken cancellationToken)
    {
        if (_count == 0)
            return;
        cancellationToken.ThrowIfCancellationRequested();
        await _writing.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            if (_isTorn)
                throw new IOException("An earlier write to the client stopped within a message.");
            _isTorn = true;
            Task sending = SendAsync(_buffer.AsMemory(0, _count), cancellationToken);
            if (!sending.IsCompleted)
                Stalled?.Invoke(sending);
            await sending.ConfigureAwait(false);
            _isTorn = false;
        }
        finally
        {
            _writing.Release();
        }

        _count = 0;
        if (_buffer.Length <= KeptBytesMax)
            return;
        ArrayPool<byte>.Shared.Return(_buffer);
        _buffer = ArrayPool<byte>.Shared.Rent(BufferBytes);
    }

    public void Dispose()
    {
        byte[] buffer = Interlocked.Exchange(ref _buffer, []);
        if (buffer.Length > 0)
            ArrayPool<byte>.Shared.Return(buffer);
        _count = 0;
    }
}
