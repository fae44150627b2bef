using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.PgWire.Messages;

/// <summary>Reads a client's protocol messages from a stream, through one reused buffer.</summary>
/// <remarks><code>
/// message   type 1 | length 4, of itself and the body | body
/// startup   length 4, likewise | body                                            everything before the login
/// </code>
/// The length field is not trusted: the buffer grows only as bytes actually arrive.
/// </remarks>
internal sealed class MessageReader(Stream stream) : IDisposable
{
    /// <summary>The maximum message size after login. A value may have 256 MiB, and twice that as hexadecimal text.</summary>
    public const int BytesMax = 544 * 1024 * 1024;

    private const int BufferBytes = 8 * 1024;
    private const int KeptBytesMax = 64 * 1024;
    private const int LengthBytes = 4;

    private byte[] _buffer = ArrayPool<byte>.Shared.Rent(BufferBytes);
    private int _bodyStart;

    // The bytes from _next to _end have been received and follow the current message.
    private int _next;
    private int _end;

    public ClientInput Input { get; } = new(stream);

    /// <summary>The type byte of the current message, or 0 for a startup message.</summary>
    public byte Type { get; private set; }

    /// <summary>The body of the current message, which is valid until the next read.</summary>
    public ReadOnlyMemory<byte> Body => _buffer.AsMemory(_bodyStart, _next - _bodyStart);

    /// <summary>Whether any bytes after the current message have been received.</summary>
    public bool HasMore => _end > _next;

    /// <summary>How many bytes after the current message have been received.</summary>
    public int UnreadBytes => _end - _next;

    /// <summary>The type of the next message, or 0 if its first byte has not arrived.</summary>
    public byte NextType => HasMore ? _buffer[_next] : (byte)0;

    /// <summary>The length that the next message claims to have, or 0 if that has not arrived.</summary>
    public long NextLength => _end - _next > LengthBytes ? BinaryPrimitives.ReadUInt32BigEndian(_buffer.AsSpan(_next + 1)) : 0;

    /// <summary>Whether the next message has arrived completely, so that reading it does not wait.</summary>
    public bool HasMessage =>
        _end - _next > LengthBytes && _end - _next > BinaryPrimitives.ReadUInt32BigEndian(_buffer.AsSpan(_next + 1));

    /// <summary>Whether a Sync has arrived, and after it the first byte of a message other than Terminate.</summary>
    public bool HasBatchAfterSync
    {
        get
        {
            int at = _next;
            foreach ((char type, ReadOnlyMemory<byte> body) in Peek())
            {
                at += 1 + LengthBytes + body.Length;
                if (type == 'S')
                    return at < _end && _buffer[at] != 'X';
            }

            return false;
        }
    }

    /// <returns>False if the client has disconnected.</returns>
    /// <exception cref="SqlException">The length is invalid or exceeds <paramref name="bytesMax"/>, so the rest of the stream cannot be
    /// parsed.</exception>
    public ValueTask<bool> ReadAsync(int bytesMax, CancellationToken cancellationToken) => ReadAsync(1, bytesMax, cancellationToken);

    /// <inheritdoc cref="ReadAsync(int, CancellationToken)"/>
    public ValueTask<bool> ReadStartupAsync(int bytesMax, CancellationToken cancellationToken) =>
        ReadAsync(0, bytesMax, cancellationToken);

    private async ValueTask<bool> ReadAsync(int typeBytes, int bytesMax, CancellationToken cancellationToken)
    {
        while (!TryRead(bytesMax, typeBytes))
        {
            if (!Advance(await ReceiveAsync(cancellationToken).ConfigureAwait(false)))
                return false;
        }

        return true;
    }

    /// <summary>Enumerates the messages that have arrived completely behind the current one. They are valid until the next read.</summary>
    public IEnumerable<(char Type, ReadOnlyMemory<byte> Body)> Peek()
    {
        for (int at = _next; _end - at > LengthBytes;)
        {
            int length = BinaryPrimitives.ReadInt32BigEndian(_buffer.AsSpan(at + 1));
            if (length < LengthBytes || length >= _end - at)
                yield break;
            yield return ((char)_buffer[at], _buffer.AsMemory(at + 1 + LengthBytes, length - LengthBytes));
            at += 1 + length;
        }
    }

    /// <summary>Moves to the next message if all of it has arrived.</summary>
    public bool TryRead(int bytesMax, int typeBytes = 1)
    {
        if (_end - _next < typeBytes + LengthBytes)
            return false;
        int length = BinaryPrimitives.ReadInt32BigEndian(_buffer.AsSpan(_next + typeBytes));
        if (length < LengthBytes || length - LengthBytes > bytesMax)
            throw new SqlException(SqlState.ProtocolViolation, "invalid message length");
        if (_end - _next < typeBytes + length)
            return false;
        Type = typeBytes == 0 ? (byte)0 : _buffer[_next];
        _bodyStart = _next + typeBytes + LengthBytes;
        _next += typeBytes + length;
        return true;
    }

    /// <summary>
    /// Waits for more bytes. The caller passes their count to <see cref="Advance"/>, and this split keeps the wait allocation-free.
    /// </summary>
    public ValueTask<int> ReceiveAsync(CancellationToken cancellationToken)
    {
        Forget();
        if (_end == _buffer.Length)
            MakeRoom();
        return Input.ReadAsync(_buffer.AsMemory(_end), cancellationToken);
    }

    /// <returns>False if the client has disconnected.</returns>
    public bool Advance(int count)
    {
        _end += count;
        return count > 0;
    }

    /// <summary>Moves to the next message, whose length has arrived, and keeps nothing of its body.</summary>
    /// <param name="receive">Calls <see cref="ReceiveAsync"/>.</param>
    /// <returns>False if the client has disconnected.</returns>
    public async ValueTask<bool> SkipAsync(Func<ValueTask<int>> receive)
    {
        long left = 1 + NextLength;
        Type = NextType;
        while (left > _end - _next)
        {
            (left, _next) = (left - (_end - _next), _end);
            if (!Advance(await receive().ConfigureAwait(false)))
                return false;
        }

        _bodyStart = _next += (int)left;
        return true;
    }

    /// <summary>Discards the current message, and shrinks the buffer after a large one.</summary>
    private void Forget()
    {
        _bodyStart = _next;
        if (HasMore)
            return;
        _bodyStart = _next = _end = 0;
        if (_buffer.Length <= KeptBytesMax)
            return;
        ArrayPool<byte>.Shared.Return(_buffer);
        _buffer = ArrayPool<byte>.Shared.Rent(BufferBytes);
    }

    private void MakeRoom()
    {
        int count = _end - _next;
        byte[] target = count <= _buffer.Length / 2 ? _buffer : ArrayPool<byte>.Shared.Rent(_buffer.Length * 2);
        Buffer.BlockCopy(_buffer, _next, target, 0, count);
        if (target != _buffer)
            ArrayPool<byte>.Shared.Return(_buffer);
        (_buffer, _bodyStart, _next, _end) = (target, 0, 0, count);
    }

    public void Dispose()
    {
        byte[] buffer = Interlocked.Exchange(ref _buffer, []);
        if (buffer.Length > 0)
            ArrayPool<byte>.Shared.Return(buffer);
        _bodyStart = _next = _end = 0;
    }
}
