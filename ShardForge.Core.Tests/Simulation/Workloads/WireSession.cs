using System.Buffers.Binary;
using System.Data.Common;
using System.Text;
using ShardForge.Network;

namespace ShardForge.Tests.Simulation;

/// <summary>A client of PostgreSQL's protocol on the simulated network. Npgsql cannot be used, because it opens its own sockets.</summary>
internal sealed class WireSession(Stream stream) : ISqlSession
{
    private const int ProtocolVersion = 3 << 16;

    public static async Task<WireSession> OpenAsync(ITransport transport, Host server, string parameters = "")
    {
        try
        {
            ITransportConnection connection =
                await transport.ConnectAsync(SimulatedNetwork.AddressOf(server, World.PostgresPort), CancellationToken.None);
            WireSession session = new(((SimulatedConnection)connection).AsStream());
            byte[] startup = Encoding.UTF8.GetBytes($"user\0shardforge\0database\0shardforge\0{parameters}\0");
            await session.ExchangeAsync(Message(' ', [.. Int32(ProtocolVersion), .. startup])[1..]);
            return session;
        }
        catch (IOException error)
        {
            throw new WireException(ErrorJudge.LostConnection, error.Message);
        }
    }

    // Statements with parameters use the extended protocol, with all values as text.
    public Task<List<string?[]>> QueryAsync(string text, params object[] parameters)
    {
        byte[] statement = Encoding.UTF8.GetBytes(text + '\0');
        IEnumerable<byte> values = parameters.Select(static value => Encoding.UTF8.GetBytes($"{value}"))
            .SelectMany(static value => Int32(value.Length).Concat(value));
        return ExchangeAsync(parameters.Length == 0 ? Message('Q', statement) :
        [
            .. Message('P', [0, .. statement, 0, 0]), .. Message('B', [0, 0, 0, 0, 0, (byte)parameters.Length, .. values, 0, 0]),
            .. Message('E', [0, .. Int32(0)]), .. Message('S', []),
        ]);
    }

    /// <summary>Runs START_REPLICATION. For each message, the function gives the position to confirm, or null to end the stream.</summary>
    public Task StreamAsync(string command, Func<byte[], ulong?> read)
    {
        bool isDone = false;
        return ExchangeAsync(Message('Q', Encoding.UTF8.GetBytes(command + '\0')), message =>
        {
            if (isDone)
                return [];
            ulong? position = read(message);
            byte[] status = [(byte)'r', .. new byte[33]];
            BinaryPrimitives.WriteUInt64BigEndian(status.AsSpan(9), position ?? 0);
            return (isDone = position is null) ? Message('c', []) : Message('d', status);
        });
    }

    public ValueTask DisposeAsync() => stream.DisposeAsync();

    private static byte[] Int32(int number) => [(byte)(number >> 24), (byte)(number >> 16), (byte)(number >> 8), (byte)number];

    private static byte[] Message(char type, byte[] body) => [(byte)type, .. Int32(body.Length + sizeof(int)), .. body];

    private static string?[] ReadRow(ReadOnlySpan<byte> body)
    {
        string?[] row = new string?[BinaryPrimitives.ReadInt16BigEndian(body)];
        body = body[sizeof(short)..];
        for (int i = 0; i < row.Length; i++)
        {
            int length = BinaryPrimitives.ReadInt32BigEndian(body);
            row[i] = length < 0 ? null : Encoding.UTF8.GetString(body.Slice(sizeof(int), length));
            body = body[(sizeof(int) + Math.Max(length, 0))..];
        }

        return row;
    }

    private static WireException ReadError(byte[] body)
    {
        ILookup<char, string> fields = Encoding.UTF8.GetString(body).Split('\0', StringSplitOptions.RemoveEmptyEntries)
            .ToLookup(static field => field[0], static field => field[1..]);
        return new(fields['C'].First(), string.Join(' ', fields['M'].Concat(fields['D'])));
    }

    private async Task<List<string?[]>> ExchangeAsync(byte[] request, Func<byte[], byte[]>? answer = null)
    {
        List<string?[]> rows = [];
        WireException? failure = null;
        try
        {
            await stream.WriteAsync(request);
            for (byte[] header = new byte[1 + sizeof(int)]; header[0] != 'Z';)
            {
                await stream.ReadExactlyAsync(header);
                byte[] body = new byte[BinaryPrimitives.ReadInt32BigEndian(header.AsSpan(1)) - sizeof(int)];
                await stream.ReadExactlyAsync(body);
                if (header[0] == 'D')
                    rows.Add(ReadRow(body));
                else if (header[0] == 'd' && answer!(body) is [_, ..] reply)
                    await stream.WriteAsync(reply);
                else if (header[0] == 'E')
                    failure ??= ReadError(body);
            }
        }
        catch (IOException error)
        {
            await stream.DisposeAsync();
            failure ??= new(ErrorJudge.LostConnection, error.Message);
        }

        return failure is null ? rows : throw failure;
    }

    private sealed class WireException(string state, string message) : DbException(message)
    {
        public override string SqlState => state;
    }
}
