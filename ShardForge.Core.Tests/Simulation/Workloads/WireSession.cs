using System.Buffers.Binary;
using System.Data.Common;
using System.Text;
using ShardForge.Network;

namespace ShardForge.Tests.Simulation;

/// <summary>A client of PostgreSQL's protocol on the simulated network. Npgsql cannot be used, because it opens its own sockets.</summary>
internal sealed class WireSession(Stream stream) : ISqlSession
{
    private const int ProtocolVersion = 3 << 16, CancelCode = (1_234 << 16) | 5_678;

    private byte[] _cancelKey = [];

    public int ProcessId => BinaryPrimitives.ReadInt32BigEndian(_cancelKey);

    /// <summary>How the client gives up a running statement, or null if it never does.</summary>
    public Action? Interrupt { get; set; }

    public static async Task<WireSession> OpenAsync(ITransport transport, Host server, string parameters, string user, string database)
    {
        try
        {
            WireSession session = new(await ConnectAsync(transport, server));
            byte[] startup = Encoding.UTF8.GetBytes($"user\0{user}\0database\0{database}\0{parameters}\0");
            await session.ExchangeAsync(Message(' ', [.. Int32(ProtocolVersion), .. startup])[1..]);
            return session;
        }
        catch (IOException error)
        {
            throw new WireException(ErrorJudge.LostConnection, error.Message);
        }
    }

    // Batches and statements with parameters use the extended protocol, with all values as text.
    public async Task<List<string?[]>> SendAsync(params Query[] batch)
    {
        using IDisposable? interruption = Interrupt is null ? null : Interruptions.Plan(Interrupt);
        return await ExchangeAsync(batch is [{ Parameters: [] } query] ? Message('Q', Encoding.UTF8.GetBytes(query.Text + '\0'))
            : [.. batch.SelectMany(Execution), .. Message('S', [])]);
    }

    /// <summary>Runs COPY FROM STDIN. The data does not wait for the server, which ignores it if the statement fails.</summary>
    public async Task CopyAsync(string statement, byte[] data)
    {
        using IDisposable? interruption = Interrupt is null ? null : Interruptions.Plan(Interrupt);
        await ExchangeAsync(
        [
            .. Message('Q', Encoding.UTF8.GetBytes(statement + '\0')),
            .. data.Chunk(Scheduler.Randomness.Pick(100, 8_192)).SelectMany(static part => Message('d', part)), .. Message('c', []),
        ]);
    }

    /// <summary>Sends a cancel request for this session to any node.</summary>
    public async Task CancelAsync(ITransport transport, Host server)
    {
        await using Stream request = await ConnectAsync(transport, server);
        await request.WriteAsync(Message(' ', [.. Int32(CancelCode), .. _cancelKey]).AsMemory(1));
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

    private static async Task<Stream> ConnectAsync(ITransport transport, Host server) =>
        ((SimulatedConnection)await transport.ConnectAsync(SimulatedNetwork.AddressOf(server, World.PostgresPort), CancellationToken.None))
            .AsStream();

    private static byte[] Execution(Query query)
    {
        IEnumerable<byte> values = query.Parameters.Select(static value => Encoding.UTF8.GetBytes($"{value}"))
            .SelectMany(static value => Int32(value.Length).Concat(value));
        return
        [
            .. Message('P', [0, .. Encoding.UTF8.GetBytes(query.Text), 0, 0, 0]),
            .. Message('B', [0, 0, 0, 0, 0, (byte)query.Parameters.Length, .. values, 0, 0]), .. Message('E', [0, .. Int32(0)]),
        ];
    }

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
                else if (header[0] == 'K')
                    _cancelKey = body;
                else if (header[0] == 'E')
                    failure ??= ReadError(body);
            }
        }
        catch (Exception error) when (error is IOException or OperationCanceledException)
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
