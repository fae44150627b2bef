using System.Buffers.Binary;
using System.Net;
using System.Net.Sockets;
using System.Text;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>A minimal wire protocol client, for messages that drivers do not send. Strings represent raw bytes as Latin-1.</summary>
internal sealed class RawClient(Socket socket) : IDisposable
{
    private readonly NetworkStream _stream = new(socket, ownsSocket: true);

    /// <summary>The process id and secret key, in the form that a CancelRequest carries.</summary>
    public string Key { get; private set; } = "";

    public static Task<RawClient> ConnectAsync(ShardForgeCluster node) => ConnectAsync(node.PostgresEndPoint!);

    public static async Task<RawClient> ConnectAsync(EndPoint server)
    {
        Socket socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        await socket.ConnectAsync(server);
        return new RawClient(socket);
    }

    public static async Task<RawClient> LogInAsync(ShardForgeCluster node)
    {
        RawClient client = await ConnectAsync(node);
        await client.SendAsync(Startup("shardforge", "postgres"));
        Assert.That(await client.ReadAsync(), Does.EndWith("ZI"));
        return client;
    }

    public static string Startup(string user, string database) => Message("", $"\0\u0003\0\0user\0{user}\0database\0{database}\0\0");

    public static string Query(string text) => Message("Q", text + "\0");

    public static string Message(string type, string body) => type + Number(body.Length + sizeof(int)) + body;

    public static string Number(int value) => Encoding.Latin1.GetString(BitConverter.GetBytes(BinaryPrimitives.ReverseEndianness(value)));

    public ValueTask SendAsync(string bytes) => _stream.WriteAsync(Encoding.Latin1.GetBytes(bytes));

    public void EndSending() => socket.Shutdown(SocketShutdown.Send);

    /// <summary>
    /// Reads messages up to one of type <paramref name="last"/> or until the connection closes, and returns their types and bodies.
    /// </summary>
    public async Task<string> ReadAsync(char last = 'Z')
    {
        using CancellationTokenSource limit = new(Connections.Patience);
        StringBuilder all = new();
        byte[] head = new byte[1 + sizeof(int)];
        try
        {
            do
            {
                await _stream.ReadExactlyAsync(head, limit.Token);
                byte[] body = new byte[BinaryPrimitives.ReadInt32BigEndian(head.AsSpan(1)) - sizeof(int)];
                await _stream.ReadExactlyAsync(body, limit.Token);
                all.Append((char)head[0]).Append(Encoding.Latin1.GetString(body));
                Key = head[0] == 'K' ? Encoding.Latin1.GetString(body) : Key;
            }
            while (head[0] != last);
        }
        catch (IOException)
        {
            all.Append("<closed>");
        }

        return all.ToString();
    }

    public void Dispose() => _stream.Dispose();
}
