using System.Buffers;
using System.Buffers.Binary;
using System.Net;
using System.Net.Sockets;
using System.Text;

namespace ShardForge.Benchmarks.Sql.Overload;

/// <summary>A minimal client of PostgreSQL's extended protocol. It shares the CPUs with the servers, so an error is no exception.</summary>
internal sealed class WireConnection : IDisposable
{
    /// <summary>Stands for the SQLSTATE when the connection has ended.</summary>
    public const string Closed = "closed";

    private readonly Socket _socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
    private readonly ArrayBufferWriter<byte> _output = new(512);
    private readonly byte[] _input = new byte[4_096];

    /// <summary>Whether the last answer has left a transaction open.</summary>
    public bool IsInTransaction { get; private set; }

    /// <returns>The SQLSTATE of an error, or null.</returns>
    public async ValueTask<string?> OpenAsync(int port, string user)
    {
        await _socket.ConnectAsync(new IPEndPoint(IPAddress.Loopback, port));
        Write(type: null, $"\0\u0003\0\0user\0{user}\0database\0postgres\0\0");
        return await ExchangeAsync();
    }

    /// <summary>Runs statements in one round trip. Their parameters are integers.</summary>
    /// <returns>The SQLSTATE of an error, or null.</returns>
    public ValueTask<string?> RunAsync(ReadOnlySpan<(string Text, int? Value)> statements)
    {
        foreach ((string text, int? value) in statements)
        {
            string digits = $"{value}";
            Write('P', value is null ? $"\0{text}\0\0\0" : $"\0{text}\0\0\u0001\0\0\0\u0017");
            Write('B', value is null ? "\0\0\0\0\0\0\0\0" : $"\0\0\0\0\0\u0001\0\0\0{(char)digits.Length}{digits}\0\0");
            Write('E', "\0\0\0\0\0");
        }

        Write('S', "");
        return ExchangeAsync();
    }

    /// <summary>Ends the connection and the wait for an answer, from any thread.</summary>
    public void GiveUp()
    {
        try
        {
            _socket.Shutdown(SocketShutdown.Both);
        }
        catch (SocketException)
        {
            _socket.Dispose();
        }
    }

    public void Dispose() => _socket.Dispose();

    private void Write(char? type, string body)
    {
        if (type is not null)
            _output.Write([(byte)type]);
        BinaryPrimitives.WriteInt32BigEndian(_output.GetSpan(sizeof(int)), body.Length + sizeof(int));
        _output.Advance(sizeof(int));
        Encoding.ASCII.GetBytes(body, _output);
    }

    private async ValueTask<string?> ExchangeAsync()
    {
        await _socket.SendAsync(_output.WrittenMemory);
        _output.ResetWrittenCount();
        string? state = null;
        for (int at = 0, end = 0; ;)
        {
            int length = end - at > sizeof(int) ? 1 + BinaryPrimitives.ReadInt32BigEndian(_input.AsSpan(at + 1)) : int.MaxValue;
            if (length > end - at)
            {
                int count = await _socket.ReceiveAsync(_input.AsMemory(end));
                if (count == 0)
                    return Closed;
                end += count;
                continue;
            }

            if (_input[at] == 'E')
                state ??= Encoding.ASCII.GetString(_input, at + _input.AsSpan(at, length).IndexOf("\0C"u8) + 2, count: 5);
            if (_input[at] == 'Z')
            {
                IsInTransaction = _input[at + length - 1] != 'I';
                return state;
            }

            at += length;
        }
    }
}
